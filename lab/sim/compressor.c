/* The simulator's compressor. Zstandard's output depends on its version, and a trace must depend
 * only on the seed. This one also works on the short values of the workload.
 *
 * The value is XORed with its base, and written as runs: a count and a byte. */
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
    return at == size && input.size % 2 == 0;
}

struct compressor *sim_compressor(void)
{
    static struct compressor runs = {
        .size_min = 1, .compress = runs_compress, .decompress = runs_decompress};
    return &runs;
}

enum compression_mode sim_compression_mode(const struct sim_options *options, uint32_t place)
{
    static const enum compression_mode modes[] = {COMPRESSION_ON, COMPRESSION_ON, COMPRESSION_ON,
                                                  COMPRESSION_AUTO, COMPRESSION_OFF};
    if (!options->compression)
        return COMPRESSION_OFF;
    return place == 0 ? COMPRESSION_ON : modes[hash_fold(options->seed, place) % COUNT_OF(modes)];
}

void compression_upgrade_all(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members && sim->options.compression; i++) {
        struct sim_member *m = &sim->members[i];
        if (m->level != 0)
            member_die(m, DEATH_KILL);
        m->level = 0;
    }
}

bool compression_awaited(const struct sim *sim)
{
    return sim->options.compression && sim->options.clients > 0 && !sim->result->compressed &&
           sim->now - sim->nemesis.since < sim->options.liveness_ns / 2;
}
