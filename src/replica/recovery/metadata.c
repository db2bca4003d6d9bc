/* What the replica itself must remember over a restart, in one small record of the log: which start
 * of this member this is, whether it knows all that it ever promised, with which disks the cluster
 * began, and of each peer its last start and how far its log was known to reach. Written whole
 * whenever it changes, and again behind each snapshot; the last one counts.
 *
 * Invariant: a peer is listened to only in its newest start that was met, and only after
 * that is durable here. So nothing that a member said before it lost its memory is heard after the
 * others know of the loss. */
#include "replica/internal.h"

#define METADATA_SIZE_MAX                                                                          \
    (8 + 8 + 4 + MEMBERS_MAX * (2 + 5 * 8) + LIVES_MAX * 2 * 8 + 1 + 8 * MEMBERS_MAX + 1 +         \
     4 * MEMBERS_MAX + 8)

/* A start has a number above all earlier ones; its lower half is drawn, so that two starts from
 * copies of one disk differ. */
static uint64_t start_after(struct replica *r, uint64_t start)
{
    uint64_t count = (start >> 32) + 1;
    ensure(count <= UINT32_MAX);
    return count << 32 | (uint32_t)replica_random(r);
}

/* --- Lives ----------------------------------------------------------------------------------- */

/* Others hold one of a member's starts for its last with a vote: which one depends on what reached
 * them. So it remembers all that it may be; a start that it does not know was made from another
 * copy of its disk. */

void metadata_end_life(struct replica *r)
{
    struct metadata *metadata = &r->metadata;
    if (metadata->lives_count > 0)
        metadata->lives[metadata->lives_count - 1].records = journal_last(r->journal);
}

const struct life *metadata_life(const struct replica *r, uint64_t start)
{
    for (uint32_t i = 0; i < r->metadata.lives_count; i++) {
        if (r->metadata.lives[i].start == start)
            return &r->metadata.lives[i];
    }
    return NULL;
}

static void life_forget(struct metadata *metadata, uint32_t at)
{
    metadata->lives_count--;
    for (uint32_t i = at; i < metadata->lives_count; i++)
        metadata->lives[i] = metadata->lives[i + 1];
}

static bool life_is_held(const struct replica *r, uint64_t start)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (r->metadata.met[i].holds == start)
            return true;
    }
    return false;
}

void metadata_begin(struct replica *r, uint64_t above)
{
    struct metadata *metadata = &r->metadata;
    metadata->start = start_after(r, max_u64(above, metadata->start));
    uint32_t oldest = 0;
    while (metadata->lives_count == LIVES_MAX && life_is_held(r, metadata->lives[oldest].start))
        oldest++;
    if (metadata->lives_count == LIVES_MAX)
        life_forget(metadata, oldest);
    ensure(metadata->lives_count < LIVES_MAX);
    ensure(metadata->lives_count == 0 ||
           metadata->lives[metadata->lives_count - 1].start < metadata->start); /* no start twice */
    metadata->lives[metadata->lives_count++] = (struct life){metadata->start, UINT64_MAX};
    metadata->start_lsn = metadata_write(r);
}

uint64_t metadata_start(const struct replica *r)
{
    return r->metadata.start;
}

bool metadata_start_is_durable(const struct replica *r)
{
    return journal_durable(r->journal) >= r->metadata.start_lsn;
}

bool metadata_is_durable(const struct replica *r)
{
    return journal_durable(r->journal) >= r->metadata.lsn;
}

void metadata_holds(struct replica *r, int place, const struct life *life)
{
    struct metadata *metadata = &r->metadata;
    metadata->met[place].holds = life->start;
    uint64_t oldest = r->metadata.start;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (r->era.configuration.members[i].node != r->self)
            oldest = min_u64(oldest, metadata->met[i].holds);
    }
    while (metadata->lives[0].start < oldest)
        life_forget(metadata, 0);
}

/* --- The record ------------------------------------------------------------------------------ */

/* A list by node: of meetings, or of levels. What it says of members that are not in the era is
 * dropped. */
static void code_peers(struct codec *c, struct replica *r, bool levels)
{
    unsigned count = r->era.configuration.count;
    code_byte(c, &count, MEMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        code_u16(c, &node);
        int place = members_place(r, node);
        int founder = identity_founder(r->config.identity, node);
        struct meeting *met = place >= 0 ? &r->metadata.met[place] : &(struct meeting){0};
        if (levels) {
            code_u16(c, &met->level);
            continue;
        }
        code_u64(c, founder >= 0 ? &r->metadata.disks[founder] : &(uint64_t){0});
        code_u64(c, &met->start);
        code_u64(c, &met->voted);
        code_u64(c, &met->log);
        code_u64(c, &met->holds);
    }
}

static void code_metadata(struct codec *c, struct replica *r)
{
    struct metadata *metadata = &r->metadata;
    code_u64(c, &metadata->start);
    code_byte(c, &metadata->standing, STANDING_WHOLE);
    code_u64(c, &metadata->reach);
    code_bool(c, &metadata->founded);
    code_peers(c, r, false);
    code_byte(c, &metadata->lives_count, LIVES_MAX);
    for (uint32_t i = 0; i < metadata->lives_count; i++) {
        code_u64(c, &metadata->lives[i].start);
        code_u64(c, &metadata->lives[i].records);
    }
    /* Old records end before any of these; in those of a newer program more may follow. */
    if (code_more(c, true)) {
        unsigned founders = r->config.identity->founders;
        code_byte(c, &founders, MEMBERS_MAX);
        for (uint32_t i = 0; i < founders; i++)
            code_u64(c, &metadata->disks[i]); /* also of those that have left */
    }
    if (code_more(c, true))
        code_peers(c, r, true);
    if (code_more(c, true))
        code_u64(c, &metadata->lease_ns);
    else
        metadata->lease_ns = LEASE_NS_BEFORE;
}

uint64_t metadata_write(struct replica *r)
{
    struct metadata *metadata = &r->metadata;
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
    struct metadata *metadata = &r->metadata;
    struct codec c = {.in = reader_of(record->head)};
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
        metadata->standing = STANDING_LOST;
}

struct meeting metadata_of(const struct replica *r, uint16_t node)
{
    int place = members_place(r, node);
    return place < 0 ? (struct meeting){0} : r->metadata.met[place];
}

void metadata_move(struct replica *r, const struct configuration *before)
{
    struct metadata *metadata = &r->metadata;
    struct meeting met[MEMBERS_MAX];
    memcpy(met, metadata->met, sizeof met);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        int place = configuration_place(before, r->era.configuration.members[i].node);
        metadata->met[i] = place < 0 ? (struct meeting){0} : met[place];
    }
}

void metadata_lose(struct replica *r)
{
    if (r->config.alone) /* nobody can help */
        replica_fail(r, "a snapshot is damaged, and what the log says behind it is out of reach");
    r->metadata.gap = true;
    r->metadata.standing = STANDING_LOST;
}

bool metadata_trusts(struct replica *r, int place, uint64_t start, uint64_t log)
{
    struct meeting *met = &r->metadata.met[place];
    if (start == 0 || met->start != start || journal_durable(r->journal) < met->lsn)
        return false;
    if (log > met->log && met->voted == start) {
        met->log = log;
        r->metadata.grown = true;
    }
    return true;
}
