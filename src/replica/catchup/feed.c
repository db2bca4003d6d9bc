/* Serves archivers (replica/feed.h) by the rules of source.c, which also enforces their pins.
 *
 * Invariant: every byte of a snapshot has passed its checksum before it is sent, and the last piece
 * is sent only if the whole file is valid. */
#include "replica/catchup/source.h"

#include "replica/storage/storage.h"

#define ENTRIES_MAX 4096u
#define PIN_LINGER_NS (120 * SECOND)

uint64_t replica_generation(const struct replica *r)
{
    return r->config.identity->generation;
}

static uint32_t bit_of(const struct feed *feed)
{
    return 1u << (feed - feed->replica->source->feeds);
}

/* Takes the closed feed whose pin ends first. */
struct feed *replica_feed_open(struct replica *r, void *owner, feed_done_fn done)
{
    struct feed *free = NULL;
    for (uint32_t i = 0; i < FEEDS_MAX; i++) {
        struct feed *feed = &r->source->feeds[i];
        if (feed->done == NULL && !feed->reading &&
            (free == NULL || feed->pin.until < free->pin.until))
            free = feed;
    }
    if (free != NULL)
        *free = (struct feed){.replica = r, .owner = owner, .done = done};
    return free;
}

void replica_feed_close(struct feed *feed)
{
    feed->replica->source->feeds_waiting &= ~bit_of(feed);
    feed->done = NULL;
    feed->pin.file = false;
    feed->pin.until = min_u64(feed->pin.until, replica_now(feed->replica) + PIN_LINGER_NS);
}

static enum status may_serve(const struct replica *r)
{
    enum status status = replica_serving(r);
    if (status == STATUS_OK)
        status = replica_readable(r);
    return status == STATUS_OK && source_suspect(r) ? STATUS_CORRUPT : status;
}

static void pin(struct feed *feed, uint64_t slot)
{
    feed->pin = (struct pin){slot, replica_now(feed->replica) + FEED_IDLE_NS, feed->base};
}

static enum status ask(struct feed *feed, uint64_t slot, uint64_t wait_ns)
{
    struct replica *r = feed->replica;
    ensure(feed->done != NULL && !feed->reading && (r->source->feeds_waiting & bit_of(feed)) == 0);
    enum status status = may_serve(r);
    if (status != STATUS_OK)
        return status;
    feed->slot = slot;
    feed->deadline = replica_now(r) + wait_ns;
    r->source->feeds_waiting |= bit_of(feed);
    r->source->feeds_asked = true;
    return STATUS_OK;
}

/* The member may have diverged or stopped during a read. */
static void answer(struct feed *feed, enum status status, const struct feed_piece *piece)
{
    enum status serving = may_serve(feed->replica);
    if (serving != STATUS_OK)
        status = serving;
    feed->replica->source->feeds_waiting &= ~bit_of(feed);
    feed->reading = false;
    if (feed->done != NULL)
        feed->done(feed->owner, status, status == STATUS_OK ? piece : NULL);
}

static void begin_read(struct feed *feed)
{
    feed->replica->source->feeds_waiting &= ~bit_of(feed);
    feed->reading = true;
}

/* --- The log --------------------------------------------------------------------------------- */

enum status replica_feed_follow(struct feed *feed, uint64_t slot, uint64_t keep_slot,
                                uint64_t wait_ns)
{
    struct replica *r = feed->replica;
    ensure(slot > 0 && !feed->base);
    enum status status = ask(feed, slot, wait_ns);
    if (status != STATUS_OK)
        return status;
    /* The log after a gap is of no use to an archiver that wants to go back. */
    if (keep_slot == 0 || keep_slot > slot || source_servable(r, keep_slot) == SERVABLE_NEVER)
        keep_slot = slot;
    pin(feed, keep_slot - 1);
    return STATUS_OK;
}

static void answer_trimmed(struct feed *feed)
{
    feed->pin = (struct pin){0};
    answer(feed, STATUS_OK, &(struct feed_piece){.slot = feed->slot, .trimmed = true});
}

static void on_log_read(struct journal_read *read, enum status status,
                        const struct journal_entry *entries, uint32_t count)
{
    struct feed *feed = read->owner;
    struct replica *r = feed->replica;
    if (status != STATUS_OK) {
        /* The failed record may be any of those that were requested. */
        if (!r->failed && source_servable(r, read->slot) != SERVABLE_NEVER) {
            replica_log_with(r, LOG_WARN, "cannot read the log for an archiver: check the disk",
                             ",\"slot\":%" PRIu64 ",\"reason\":\"%s\"", read->slot,
                             status_text(status));
            if (r->snapshot.slot < read->slot + read->count_max - 1)
                snapshots_demand(r);
        }
        answer_trimmed(feed);
        return;
    }
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < count; i++)
        bytes += blob_bytes(entries[i].entry).size;
    if (count > 1 && bytes > read->bytes_max)
        count--; /* only the last entry exceeds the limit */
    answer(feed, STATUS_OK, &(struct feed_piece){feed->slot, .entries = entries, .count = count});
}

