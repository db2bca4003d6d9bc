/* The metadata record holds what the replica itself must remember: its incarnation, its voter
 * status, the initial disks, and each peer's last incarnation and log length. The whole record is
 * written on every change and after every snapshot. The last one counts.
 *
 * Invariant: messages are accepted only from a peer's newest known incarnation, and only once that
 * is durable here. So nothing that a member sent before it lost state is processed after its peers
 * have learned of the loss. */
#include "replica/recovery/state.h"

#define METADATA_SIZE_MAX                                                                          \
    (8 + 8 + 4 + MEMBERS_MAX * (2 + 5 * 8) + INCARNATIONS_MAX * 2 * 8 + 1 + 8 * MEMBERS_MAX + 1 +  \
     4 * MEMBERS_MAX + 8 + 1)

/* The upper half counts. The lower half is random, so that incarnations from two copies of one disk
 * differ. */
static uint64_t incarnation_after(struct replica *r, uint64_t incarnation)
{
    uint64_t count = (incarnation >> 32) + 1;
    ensure(count <= UINT32_MAX);
    return count << 32 | (uint32_t)replica_random(r);
}

void metadata_init(struct replica *r)
{
    r->metadata = arena_zero(&r->parts, sizeof *r->metadata);
}

/* --- Incarnations ---------------------------------------------------------------------------- */

/* Which incarnation a peer remembers as the last voting one depends on the messages that reached
 * it. So a member keeps all candidates. An incarnation that is not among them ran on another copy
 * of its disk. */

const struct incarnation *metadata_incarnation(const struct replica *r, uint64_t incarnation)
{
    for (uint32_t i = 0; i < r->metadata->incarnations_count; i++) {
        if (r->metadata->incarnations[i].number == incarnation)
            return &r->metadata->incarnations[i];
    }
    return NULL;
}

static void forget_incarnation(struct metadata *metadata, uint32_t at)
{
    metadata->incarnations_count--;
    for (uint32_t i = at; i < metadata->incarnations_count; i++)
        metadata->incarnations[i] = metadata->incarnations[i + 1];
}

static bool incarnation_is_held(const struct replica *r, uint64_t incarnation)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (r->metadata->met[i].holds == incarnation)
            return true;
    }
    return false;
}

/* If the member has really lost data, the next replay must not take this incarnation's records for
 * more of 0.2.0's. A record without a status ends the series, and grants no vote. */
static void end_legacy_repair(struct replica *r)
{
    struct metadata *metadata = r->metadata;
    bool misread = metadata->legacy == LEGACY_MISREAD;
    metadata->legacy = LEGACY_NONE;
    if (!misread || metadata->voter_status != VOTER_LOST)
        return;
    metadata->voter_status = VOTER_UNKNOWN;
    metadata_write(r);
    metadata->voter_status = VOTER_LOST;
}

void metadata_next_incarnation(struct replica *r, uint64_t above)
{
    struct metadata *metadata = r->metadata;
    if (metadata->incarnations_count > 0)
        metadata->incarnations[metadata->incarnations_count - 1].records = journal_last(r->journal);
    end_legacy_repair(r);
    r->incarnation = incarnation_after(r, max_u64(above, r->incarnation));
    uint32_t oldest = 0;
    while (metadata->incarnations_count == INCARNATIONS_MAX &&
           incarnation_is_held(r, metadata->incarnations[oldest].number))
        oldest++;
    if (metadata->incarnations_count == INCARNATIONS_MAX)
        forget_incarnation(metadata, oldest);
    ensure(metadata->incarnations_count < INCARNATIONS_MAX);
    ensure(metadata->incarnations_count == 0 ||
           metadata->incarnations[metadata->incarnations_count - 1].number < r->incarnation);
    metadata->incarnations[metadata->incarnations_count++] =
        (struct incarnation){r->incarnation, UINT64_MAX};
    metadata->incarnation_lsn = metadata_write(r);
}

bool metadata_incarnation_is_durable(const struct replica *r)
{
    return journal_durable(r->journal) >= r->metadata->incarnation_lsn;
}

uint64_t metadata_lsn(const struct replica *r)
{
    return r->metadata->lsn;
}

bool metadata_is_durable(const struct replica *r)
{
    return journal_durable(r->journal) >= r->metadata->lsn;
}

void metadata_holds(struct replica *r, int index, const struct incarnation *incarnation)
{
    struct metadata *metadata = r->metadata;
    metadata->met[index].holds = incarnation->number;
    uint64_t oldest = r->incarnation;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (r->era.configuration.members[i].node != r->self)
            oldest = min_u64(oldest, metadata->met[i].holds);
    }
    while (metadata->incarnations[0].number < oldest)
        forget_incarnation(metadata, 0);
}

/* --- The record ------------------------------------------------------------------------------ */

