/* Splits and verifies the record bytes of a fetched partition, finds spans of tiny batches, and patches batches for the link. */

#include "_native.h"

/* Larger batches are verified by the library that the Python code uses, which is faster for them. */
#define MAX_FOR_OUR_CHECKSUM 2048

/* CRC-32C (RFC 3720), with the instruction of the processor if it has one, otherwise with tables for eight bytes at a time. */

#define POLYNOMIAL 0x82F63B78u /* bits reversed: the highest bit is x^0 */

static uint32_t tables[8][256];

static void fill_tables(void) {
    for (uint32_t number = 0; number < 256; number++) {
        uint32_t crc = number;
        for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ (crc & 1 ? POLYNOMIAL : 0);
        tables[0][number] = crc;
    }
    for (int table = 1; table < 8; table++)
        for (int number = 0; number < 256; number++)
            tables[table][number] = tables[table - 1][number] >> 8 ^ tables[0][tables[table - 1][number] & 0xFF];
}

static uint32_t crc_by_tables(uint32_t crc, const uint8_t *at, size_t size) {
    for (; size >= 8; at += 8, size -= 8) {
        crc ^= (uint32_t)at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 | (uint32_t)at[3] << 24;
        crc = tables[7][crc & 0xFF] ^ tables[6][crc >> 8 & 0xFF] ^ tables[5][crc >> 16 & 0xFF] ^ tables[4][crc >> 24] ^
              tables[3][at[4]] ^ tables[2][at[5]] ^ tables[1][at[6]] ^ tables[0][at[7]];
    }
    for (; size; at++, size--) crc = crc >> 8 ^ tables[0][(crc ^ *at) & 0xFF];
    return crc;
}

static uint32_t (*crc_of)(uint32_t, const uint8_t *, size_t) = crc_by_tables;

#if defined(__x86_64__) && defined(__GNUC__)
#include <nmmintrin.h>
__attribute__((target("sse4.2"))) static uint32_t crc_by_instruction(uint32_t crc, const uint8_t *at, size_t size) {
    uint64_t wide = crc;
    for (; size >= 8; at += 8, size -= 8) {
        uint64_t word;
        memcpy(&word, at, 8);
        wide = _mm_crc32_u64(wide, word);
    }
    crc = (uint32_t)wide;
    for (; size; at++, size--) crc = _mm_crc32_u8(crc, *at);
    return crc;
}

static void choose_crc(void) {
    __builtin_cpu_init();
    if (__builtin_cpu_supports("sse4.2")) crc_of = crc_by_instruction;
}
#else
static void choose_crc(void) {}
#endif

static Outcome checksum(PyObject *larger, uint8_t *at, size_t size, uint32_t *result) {
    if (size <= MAX_FOR_OUR_CHECKSUM) {
        *result = ~crc_of(~0u, at, size);
        return DONE;
    }
    PyObject *view = PyMemoryView_FromMemory((char *)at, (Py_ssize_t)size, PyBUF_READ);
    PyObject *found = view != NULL ? PyObject_CallFunctionObjArgs(larger, view, NULL) : NULL;
    Py_XDECREF(view);
    if (found == NULL) return FAILED;
    unsigned long number = PyLong_AsUnsignedLong(found);
    Py_DECREF(found);
    if (number == (unsigned long)-1 && PyErr_Occurred()) return FAILED;
    *result = (uint32_t)number;
    return DONE;
}

/* Same as `split` in batch.py. */

static Outcome read_batch(uint8_t *data, size_t left, int64_t after, PyObject *larger, Batch *batch) {
    if (!read_header(data, after, batch)) return ODD;
    if (batch->size > left) return DONE; /* incomplete: the caller checks this */
    uint32_t crc;
    Outcome outcome = checksum(larger, data + ATTRIBUTES_AT, batch->size - ATTRIBUTES_AT, &crc);
    return outcome == DONE && crc != get32(data + CRC_AT) ? ODD : outcome;
}

