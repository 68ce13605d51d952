/* The two passes of the encoder over the bytes of source batches. encoding.py calls the codecs between and after them. */

#include "_native.h"

#include <stdlib.h>

/* As in rewriting.py, record.py and fillers.py. */
#define RECORD_OVERHEAD 21
#define RUN_BYTES 1024
#define MAX_RECORDS 1000000
#define SHORT_KEY_BYTES 64
#define MAX_REPEATED_BYTES 32768

#define LONGEST_VARINT 10

/* Position in some bytes. Every read checks `end`, and returns 0 for anything unusual. */
typedef struct {
    const uint8_t *at, *end;
} Reader;

static inline size_t left(const Reader *reader) { return (size_t)(reader->end - reader->at); }

static inline int take(Reader *reader, uint64_t size, Reader *part) {
    if (size > left(reader)) return 0;
    *part = (Reader){reader->at, reader->at + size};
    reader->at += size;
    return 1;
}

static inline int read_unsigned(Reader *reader, uint64_t *value) {
    *value = 0;
    for (int shift = 0; shift < 64 && left(reader); shift += 7) {
        uint8_t byte = *reader->at++;
        *value |= (uint64_t)(byte & 0x7F) << shift;
        if (byte < 0x80) return shift < 63 || byte < 2;
    }
    return 0;
}

/* A negative number becomes a very large one. */
static inline int read_signed(Reader *reader, uint64_t *value) {
    int is_read = read_unsigned(reader, value);
    *value = *value >> 1 ^ (~(*value & 1) + 1);
    return is_read;
}

static inline uint64_t zigzag(uint64_t value) { return value << 1 ^ (~(value >> 63) + 1); }

static inline size_t varint_size(uint64_t bits) {
    size_t size = 1;
    for (; bits >= 0x80; bits >>= 7) size++;
    return size;
}

static inline uint8_t *write_unsigned(uint8_t *at, uint64_t bits) {
    for (; bits >= 0x80; bits >>= 7) *at++ = (uint8_t)(bits | 0x80);
    *at++ = (uint8_t)bits;
    return at;
}

/* Reads the batch after `batch`, and the place of its records. */
static int next_batch(Reader *data, Batch *batch, Reader *records) {
    if (left(data) < HEADER_BYTES || !read_header(data->at, batch->last_offset, batch)) return 0;
    if (batch->count > MAX_RECORDS || !take(data, batch->size, records)) return 0;
    records->at += HEADER_BYTES;
    return 1;
}

/* Joining. The frames of gzip, lz4 and zstd can simply follow each other. A block of snappy is its uncompressed size and a list
   of elements, so blocks are joined by adding the sizes. */

typedef struct {
    uint8_t *start; /* NULL while the size is counted */
    size_t size;
    uint64_t snappy_size;
} Stream;

static void append(Stream *stream, Reader part) {
    if (stream->start != NULL) memcpy(stream->start + stream->size, part.at, left(&part));
    stream->size += left(&part);
}

static int append_block(Stream *stream, Reader block) {
    uint64_t size;
    if (!read_unsigned(&block, &size) || size > UINT32_MAX - stream->snappy_size) return 0;
    stream->snappy_size += size;
    append(stream, block);
    return 1;
}

/* Same framing as `_from_snappy` in compression.py. */
static int append_snappy(Stream *stream, Reader records) {
    Reader field, block;
    if (left(&records) < 8 || memcmp(records.at, "\x82SNAPPY", 8)) return append_block(stream, records);
    if (!take(&records, 16, &field)) return 0;
    while (left(&records))
        if (!take(&records, 4, &field) || !take(&records, get32(field.at), &block) || !append_block(stream, block)) return 0;
    return 1;
}

static int join(Reader data, int64_t first, Stream *streams) {
    for (Batch batch = {.last_offset = -1}; left(&data);) {
        Reader records;
        if (!next_batch(&data, &batch, &records)) return 0;
        int codec = batch.attributes & CODEC_BITS;
        if (!codec || !has_records(&batch) || batch.last_offset < first) continue;
        Stream *stream = streams + codec - 1;
        if (codec != SNAPPY) append(stream, records);
        else if (!append_snappy(stream, records)) return 0;
    }
    return 1;
}

