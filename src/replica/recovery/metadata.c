/* The metadata record holds what the replica itself must remember: its incarnation, its voter
 * status, the initial disks, and each peer's last incarnation and log length. The whole record is
 * written on every change and after every snapshot. The last one counts.
 *
 * Invariant: messages are accepted only from a peer's newest known incarnation, and only once that
 * is durable here. So nothing that a member sent before it lost state is processed after its peers
 * have learned of the loss. */
#include "replica/recovery/state.h"

#define METADATA_SIZE_MAX                                                                          \
    (8 + 8 + 4 + MEMBERS_MAX * (2 + 5 * 8 + 2 + 8) + INCARNATIONS_MAX * 2 * 8 + 1 +                \
     8 * MEMBERS_MAX + 1 + 4 * MEMBERS_MAX + 8 + 4)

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

bool metadata_cluster_exists(const struct replica *r)
{
    bool exists = r->metadata->vote.status == VOTER_INTACT || r->era.number > 1 ||
                  identity_initial_index(r->config.identity, r->self) < 0;
    for (uint32_t i = 0; i < r->config.identity->initial_members; i++)
        exists |= r->metadata->disks[i] != 0;
    return exists;
}

/* --- The record ------------------------------------------------------------------------------ */

enum peer_list {
    PEER_RECORDS,
    PEER_VERSIONS,
    PEER_OFFERS
};

/* A list by node. Entries of nodes outside the configuration are dropped. */
static void code_peers(struct codec *c, struct replica *r, enum peer_list list)
{
    unsigned count = r->era.configuration.count;
    code_byte(c, &count, MEMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        code_u16(c, &node);
        int index = members_index(r, node);
        int initial_index = identity_initial_index(r->config.identity, node);
        struct peer_record *met = index >= 0 ? &r->metadata->met[index] : &(struct peer_record){0};
        if (list == PEER_VERSIONS)
            code_u16(c, &met->cluster_version);
        if (list == PEER_OFFERS)
            code_u64(c, &met->offered);
        if (list != PEER_RECORDS)
            continue;
        code_u64(c, initial_index >= 0 ? &r->metadata->disks[initial_index] : &(uint64_t){0});
        code_u64(c, &met->incarnation);
        code_u64(c, &met->voted);
        code_u64(c, &met->log);
        code_u64(c, &met->holds);
        if (codec_reads(c)) /* unless the record lists the offers */
            met->offered = r->incarnation;
    }
}

static void code_metadata(struct codec *c, struct replica *r, struct vote *vote)
{
    struct metadata *metadata = r->metadata;
    struct incarnations *list = &metadata->incarnations;
    enum voter_status status = vote_published(*vote);
    bool waiting = !codec_reads(c) && vote->status == VOTER_WAITING;
    code_u64(c, &r->incarnation);
    code_byte(c, &status, VOTER_INTACT);
    code_u64(c, &vote->reach);
    code_bool(c, &(bool){metadata_cluster_exists(r)}); /* part of the format, but not read */
    code_peers(c, r, PEER_RECORDS);
    code_byte(c, &list->count, INCARNATIONS_MAX);
    for (uint32_t i = 0; i < list->count; i++) {
        code_u64(c, &list->of[i].number);
        code_u64(c, &list->of[i].records);
    }
    /* Older records end before these fields. Newer ones may have more. */
    if (code_more(c, true)) {
        unsigned initial_members = r->config.identity->initial_members;
        code_byte(c, &initial_members, MEMBERS_MAX);
        for (uint32_t i = 0; i < initial_members; i++)
            code_u64(c, &metadata->disks[i]); /* including removed members */
    }
    if (code_more(c, true))
        code_peers(c, r, PEER_VERSIONS);
    if (code_more(c, true))
        code_u64(c, &metadata->lease_ns);
    else
        metadata->lease_ns = LEASE_NS_BEFORE;
    if (code_more(c, true))
        code_byte(c, &vote->rollback, ROLLBACK_ABANDONED);
    if (code_more(c, true)) {
        code_bool(c, &waiting);
        code_bool(c, &vote->reverted);
        code_peers(c, r, PEER_OFFERS);
    }
    vote->status = waiting ? VOTER_WAITING : status;
}

static uint64_t write_record(struct replica *r, struct vote vote)
{
    uint8_t raw[METADATA_SIZE_MAX];
    struct buffer out = buffer_over(raw, sizeof raw);
    code_metadata(&(struct codec){.out = &out}, r, &vote);
    ensure(!out.failed);
    return replica_record(r, RECORD_METADATA, buffer_bytes(&out), NULL);
}

uint64_t metadata_write(struct replica *r)
{
    struct metadata *metadata = r->metadata;
    metadata->lsn = write_record(r, metadata->vote);
    metadata->era = r->era.number;
    metadata->written_ns = replica_now(r);
    metadata->changed = false;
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
        metadata->vote = (struct vote){0};
        code_metadata(&c, r, &metadata->vote);
        ensure(!c.in.failed);
        metadata->era = record->era;
        legacy_repair(metadata, &before);
    }
}

/* --- Incarnations ---------------------------------------------------------------------------- */

/* If the member has really lost data, the next replay must not take this incarnation's records for
 * more of 0.2.0's. A record without a status ends the series, and grants no vote. */
static void end_legacy_repair(struct replica *r)
{
    if (r->metadata->legacy == LEGACY_MISREAD && r->metadata->vote.status == VOTER_LOST)
        (void)write_record(r, (struct vote){.status = VOTER_UNKNOWN});
    r->metadata->legacy = LEGACY_NONE;
}

void metadata_next_incarnation(struct replica *r, uint64_t above)
{
    struct metadata *metadata = r->metadata;
    struct incarnations *list = &metadata->incarnations;
    if (list->count > 0)
        list->of[list->count - 1].records = journal_last(r->journal);
    end_legacy_repair(r);
    r->incarnation = incarnation_after(r, max_u64(above, r->incarnation));
    incarnations_begin(list, peer_records_of(r), metadata->vote, r->incarnation, named(r));
    metadata->incarnation_lsn = metadata_write(r);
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
}

bool metadata_trusts(const struct replica *r, int index, uint64_t incarnation)
{
    const struct peer_record *met = &r->metadata->met[index];
    return peer_record_trusts(met, incarnation) && journal_durable(r->journal) >= met->lsn;
}
