/* Splits, verifies and merges the record bytes of a fetched partition in one pass, and patches batches for the link.

   batch.py and merging.py in this folder are the reference, and explain the rules. This file only does the same faster for the
   usual cases. For anything else (damage, old formats, numbers that no producer writes) it returns None before it changes any
   data, and the Python code takes over. The bytes may come from a hostile broker. So every length is compared with the remaining
   size before it is used, and all arithmetic on numbers in the data is unsigned. */

#define Py_LIMITED_API 0x030B0000 /* Python 3.11 is the first version with buffers in the stable ABI */
#define PY_SSIZE_T_CLEAN
#include <Python.h>

#include <stdint.h>
#include <string.h>

/* Larger batches are verified by the library that the Python code uses, which is faster for them. */
#define MAX_FOR_OUR_CHECKSUM 2048

/* Layout of a batch, as in layout.py. */
#define HEADER_BYTES 61
#define PREFIX_BYTES 12
#define CRC_AT 17
#define ATTRIBUTES_AT 21
#define MAGIC 2
#define PRODUCER_AT 43
#define COUNT_AT 57
#define TRANSACTIONAL 16
#define DELETE_HORIZON 64
#define CODEC_BITS 7
#define LAST_CODEC 4

typedef struct {
    size_t position, size; /* in the fetched bytes */
    int64_t base_offset, last_offset, base_timestamp, newest, producer_id;
    int32_t count, leader_epoch, sequence;
    int16_t attributes, epoch;
    int is_plain, is_merged;
} Batch;

/* ODD: an unusual case for the Python code. FAILED: a Python exception is set. */
typedef enum { DONE, ODD, FAILED } Outcome;

/* Numbers in network byte order. */

