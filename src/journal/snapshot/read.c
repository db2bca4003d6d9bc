/* Finds, loads, verifies, prunes and sends published snapshots.
 *
 * Invariant: a published snapshot is only read or removed, never modified. Content is passed on
 * only after its block is verified, and success is reported only if the footer is valid and nothing
 * follows it. */
#include "journal/snapshot/internal.h"

#define STREAM_PIECE (1u << 20) /* bytes per read */
#define STREAM_LEAD (SNAPSHOT_BLOCK_MAX + DISK_PAGE)
#define STREAM_BUFFER (STREAM_LEAD + STREAM_PIECE)
#define STREAM_SIZE (2 * STREAM_BUFFER)

/* Where the next piece goes in memory. */
static uint8_t *stream_piece(const struct snapshot_stream *stream)
{
    return stream->data + stream->arrived % 2 * STREAM_BUFFER + STREAM_LEAD;
}

void snapshot_stream_next(struct snapshot_stream *stream, struct disk_job *job)
{
    if (stream->data == NULL)
        stream->data = disk_pages_alloc(stream->config->mem, STREAM_SIZE);
    job->op = DISK_READ;
    job->offset = stream->offset;
    job->into = stream_piece(stream);
    job->size = STREAM_PIECE;
    job->direct = true;
}

struct bytes snapshot_stream_arrived(struct snapshot_stream *stream, struct disk_job *job)
{
    struct bytes piece = bytes_of(job->into, job->moved);
    stream->offset += piece.size;
    stream->arrived++;
    snapshot_stream_next(stream, job);
    return piece;
}

static enum status check_identity(const struct snapshot_stream *stream)
{
    if (stream->check.expected == SNAPSHOT_PART_HEADER)
        return STATUS_OK;
    if (stream->check.header.cluster != stream->config->cluster)
        return STATUS_MISMATCH;
    return stream->check.header.slot == stream->slot ? STATUS_OK : STATUS_CORRUPT;
}

enum status snapshot_stream_check(struct snapshot_stream *stream, struct bytes *left)
{
    size_t used = 1;
    while (used > 0) {
        struct bytes content;
        enum status status = snapshot_check_take(&stream->check, *left, &used, &content);
        if (status == STATUS_OK)
            status = check_identity(stream);
        if (status == STATUS_OK && content.size > 0 && stream->consume != NULL)
            status = stream->consume(stream->owner, content);
        if (status != STATUS_OK)
            return status;
        *left = bytes_from(*left, used);
    }
    return STATUS_OK;
}

enum status snapshot_stream_take(struct snapshot_stream *stream, struct bytes piece)
{
    ensure(stream->arrived > 0);
    ensure(piece.size <= STREAM_PIECE);
    struct bytes left = bytes_of(piece.data - stream->held, stream->held + piece.size);
    enum status status = snapshot_stream_check(stream, &left);
    if (status != STATUS_OK)
        return status;
    ensure(left.size <= STREAM_LEAD);
    stream->held = left.size;
    bytes_copy(stream_piece(stream) - left.size, left);
    stream->whole = piece.size == 0 && stream->check.expected == SNAPSHOT_PART_END;
    /* End of file before the footer means that the file is truncated. */
    return piece.size == 0 && !stream->whole ? STATUS_CORRUPT : STATUS_OK;
}

struct snapshot_info snapshot_stream_end(struct snapshot_stream *stream)
{
    disk_pages_free(stream->config->mem, stream->data, STREAM_SIZE);
    const struct snapshot_header *header = &stream->check.header;
    return (struct snapshot_info){
        .slot = stream->slot, .era = header->era, .size = stream->offset, .mark = header->mark};
}

/* Opens, reads through all checks, closes. */
static enum status read_whole(struct snapshot_stream *stream, const char *name)
{
    struct world *world = stream->config->world;
    struct disk_job job = {.op = DISK_OPEN};
    name_copy(job.name, name);
    if (disk_run(world, &job) != STATUS_OK)
        return job.status;
    snapshot_stream_next(stream, &job);
    enum status status = disk_run(world, &job);
    while (status == STATUS_OK && !stream->whole) {
        /* One piece is read while the previous one is verified. */
        struct bytes piece = snapshot_stream_arrived(stream, &job);
        if (piece.size > 0)
            disk_ahead(world, &job);
        status = snapshot_stream_take(stream, piece);
        enum status next = piece.size > 0 ? disk_run(world, &job) : STATUS_OK;
        if (status == STATUS_OK)
            status = next;
    }
    disk_close_now(world, job.file);
    return status;
}

static enum status remove_leftovers(struct world *world, const struct listing *files,
                                    struct text *error)
{
    enum status status = STATUS_OK;
    for (uint32_t i = 0; i < files->count && status == STATUS_OK; i++) {
        uint64_t slot;
        struct disk_job job = {.op = DISK_REMOVE};
        name_copy(job.name, files->names[i]);
        if (name_number(job.name, SNAPSHOT_SUFFIX_WRITING, &slot) ||
            name_number(job.name, SNAPSHOT_SUFFIX_RECEIVING, &slot))
            status = disk_try(world, &job, "cannot remove", error);
    }
    return status;
}