/* A list by node, of peer records or of versions. Entries of nodes outside the configuration are
 * dropped. */
static void code_peers(struct codec *c, struct replica *r, bool with_versions)
{
    unsigned count = r->era.configuration.count;
    code_byte(c, &count, MEMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        code_u16(c, &node);
        int index = members_index(r, node);
        int initial_index = identity_initial_index(r->config.identity, node);
        struct peer_record *met = index >= 0 ? &r->metadata->met[index] : &(struct peer_record){0};
        if (with_versions) {
            code_u16(c, &met->cluster_version);
            continue;
        }
        code_u64(c, initial_index >= 0 ? &r->metadata->disks[initial_index] : &(uint64_t){0});
        code_u64(c, &met->incarnation);
        code_u64(c, &met->voted);
        code_u64(c, &met->log);
        code_u64(c, &met->holds);
    }
}

static void code_metadata(struct codec *c, struct replica *r)
{
    struct metadata *metadata = r->metadata;
    code_u64(c, &r->incarnation);
    code_byte(c, &metadata->voter_status, VOTER_INTACT);
    code_u64(c, &metadata->reach);
    code_bool(c, &metadata->cluster_exists);
    code_peers(c, r, false);
    code_byte(c, &metadata->incarnations_count, INCARNATIONS_MAX);
    for (uint32_t i = 0; i < metadata->incarnations_count; i++) {
        code_u64(c, &metadata->incarnations[i].number);
        code_u64(c, &metadata->incarnations[i].records);
    }
    /* Older records end before these fields. Newer ones may have more. */
    if (code_more(c, true)) {
        unsigned initial_members = r->config.identity->initial_members;
        code_byte(c, &initial_members, MEMBERS_MAX);
        for (uint32_t i = 0; i < initial_members; i++)
            code_u64(c, &metadata->disks[i]); /* including removed members */
    }
    if (code_more(c, true))
        code_peers(c, r, true);
    if (code_more(c, true))
        code_u64(c, &metadata->lease_ns);
    else
        metadata->lease_ns = LEASE_NS_BEFORE;
    if (code_more(c, metadata->rollback != ROLLBACK_NONE))
        code_byte(c, &metadata->rollback, ROLLBACK_ABANDONED);
    else
        metadata->rollback = ROLLBACK_NONE;
}

uint64_t metadata_write(struct replica *r)
{
    struct metadata *metadata = r->metadata;
    uint8_t raw[METADATA_SIZE_MAX];
    struct buffer out = buffer_over(raw, sizeof raw);
    code_metadata(&(struct codec){.out = &out}, r);
    ensure(!out.failed);
    metadata->lsn = replica_record(r, RECORD_METADATA, buffer_bytes(&out), NULL);
    metadata->era = r->era.number;
    metadata->written_ns = replica_now(r);
    metadata->grown = false;
    return metadata->lsn;
}

void metadata_replay(struct replica *r, const struct journal_record *record)
{
    struct metadata *metadata = r->metadata;
    struct codec c = {.in = reader_of(record->header)};
    if (record->type == RECORD_HOST) {
        legacy_replay(r, record);
    } else if (record->type == RECORD_METADATA) {
        struct metadata before = *metadata;
        code_metadata(&c, r);
        ensure(!c.in.failed);
        metadata->era = record->era;
        legacy_repair(metadata, &before);
    }
    if (metadata->gap)
        metadata->voter_status = VOTER_LOST;
}

struct peer_record metadata_of(const struct replica *r, uint16_t node)
{
    int index = members_index(r, node);
    return index < 0 ? (struct peer_record){0} : r->metadata->met[index];
}

void metadata_on_reconfigured(struct replica *r)
{
    struct metadata *metadata = r->metadata;
    struct peer_record met[MEMBERS_MAX];
    memcpy(met, metadata->met, sizeof met);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        int index = configuration_index(&r->previous, r->era.configuration.members[i].node);
        metadata->met[i] = index < 0 ? (struct peer_record){0} : met[index];
    }
}

void metadata_lose(struct replica *r)
{
    if (r->config.alone) /* there is no peer to recover from */
        replica_fail(r, "a snapshot is damaged, so the log after it cannot be replayed: recover "
                        "from another member, or restore a backup");
    r->metadata->gap = true;
    r->metadata->voter_status = VOTER_LOST;
}

bool metadata_trusts(struct replica *r, int index, uint64_t incarnation, uint64_t log)
{
    struct peer_record *met = &r->metadata->met[index];
    if (incarnation == 0 || met->incarnation != incarnation ||
        journal_durable(r->journal) < met->lsn)
        return false;
    if (log > met->log && met->voted == incarnation) {
        met->log = log;
        r->metadata->grown = true;
    }
    return true;
}
