/* Maintenance.Snapshot: the whole state as a stream of blobs, made piece by piece at the pace at
 * which the client takes them: the database file of an etcd (backup.h), and its SHA-256.
 *
 * Invariant: while a snapshot is under way, compaction waits for it; so a client that stops
 * taking it is cut off. */
#include "front/etcd/backup.h"
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/server/call.h"

#include <openssl/evp.h>

#define SNAPSHOTS_MAX 4U
#define STALL_MS 60000
#define BLOB_SIZE ((size_t)32 * 1024)
#define SUM_SIZE 32U
#define PIECES_PER_TURN 4U

struct snapshot {
    struct call *call;
    struct timer stall;
    struct backup *backup;
    EVP_MD_CTX *sum;
    struct buffer slice;
    uint64_t size; /* given out so far */
};

static void on_stall(struct timer *timer)
{
    struct snapshot *snapshot = container_of(timer, struct snapshot, stall);
    call_fail(snapshot->call, (struct failure){GRPC_UNAVAILABLE, "etcdserver: request timed out"});
}

static void snapshot_send(struct snapshot *snapshot, struct bytes blob, uint64_t left)
{
    Etcdserverpb__SnapshotResponse reply = ETCDSERVERPB__SNAPSHOT_RESPONSE__INIT;
    static char version[] = ETCD_API_VERSION;
    reply.remaining_bytes = left;
    reply.blob = message_data(blob);
    reply.version = version;
    call_send(snapshot->call, &reply.base);
}

static void snapshot_send_slice(struct snapshot *snapshot)
{
    struct bytes slice = buffer_bytes(&snapshot->slice);
    uint64_t whole = backup_size(snapshot->backup);
    (void)EVP_DigestUpdate(snapshot->sum, slice.data, slice.size);
    for (size_t at = 0; at < slice.size; at += BLOB_SIZE) {
        size_t size = slice.size - at < BLOB_SIZE ? slice.size - at : BLOB_SIZE;
        snapshot->size += size;
        /* What remains is the checksum, at least. */
        snapshot_send(snapshot, bytes_of(slice.data + at, size), whole - snapshot->size + SUM_SIZE);
    }
    buffer_clear(&snapshot->slice);
}

static void snapshot_end(struct snapshot *snapshot)
{
    uint8_t sum[EVP_MAX_MD_SIZE];
    unsigned size = 0;
    (void)EVP_DigestFinal_ex(snapshot->sum, sum, &size);
    snapshot_send(snapshot, bytes_of(sum, size), 0);
    call_finish(snapshot->call);
}

/* Makes pieces until enough output waits. */
void call_snapshot_woken(struct call *call)
{
    struct snapshot *snapshot = call->state;
    if (snapshot == NULL)
        return;
    for (unsigned i = 0; i < PIECES_PER_TURN && !call->finished && call_has_room(call); i++) {
        enum backup_state state = backup_next(snapshot->backup, &snapshot->slice);
        if (state == BACKUP_LOST) {
            call_fail_text(call, GRPC_UNAVAILABLE,
                           "etcdserver: the state was replaced while it was read: try again");
            return;
        }
        snapshot_send_slice(snapshot);
        if (state == BACKUP_WHOLE) {
            snapshot_end(snapshot);
            return;
        }
    }
    timer_set(front_timers(call->front), &snapshot->stall, STALL_MS);
    if (!call->finished && call_has_room(call))
        call_wake(call);
}

void call_snapshot_over(struct call *call)
{
    struct snapshot *snapshot = call->state;
    struct front *front = call->front;
    timer_clear(front_timers(front), &snapshot->stall);
    backup_end(snapshot->backup);
    EVP_MD_CTX_free(snapshot->sum);
    buffer_release(&snapshot->slice);
    etcd_of(front)->snapshots--;
}

void call_snapshot(struct call *call, struct bytes message)
{
    (void)message;
    struct front *front = call->front;
    if (call->state != NULL)
        return;
    if (etcd_of(front)->snapshots >= SNAPSHOTS_MAX) {
        call_fail(call, failure_too_many_requests);
        return;
    }
    EVP_MD_CTX *sum = EVP_MD_CTX_new();
    if (sum == NULL || EVP_DigestInit_ex(sum, EVP_sha256(), NULL) != 1) {
        EVP_MD_CTX_free(sum);
        call_fail_text(call, GRPC_INTERNAL, "no SHA-256");
        return;
    }
    struct snapshot *snapshot = call_state(call, sizeof *snapshot);
    snapshot->call = call;
    snapshot->sum = sum;
    snapshot->backup = backup_begin(front);
    timer_init(&snapshot->stall, on_stall);
    buffer_init(&snapshot->slice, front->mem, INT32_MAX);
    etcd_of(front)->snapshots++;
    call_wake(call);
}

/* The client has asked; what it waits for is still to come. */
void call_snapshot_half_closed(struct call *call)
{
    if (call->state == NULL)
        call_fail_text(call, GRPC_INTERNAL, "the request ended before its message");
}