/* Splits all bytes into batches. The caller must free them. */
static Outcome cut_all(uint8_t *data, size_t size, PyObject *larger, Batch **batches, size_t *count) {
    size_t position = 0, room = 0;
    int64_t after = -1;
    while (size - position >= HEADER_BYTES) {
        if (*count == room) {
            room = room ? room * 2 : 64;
            Batch *more = PyMem_Realloc(*batches, room * sizeof(Batch));
            if (more == NULL) {
                PyErr_NoMemory();
                return FAILED;
            }
            *batches = more;
        }
        Batch *batch = *batches + *count;
        Outcome outcome = read_batch(data + position, size - position, after, larger, batch);
        if (outcome != DONE) return outcome;
        if (batch->size > size - position) return DONE;
        batch->position = position;
        position += batch->size;
        after = batch->last_offset;
        ++*count;
    }
    return DONE;
}

/* Same as spans.py. */

#define TINY_BYTES 2048
#define MAX_SPAN_BYTES 65536
#define MAX_SPAN_RECORDS 1000
#define MIN_COMPRESSED 6
#define MAX_INTERRUPTION 16

typedef struct {
    PyObject *aborting;
    long long boundary, fills_until;
} Grouping;

static Outcome look_at(Batch *batch, const Grouping *grouping) {
    int is_dense = has_records(batch) && batch->last_offset - batch->base_offset + 1 == batch->count;
    batch->is_tiny = batch->size <= TINY_BYTES && !(batch->attributes & ~KNOWN_BITS) &&
                     (is_dense || batch->last_offset < grouping->fills_until);
    if (!batch->is_tiny || !(batch->attributes & (TRANSACTIONAL | CONTROL))) return DONE;
    PyObject *producer_id = PyLong_FromLongLong(batch->producer_id);
    int is_aborting = producer_id != NULL ? PySequence_Contains(grouping->aborting, producer_id) : -1;
    Py_XDECREF(producer_id);
    batch->is_tiny = !is_aborting;
    return is_aborting < 0 ? FAILED : DONE;
}

static int follows(const Batch *first, const Batch *next, const Grouping *grouping) {
    return next->is_tiny && next->leader_epoch == first->leader_epoch &&
           (next->base_offset == next[-1].last_offset + 1 || next->last_offset < grouping->fills_until) &&
           !(first->base_offset < grouping->boundary && grouping->boundary <= next->last_offset);
}

/* Returns the span that begins with a batch, or the batch itself. */
static Batch span_from(const Batch *first, const Batch *end, const Grouping *grouping) {
    if (!first->is_tiny || !has_records(first)) return *first;
    int codec = first->attributes & CODEC_BITS, others = 0;
    int64_t records = first->count;
    Batch span = *first;
    for (const Batch *next = first + 1; next < end && follows(first, next, grouping); next++) {
        size_t size = next->position + next->size - first->position;
        records += has_records(next) ? next->count : 0;
        if (size > MAX_SPAN_BYTES || records > MAX_SPAN_RECORDS) break;
        if (has_records(next) && (next->attributes & CODEC_BITS) == codec) {
            others = 0;
            span.size = size;
            span.count = (int32_t)records;
            span.last_offset = next->last_offset;
            span.newest = next->newest;
            span.batches = (int32_t)(next - first) + 1;
        } else if (++others > MAX_INTERRUPTION || (has_records(next) && !codec)) {
            break;
        }
    }
    if (span.batches < (codec ? MIN_COMPRESSED : 2)) return *first;
    span.attributes = (int16_t)codec;
    span.producer_id = span.sequence = span.epoch = -1;
    return span;
}

static Outcome group(Batch *batches, size_t *count, const Grouping *grouping) {
    size_t kept = 0;
    for (size_t number = 0; number < *count; number++)
        if (look_at(batches + number, grouping) == FAILED) return FAILED;
    for (size_t number = 0; number < *count; number += (size_t)batches[kept++].batches)
        batches[kept] = span_from(batches + number, batches + *count, grouping);
    *count = kept;
    return DONE;
}

/* Same as `patch_in_python` in batch.py, but the checksum is patched too instead of computed again.

   A CRC is linear. If two messages of the same length differ only in a header, the difference of their checksums is that of the
   headers, moved over the bytes that follow: multiplied by x^8 for each of them, modulo the polynomial. */

static uint32_t times(uint32_t one, uint32_t other) {
    uint32_t product = 0;
    for (; one; one <<= 1) {
        product ^= (one >> 31) * other;
        other = other >> 1 ^ (other & 1) * POLYNOMIAL;
    }
    return product;
}