static uint32_t get32(const uint8_t *at) {
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

static uint64_t get64(const uint8_t *at) { return (uint64_t)get32(at) << 32 | get32(at + 4); }

static int16_t get16(const uint8_t *at) { return (int16_t)(at[0] << 8 | at[1]); }

static void put16(uint8_t *at, uint16_t value) {
    at[0] = (uint8_t)(value >> 8);
    at[1] = (uint8_t)value;
}

static void put32(uint8_t *at, uint32_t value) {
    for (int byte = 0; byte < 4; byte++) at[byte] = (uint8_t)(value >> (24 - 8 * byte));
}

static void put64(uint8_t *at, uint64_t value) {
    put32(at, (uint32_t)(value >> 32));
    put32(at + 4, (uint32_t)value);
}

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
    int32_t length = (int32_t)get32(data + 8);
    if (data[16] != MAGIC || length < HEADER_BYTES - PREFIX_BYTES) return ODD;
    batch->is_merged = 0;
    batch->size = (size_t)length + PREFIX_BYTES;
    if (batch->size > left) return DONE; /* incomplete: the caller checks this */
    uint32_t crc;
    Outcome outcome = checksum(larger, data + ATTRIBUTES_AT, batch->size - ATTRIBUTES_AT, &crc);
    if (outcome != DONE) return outcome;
    int32_t last_delta = (int32_t)get32(data + 23);
    batch->base_offset = (int64_t)get64(data);
    batch->leader_epoch = (int32_t)get32(data + 12);
    batch->attributes = get16(data + ATTRIBUTES_AT);
    batch->base_timestamp = (int64_t)get64(data + 27);
    batch->newest = (int64_t)get64(data + 35);
    batch->producer_id = (int64_t)get64(data + 43);
    batch->epoch = get16(data + 51);
    batch->sequence = (int32_t)get32(data + 53);
    batch->count = (int32_t)get32(data + 57);
    if (crc != get32(data + CRC_AT) || last_delta < 0 || batch->count < 0 || batch->count > (int64_t)last_delta + 1) return ODD;
    if ((batch->attributes & CODEC_BITS) > LAST_CODEC || batch->base_offset <= after) return ODD;
    if (batch->base_offset > INT64_MAX - 1 - last_delta) return ODD;
    batch->last_offset = batch->base_offset + last_delta;
    return DONE;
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

/* Same as `merge` in merging.py. */

/* Position in the bytes of a batch. Every read checks `end`. */
typedef struct {
    const uint8_t *at, *end;
} Reader;

typedef enum { READ, IMPOSSIBLE, UNUSUAL } Reading;

static Reading read_varint(Reader *reader, int64_t *value) {
    uint64_t bits = 0;
    for (int shift = 0; shift < 70; shift += 7) {
        if (reader->at == reader->end) return IMPOSSIBLE;
        uint8_t byte = *reader->at++;
        if (shift == 63 && (byte & 0x7F) > 1) return UNUSUAL; /* more than 64 bits, which only Python can handle */
        bits |= (uint64_t)(byte & 0x7F) << shift;
        if (byte < 0x80) {
            *value = (int64_t)(bits >> 1 ^ (~(bits & 1) + 1));
            return READ;
        }
    }
    return IMPOSSIBLE;
}

static size_t write_varint(uint8_t *at, uint64_t signed_value) {
    uint64_t bits = signed_value << 1 ^ (~(signed_value >> 63) + 1);
    size_t size = 0;
    for (; bits >= 0x80; bits >>= 7) at[size++] = (uint8_t)(bits | 0x80);
    at[size++] = (uint8_t)bits;
    return size;
}

#define LONGEST_VARINT 10

/* Merged batch that is being written. It must not become larger than the original batches. */
typedef struct {
    uint8_t *at, *end;
    uint64_t base;
    int64_t newest;
    uint64_t count;
} Writer;

static int write_record(Writer *writer, uint64_t timestamp, uint8_t flags, const uint8_t *rest, size_t size) {
    uint8_t deltas[2 * LONGEST_VARINT];
    if (!writer->count) writer->base = timestamp;
    if ((int64_t)timestamp > writer->newest) writer->newest = (int64_t)timestamp;
    size_t spent = write_varint(deltas, timestamp - writer->base);
    spent += write_varint(deltas + spent, writer->count++);
    if ((size_t)(writer->end - writer->at) < LONGEST_VARINT + 1 + spent + size) {
        uint8_t length[LONGEST_VARINT]; /* close to the end, so calculate the exact size */
        if ((size_t)(writer->end - writer->at) < write_varint(length, 1 + spent + size) + 1 + spent + size) return 0;
    }
    writer->at += write_varint(writer->at, 1 + spent + size);
    *writer->at++ = flags;
    memcpy(writer->at, deltas, spent);
    memcpy(writer->at + spent, rest, size);
    writer->at += spent + size;
    return 1;
}

/* Sets `full` if there is no room, but still returns READ, because later records may be unusual. */
static Reading copy_records(const uint8_t *data, const Batch *batch, Writer *writer, int *full) {
    Reader reader = {data + batch->position + HEADER_BYTES, data + batch->position + batch->size};
    for (int32_t number = 0; number < batch->count; number++) {
        int64_t length, time, place;
        Reading reading = read_varint(&reader, &length);
        if (reading != READ) return reading;
        if (length < 1 || length > reader.end - reader.at) return IMPOSSIBLE;
        Reader record = {reader.at + 1, reader.at + length};
        uint8_t flags = *reader.at;
        if ((reading = read_varint(&record, &time)) != READ) return reading;
        if ((reading = read_varint(&record, &place)) != READ) return reading;
        if (place != number) return IMPOSSIBLE;
        if (!*full)
            *full = !write_record(
                writer, (uint64_t)batch->base_timestamp + (uint64_t)time, flags, record.at, (size_t)(record.end - record.at));
        reader.at = record.end;
    }
    return reader.at == reader.end ? READ : IMPOSSIBLE;
}

/* Merges a run of batches into `made`, and describes the result in the first one. Does nothing if they cannot be merged. */
static Outcome merge_run(const uint8_t *data, uint8_t *made, Batch *run, size_t count, PyObject *larger) {
    const Batch *last = run + count - 1;
    uint8_t *start = made + run->position;
    Writer writer = {start + HEADER_BYTES, made + last->position + last->size, 0, INT64_MIN, 0};
    int full = 0;
    for (size_t number = 0; number < count; number++) {
        Reading reading = copy_records(data, run + number, &writer, &full);
        if (reading == UNUSUAL) return ODD;
        if (reading == IMPOSSIBLE) return DONE;
    }
    if (full) return DONE;
    size_t size = (size_t)(writer.at - start);
    uint64_t records = (uint64_t)last->last_offset - (uint64_t)run->base_offset + 1;
    put64(start, 0);
    put32(start + 8, (uint32_t)(size - PREFIX_BYTES));
    put32(start + 12, UINT32_MAX); /* leader epoch -1 */
    start[16] = MAGIC;
    start[ATTRIBUTES_AT] = start[ATTRIBUTES_AT + 1] = 0;
    put32(start + 23, (uint32_t)records - 1);
    put64(start + 27, writer.base);
    put64(start + 35, (uint64_t)writer.newest);
    memset(start + 43, 0xFF, 14); /* producer id, epoch and sequence -1 */
    put32(start + 57, (uint32_t)records);
    uint32_t crc;
    Outcome outcome = checksum(larger, start + ATTRIBUTES_AT, size - ATTRIBUTES_AT, &crc);
    if (outcome != DONE) return outcome;
    put32(start + CRC_AT, crc);
    run->last_offset = last->last_offset;
    run->size = size;
    run->count = (int32_t)records;
    run->attributes = 0;
    run->newest = writer.newest;
    run->producer_id = -1;
    run->epoch = -1;
    run->sequence = -1;
    run->is_merged = 1;
    return DONE;
}

/* Finds out whether a batch can be merged, by the rules of `_runs` in merging.py. */
static Outcome look_at(Batch *batch, int max_records, PyObject *aborting) {
    int64_t span = batch->last_offset - batch->base_offset;
    batch->is_plain = (!batch->attributes || batch->attributes == TRANSACTIONAL) && span < max_records && span + 1 == batch->count;
    if (!batch->is_plain || !batch->attributes) return DONE;
    PyObject *producer_id = PyLong_FromLongLong(batch->producer_id);
    int is_aborting = producer_id != NULL ? PySequence_Contains(aborting, producer_id) : -1;
    Py_XDECREF(producer_id);
    batch->is_plain = !is_aborting;
    return is_aborting < 0 ? FAILED : DONE;
}

/* Merges batches where possible, and shortens the list accordingly. */
static Outcome merge_all(
    uint8_t *data, Batch *batches, size_t *count, PyObject *aborting, int max_records, Py_ssize_t max_bytes,
    PyObject *larger) {
    if (*count < 2) return DONE;
    const Batch *end = batches + *count;
    size_t size = end[-1].position + end[-1].size, kept = 0;
    uint8_t *made = NULL;
    Outcome outcome = DONE;
    for (Batch *batch = batches; batch < end; batch++)
        if ((outcome = look_at(batch, max_records, aborting)) != DONE) return outcome;
    for (Batch *run = batches, *next; run < end; run = next) {
        Py_ssize_t room = run->is_plain ? max_bytes - (Py_ssize_t)(run->size - HEADER_BYTES) : -1;
        for (next = run + 1; next < end && next->is_plain && next->base_offset == next[-1].last_offset + 1 &&
                             next->leader_epoch == run->leader_epoch && (Py_ssize_t)(next->size - HEADER_BYTES) <= room;
             next++)
            room -= (Py_ssize_t)(next->size - HEADER_BYTES);
        if (next - run > 1) {
            if (made == NULL && (made = PyMem_Malloc(size)) == NULL) {
                PyErr_NoMemory();
                return FAILED;
            }
            outcome = merge_run(data, made, run, (size_t)(next - run), larger);
            if (outcome != DONE) break;
        }
        const Batch *rest = run->is_merged ? run + 1 : next;
        for (const Batch *batch = run; batch < rest; batch++) batches[kept++] = *batch;
    }
    if (outcome == DONE) {
        *count = kept;
        /* Change the data only now, when no unusual case can follow. */
        for (const Batch *batch = batches; made != NULL && batch < batches + kept; batch++)
            if (batch->is_merged) memcpy(data + batch->position, made + batch->position, batch->size);
    }
    PyMem_Free(made);
    return outcome;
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
            "n(LLiiinLiiiL)", (Py_ssize_t)batch->position, (long long)batch->base_offset, (long long)batch->last_offset,
            (int)batch->count, (int)batch->attributes, MAGIC, (Py_ssize_t)batch->size, (long long)batch->producer_id,
            (int)batch->epoch, (int)batch->sequence, (int)batch->leader_epoch, (long long)batch->newest);
        if (entry == NULL || PyList_SetItem(list, (Py_ssize_t)number, entry) < 0) Py_CLEAR(list);
    }
    return list;
}