static void follow(struct feed *feed, uint64_t now)
{
    struct replica *r = feed->replica;
    enum servable servable = source_servable(r, feed->slot);
    if (servable == SERVABLE_NEVER) {
        answer_trimmed(feed);
    } else if (servable == SERVABLE_NOW) {
        uint64_t count = min_u64(r->source->log_upto - feed->slot + 1, ENTRIES_MAX);
        feed->log = (struct journal_read){.slot = feed->slot,
                                          .count_max = (uint32_t)count,
                                          .bytes_max = SERVE_BYTES_MAX,
                                          .owner = feed,
                                          .done = on_log_read};
        begin_read(feed);
        journal_read(r->journal, &feed->log);
    } else if (now >= feed->deadline) {
        answer(feed, STATUS_OK, &(struct feed_piece){.slot = feed->slot});
    }
}

/* --- The snapshot ---------------------------------------------------------------------------- */

enum status replica_feed_base(struct feed *feed, uint64_t min_slot)
{
    feed->base = true;
    return ask(feed, max_u64(min_slot, 1), feed->replica->request_timeout_ns);
}

/* Takes whole blocks from the start of `bytes`, which are at feed->offset in the file. */
static enum status take_verified(struct feed *feed, struct bytes bytes, struct bytes *ret_data)
{
    struct snapshot_check *check = &feed->check;
    size_t limit = 2 * (size_t)source_chunk_size(feed->replica);
    size_t size = 0;
    for (size_t used = 1; used > 0 && size < limit; size += used) {
        struct bytes content;
        if (snapshot_check_take(check, bytes_from(bytes, size), &used, &content) != STATUS_OK)
            return STATUS_CORRUPT;
    }
    feed->offset += size;
    *ret_data = bytes_of(bytes.data, size);
    bool valid = size > 0 && check->header.slot == feed->snapshot.slot &&
                 check->header.cluster == feed->replica->snapshot_config.cluster &&
                 (feed->offset >= feed->snapshot.size) == (check->expected == SNAPSHOT_PART_END);
    return valid ? STATUS_OK : STATUS_CORRUPT;
}

static void on_file_read(struct snapshot_read *read, enum status status, struct bytes bytes)
{
    struct feed *feed = read->owner;
    struct feed_piece piece = {feed->snapshot.slot, .size = feed->snapshot.size};
    (void)bytes_take(&bytes, feed->offset - read->offset);
    if (status == STATUS_OK)
        status = take_verified(feed, bytes, &piece.data);
    if (status != STATUS_OK) {
        source_on_unreadable(feed->replica, read->slot, status);
        status = feed->pin.until == 0 ? STATUS_NOT_FOUND : STATUS_IO;
        feed->pin = (struct pin){0};
    }
    answer(feed, status, &piece);
}

/* True once the feed has a snapshot. Otherwise its request waits, or has failed. */
static bool select_snapshot(struct feed *feed, uint64_t now)
{
    struct replica *r = feed->replica;
    if (r->snapshot.slot >= feed->slot && !r->source->damaged &&
        source_servable(r, r->snapshot.slot + 1) != SERVABLE_NEVER) {
        feed->snapshot = r->snapshot;
        return true;
    }
    if (machine_slot(r->machine) < feed->slot) {
        if (now >= feed->deadline)
            answer(feed, STATUS_TIMEOUT, NULL);
    } else if (snapshots_failing(r)) {
        answer(feed, STATUS_NO_SPACE, NULL);
    } else {
        feed->deadline = TIME_NEVER;
        snapshots_replace(r);
    }
    return false;
}

static void send_base(struct feed *feed, uint64_t now)
{
    if (feed->snapshot.slot == 0) {
        if (!select_snapshot(feed, now))
            return;
    } else if (feed->offset >= feed->snapshot.size) {
        answer(feed, STATUS_OK,
               &(struct feed_piece){feed->snapshot.slot, .size = feed->snapshot.size});
        return;
    } else if (now >= feed->pin.until) {
        answer(feed, STATUS_NOT_FOUND, NULL);
        return;
    }
    pin(feed, feed->snapshot.slot);
    /* Whole pages, for direct I/O. */
    uint64_t offset = feed->offset - feed->offset % DISK_PAGE;
    uint64_t pages = (feed->snapshot.size - offset + DISK_PAGE - 1) / DISK_PAGE;
    feed->file =
        (struct snapshot_read){.slot = feed->snapshot.slot,
                               .offset = offset,
                               .size = (uint32_t)min_u64(pages * DISK_PAGE, SERVE_BYTES_MAX),
                               .owner = feed,
                               .done = on_file_read};
    begin_read(feed);
    snapshot_read(&feed->replica->snapshot_config, &feed->file);
}

/* --- The loop -------------------------------------------------------------------------------- */

void feeds_tick(struct replica *r, uint64_t now)
{
    struct source *source = r->source;
    source->feeds_asked = false;
    for (uint32_t i = 0; source->feeds_waiting >> i != 0; i++) {
        struct feed *feed = &source->feeds[i];
        if ((source->feeds_waiting >> i & 1) == 0)
            continue;
        enum status status = may_serve(r);
        if (status != STATUS_OK)
            answer(feed, status, NULL);
        else if (feed->base)
            send_base(feed, now);
        else
            follow(feed, now);
    }
}

uint64_t feeds_wake(const struct replica *r)
{
    const struct source *source = r->source;
    uint64_t wake = source->feeds_asked ? replica_now(r) : TIME_NEVER;
    for (uint32_t i = 0; source->feeds_waiting >> i != 0; i++) {
        if ((source->feeds_waiting >> i & 1) != 0)
            wake = min_u64(wake, source->feeds[i].deadline);
    }
    return wake;
}