/* "y#" accepts only bytes that no other thread can change. */
PyObject *gather(PyObject *module, PyObject *args) {
    (void)module;
    const uint8_t *bytes;
    Py_ssize_t size;
    long long first;
    if (!PyArg_ParseTuple(args, "y#L:gather", &bytes, &size, &first)) return NULL;
    Reader data = {bytes, bytes + size};
    Stream counted[LAST_CODEC] = {0}, streams[LAST_CODEC];
    if (!join(data, first, counted)) return Py_NewRef(Py_None);
    PyObject *result = PyList_New(LAST_CODEC);
    size_t total = 0;
    for (int number = 0; result != NULL && number < LAST_CODEC; number++) {
        size_t prefix = number + 1 == SNAPPY && counted[number].size ? varint_size(counted[number].snappy_size) : 0;
        PyObject *stream = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)(prefix + counted[number].size));
        if (stream == NULL || PyList_SetItem(result, number, stream) < 0) {
            Py_DECREF(result);
            return NULL;
        }
        streams[number] = (Stream){(uint8_t *)PyBytes_AsString(stream), prefix, 0};
        if (prefix) write_unsigned(streams[number].start, counted[number].snappy_size);
        total += counted[number].size;
    }
    if (total) join(data, first, streams);
    return result;
}

/* Same as rewriting.py. */

typedef struct {
    long long first, count, base_timestamp, newest, fillers, size;
} Run;

typedef struct {
    long long first, end, max_bytes, max_output, max_gap, max_records, max_span;
    int divides;
    long long offset, output, room;
    uint8_t *at, *limit;
    Run *runs, *open;
    size_t count, capacity;
} Writer;

typedef enum { WRITTEN, FULL, UNUSUAL } Writing;

static inline long long least(long long one, long long other) { return one < other ? one : other; }

static inline void make_room(Writer *writer, size_t size) {
    if (writer->open != NULL && writer->open->size + (long long)size > writer->room) writer->open = NULL;
}

static Writing begin_run(Writer *writer, int64_t timestamp) {
    if (writer->count) {
        writer->output += writer->runs[writer->count - 1].size + RUN_BYTES;
        if (writer->output >= writer->max_output) return FULL;
    }
    if (writer->count == writer->capacity) {
        Run *more = realloc(writer->runs, (writer->capacity = 2 * writer->capacity + 4) * sizeof(Run));
        if (more == NULL) return UNUSUAL;
        writer->runs = more;
    }
    writer->open = writer->runs + writer->count++;
    *writer->open = (Run){writer->offset, 0, timestamp, timestamp, 0, 0};
    return WRITTEN;
}

/* The end of a filler, behind its key: no value and no headers. */
static const uint8_t NO_CONTENT[] = {1, 0};

/* Of a filler, `rest` is only the key. */
static inline Writing add(Writer *writer, uint8_t attributes, int64_t timestamp, Reader rest, int is_filler) {
    size_t size = left(&rest) + (is_filler ? sizeof NO_CONTENT : 0);
    Writing result = writer->open == NULL ? begin_run(writer, timestamp) : WRITTEN;
    if (result != WRITTEN) return result;
    if ((size_t)(writer->limit - writer->at) < 3 * LONGEST_VARINT + 1 + size) return UNUSUAL;
    Run *run = writer->open;
    uint64_t delay = zigzag((uint64_t)timestamp - (uint64_t)run->base_timestamp), delta = zigzag((uint64_t)run->count++);
    uint8_t *at = write_unsigned(writer->at, zigzag(1 + varint_size(delay) + varint_size(delta) + size));
    *at++ = attributes;
    at = write_unsigned(write_unsigned(at, delay), delta);
    memcpy(at, rest.at, left(&rest));
    if (is_filler) memcpy(at + left(&rest), NO_CONTENT, sizeof NO_CONTENT);
    run->size += at + size - writer->at;
    writer->at = at + size;
    if (timestamp > run->newest) run->newest = timestamp;
    run->fillers += is_filler;
    writer->offset++;
    return WRITTEN;
}

