/* Takes a base: streams a snapshot from the member into pieces, and checks it against the chunks.
 *
 * Responses arrive whenever the event loop runs, until a piece is full. Nothing more is requested
 * until that piece is written, so the buffer does not change while the bucket reads it. */
#include "archive/run/archiver.h"

#include "machine/service.h"

#include <openssl/rand.h>

#define PROGRESS_MS 10000
#define SNAPSHOT_TIMEOUT_MS (60 * MINUTE_MS) /* for the member to write it */
#define RESPONSE_TIMEOUT_MS (2 * MINUTE_MS)

/* A timestamp far in the future is from a wrong clock. It would make the base unusable until then.
 */
void note_batch_time(struct archiver *a, struct bytes entry, uint64_t *wall_ms)
{
    struct batch_header header;
    if (batch_header_load(entry, &header) == STATUS_OK && header.wall_ms > *wall_ms &&
        header.wall_ms <= archiver_time_at_most(a) + ARCHIVE_SKEW_MS)
        *wall_ms = header.wall_ms;
}

void upload_end(struct archiver *a)
{
    grpc_call_cancel(&a->feed.base.call);
    if (a->upload.state != UPLOAD_NONE)
        buffer_release(&a->upload.piece);
    a->upload = (struct upload){0};
}

static void fail(struct archiver *a, const char *why)
{
    (void)archiver_failed(a, ACTIVITY_BASE, why);
    upload_end(a);
}

/* The next attempt goes to another member. */
static void blame_member(struct archiver *a, const char *why)
{
    bool connected = a->upload.epoch == a->feed.epoch && feed_connected(&a->feed);
    if (connected)
        (void)feed_leave(&a->feed, why);
    fail(a, connected ? a->feed.why : why);
}

static bool may_write(const struct archiver *a)
{
    return archiver_may_try(a, ACTIVITY_BASE) && a->backoffs[ACTIVITY_BUCKET].delay_ms == 0;
}

void upload_check_order(struct archiver *a)
{
    const struct archive_base *newest = newest_base(a->history);
    const struct upload *upload = &a->upload;
    bool shorter =
        upload->base.chunk > a->history->chunks + 1 ||
        (upload->state == UPLOAD_READY && upload->base.slot >= a->history->end.next_slot);
    if (upload->state != UPLOAD_NONE &&
        (shorter || (newest != NULL ? newest->id : 0) != upload->after_id))
        upload_end(a);
}

static bool piece_is_full(const struct upload *upload)
{
    return upload->piece.size >= ARCHIVE_PIECE_SIZE ||
           (upload->base.size != 0 && upload->received == upload->base.size);
}

static void note_first_response(struct archiver *a, const Synod__V1__BaseResponse *response)
{
    struct upload *upload = &a->upload;
    if (response->header == NULL || response->header->cluster_id != upload->cluster ||
        response->generation != upload->generation || response->slot < upload->min_slot ||
        response->size == 0) {
        upload->problem = "the member sent a snapshot that does not belong to this history";
        return;
    }
    upload->base.slot = response->slot;
    upload->base.size = response->size;
    upload->base.revision = response->header->revision;
    /* The member's clock stands for the batches that this process has not seen. */
    uint64_t own_ms = archiver_time_at_most(a);
    uint64_t member_ms = archiver_member_time(a);
    upload->base.time_ms =
        max_u64(max_u64(upload->base.time_ms, a->batch_wall_ms),
                member_ms <= own_ms + ARCHIVE_SKEW_MS ? max_u64(own_ms, member_ms) : own_ms);
    upload->reported = entry_of((struct bytes){0}, response->digests);
    snprintf(upload->base.release, sizeof upload->base.release, "%s", response->release);
}

static void on_response(void *owner, const void *message)
{
    struct archiver *a = owner;
    struct upload *upload = &a->upload;
    const Synod__V1__BaseResponse *response = message;
    if (piece_is_full(upload))
        upload->problem = "the member sent a response that was not requested";
    else if (upload->base.size == 0)
        note_first_response(a, response);
    if (upload->problem != NULL)
        return;
    buffer_append(&upload->piece, bytes_pb(response->data));
    upload->received += response->data.len;
    upload->progress_ms = archiver_now();
    if (upload->piece.failed || upload->received > upload->base.size)
        upload->problem = "the member sent more data than expected";
    else if (!piece_is_full(upload))
        feed_base_more(&a->feed);
}

