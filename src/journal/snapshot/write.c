/* Writes snapshot files, either from the local state or from the bytes that a peer sends. Both use
 * a draft: a temporary file that gets its final name once it is completely on disk.
 *
 * Invariant: a draft has one disk job at a time, in the order remove, create, write..., sync,
 * close, rename. */
#include "journal/snapshot/internal.h"

#define SLICE_MAX (64u << 20)
/* Sync periodically, because one large flush at the end would stall the log's syncs. */
#define SYNC_EVERY (8u << 20)
/* Less often when receiving: no client waits for the log of a member that is behind. */
#define SYNC_EVERY_RECEIVED (64u << 20)
#define BLOCKS_MAX (DISK_PARTS_MAX / 2 - 2)

struct draft {
    struct snapshot_config config;
    uint64_t slot;
    const char *suffix;
    void (*advance)(struct draft *draft);  /* called after the creation and each later job */
    void (*finished)(struct draft *draft); /* called when draft_end has finished */
    enum status status;
    bool opened;
    bool durable; /* the last write was followed by a sync */
    uint64_t sync_every;
    uint64_t size;       /* including the write in progress */
    struct disk_job job; /* reused, so it keeps the name and the file */
};

/* Keeps only the first error. */
static void draft_note(struct draft *draft, enum status status)
{
    if (draft->status == STATUS_OK)
        draft->status = status;
}

static void draft_submit(struct draft *draft, enum disk_op op, void (*done)(struct disk_job *job))
{
    disk_start(draft->config.world, &draft->job, op, done);
}

static void on_done(struct disk_job *job)
{
    struct draft *draft = job->owner;
    draft->opened |= job->op == DISK_CREATE && job->status == STATUS_OK;
    if (job->op == DISK_WRITE || job->op == DISK_SYNC)
        draft->durable = job->op == DISK_SYNC || job->sync;
    draft_note(draft, job->status);
    draft->advance(draft);
}

static void on_cleared(struct disk_job *job)
{
    draft_submit(job->owner, DISK_CREATE, on_done);
}

static void on_directory(struct disk_job *job)
{
    struct draft *draft = job->owner;
    name_format(job->name, SNAPSHOT_DIRECTORY, draft->slot, draft->suffix);
    draft_submit(draft, DISK_REMOVE, on_cleared);
}

static void draft_begin(struct draft *draft, const struct snapshot_config *config, uint64_t slot,
                        const char *suffix)
{
    draft->config = *config;
    draft->slot = slot;
    draft->suffix = suffix;
    draft->job = (struct disk_job){.name = SNAPSHOT_DIRECTORY, .owner = draft};
    draft_submit(draft, DISK_MAKE_DIRECTORY, on_directory);
}

static void draft_append(struct draft *draft, struct bytes *parts, uint32_t count, bool sync)
{
    struct disk_job *job = &draft->job;
    job->offset = draft->size;
    job->parts = parts;
    job->parts_count = count;
    for (uint32_t i = 0; i < count; i++)
        draft->size += parts[i].size;
    job->sync = sync || draft->size / draft->sync_every != job->offset / draft->sync_every;
    draft_submit(draft, DISK_WRITE, on_done);
}

static void on_finished(struct disk_job *job)
{
    struct draft *draft = job->owner;
    draft_note(draft, job->status);
    draft->finished(draft);
}

static void on_closed(struct disk_job *job)
{
    struct draft *draft = job->owner;
    ensure(draft->status != STATUS_OK || draft->durable); /* synced before it is renamed */
    name_format(job->to, SNAPSHOT_DIRECTORY, draft->slot, SNAPSHOT_SUFFIX);
    draft_submit(draft, draft->status == STATUS_OK ? DISK_RENAME : DISK_REMOVE, on_finished);
}

/* Publishes the draft, which must be synced, if nothing has failed. Otherwise removes it. */
static void draft_end(struct draft *draft, enum status status)
{
    draft_note(draft, status);
    if (draft->opened)
        draft_submit(draft, DISK_CLOSE, on_closed);
    else
        draft->finished(draft);
}

/* --- Writing: slices come one at a time, and go out as checked blocks ------------------------- */

struct snapshot_writer {
    struct draft draft;
    struct snapshot_header header;
    void *owner;
    snapshot_produce_fn produce;
    void (*done)(void *owner, enum status status, uint64_t size);