/* powers[place][digit] is x^8 to the power of digit * 256^place. */
static uint32_t powers[4][256];

static void fill_powers(void) {
    uint32_t factor = 1u << (31 - 8);
    for (int place = 0; place < 4; place++) {
        powers[place][0] = 1u << 31;
        for (int digit = 1; digit < 256; digit++) powers[place][digit] = times(powers[place][digit - 1], factor);
        factor = times(powers[place][255], factor);
    }
}

static uint32_t moved(uint32_t difference, uint32_t bytes) {
    for (int place = 0; bytes; place++, bytes >>= 8) difference = times(difference, powers[place][bytes & 0xFF]);
    return difference;
}

static PyObject *patch(PyObject *module, PyObject *args) {
    (void)module;
    PyObject *batch;
    long long producer_id;
    short epoch;
    int sequence;
    if (!PyArg_ParseTuple(args, "OLhi:patch", &batch, &producer_id, &epoch, &sequence)) return NULL;
    Py_buffer view;
    if (PyObject_GetBuffer(batch, &view, PyBUF_WRITABLE) < 0) return NULL;
    if (view.len < HEADER_BYTES || view.len > INT32_MAX) {
        PyBuffer_Release(&view);
        PyErr_SetString(PyExc_ValueError, "this is not a whole batch");
        return NULL;
    }
    uint8_t *data = view.buf;
    const size_t covered = COUNT_AT - ATTRIBUTES_AT;
    uint32_t before = crc_of(0, data + ATTRIBUTES_AT, covered);
    put64(data, 0);
    put32(data + 12, UINT32_MAX); /* leader epoch -1 */
    put16(data + ATTRIBUTES_AT, (uint16_t)get16(data + ATTRIBUTES_AT) & (uint16_t)~(TRANSACTIONAL | DELETE_HORIZON));
    put64(data + PRODUCER_AT, (uint64_t)producer_id);
    put16(data + PRODUCER_AT + 8, (uint16_t)epoch);
    put32(data + PRODUCER_AT + 10, (uint32_t)sequence);
    uint32_t difference = before ^ crc_of(0, data + ATTRIBUTES_AT, covered);
    put32(data + CRC_AT, get32(data + CRC_AT) ^ moved(difference, (uint32_t)view.len - COUNT_AT));
    PyBuffer_Release(&view);
    return Py_NewRef(Py_None);
}

static PyObject *described(const Batch *batches, size_t count) {
    PyObject *list = PyList_New((Py_ssize_t)count);
    for (size_t number = 0; list != NULL && number < count; number++) {
        const Batch *batch = batches + number;
        PyObject *entry = Py_BuildValue(
            "n(LLiiinLiiiLi)", (Py_ssize_t)batch->position, (long long)batch->base_offset, (long long)batch->last_offset,
            (int)batch->count, (int)batch->attributes, MAGIC, (Py_ssize_t)batch->size, (long long)batch->producer_id,
            (int)batch->epoch, (int)batch->sequence, (int)batch->leader_epoch, (long long)batch->newest, (int)batch->batches);
        if (entry == NULL || PyList_SetItem(list, (Py_ssize_t)number, entry) < 0) Py_CLEAR(list);
    }
    return list;
}

static PyObject *cut(PyObject *module, PyObject *args) {
    (void)module;
    PyObject *rules, *larger;
    Py_buffer view;
    if (!PyArg_ParseTuple(args, "y*OO:cut", &view, &rules, &larger)) return NULL;
    Batch *batches = NULL;
    size_t count = 0;
    Outcome outcome = cut_all(view.buf, (size_t)view.len, larger, &batches, &count);
    if (outcome == DONE && rules != Py_None) {
        Grouping grouping;
        int is_valid = PyArg_ParseTuple(rules, "OLL:cut", &grouping.aborting, &grouping.boundary, &grouping.fills_until);
        outcome = is_valid ? group(batches, &count, &grouping) : FAILED;
    }
    PyObject *result = outcome == DONE ? described(batches, count) : outcome == ODD ? Py_NewRef(Py_None) : NULL;
    PyMem_Free(batches);
    PyBuffer_Release(&view);
    return result;
}