static void begin(struct archiver *a)
{
    const struct archive_history *history = a->history;
    const struct archive_base *newest = newest_base(history);
    struct upload *upload = &a->upload;
    *upload =
        (struct upload){.state = UPLOAD_RUNNING,
                        .base = {.chunk = history->chunks + 1, .time_ms = history->end.covered_ms},
                        .after_id = newest != NULL ? newest->id : 0,
                        .min_slot = history->end.next_slot - 1,
                        .epoch = a->feed.epoch,
                        .cluster = history->cluster,
                        .generation = history->generation,
                        .archived = {{0}, history->end.history_digest, history->end.state_digest},
                        .progress_ms = archiver_now(),
                        .logged_ms = archiver_now()};
    if (RAND_bytes((uint8_t *)&upload->base.id, sizeof upload->base.id) != 1)
        panic("no random numbers are available");
    buffer_init(&upload->piece, mem_system(), 2 * ARCHIVE_PIECE_SIZE);
    a->feed.base.on_response = on_response;
    a->feed.base.owner = a;
    archiver_log(a, LOG_INFO, "taking a base", "endpoint", feed_member(&a->feed));
    if (!feed_base_begin(&a->feed, upload->min_slot))
        fail(a, a->feed.why);
}

static void write_piece(struct archiver *a)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct upload *upload = &a->upload;
    struct bytes piece =
        bytes_of(upload->piece.data, min_u64(upload->piece.size, ARCHIVE_PIECE_SIZE));
    if (!archive_write_piece(a->archive, a->history, &upload->base, upload->pieces, piece,
                             &error)) {
        (void)archiver_failed(a, ACTIVITY_BASE, why);
        if (!archive_may_retry(a->archive))
            upload_end(a);
        return;
    }
    buffer_consume(&upload->piece, piece.size);
    upload->pieces++;
    upload->progress_ms = archiver_now();
    if (upload->received == upload->base.size && upload->piece.size == 0) {
        grpc_call_cancel(&a->feed.base.call);
        upload->state = UPLOAD_STORED;
    } else if (!piece_is_full(upload)) {
        feed_base_more(&a->feed);
    }
}

static void transfer(struct archiver *a)
{
    struct upload *upload = &a->upload;
    bool begun = upload->base.size != 0;
    uint64_t now = archiver_now();
    if (now >= upload->logged_ms + PROGRESS_MS && may_write(a)) {
        upload->logged_ms = now;
        if (begun)
            archiver_log_base(a, "transferring a base", &upload->base);
        else
            archiver_log(a, LOG_INFO, "waiting for the member to write a snapshot", NULL, NULL);
    }
    if (upload->problem != NULL)
        blame_member(a, upload->problem);
    else if (piece_is_full(upload) && may_write(a))
        write_piece(a);
    else if (piece_is_full(upload))
        return;
    else if (a->feed.base.done)
        blame_member(a, a->feed.base.status.code != GRPC_OK
                            ? a->feed.base.status.message
                            : "the member ended the snapshot early");
    else if (now >= upload->progress_ms + (begun ? RESPONSE_TIMEOUT_MS : SNAPSHOT_TIMEOUT_MS))
        blame_member(a, "the member has stopped sending the snapshot");
}

/* Reads the chunks back up to the base's slot, because another archiver may have written them. */
static void check(struct archiver *a)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct upload *upload = &a->upload;
    struct archive_reader reader = {a->history, .next = upload->base.chunk};
    struct archive_entry archived = upload->archived;
    for (uint64_t slot = upload->min_slot; slot < upload->base.slot;) {
        struct archive_chunk chunk;
        if (!archive_read_chunk(a->archive, &reader, &chunk, &error)) {
            (void)archiver_failed(a, ACTIVITY_BASE, why);
            if (!archive_may_retry(a->archive))
                upload_end(a);
            return;
        }
        for (uint32_t i = 0; i < chunk.entries_count && slot < upload->base.slot; i++, slot++) {
            archived = chunk.entries[i];
            note_batch_time(a, archived.entry, &upload->base.time_ms);
        }
    }
    if (digests_differ(archived, upload->reported)) {
        blame_member(a, "the snapshot's digests differ from the archived log's; run `synod "
                        "status` to see whether a member has diverged");
        return;
    }
    upload->state = UPLOAD_READY;
    a->flush_now = true;
}

bool upload_is_due(struct archiver *a)
{
    const struct archive_base *newest = newest_base(a->history);
    return newest == NULL || !archive_base_is_whole(a->history, newest) ||
           archiver_time(a) >= newest->time_ms + a->config.base_every_ms || verifier_wants_base(a);
}

void upload_step(struct archiver *a)
{
    struct upload *upload = &a->upload;
    if (!a->attached)
        return;
    upload_check_order(a);
    if (upload->state == UPLOAD_NONE && a->leads && upload_is_due(a) && may_write(a))
        begin(a);
    /* The next member is known to agree with the last one only as far as the log was fetched. */
    if (upload->state != UPLOAD_NONE && upload->epoch != a->feed.epoch &&
        upload->base.slot >= archiver_next_slot(a))
        fail(a, "the member was lost before the log reached the snapshot");
    if (upload->state == UPLOAD_RUNNING)
        transfer(a);
    if (upload->state != UPLOAD_STORED || upload->base.slot >= archiver_next_slot(a))
        return;
    if (upload->base.slot >= a->history->end.next_slot)
        a->flush_now = true;
    else if (archiver_may_try(a, ACTIVITY_BASE))
        check(a);
}