    struct snapshot_sums sums;
    struct buffer slice;
    struct bytes left; /* of the slice */
    bool more;
    bool ended; /* the footer is written or being written */
    bool cancelled;
    bool held;
    bool waiting; /* paused, with no job in progress */
    struct bytes parts[DISK_PARTS_MAX];
    uint8_t edge[SNAPSHOT_HEADER_SIZE]; /* header or footer */
    uint8_t block_headers[BLOCKS_MAX][SNAPSHOT_BLOCK_HEADER_SIZE];
};

static void writer_finished(struct draft *draft)
{
    struct snapshot_writer *writer = container_of(draft, struct snapshot_writer, draft);
    if (draft->status != STATUS_OK && draft->job.op != DISK_REMOVE) {
        draft_submit(draft, DISK_REMOVE, on_finished); /* remains of a failed create or rename */
        return;
    }
    writer->done(writer->owner, draft->status, draft->size);
    buffer_release(&writer->slice);
    mem_free(draft->config.mem, writer, sizeof *writer);
}

/* Asks for the next slice when the last one is used up. False if it exceeds SLICE_MAX. */
static bool next_slice(struct snapshot_writer *writer)
{
    while (writer->left.size == 0 && writer->more && !writer->slice.failed) {
        buffer_clear(&writer->slice);
        writer->more = writer->produce(writer->owner, &writer->slice);
        writer->left = buffer_bytes(&writer->slice);
    }
    return !writer->slice.failed;
}

/* Cuts the slice into blocks, as many as one write takes. */
static void write_blocks(struct snapshot_writer *writer)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < BLOCKS_MAX && writer->left.size > 0; i++) {
        struct bytes content = bytes_take(&writer->left, SNAPSHOT_BLOCK_MAX);
        snapshot_block_encode(content, writer->block_headers[i], &writer->sums);
        writer->parts[count++] = bytes_of(writer->block_headers[i], SNAPSHOT_BLOCK_HEADER_SIZE);
        writer->parts[count++] = content;
    }
    writer->ended = writer->left.size == 0 && !writer->more;
    if (writer->ended) {
        snapshot_footer_encode(writer->edge, &writer->sums);
        writer->parts[count++] = bytes_of(writer->edge, SNAPSHOT_FOOTER_SIZE);
    }
    draft_append(&writer->draft, writer->parts, count, writer->ended);
}

static void writer_advance(struct draft *draft)
{
    struct snapshot_writer *writer = container_of(draft, struct snapshot_writer, draft);
    ensure(!writer->ended || writer->left.size == 0);
    writer->waiting = false;
    if (draft->status != STATUS_OK || writer->ended || writer->cancelled) {
        draft_end(draft, writer->ended ? STATUS_OK : STATUS_STOPPED);
    } else if (draft->size == 0) {
        snapshot_header_encode(&writer->header, writer->edge, &writer->sums);
        writer->parts[0] = bytes_of(writer->edge, SNAPSHOT_HEADER_SIZE);
        draft_append(draft, writer->parts, 1, false);
    } else if (writer->held && writer->left.size == 0 && writer->more) {
        writer->waiting = true;
    } else if (next_slice(writer)) {
        write_blocks(writer);
    } else {
        draft_end(draft, STATUS_TOO_LARGE);
    }
}

struct snapshot_writer *snapshot_write(const struct snapshot_config *config,
                                       const struct snapshot_header *header, void *owner,
                                       snapshot_produce_fn produce,
                                       void (*done)(void *owner, enum status status, uint64_t size))
{
    struct snapshot_writer *writer = mem_zero(config->mem, sizeof *writer);
    writer->draft = (struct draft){
        .advance = writer_advance, .finished = writer_finished, .sync_every = SYNC_EVERY};
    writer->header = *header;
    writer->header.cluster = config->cluster;
    writer->owner = owner;
    writer->produce = produce;
    writer->done = done;
    writer->more = true;
    buffer_init(&writer->slice, config->mem, SLICE_MAX);
    draft_begin(&writer->draft, config, header->slot, SNAPSHOT_SUFFIX_WRITING);
    return writer;
}