/* Adds a filler, and further ones before the offset `end` as long as they differ only in their offset deltas. */
static Writing add_fillers(Writer *writer, int64_t timestamp, Reader key, int64_t end) {
    const uint8_t *first = writer->at;
    Writing result = add(writer, 0, timestamp, key, 1);
    if (result != WRITTEN) return result;
    Run *run = writer->open;
    long long size = writer->at - first, rest = (long long)(left(&key) + sizeof NO_CONTENT);
    long long width = (long long)varint_size(zigzag((uint64_t)run->count - 1));
    long long count = least(least(end - writer->offset, (writer->limit - writer->at) / size), (1LL << (7 * width - 1)) - run->count);
    if (count <= 0) return WRITTEN;
    for (long long done = 1; done <= count; done *= 2)
        memcpy(writer->at + (done - 1) * size, first, (size_t)(least(done, count + 1 - done) * size));
    uint8_t *delta = writer->at + size - rest - width;
    for (long long number = 0, before = run->count; number < count; number++)
        write_unsigned(delta + number * size, zigzag((uint64_t)(before + number)));
    writer->at += count * size;
    writer->offset += count;
    run->size += count * size;
    run->count += count;
    run->fillers += count;
    return WRITTEN;
}

/* Fills the gap before a record, or leaves it a hole. */
static Writing fill(Writer *writer, int64_t offset, int64_t timestamp, Reader record) {
    Reader behind = record, name;
    uint64_t length;
    if (!read_signed(&behind, &length)) return UNUSUAL;
    if (length == UINT64_MAX) length = 0;
    if (!take(&behind, length, &name)) return UNUSUAL;
    Reader key = {record.at, behind.at};
    long long gap = offset - writer->offset, size = 0;
    int fits = gap <= writer->max_gap;
    if (fits) {
        if (gap > INT32_MAX) return UNUSUAL;
        size = gap * (long long)(left(&key) + sizeof NO_CONTENT + RECORD_OVERHEAD) + (long long)left(&record) + RECORD_OVERHEAD;
        fits = size <= writer->room && (length <= SHORT_KEY_BYTES || (uint64_t)gap * length <= MAX_REPEATED_BYTES);
    }
    if (!fits) {
        writer->open = NULL;
        writer->offset = offset;
    }
    make_room(writer, (size_t)size);
    Writing result = WRITTEN;
    while (result == WRITTEN && writer->offset < offset) result = add_fillers(writer, timestamp, key, offset);
    return result;
}

static inline int next_record(Reader *records, Reader *record) {
    uint64_t length;
    return read_signed(records, &length) && length && take(records, length, record);
}

static inline uint64_t distance(int64_t one, int64_t other) {
    return one < other ? (uint64_t)other - (uint64_t)one : (uint64_t)one - (uint64_t)other;
}

static Writing add_batch(Writer *writer, const Batch *batch, Reader records) {
    const Run *run = writer->open;
    if (run != NULL && (run->count - run->fillers + batch->count > writer->max_records ||
                        distance(batch->newest, run->base_timestamp) > (uint64_t)writer->max_span))
        writer->open = NULL;
    make_room(writer, left(&records) + RECORD_OVERHEAD * (size_t)batch->count);
    for (int64_t last = batch->base_offset - 1; left(&records);) {
        Reader record;
        uint64_t delay, delta;
        if (!next_record(&records, &record)) return UNUSUAL;
        uint8_t attributes = *record.at++;
        if (!read_signed(&record, &delay) || !read_signed(&record, &delta)) return UNUSUAL;
        if (delta > (uint64_t)(batch->last_offset - batch->base_offset)) return UNUSUAL;
        int64_t offset = batch->base_offset + (int64_t)delta;
        if (offset <= last) return UNUSUAL;
        last = offset;
        if (offset < writer->first || offset >= writer->end) continue;
        int64_t timestamp = batch->attributes & APPEND_TIME ? batch->newest : (int64_t)((uint64_t)batch->base_timestamp + delay);
        Writing result = WRITTEN;
        if (offset > writer->offset) result = fill(writer, offset, timestamp, record);
        else if (writer->open != NULL && (writer->open->fillers || writer->divides)) make_room(writer, left(&record) + RECORD_OVERHEAD);
        if (result == WRITTEN) result = add(writer, attributes, timestamp, record, 0);
        if (result != WRITTEN) return result;
    }
    return WRITTEN;
}