enum status snapshot_newest(const struct snapshot_config *config,
                            const struct snapshot_reader *reader, struct text *error,
                            struct snapshot_info *ret_info)
{
    *ret_info = (struct snapshot_info){0};
    struct world *world = config->world;
    struct listing files = {.mem = config->mem, .directory = SNAPSHOT_DIRECTORY};
    enum status status = listing_read(&files, world, error);
    if (status == STATUS_OK)
        status = remove_leftovers(world, &files, error);
    listing_keep(&files, SNAPSHOT_SUFFIX);
    /* A crashed process may have renamed a snapshot without syncing the directory. The log will be
     * trimmed up to the snapshot that is found, so the names must be durable first. */
    struct disk_job sync = {.op = DISK_SYNC_DIRECTORY, .name = SNAPSHOT_DIRECTORY};
    if (status == STATUS_OK && files.count > 0)
        status = disk_try(world, &sync, "cannot sync the snapshot directory:", error);
    for (uint32_t i = files.count; i-- > 0 && status == STATUS_OK;) {
        struct snapshot_stream stream = {.config = config, .slot = listing_number(&files, i)};
        if (reader != NULL) {
            stream.owner = reader->owner;
            stream.consume = reader->consume;
            reader->begin(reader->owner, stream.slot);
        }
        enum status whole = read_whole(&stream, files.names[i]);
        struct snapshot_info info = snapshot_stream_end(&stream);
        if (whole == STATUS_OK) {
            *ret_info = info;
            break;
        }
        char line[256];
        struct text text = text_of(line, sizeof line);
        text_print(&text, "%s: %s", files.names[i], status_text(whole));
        world->ops->log(world, LOG_WARN, line, "");
        /* If it is from another cluster or a newer version, an older file would be no better. */
        if (whole != STATUS_CORRUPT || i == 0) {
            text_print(error, "%s%s", line, whole == STATUS_CORRUPT ? "." SCAN_REMEDY : "");
            status = whole;
        }
    }
    listing_release(&files);
    return status;
}

void snapshot_prune_except(const struct snapshot_config *config, uint32_t keep,
                           const uint64_t *slots, uint32_t count)
{
    char line[256];
    struct text text = text_of(line, sizeof line);
    struct listing files = {.mem = config->mem, .directory = SNAPSHOT_DIRECTORY};
    if (listing_read(&files, config->world, &text) != STATUS_OK)
        config->world->ops->log(config->world, LOG_WARN, line, "");
    listing_keep(&files, SNAPSHOT_SUFFIX);
    for (uint32_t i = 0; i + keep < files.count; i++) {
        bool spared = false;
        for (uint32_t k = 0; k < count; k++)
            spared |= slots[k] == listing_number(&files, i);
        if (!spared)
            disk_remove_later(config->world, config->mem, files.names[i]);
    }
    listing_release(&files);
}

void snapshot_prune(const struct snapshot_config *config, uint32_t keep)
{
    snapshot_prune_except(config, keep, NULL, 0);
}

struct verification {
    struct snapshot_stream stream;
    struct disk_job job;
    snapshot_received_fn done;
};

static void on_verification_step(struct disk_job *job)
{
    struct verification *v = job->owner;
    const struct snapshot_config *config = v->stream.config;
    enum status status = job->status;
    bool opened = job->op == DISK_READ || status == STATUS_OK;
    if (status == STATUS_OK && job->op == DISK_READ)
        status = snapshot_stream_take(&v->stream, snapshot_stream_arrived(&v->stream, job));
    if (status == STATUS_OK && !v->stream.whole) {
        snapshot_stream_next(&v->stream, job);
        disk_start(config->world, job, DISK_READ, on_verification_step);
        return;
    }
    if (opened)
        disk_close_later(config->world, config->mem, job->file);
    struct snapshot_info info = snapshot_stream_end(&v->stream);
    v->done(v->stream.owner, status, &info);
    mem_free(config->mem, v, sizeof *v);
}

void snapshot_verify(const struct snapshot_config *config, uint64_t slot, void *owner,
                     snapshot_consume_fn consume, snapshot_received_fn done)
{
    struct verification *v = mem_alloc(config->mem, sizeof *v);
    *v = (struct verification){
        .stream = {.config = config, .slot = slot, .owner = owner, .consume = consume},
        .job = {.owner = v},
        .done = done};
    name_format(v->job.name, SNAPSHOT_DIRECTORY, slot, SNAPSHOT_SUFFIX);
    disk_start(config->world, &v->job, DISK_OPEN, on_verification_step);
}

static void on_chunk(struct disk_job *job)
{
    struct snapshot_read *read = job->owner;
    void *chunk = job->into;
    uint64_t size = job->size;
    disk_close_later(read->world, read->mem, job->file);
    struct mem *mem = read->mem;
    struct bytes bytes = bytes_of(chunk, job->status == STATUS_OK ? job->moved : 0);
    read->done(read, job->status, bytes);
    disk_pages_free(mem, chunk, size);
}

static void on_opened(struct disk_job *job)
{
    struct snapshot_read *read = job->owner;
    if (job->status != STATUS_OK) {
        read->done(read, job->status, BYTES_EMPTY);
        return;
    }
    job->size = read->size;
    job->into = disk_pages_alloc(read->mem, read->size);
    job->direct = true;
    disk_start(read->world, job, DISK_READ, on_chunk);
}

void snapshot_read(const struct snapshot_config *config, struct snapshot_read *read)
{
    ensure(read->size > 0);
    read->world = config->world;
    read->mem = config->mem;
    read->job = (struct disk_job){.offset = read->offset, .owner = read};
    name_format(read->job.name, SNAPSHOT_DIRECTORY, read->slot, SNAPSHOT_SUFFIX);
    disk_start(read->world, &read->job, DISK_OPEN, on_opened);
}
