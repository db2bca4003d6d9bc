/* Flips a bit in one member's memory: in an entry that it is about to store, send or apply, in what
 * it decompresses while it applies, or in a value or row while it writes a snapshot.
 *
 * The member must stop before the damage has any effect. This needs no oracle of its own: damage
 * that gets into a log, a state or a snapshot fails `agreement`, `digest` or `model`. */
#include "sim/memory_faults.h"

#include "journal/files.h"
#include "replica/internal.h"
#include "sim/internal.h"
#include "store/store_internal.h"

/* Few entries are compressed or sent without waiting in the gate, and snapshots are rarer still. */
#define DECOMPRESSION_FACTOR 10U
#define SEND_FACTOR 10U
#define SNAPSHOT_FACTOR 100U

static struct replica_observer wrapped; /* the functions are the same for all members */

static struct prng *prng_of(const struct sim_member *m)
{
    return &m->sim->streams[STREAM_PROCESS];
}

static bool strikes(const struct sim_member *m, uint32_t factor)
{
    return m->state == MEMBER_UP && m->sim->nemesis.phase == PHASE_SAFETY &&
           draw_chance(prng_of(m), m->sim->options.bit_flip * factor);
}

static uint8_t *flip(struct sim_member *m, struct bytes bytes, const char *what)
{
    if (bytes.size == 0)
        return NULL;
    uint8_t *byte = (uint8_t *)(uintptr_t)bytes.data + prng_below(prng_of(m), bytes.size);
    *byte ^= 1;
    m->sim->result->faults++;
    sim_trace(m->sim, m->index, what, 0, 0);
    return byte;
}

/* --- Entries and decompression ---------------------------------------------------------------- */

struct faulty_compressor {
    struct compressor compressor;
    struct compressor *sound;
    struct sim_member *member;
    uint64_t faults; /* so many more outputs are damaged */
};

static bool faulty_decompress(struct compressor *self, struct bytes input, struct bytes base,
                              uint8_t *out, size_t size)
{
    struct faulty_compressor *faulty = container_of(self, struct faulty_compressor, compressor);
    bool decompressed = faulty->sound->decompress(faulty->sound, input, base, out, size);
    if (faulty->faults > 0) {
        faulty->faults--;
        flip(faulty->member, bytes_of(out, size), "bit flips in a decompressed value");
    }
    return decompressed;
}

static struct compressor **compressor_of(const struct sim_member *m)
{
    return &machine_store(m->replica->machine)->compression.host.algorithm;
}

static void break_compressor(struct sim_member *m)
{
    struct compressor **used = compressor_of(m);
    struct faulty_compressor *faulty = mem_alloc(&m->pool.mem, sizeof *faulty);
    *faulty = (struct faulty_compressor){**used, *used, m, draw_between(prng_of(m), 1, 3)};
    faulty->compressor.decompress = faulty_decompress;
    *used = &faulty->compressor;
}

static void on_applied(void *owner, uint64_t slot, const struct machine *machine)
{
    struct sim_member *m = owner;
    if (m->state != MEMBER_BOOTING && (*compressor_of(m))->decompress == faulty_decompress) {
        struct faulty_compressor *faulty =
            container_of(*compressor_of(m), struct faulty_compressor, compressor);
        *compressor_of(m) = faulty->sound;
        mem_free(&m->pool.mem, faulty, sizeof *faulty);
    }
    wrapped.on_applied(owner, slot, machine);
}

/* The oracles would see the damage to an entry that waits in the gate before the member could. */
static bool is_used_at_once(const struct sim_member *m, const struct effect *effect)
{
    const struct journal *journal = m->replica->journal;
    return effect->kind == EFFECT_PERSIST || effect->kind == EFFECT_DELIVER ||
           (effect->kind == EFFECT_SEND && journal_durable(journal) == journal_last(journal));
}

static void on_effect(void *owner, const struct effect *effect)
{
    struct sim_member *m = owner;
    wrapped.on_effect(owner, effect);
    uint32_t factor = effect->kind == EFFECT_SEND ? SEND_FACTOR : 1;
    if (effect->entry != NULL && strikes(m, factor) && is_used_at_once(m, effect))
        flip(m, blob_bytes(effect->entry), "bit flips in an entry");
    else if (effect->kind == EFFECT_DELIVER && strikes(m, DECOMPRESSION_FACTOR))
        break_compressor(m);
}

void memory_faults_start(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members && sim->options.bit_flip > 0; i++) {
        wrapped = sim->members[i].observer;
        sim->members[i].observer.on_effect = on_effect;
        sim->members[i].observer.on_applied = on_applied;
    }
}

/* --- Snapshots -------------------------------------------------------------------------------- */

/* Empty if the draw finds nothing that has a checksum, which a superseded plain value lacks. */
static struct bytes draw_stored(struct sim_member *m)
{
    struct machine *machine = m->replica->machine;
    const struct store *store = machine_store(machine);
    const struct keyspace *rows = machine_keyspace(machine, KEYSPACE_FIRST_SERVICE);
    struct row row;
    if (draw_percent(prng_of(m), 30) && keyspace_at(rows, 0, &row))
        return row.value;
    if (store->history.count == 0 || store->compaction.active)
        return BYTES_EMPTY;
    struct history_position index = history_seek(
        &store->history, (int64_t)prng_below(prng_of(m), (uint64_t)store->revision), 0);
    const struct version *v = history_next(&store->history, &index);
    if (v == NULL)
        return BYTES_EMPTY;
    return version_stored(v->form == VALUE_PLAIN ? v->key->newest : v);
}

/* The bit is restored afterwards, because a simulated member cannot stop while a client reads. */
void memory_faults_finish_job(struct sim_member *m, struct disk_job *job)
{
    uint64_t slot;
    uint8_t *byte = NULL;
    if (job->op == DISK_WRITE && job->offset == 0 &&
        name_number(job->name, SNAPSHOT_SUFFIX_WRITING, &slot) && strikes(m, SNAPSHOT_FACTOR))
        byte = flip(m, draw_stored(m), "bit flips in a stored value");
    job->done(job);
    if (byte != NULL)
        *byte ^= 1;
}
