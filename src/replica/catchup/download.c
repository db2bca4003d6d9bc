/* Downloading another member's snapshot, in pipelined chunks, and loading it.
 *
 * A download survives pauses and broken connections. When chunks stop arriving, the member sends a
 * probe: a request for the file's 32-byte footer. Links keep their order, so once the footer has
 * arrived, every chunk that was requested earlier and is still missing was lost. Only those chunks
 * are requested again. The footer ends with the checksum of the whole file, which identifies it.
 *
 * If memory allows a second state, the snapshot is loaded as it arrives. Otherwise it is read back
 * from the disk, after loop/install.c has freed the old state. The member keeps its state and
 * its vote until the whole file is checked and durable.
 *
 * Invariant: a partial file is continued only from the same source, slot, size and checksum.
 * Members' snapshots of the same slot differ. */
#include "replica/catchup/download.h"

#include "replica/catchup/catchup.h"

/* While more than this, and more than a window, waits for the disk, nothing is requested. */
#define UNWRITTEN_MAX (1024u * 1024)
/* Heartbeats wait behind chunks, so the window holds only what the link carries in this time plus
 * two round trips. */
#define QUEUE_NS (200 * MILLISECOND)
#define ROUND_TRIP_NS_MAX (500 * MILLISECOND)
#define WINDOW_CHUNKS_MIN 2
#define WINDOW_CHUNKS_MAX 16 /* 8 MiB */
#define WINDOW_CHUNKS_FAR 32 /* if the round trip exceeds FAR_NS */
#define FAR_NS (100 * MILLISECOND)
#define STALLED_TIMEOUTS 2 /* after so many in a row, other members are asked as well */
/* A stalled source keeps its download this long after another member has answered. The time doubles
 * with every source that is given up, so that slow sources cannot displace each other forever. */
#define GRACE_NS (3 * SECOND)
#define GRACE_DOUBLINGS_MAX 4

void download_init(struct replica *r)
{
    r->download = arena_zero(&r->parts, sizeof *r->download);
}

uint64_t download_next_id(struct replica *r)
{
    return ++r->download->id_last;
}

bool download_id_was_used(const struct replica *r, uint64_t id)
{
    return id != 0 && id <= r->download->id_last;
}

bool download_active(const struct replica *r)
{
    return r->download->receiver != NULL;
}

uint64_t download_unwritten(const struct replica *r)
{
    return download_active(r) ? snapshot_receive_unwritten(r->download->receiver) : 0;
}

static void download_reset(struct download *d)
{
    *d = (struct download){.given_up = d->given_up, .id_last = d->id_last};
}

void download_cancel(struct replica *r)
{
    struct download *d = r->download;
    if (d->receiver == NULL || d->ending)
        return;
    snapshot_receive_cancel(d->receiver);
    if (d->load.replica != NULL) {
        enum status incomplete = machine_load_end(d->load.loader);
        (void)incomplete;
        discard_machine(r, d->load.machine);
    }
    download_reset(d);
}

static void download_log(const struct replica *r, enum log_level level, const char *message)
{
    const struct download *d = r->download;
    replica_log_with(r, level, message,
                     ",\"source\":\"%" PRIx64 "\",\"slot\":%" PRIu64 ",\"bytes\":%" PRIu64
                     ",\"received\":%" PRIu64,
                     members_id(r, d->from), d->slot, d->size,
                     snapshot_receive_offset(d->receiver));
}

static void download_abandon(struct replica *r, const char *message)
{
    download_log(r, LOG_WARN, message);
    download_cancel(r);
}

bool download_blocks_fetch(const struct replica *r)
{
    const struct download *d = r->download;
    return d->receiver != NULL &&
           (d->timeouts < STALLED_TIMEOUTS || replica_now(r) < d->grace_until);
}

bool download_yields(struct replica *r)
{
    struct download *d = r->download;
    if (d->receiver == NULL)
        return true;
    if (download_blocks_fetch(r))
        return false;
    if (d->grace_until == 0) { /* this member's own link may just have come back */
        d->grace_until = replica_now(r) + (GRACE_NS << d->given_up);
        return false;
    }
    if (d->given_up < GRACE_DOUBLINGS_MAX)
        d->given_up++;
    download_abandon(r, "the source of the snapshot does not answer: using another member");
    return true;
}