/* Skips batches by their lengths. Same as `skip_in_python` in portions.py. */
static PyObject *skip(PyObject *module, PyObject *args) {
    (void)module;
    PyObject *records;
    Py_ssize_t from, most;
    if (!PyArg_ParseTuple(args, "Onn:skip", &records, &from, &most)) return NULL;
    Py_buffer view;
    if (PyObject_GetBuffer(records, &view, PyBUF_SIMPLE) < 0) return NULL;
    const uint8_t *data = view.buf;
    size_t end = (size_t)view.len, position = from < 0 || from > view.len ? end : (size_t)from;
    for (; most > 0 && end - position >= HEADER_BYTES; most--) {
        int32_t length = (int32_t)get32(data + position + 8);
        if (length < HEADER_BYTES - PREFIX_BYTES || (size_t)length + PREFIX_BYTES > end - position) break;
        position += (size_t)length + PREFIX_BYTES;
    }
    if (most > 0 || end - position < HEADER_BYTES) position = end;
    PyBuffer_Release(&view);
    return PyLong_FromSsize_t((Py_ssize_t)position);
}

/* Same as `has_transactions_in_python` in transactions.py. */
static PyObject *has_transactions(PyObject *module, PyObject *records) {
    (void)module;
    Py_buffer view;
    if (PyObject_GetBuffer(records, &view, PyBUF_SIMPLE) < 0) return NULL;
    const uint8_t *data = view.buf;
    size_t end = (size_t)view.len, position = 0;
    int found = 0;
    while (!found && end - position >= HEADER_BYTES && data[position + CRC_AT - 1] == MAGIC) {
        int32_t length = (int32_t)get32(data + position + 8);
        if (length < HEADER_BYTES - PREFIX_BYTES || (size_t)length + PREFIX_BYTES > end - position) break;
        found = data[position + ATTRIBUTES_AT + 1] & TRANSACTIONAL;
        position += (size_t)length + PREFIX_BYTES;
    }
    PyBuffer_Release(&view);
    return PyBool_FromLong(found);
}

/* For the tests: the checksum by tables, and by the method for this processor. */
static PyObject *checksums(PyObject *module, PyObject *data) {
    (void)module;
    Py_buffer view;
    if (PyObject_GetBuffer(data, &view, PyBUF_SIMPLE) < 0) return NULL;
    uint32_t slow = ~crc_by_tables(~0u, view.buf, (size_t)view.len), chosen = ~crc_of(~0u, view.buf, (size_t)view.len);
    PyBuffer_Release(&view);
    return Py_BuildValue("kk", (unsigned long)slow, (unsigned long)chosen);
}

static PyMethodDef methods[] = {
    {"cut", cut, METH_VARARGS, "Split, verify and group batches."},
    {"skip", skip, METH_VARARGS, "Skip batches."},
    {"has_transactions", has_transactions, METH_O, "Look for a batch of a transaction."},
    {"patch", patch, METH_VARARGS, "Patch a batch for the link."},
    {"gather", gather, METH_VARARGS, "Join the compressed records of batches."},
    {"rewrite", rewrite, METH_VARARGS, "Write the records of batches as those of other batches."},
    {"checksums", checksums, METH_O, "Return the CRC-32C of some bytes by tables, and by the method for this processor."},
    {NULL, NULL, 0, NULL},
};

/* SOURCE_CRC is the CRC-32 of the sources, so that native.py recognizes code that was compiled from earlier ones. */
static int start(PyObject *module) {
    fill_tables();
    choose_crc();
    fill_powers();
    PyObject *source = PyLong_FromUnsignedLong(SOURCE_CRC);
    int result = source != NULL ? PyModule_AddObjectRef(module, "source_crc", source) : -1;
    Py_XDECREF(source);
    return result;
}

static PyModuleDef_Slot slots[] = {{Py_mod_exec, start}, {0, NULL}};

static PyModuleDef definition = {
    PyModuleDef_HEAD_INIT, "_native", "See _native.pyi.", 0, methods, slots, NULL, NULL, NULL};

PyMODINIT_FUNC PyInit__native(void) { return PyModuleDef_Init(&definition); }
