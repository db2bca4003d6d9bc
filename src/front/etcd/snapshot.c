/* etcd's Maintenance.Snapshot: streams a backup (backup.h), as fast as the client reads it.
 *
 * Compaction waits for a snapshot in progress. So a client that stops reading is cut off, and the
 * replica cancels a backup that keeps the store above its quota. */
#include "front/etcd/backup.h"
#include "front/etcd/download.h"
#include "front/etcd/handler.h"

#define SNAPSHOTS_MAX 4U
#define STALL_MS 60000
#define BLOB_SIZE ((size_t)32 * 1024)
#define PIECES_PER_WAKE 4U

static void send_blob(struct call *call, struct bytes blob, uint64_t left)
{
    Etcdserverpb__SnapshotResponse reply = ETCDSERVERPB__SNAPSHOT_RESPONSE__INIT;
    static char version[] = ETCD_API_VERSION;
    reply.remaining_bytes = left;
    reply.blob = message_data(blob);
    reply.version = version;
    call_send(call, &reply.base, BYTES_EMPTY);
}

static void send_piece(struct backup_stream *download, bool last)
{
    struct bytes piece = buffer_bytes(&download->piece);
    uint8_t sum[DATABASE_SUM_SIZE];
    while (piece.size > 0) {
        struct bytes blob = bytes_take(&piece, BLOB_SIZE);
        download->sent += blob.size;
        download->send(download->call, blob,
                       backup_size(download->backup) - download->sent + sizeof sum);
    }
    buffer_clear(&download->piece);
    if (last) {
        backup_sum(download->backup, sum);
        download->send(download->call, bytes_of(sum, sizeof sum), 0);
        call_finish(download->call);
    }
}

/* Builds pieces until the output buffer is full. */
void backup_stream_continue(struct backup_stream *download)
{
    struct call *call = download->call;
    for (unsigned i = 0; i < PIECES_PER_WAKE && !call->finished && call_await_space(call); i++) {
        enum backup_state state = backup_next(download->backup, &download->piece);
        if (state == BACKUP_CANCELLED)
            call_fail_text(call, GRPC_RESOURCE_EXHAUSTED,
                           "synod: the backup was cancelled because it blocked a compaction while "
                           "the store was over its quota: read it faster, take it when there are "
                           "fewer writes, or raise --quota-backend-bytes");
        else if (state == BACKUP_LOST)
            call_fail_text(call, GRPC_UNAVAILABLE,
                           "etcdserver: the state was replaced while it was read: try again");
        else
            send_piece(download, state == BACKUP_WHOLE);
    }
    timer_set(front_timers(call->front), &download->stall, STALL_MS);
    if (!call->finished && call_await_space(call))
        call_wake(call);
}

static void on_stall(struct timer *timer)
{
    call_fail(container_of(timer, struct backup_stream, stall)->call,
              failure_of_status(STATUS_TIMEOUT));
}

void backup_stream_begin(struct backup_stream *download, struct call *call,
                         backup_stream_send_fn *send)
{
    struct front *front = call->front;
    if (etcd_of(front)->snapshots >= SNAPSHOTS_MAX) {
        call_fail(call, failure_too_many_requests);
        return;
    }
    etcd_of(front)->snapshots++;
    download->send = send;
    download->call = call;
    timer_init(&download->stall, on_stall);
    buffer_init(&download->piece, front->mem, INT32_MAX);
    struct replica_status status;
    replica_status(front->replica, &status);
    download->backup = backup_begin(front_machine(front), status.term, front->mem);
    if (download->backup == NULL)
        call_fail_text(call, GRPC_INTERNAL, "no SHA-256");
    call_wake(call);
}

void backup_stream_end(struct backup_stream *download)
{
    struct call *call = download->call;
    if (call == NULL)
        return;
    etcd_of(call->front)->snapshots--;
    timer_clear(front_timers(call->front), &download->stall);
    backup_end(download->backup);
    buffer_release(&download->piece);
}

static void call_snapshot(struct call *call, struct bytes message)
{
    (void)message;
    backup_stream_begin(call_state(call, sizeof(struct backup_stream)), call, send_blob);
}

static void call_snapshot_woken(struct call *call)
{
    backup_stream_continue(call->state);
}

static void call_snapshot_over(struct call *call)
{
    backup_stream_end(call->state);
}

const struct method snapshot_methods[] = {
    {"Snapshot", "/v3/maintenance/snapshot", ACCESS_ROOT, .stream = true, .download = true,
     .diagnostic = true, .message = call_snapshot, .woken = call_snapshot_woken,
     .over = call_snapshot_over},
    {0},
};