/* --- Loading --------------------------------------------------------------------------------- */

static void load_begin(struct replica *r)
{
    struct download *d = r->download;
    d->load.replica = r;
    snapshots_load_begin(&d->load, d->slot);
}

bool download_needs_memory(const struct replica *r)
{
    const struct download *d = r->download;
    return d->complete && d->load.replica == NULL && snapshot_receive_complete(d->receiver) &&
           d->slot > machine_slot(r->machine);
}

/* A large state takes a while to read back, so the disk delivers it a piece at a time. */
void download_load_if_complete(struct replica *r, void (*done)(void *owner, enum status status,
                                                               const struct snapshot_info *info))
{
    struct download *d = r->download;
    if (!d->complete || d->ending)
        return;
    if (d->load.replica == NULL && !snapshot_receive_failed(d->receiver)) {
        if (d->slot <= machine_slot(r->machine))
            download_cancel(r); /* the log has overtaken it */
        if (!r->installing || discard_pending(r))
            return;
    }
    if (d->load.replica == NULL)
        load_begin(r);
    d->ending = true;
    snapshot_receive_end(d->receiver, &d->load, snapshots_load_piece, snapshots_load_end, done);
}

uint16_t download_finish(struct replica *r)
{
    struct download *d = r->download;
    uint16_t source = d->from;
    ensure(d->complete);
    histogram_add(&r->counts.snapshot_fetch_ns, LONG_FIRST_NS, replica_now(r) - d->began_ns);
    d->given_up = 0;
    download_reset(d);
    return source;
}

/* --- Requesting ------------------------------------------------------------------------------ */

static void request(struct replica *r, uint64_t id, uint64_t offset)
{
    struct download *d = r->download;
    struct message read = {MESSAGE_SNAPSHOT_READ, .id = id, .slot = d->slot, .offset = offset};
    replica_send(r, d->from, &read, NULL);
}

static void probe(struct replica *r)
{
    struct download *d = r->download;
    uint64_t id = download_next_id(r);
    if (d->probe_id == 0)
        d->probe_id = id;
    d->deadline = replica_now(r) + CATCHUP_TIMEOUT_NS;
    request(r, id, d->size - SNAPSHOT_FOOTER_SIZE);
}

/* The window is the number of chunks that reached the disk in the last period, or in this one if
 * that is more. It follows the slower of link and disk. */
static uint64_t window_bytes(struct replica *r)
{
    struct download *d = r->download;
    uint64_t now = replica_now(r);
    uint64_t chunk = source_chunk_size(r);
    uint64_t written =
        snapshot_receive_offset(d->receiver) - snapshot_receive_unwritten(d->receiver);
    uint64_t chunks = (written - d->period_offset) / chunk;
    if (now >= d->period_end) {
        d->period_chunks = chunks;
        d->period_offset = written;
        d->period_end = now + QUEUE_NS + 2 * d->round_trip_ns;
    }
    chunks = max_u64(max_u64(chunks, d->period_chunks), WINDOW_CHUNKS_MIN);
    return chunk *
           min_u64(chunks, d->round_trip_ns > FAR_NS ? WINDOW_CHUNKS_FAR : WINDOW_CHUNKS_MAX);
}

static void request_chunks(struct replica *r)
{
    struct download *d = r->download;
    uint64_t end = min_u64(d->size, snapshot_receive_offset(d->receiver) + window_bytes(r));
    d->deadline = replica_now(r) + CATCHUP_TIMEOUT_NS;
    for (; d->requested < end; d->requested += source_chunk_size(r)) {
        d->probe_id = 0; /* an earlier probe says nothing about this chunk */
        request(r, d->id, d->requested);
    }
}

/* Requests more, waits for the disk, or marks the download as complete. */
static void advance(struct replica *r)
{
    struct download *d = r->download;
    uint64_t offset = snapshot_receive_offset(d->receiver);
    d->waiting = false;
    if (snapshot_receive_failed(d->receiver) || offset == d->size) {
        d->complete = true;
        d->deadline = TIME_NEVER;
    } else if (download_unwritten(r) <= max_u64(UNWRITTEN_MAX, window_bytes(r))) {
        request_chunks(r);
    } else if (d->requested <= offset) {
        d->waiting = true;
        d->deadline = TIME_NEVER;
    }
}