static PyObject *cut(PyObject *module, PyObject *args) {
    (void)module;
    PyObject *records, *aborting, *larger;
    int merges, max_records;
    Py_ssize_t max_bytes;
    if (!PyArg_ParseTuple(args, "OOpinO:cut", &records, &aborting, &merges, &max_records, &max_bytes, &larger)) return NULL;
    Py_buffer view;
    if (PyObject_GetBuffer(records, &view, merges ? PyBUF_WRITABLE : PyBUF_SIMPLE) < 0) return NULL;
    Batch *batches = NULL;
    size_t count = 0, found = 0;
    Outcome outcome = cut_all(view.buf, (size_t)view.len, larger, &batches, &count);
    found = count;
    if (outcome == DONE && merges)
        outcome = merge_all(view.buf, batches, &count, aborting, max_records, max_bytes, larger);
    PyObject *result = NULL;
    if (outcome == DONE) {
        PyObject *list = described(batches, count);
        if (list != NULL) result = Py_BuildValue("nN", (Py_ssize_t)found, list);
    } else if (outcome == ODD) {
        result = Py_NewRef(Py_None);
    }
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
    {"cut", cut, METH_VARARGS, "Split, verify and merge batches. Return None if Python must do it. See _splitting.pyi."},
    {"skip", skip, METH_VARARGS, "Skip batches. See _splitting.pyi."},
    {"patch", patch, METH_VARARGS, "Patch a batch for the link. See _splitting.pyi."},
    {"checksums", checksums, METH_O, "Return the CRC-32C of some bytes by tables, and by the method for this processor."},
    {NULL, NULL, 0, NULL},
};

/* SOURCE_CRC is the CRC-32 of this file, so that native.py recognizes code that was compiled from an earlier version of it. */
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
    PyModuleDef_HEAD_INIT, "_splitting", "See _splitting.pyi.", 0, methods, slots, NULL, NULL, NULL};

PyMODINIT_FUNC PyInit__splitting(void) { return PyModuleDef_Init(&definition); }