/* `streams` has the uncompressed records by codec. Only the counts in the headers show where a batch ends in them. So all
   batches are counted through, also after the output is full, and nothing may be left. */
static Writing add_all(Writer *writer, Reader data, Reader *streams) {
    Writing result = WRITTEN;
    for (Batch batch = {.last_offset = -1}; left(&data) && result != UNUSUAL;) {
        Reader own, record;
        if (!next_batch(&data, &batch, &own)) return UNUSUAL;
        if (!has_records(&batch) || batch.last_offset < writer->first) continue;
        Reader *stream = batch.attributes & CODEC_BITS ? streams + (batch.attributes & CODEC_BITS) - 1 : &own;
        const uint8_t *start = stream->at;
        for (int32_t number = 0; number < batch.count; number++)
            if (!next_record(stream, &record)) return UNUSUAL;
        if (stream == &own && left(&own)) return UNUSUAL;
        if (result == WRITTEN) result = add_batch(writer, &batch, (Reader){start, stream->at});
    }
    for (int codec = 0; codec < LAST_CODEC; codec++)
        if (left(streams + codec)) return UNUSUAL;
    return result;
}

static PyObject *described(const Writer *writer, long long end) {
    PyObject *list = PyList_New((Py_ssize_t)writer->count);
    for (size_t number = 0; list != NULL && number < writer->count; number++) {
        const Run *run = writer->runs + number;
        PyObject *entry = Py_BuildValue("LLLLLL", run->first, run->count, run->base_timestamp, run->newest, run->fillers, run->size);
        if (entry == NULL || PyList_SetItem(list, (Py_ssize_t)number, entry) < 0) Py_CLEAR(list);
    }
    return list != NULL ? Py_BuildValue("NL", list, end) : NULL;
}

PyObject *rewrite(PyObject *module, PyObject *args) {
    (void)module;
    const uint8_t *data;
    Py_ssize_t size, ends[LAST_CODEC + 1] = {0};
    Py_buffer plain, out;
    Writer writer = {0};
    if (!PyArg_ParseTuple(
            args, "y#y*(nnnn)w*(LLLLLpLL):rewrite", &data, &size, &plain, ends + 1, ends + 2, ends + 3, ends + 4, &out,
            &writer.first, &writer.end, &writer.max_bytes, &writer.max_output, &writer.max_gap, &writer.divides,
            &writer.max_records, &writer.max_span))
        return NULL;
    writer.offset = writer.first;
    writer.room = writer.max_bytes - writer.max_bytes / 64 - 2 * HEADER_BYTES;
    writer.at = out.buf;
    writer.limit = writer.at + out.len;
    Reader all = {plain.buf, (const uint8_t *)plain.buf + plain.len}, streams[LAST_CODEC];
    Writing writing = writer.first >= 0 ? WRITTEN : UNUSUAL;
    for (int codec = 0; codec < LAST_CODEC; codec++)
        if (!take(&all, (uint64_t)ends[codec + 1] - (uint64_t)ends[codec], streams + codec)) writing = UNUSUAL;
    if (writing == WRITTEN) {
        Py_BEGIN_ALLOW_THREADS
        writing = add_all(&writer, (Reader){data, data + size}, streams);
        Py_END_ALLOW_THREADS
    }
    PyObject *result = writing == UNUSUAL ? Py_NewRef(Py_None) : described(&writer, writing == FULL ? writer.offset : writer.end);
    free(writer.runs);
    PyBuffer_Release(&plain);
    PyBuffer_Release(&out);
    return result;
}