void download_begin(struct replica *r, uint16_t from, uint64_t slot, uint64_t size)
{
    struct download *d = r->download;
    ensure(d->receiver == NULL);
    d->from = from;
    d->slot = slot;
    d->size = size;
    d->id = download_next_id(r);
    d->began_ns = replica_now(r);
    d->receiver = snapshot_receive(&r->snapshot_config, slot, size);
    if (!quota_excludes_second(r, size)) {
        load_begin(r);
        snapshot_receive_consume(d->receiver, &d->load, snapshots_load_piece);
    }
    download_log(
        r, LOG_INFO,
        "receiving a snapshot, because the source has already trimmed the missing entries");
    probe(r);
}

/* --- Answers --------------------------------------------------------------------------------- */

/* False if the footer is not that of the file being received. */
static bool on_footer(struct replica *r, uint64_t id, struct bytes footer)
{
    struct download *d = r->download;
    bool complete = footer.size == SNAPSHOT_FOOTER_SIZE;
    uint32_t checksum = complete ? load_u32(footer.data + footer.size - 4) : 0;
    if (!complete || (d->identified && checksum != d->checksum)) {
        download_abandon(r, "the snapshot changed at its source: starting again");
        return false;
    }
    if (!d->identified)
        d->round_trip_ns = min_u64(replica_now(r) - d->began_ns, ROUND_TRIP_NS_MAX);
    d->identified = true;
    d->checksum = checksum;
    if (d->probe_id == 0 || id < d->probe_id)
        return true;
    d->probe_id = 0;
    if (d->requested > snapshot_receive_offset(d->receiver))
        download_log(r, LOG_INFO, "resuming the snapshot transfer");
    d->requested = snapshot_receive_offset(d->receiver);
    advance(r);
    return true;
}

static void on_chunk(struct replica *r, uint64_t offset, struct bytes chunk)
{
    struct download *d = r->download;
    uint64_t expected = snapshot_receive_offset(d->receiver);
    if (offset == expected) {
        d->deadline = replica_now(r) + CATCHUP_TIMEOUT_NS;
        snapshot_receive_chunk(d->receiver, chunk);
        advance(r);
    } else if (offset > expected && d->probe_id == 0) {
        probe(r); /* one is missing */
    }
}

bool download_on_answer(struct replica *r, uint16_t from, const struct message *m,
                        struct blob *payload)
{
    struct download *d = r->download;
    if (d->receiver == NULL || d->complete || from != d->from || m->id < d->id)
        return true;
    if (m->kind == MESSAGE_NOTHING) {
        download_abandon(r, "the source no longer has this snapshot; starting again");
        return true;
    }
    if (m->slot != d->slot)
        return true;
    d->timeouts = 0;
    d->grace_until = 0;
    if (m->id == d->id)
        on_chunk(r, m->offset, blob_bytes(payload));
    else if (m->offset == d->size - SNAPSHOT_FOOTER_SIZE)
        return on_footer(r, m->id, blob_bytes(payload));
    return true;
}

/* --- Time ------------------------------------------------------------------------------------ */

void download_resume(struct replica *r)
{
    if (r->download->waiting)
        advance(r);
}

void download_tick(struct replica *r, uint64_t now)
{
    struct download *d = r->download;
    if (now < download_wake(r))
        return;
    if (d->slot <= machine_slot(r->machine)) {
        download_cancel(r); /* the log has overtaken it */
        return;
    }
    if (!links_receiving(r, d->from, CATCHUP_TIMEOUT_NS) && d->timeouts < STALLED_TIMEOUTS)
        d->timeouts++;
    probe(r);
}

uint64_t download_wake(const struct replica *r)
{
    return download_active(r) ? r->download->deadline : TIME_NEVER;
}

void download_check(const struct replica *r)
{
    const struct download *d = r->download;
    /* The old state is freed only for a newer one that has arrived completely. */
    ensure(!r->installing || (d->complete && d->slot > machine_slot(r->machine)));
}
