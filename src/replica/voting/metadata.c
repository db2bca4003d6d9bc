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
#define RECORD_METADATA (RECORD_HOST + 1)
#define LEASE_NS_BEFORE (100 * MILLISECOND) /* when the record did not say */

/* A start has a number above all earlier ones; its lower half is drawn, so that two starts from
 * copies of one disk differ. */
static uint64_t start_after(struct replica *r, uint64_t start)
{
    uint64_t count = (start >> 32) + 1;
    ensure(count <= UINT32_MAX);
    return count << 32 | (uint32_t)r->world->ops->random(r->world);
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
    metadata->start = start_after(r, above > metadata->start ? above : metadata->start);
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

void metadata_holds(struct replica *r, int place, const struct life *life)
{
    struct metadata *metadata = &r->metadata;
    metadata->met[place].holds = life->start;
    uint64_t oldest = r->metadata.start;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        bool self = r->era.configuration.members[i].node == r->config.identity->self;
        if (!self && metadata->met[i].holds < oldest)
            oldest = metadata->met[i].holds;
    }
    while (metadata->lives[0].start < oldest)
        life_forget(metadata, 0);
}

/* -1: it came later. */
static int founder(const struct replica *r, uint16_t node)
{
    const struct identity *identity = r->config.identity;
    for (uint32_t i = 0; i < identity->founders; i++) {
        if (identity->members[i].node == node)
            return (int)i;
    }
    return -1;
}

uint64_t metadata_first_disk(const struct replica *r, uint16_t node)
{
    int at = founder(r, node);
    return at < 0 ? 0 : r->metadata.disks[at];
}

/* --- The record ------------------------------------------------------------------------------ */

uint64_t metadata_write(struct replica *r)
{
    struct metadata *metadata = &r->metadata;
    uint8_t raw[METADATA_SIZE_MAX];
    struct writer w = writer_of(raw, sizeof raw);
    write_u64(&w, r->metadata.start);
    write_u8(&w, (uint8_t)metadata->standing);
    write_u64(&w, metadata->reach);
    write_u8(&w, metadata->founded);
    write_u8(&w, (uint8_t)r->era.configuration.count);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        write_u16(&w, r->era.configuration.members[i].node);
        write_u64(&w, metadata_first_disk(r, r->era.configuration.members[i].node));
        write_u64(&w, metadata->met[i].start);
        write_u64(&w, metadata->met[i].voted);
        write_u64(&w, metadata->met[i].log);
        write_u64(&w, metadata->met[i].holds);
    }
    write_u8(&w, (uint8_t)metadata->lives_count);
    for (uint32_t i = 0; i < metadata->lives_count; i++) {
        write_u64(&w, metadata->lives[i].start);
        write_u64(&w, metadata->lives[i].records);
    }
    write_u8(&w, (uint8_t)r->config.identity->founders);
    for (uint32_t i = 0; i < r->config.identity->founders; i++)
        write_u64(&w, metadata->disks[i]); /* also of those that have left */
    write_u8(&w, (uint8_t)r->era.configuration.count);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        write_u16(&w, r->era.configuration.members[i].node);
        write_u16(&w, metadata->met[i].level);
    }
    write_u64(&w, metadata->lease_ns);
    ensure(!w.failed);
    struct journal_record record = {
        .type = RECORD_METADATA, .era = r->era.number, .head = writer_bytes(&w)};
    metadata->lsn = journal_append(r->journal, &record);
    metadata->era = r->era.number;
    metadata->written_ns = replica_clock(r);
    metadata->grown = false;
    return metadata->lsn;
}

/* Of a member that was made before starts were met: its cluster exists, and it has a vote. */
static void replay_first_format(struct replica *r, struct bytes head)
{
    struct reader reader = reader_of(head);
    r->metadata.start = read_u64(&reader);
    r->metadata.standing = STANDING_WHOLE;
    r->metadata.founded = true;
}

/* Old records end before, or even before the disks; in those of a newer program more may follow. */
static void replay_tail(struct replica *r, struct reader *reader)
{
    struct metadata *metadata = &r->metadata;
    uint32_t founders = reader_left(reader) > 0 ? read_u8(reader) : 0;
    for (uint32_t i = 0; i < founders && i < r->config.identity->founders; i++)
        metadata->disks[i] = read_u64(reader);
    uint32_t levels = reader_left(reader) > 0 ? read_u8(reader) : 0;
    for (uint32_t i = 0; i < levels; i++) {
        int place = configuration_place(&r->era.configuration, read_u16(reader));
        uint16_t level = read_u16(reader);
        if (place >= 0)
            metadata->met[place].level = level;
    }
    metadata->lease_ns = reader_left(reader) > 0 ? read_u64(reader) : LEASE_NS_BEFORE;
}

void metadata_replay(struct replica *r, const struct journal_record *record)
{
    struct metadata *metadata = &r->metadata;
    if (record->type == RECORD_HOST) {
        replay_first_format(r, record->head);
        return;
    }
    if (record->type != RECORD_METADATA)
        return;
    struct reader reader = reader_of(record->head);
    metadata->era = record->era;
    r->metadata.start = read_u64(&reader);
    metadata->standing = (enum standing)read_u8(&reader);
    if (metadata->gap)
        metadata->standing = STANDING_LOST;
    metadata->reach = read_u64(&reader);
    metadata->founded = read_u8(&reader) != 0;
    uint32_t count = read_u8(&reader);
    for (uint32_t i = 0; i < count && !reader.failed; i++) {
        uint16_t node = read_u16(&reader);
        int place = configuration_place(&r->era.configuration, node);
        uint64_t disk = read_u64(&reader);
        if (founder(r, node) >= 0)
            metadata->disks[founder(r, node)] = disk;
        struct meeting met = {.start = read_u64(&reader)};
        met.voted = read_u64(&reader);
        met.log = read_u64(&reader);
        met.holds = read_u64(&reader);
        if (place < 0)
            continue;
        metadata->met[place] = met;
    }
    metadata->lives_count = read_u8(&reader);
    ensure(metadata->lives_count <= LIVES_MAX);
    for (uint32_t l = 0; l < metadata->lives_count; l++) {
        metadata->lives[l].start = read_u64(&reader);
        metadata->lives[l].records = read_u64(&reader);
    }
    replay_tail(r, &reader);
}

uint64_t metadata_met(const struct replica *r, uint16_t node)
{
    int place = configuration_place(&r->era.configuration, node);
    return place < 0 ? 0 : r->metadata.met[place].start;
}

uint16_t metadata_level(const struct replica *r, uint16_t node)
{
    int place = configuration_place(&r->era.configuration, node);
    return place < 0 ? 0 : r->metadata.met[place].level;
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
