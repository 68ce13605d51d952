/* What the files of the C extension share. _native.pyi describes its functions.

   The Python modules in this folder are the reference, and explain the rules. The C code only does the same faster for the usual
   cases. For anything else (damage, old formats, numbers that no producer writes) it returns None, and the Python code takes
   over. The bytes may come from a hostile broker. So every length is compared with the remaining size before it is used, and
   all arithmetic on unchecked numbers is unsigned. */

#define Py_LIMITED_API 0x030B0000 /* Python 3.11 is the first version with buffers in the stable ABI */
#define PY_SSIZE_T_CLEAN
#include <Python.h>

#include <stdint.h>
#include <string.h>

/* Layout of a batch, as in layout.py. */
#define HEADER_BYTES 61
#define PREFIX_BYTES 12
#define CRC_AT 17
#define ATTRIBUTES_AT 21
#define MAGIC 2
#define PRODUCER_AT 43
#define COUNT_AT 57
#define APPEND_TIME 8
#define TRANSACTIONAL 16
#define CONTROL 32
#define DELETE_HORIZON 64
#define KNOWN_BITS 127
#define CODEC_BITS 7
#define SNAPPY 2
#define LAST_CODEC 4

typedef struct {
    size_t position, size; /* in the fetched bytes */
    int64_t base_offset, last_offset, base_timestamp, newest, producer_id;
    int32_t count, leader_epoch, sequence, batches;
    int16_t attributes, epoch;
    int is_tiny;
} Batch;

/* ODD: an unusual case for the Python code. FAILED: a Python exception is set. */
typedef enum { DONE, ODD, FAILED } Outcome;

/* Numbers in network byte order. */

static inline uint32_t get32(const uint8_t *at) {
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

static inline uint64_t get64(const uint8_t *at) { return (uint64_t)get32(at) << 32 | get32(at + 4); }

static inline int16_t get16(const uint8_t *at) { return (int16_t)(at[0] << 8 | at[1]); }

static inline void put16(uint8_t *at, uint16_t value) {
    at[0] = (uint8_t)(value >> 8);
    at[1] = (uint8_t)value;
}

static inline void put32(uint8_t *at, uint32_t value) {
    for (int byte = 0; byte < 4; byte++) at[byte] = (uint8_t)(value >> (24 - 8 * byte));
}

static inline void put64(uint8_t *at, uint64_t value) {
    put32(at, (uint32_t)(value >> 32));
    put32(at + 4, (uint32_t)value);
}

/* Reads HEADER_BYTES of a batch that follows the offset `after`, and returns whether they are possible. */
static inline int read_header(const uint8_t *data, int64_t after, Batch *batch) {
    int32_t length = (int32_t)get32(data + 8), last_delta = (int32_t)get32(data + 23);
    batch->base_offset = (int64_t)get64(data);
    batch->leader_epoch = (int32_t)get32(data + 12);
    batch->attributes = get16(data + ATTRIBUTES_AT);
    batch->base_timestamp = (int64_t)get64(data + 27);
    batch->newest = (int64_t)get64(data + 35);
    batch->producer_id = (int64_t)get64(data + 43);
    batch->epoch = get16(data + 51);
    batch->sequence = (int32_t)get32(data + 53);
    batch->count = (int32_t)get32(data + 57);
    batch->batches = 1;
    if (data[16] != MAGIC || length < HEADER_BYTES - PREFIX_BYTES || (batch->attributes & CODEC_BITS) > LAST_CODEC) return 0;
    if (last_delta < 0 || batch->count < 0 || batch->count > (int64_t)last_delta + 1) return 0;
    if (batch->base_offset <= after || batch->base_offset > INT64_MAX - 1 - last_delta) return 0;
    batch->size = (size_t)length + PREFIX_BYTES;
    batch->last_offset = batch->base_offset + last_delta;
    return 1;
}

static inline int has_records(const Batch *batch) { return batch->count && !(batch->attributes & CONTROL); }

/* In _encoding.c. */
PyObject *gather(PyObject *module, PyObject *args);
PyObject *rewrite(PyObject *module, PyObject *args);
