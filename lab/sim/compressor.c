/* The simulator's compressor. A library's output depends on its version, and a trace must depend
 * only on the seed. This one also works on the short values of the workload.
 *
 * The value is XORed with its base, and written as runs: a count and a byte. The fast format has
 * one more byte at its end. */
#include "sim/compressor.h"

#include "sim/internal.h"

#define RUN_MAX 255U

static uint8_t base_at(struct bytes base, size_t i)
{
    return i < base.size ? base.data[i] : '.';
}

static size_t runs_compress(struct compressor *self, struct bytes value, struct bytes base,
                            uint8_t *out, size_t capacity)
{
    size_t size = 0;
    (void)self;
    for (size_t i = 0; i < value.size; i++) {
        uint8_t byte = value.data[i] ^ base_at(base, i);
        if (size > 0 && out[size - 1] == byte && out[size - 2] < RUN_MAX) {
            out[size - 2]++;
            continue;
        }
        if (size + 2 > capacity)
            return 0;
        out[size++] = 1;
        out[size++] = byte;
    }
    return size;
}

static bool runs_decompress(struct compressor *self, struct bytes input, struct bytes base,
                            uint8_t *out, size_t size)
{
    size_t at = 0;
    (void)self;
    for (size_t i = 0; i + 1 < input.size; i += 2) {
        if (input.data[i] > size - at)
            return false;
        for (size_t end = at + input.data[i]; at < end; at++)
            out[at] = input.data[i + 1] ^ base_at(base, at);
    }
    return at == size;
}

static size_t fast_compress(struct compressor *self, struct bytes value, struct bytes base,
                            uint8_t *out, size_t capacity)
{
    size_t size = runs_compress(self, value, base, out, capacity);
    if (size == 0 || size == capacity)
        return 0;
    out[size] = 0;
    return size + 1;
}

struct compressor *sim_compressor(void)
{
    static struct compressor runs = {.size_min = 1,
                                     .compress = runs_compress,
                                     .compress_fast = fast_compress,
                                     .decompress = runs_decompress};
    return &runs;
}

enum compression_mode sim_compression_mode(const struct sim *sim, uint32_t index)
{
    const struct sim_options *options = &sim->options;
    static const enum compression_mode modes[] = {COMPRESSION_ON, COMPRESSION_FAST,
                                                  COMPRESSION_AUTO, COMPRESSION_OFF};
    if (!options->compression)
        return COMPRESSION_OFF;
    size_t choices = index == 0 ? COUNT_OF(modes) - 1 : COUNT_OF(modes);
    return modes[hash_fold(options->seed, index) % choices];
}