void snapshot_write_pause(struct snapshot_writer *writer, bool hold)
{
    writer->held = hold;
    if (!hold && writer->waiting)
        writer_advance(&writer->draft);
}

void snapshot_write_cancel(struct snapshot_writer *writer)
{
    writer->cancelled = true;
    if (writer->waiting)
        writer_advance(&writer->draft);
}

void snapshot_remove(const struct snapshot_config *config, uint64_t slot)
{
    char name[DISK_NAME_MAX];
    name_format(name, SNAPSHOT_DIRECTORY, slot, SNAPSHOT_SUFFIX);
    disk_remove_later(config->world, config->mem, name);
}

/* --- Receiving ------------------------------------------------------------------------------- */

/* Bytes are checked and written as they come. Their content goes to a consumer either at once, or
 * when the file is read back at the end. */
struct snapshot_receiver {
    struct draft draft;
    uint64_t size;
    uint64_t received;
    struct buffer filling; /* bytes that arrived during a write */
    struct buffer writing;
    struct bytes part;
    bool idle;                       /* no job is under way */
    bool ending;                     /* no more bytes come */
    bool synced;                     /* or being synced */
    struct snapshot_stream arriving; /* checks the chunks */
    struct buffer cut;               /* the first part of a block that spans two chunks */
    struct snapshot_stream stream;   /* reads the file back */
    snapshot_accept_fn accept;
    snapshot_received_fn done; /* NULL: cancelled */
};

static void receiver_finished(struct draft *draft)
{
    struct snapshot_receiver *receiver = container_of(draft, struct snapshot_receiver, draft);
    struct snapshot_info info = snapshot_stream_end(&receiver->stream);
    if (receiver->arriving.consume != NULL)
        info = snapshot_stream_end(&receiver->arriving);
    if (receiver->done != NULL)
        receiver->done(receiver->stream.owner, draft->status, &info);
    buffer_release(&receiver->cut);
    buffer_release(&receiver->filling);
    buffer_release(&receiver->writing);
    mem_free(draft->config.mem, receiver, sizeof *receiver);
}

/* The next piece is read while this one is consumed. False if the file has ended. */
static bool receiver_take_piece(struct snapshot_receiver *receiver)
{
    struct draft *draft = &receiver->draft;
    struct bytes piece = snapshot_stream_arrived(&receiver->stream, &draft->job);
    if (piece.size > 0)
        draft_submit(draft, DISK_READ, on_done);
    draft_note(draft, snapshot_stream_take(&receiver->stream, piece));
    return piece.size > 0;
}

static void receiver_advance(struct draft *draft)
{
    struct snapshot_receiver *receiver = container_of(draft, struct snapshot_receiver, draft);
    struct snapshot_stream *stream = &receiver->stream;
    ensure(draft->size <= receiver->received);
    receiver->idle = false;
    buffer_clear(&receiver->writing);
    if (draft->status == STATUS_OK && draft->job.op == DISK_READ && receiver_take_piece(receiver))
        return;
    if (draft->status == STATUS_OK && receiver->filling.size > 0) {
        struct buffer next = receiver->filling;
        receiver->filling = receiver->writing;
        receiver->writing = next;
        receiver->part = buffer_bytes(&next);
        draft_append(draft, &receiver->part, 1, false);
    } else if (draft->status == STATUS_OK && receiver->arriving.whole && !receiver->synced) {
        receiver->synced = true;
        buffer_release(&receiver->filling);
        buffer_release(&receiver->writing);
        draft_submit(draft, DISK_SYNC, on_done);
    } else if (!receiver->ending) {
        receiver->idle = true;
    } else if (draft->status != STATUS_OK || !receiver->arriving.whole) {
        draft_end(draft, STATUS_TRUNCATED);
    } else if (!stream->whole && receiver->arriving.consume == NULL) {
        snapshot_stream_next(stream, &draft->job);
        draft_submit(draft, DISK_READ, on_done);
    } else {
        ensure(receiver->synced && draft->size == receiver->size);
        if (receiver->accept != NULL)
            draft_note(draft, receiver->accept(stream->owner, draft->slot));
        draft_end(draft, STATUS_OK);
    }
}

