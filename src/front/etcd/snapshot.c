/* etcd's Maintenance.Snapshot: streams a backup (backup.h), as fast as the client reads it.
 *
 * A snapshot in progress keeps old versions in memory. So a client that stops reading is cut off,
 * and the replica cancels a backup that keeps too much. */
#include "backup/backup.h"
#include "front/etcd/download.h"
#include "front/etcd/handler.h"
#include "replica/feed.h"
#include "service/znode/read.h"

#define SNAPSHOTS_MAX 4U
#define STALL_CHECK_MS 1000
#define STALL_CHECKS 60U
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

static void send_next(struct backup_stream *download)
{
    struct call *call = download->call;
    uint8_t sum[DATABASE_SUM_SIZE];
    struct bytes blob = bytes_take(&download->unsent, min_u64(BLOB_SIZE, call_piece_size(call)));
    download->sent += blob.size;
    if (blob.size > 0) {
        download->send(call, blob, backup_size(download->backup) - download->sent + sizeof sum);
        return;
    }
    backup_sum(download->backup, sum);
    download->send(call, bytes_of(sum, sizeof sum), 0);
    call_finish(call);
}

static void build_next(struct backup_stream *download)
{
    enum backup_state state = backup_next(download->backup, &download->piece);
    download->unsent = buffer_bytes(&download->piece);
    download->last = state == BACKUP_WHOLE;
    if (state == BACKUP_CANCELLED)
        call_fail_text(download->call, GRPC_RESOURCE_EXHAUSTED,
                       "synod: the backup was cancelled because the overwritten data that it had "
                       "yet to read took too much memory: read it faster, take it when there are "
                       "fewer writes, or raise --quota-backend-bytes");
    else if (state == BACKUP_LOST)
        call_fail_text(download->call, GRPC_UNAVAILABLE,
                       "etcdserver: the state was replaced while it was read: try again");
}

/* Sends blobs until the window is full. None is held, so a backup never waits for the budget. */
void backup_stream_continue(struct backup_stream *download)
{
    struct call *call = download->call;
    download->stall_checks = 0;
    for (unsigned built = 0; built < PIECES_PER_WAKE;) {
        if (call->finished || !call_await_space(call))
            return;
        if (download->unsent.size > 0 || download->last) {
            send_next(download);
        } else {
            build_next(download);
            built++;
        }
    }
    call_wake(call);
}

/* On a slow link, a socket's buffers can hide minutes of progress. So the I/O thread is asked. */
static void on_stall_check(struct timer *timer)
{
    struct backup_stream *download = container_of(timer, struct backup_stream, stall);
    struct call *call = download->call;
    uint64_t progress = call->stream.session->progress;
    download->stall_checks = download->stall_mark == progress ? download->stall_checks + 1 : 0;
    download->stall_mark = progress;
    if (download->stall_checks > STALL_CHECKS) {
        call_fail(call, failure_of_status(STATUS_TIMEOUT));
    } else if (!call->finished) {
        timer_set(front_timers(call->front), timer, STALL_CHECK_MS);
        call_send_action(call, (struct mail){.kind = ACTION_PROBE}, BYTES_EMPTY);
    }
}

void backup_stream_begin(struct backup_stream *download, struct call *call,
                         backup_stream_send_fn *send)
{
    struct front *front = call->front;
    bool refused = !protected_znodes_visible(call) && znode_any_protected(front_machine(front));
    if (etcd_of(front)->on_snapshot != NULL)
        etcd_of(front)->on_snapshot(front, refused);
    if (refused) {
        protected_znodes_refuse(call);
        return;
    }
    if (etcd_of(front)->snapshots >= SNAPSHOTS_MAX) {
        call_fail(call, failure_too_many_requests);
        return;
    }
    etcd_of(front)->snapshots++;
    download->send = send;
    download->call = call;
    timer_init(&download->stall, on_stall_check);
    timer_set(front_timers(front), &download->stall, STALL_CHECK_MS);
    buffer_init(&download->piece, front->mem, INT32_MAX);
    struct replica_status status;
    replica_status(front->replica, &status);
    download->backup = backup_begin(front_machine(front), status.term,
                                    replica_lineage(front->replica), front->mem);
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