struct snapshot_receiver *snapshot_receive(const struct snapshot_config *config, uint64_t slot,
                                           uint64_t size)
{
    struct snapshot_receiver *receiver = mem_zero(config->mem, sizeof *receiver);
    receiver->draft = (struct draft){.advance = receiver_advance,
                                     .finished = receiver_finished,
                                     .sync_every = SYNC_EVERY_RECEIVED};
    receiver->stream = (struct snapshot_stream){.config = &receiver->draft.config, .slot = slot};
    receiver->arriving = receiver->stream;
    receiver->size = size;
    buffer_init(&receiver->cut, config->mem, 2 * SNAPSHOT_PART_MAX);
    buffer_init(&receiver->filling, config->mem, size);
    buffer_init(&receiver->writing, config->mem, size);
    draft_begin(&receiver->draft, config, slot, SNAPSHOT_SUFFIX_RECEIVING);
    return receiver;
}

uint64_t snapshot_receive_offset(const struct snapshot_receiver *receiver)
{
    return receiver->received;
}

uint64_t snapshot_receive_unwritten(const struct snapshot_receiver *receiver)
{
    return snapshot_receive_failed(receiver) ? 0 : receiver->filling.size + receiver->writing.size;
}

bool snapshot_receive_failed(const struct snapshot_receiver *receiver)
{
    return receiver->draft.status != STATUS_OK;
}

bool snapshot_receive_complete(const struct snapshot_receiver *receiver)
{
    return receiver->idle && receiver->synced && !snapshot_receive_failed(receiver);
}

void snapshot_receive_consume(struct snapshot_receiver *receiver, void *owner,
                              snapshot_consume_fn consume)
{
    ensure(receiver->received == 0);
    receiver->arriving.owner = owner;
    receiver->arriving.consume = consume;
}

/* Only a block that lies across two chunks is copied. */
static enum status receiver_check(struct snapshot_receiver *receiver, struct bytes chunk)
{
    struct snapshot_stream *stream = &receiver->arriving;
    struct buffer *cut = &receiver->cut;
    enum status status = STATUS_OK;
    stream->offset += chunk.size;
    if (cut->size > 0) {
        size_t held = cut->size;
        buffer_append(cut, bytes_of(chunk.data, min_u64(chunk.size, SNAPSHOT_PART_MAX)));
        struct bytes left = buffer_bytes(cut);
        status = snapshot_stream_check(stream, &left);
        size_t used = cut->size - left.size;
        chunk = bytes_from(chunk, used > 0 ? used - held : chunk.size);
        if (used > 0)
            buffer_clear(cut);
    }
    if (status == STATUS_OK)
        status = snapshot_stream_check(stream, &chunk);
    if (status != STATUS_OK || receiver->received < receiver->size) {
        buffer_append(cut, status == STATUS_OK ? chunk : BYTES_EMPTY);
        return status;
    }
    stream->whole = stream->check.expected == SNAPSHOT_PART_END;
    return stream->whole ? STATUS_OK : STATUS_CORRUPT;
}

void snapshot_receive_chunk(struct snapshot_receiver *receiver, struct bytes bytes)
{
    ensure(!receiver->ending);
    if (bytes.size > receiver->size - receiver->received) {
        draft_note(&receiver->draft, STATUS_INVALID);
        return;
    }
    receiver->received += bytes.size;
    if (receiver->draft.status == STATUS_OK)
        draft_note(&receiver->draft, receiver_check(receiver, bytes));
    if (receiver->draft.status == STATUS_OK)
        buffer_append(&receiver->filling, bytes);
    if (receiver->idle)
        receiver_advance(&receiver->draft);
}

void snapshot_receive_end(struct snapshot_receiver *receiver, void *owner,
                          snapshot_consume_fn consume, snapshot_accept_fn accept,
                          snapshot_received_fn done)
{
    ensure(!receiver->ending);
    receiver->stream.owner = owner;
    receiver->stream.consume = consume;
    receiver->accept = accept;
    receiver->done = done;
    receiver->ending = true;
    if (receiver->idle)
        receiver_advance(&receiver->draft);
}

void snapshot_receive_cancel(struct snapshot_receiver *receiver)
{
    draft_note(&receiver->draft, STATUS_STOPPED);
    receiver->done = NULL;
    receiver->ending = true;
    if (receiver->idle)
        receiver_advance(&receiver->draft);
}
