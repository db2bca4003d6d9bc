/* The service synod.v1.Archive: the log and the snapshots that `synod archive run` stores. Each
 * stream has a feed (replica/feed.h).
 *
 * Invariant: a response is authorized on a state that includes everything in it. The client is
 * checked when a request arrives, and again before its response is sent. */
#include "front/synod/internal.h"

#include "monitor/monitor.h"
#include "replica/feed.h"

#define WAIT_MS_MAX 60000u
#define FIELD_BYTES(number) ((number) << 3 | WIRE_BYTES)
#define FIELD_FIXED32(number) ((number) << 3 | WIRE_FIXED32)
#define DIGESTS_SIZE 10u

struct archive_stream {
    struct call *call;
    struct feed *feed;
    struct timer idle;
};

static Synod__V1__SlotDigests digests_of(const struct call *call, uint64_t slot)
{
    Synod__V1__SlotDigests message = SYNOD__V1__SLOT_DIGESTS__INIT;
    struct slot_digests digests;
    if (machine_digests_at(front_machine(call->front), slot, &digests)) {
        message.history = digests.history;
        message.state = digests.state;
    }
    return message;
}

/* The handler checks for root, because ACCESS_ROOT would put every call into the audit log. */
static void call_position(struct call *call, const void *message)
{
    const Synod__V1__PositionRequest *request = message;
    const struct monitor *monitor = call->front->config.monitor;
    if (!call_passes(call, access_role(call, bytes_text("root"))) ||
        !call_passes(call, call_check_corrupt(call)))
        return;
    uv_timeval64_t now = {0};
    (void)uv_gettimeofday(&now);
    Synod__V1__PositionResponse response = SYNOD__V1__POSITION_RESPONSE__INIT;
    response.generation = replica_generation(call->front->replica);
    response.slot = machine_slot(front_machine(call->front));
    Synod__V1__SlotDigests digests = digests_of(call, response.slot);
    response.digests = &digests;
    response.archive_known = monitor != NULL && monitor_knows_archive(monitor, request->archive_id);
    response.time_ms = now.tv_sec * 1000 + now.tv_usec / 1000;
    reply_now(call, &response.base);
}

/* Checks for root as call_position does. */
static void call_report(struct call *call, const void *message)
{
    const Synod__V1__BackupReport *report = message;
    Synod__V1__BackupReportResponse response = SYNOD__V1__BACKUP_REPORT_RESPONSE__INIT;
    bool snapshot = report->kind == SYNOD__V1__BACKUP_REPORT__KIND__SNAPSHOT;
    bool retired = report->kind == SYNOD__V1__BACKUP_REPORT__KIND__RETIRED;
    bool runs = report->kind == SYNOD__V1__BACKUP_REPORT__KIND__ARCHIVE;
    (void)with_header(call, &response.base, revision_now(call));
    if (!call_passes(call, access_role(call, bytes_text("root"))) ||
        !call_require(call, snapshot || retired || runs, "synod: unknown kind of backup") ||
        !call_require(call, !runs || report->overdue_ms > 0,
                      "synod: an archiver must set overdue_ms") ||
        !call_require(call,
                      report->cluster_id == 0 || report->cluster_id == response.header->cluster_id,
                      "synod: this backup is of another cluster"))
        return;
    const struct monitor_backup backup = {
        .kind = snapshot ? BACKUP_SNAPSHOT : BACKUP_ARCHIVE,
        .covered_ms = report->covered_ms,
        .sent_ms = report->sent_ms,
        .overdue_ms = runs ? report->overdue_ms : 0,
        .lost = runs && report->lost,
        .retention_stalled = runs && report->retention_stalled,
        .stopped = retired,
        .archive_id = report->archive_id,
        .fault = report->gone     ? ARCHIVE_GONE
                 : report->shared ? ARCHIVE_SHARED
                                  : ARCHIVE_FINE,
        .tls = {.expires_s = report->certificate_expires_s, .life_s = report->certificate_life_s}};
    if (call->front->config.monitor != NULL)
        monitor_report_backup(call->front->config.monitor, &backup);
    reply_now(call, &response.base);
}

/* --- Both streams ----------------------------------------------------------------------------- */

static struct failure failure_of_feed(enum status status)
{
    switch (status) {
    case STATUS_TIMEOUT:
        return (struct failure){GRPC_UNAVAILABLE, "synod: this member has not applied the slot "
                                                  "that the base must include: use another member"};
    case STATUS_NO_SPACE:
        return (struct failure){GRPC_UNAVAILABLE, "synod: this member cannot write a snapshot: "
                                                  "free some disk space, or use another member"};
    case STATUS_IO:
        return (struct failure){GRPC_UNAVAILABLE,
                                "synod: this member's snapshot is damaged or unreadable: check its "
                                "disk; a new transfer gets a new snapshot"};
    case STATUS_NOT_FOUND:
        return (struct failure){GRPC_UNAVAILABLE,
                                "synod: this member could not keep its log during the transfer of "
                                "the base: check its free disk space and the archive's bandwidth"};
    default:
        return failure_of_status(status);
    }
}

static void on_idle(struct timer *timer)
{
    call_fail_text(container_of(timer, struct archive_stream, idle)->call, GRPC_UNAVAILABLE,
                   "synod: the archive stream was idle for 10 minutes: open a new one");
}

/* False: the call has failed. */
static bool may_read_log(struct call *call)
{
    bool refused = !protected_znodes_visible(call) && protected_log_is_marked(call->front);
    if (call->front->config.monitor != NULL)
        monitor_note_backup(call->front->config.monitor, BACKUP_ARCHIVE, refused);
    if (refused)
        protected_znodes_refuse(call);
    return !refused;
}

/* The feed for a request, opened with the first one. NULL: the call has failed. */
static struct feed *feed_of(struct call *call, uint64_t slot, feed_done_fn done)
{
    struct archive_stream *stream = call->state;
    if (!may_read_log(call))
        return NULL;
    if (stream == NULL) {
        struct feed *feed = replica_feed_open(call->front->replica, call, done);
        if (feed == NULL) {
            call_fail_text(call, GRPC_RESOURCE_EXHAUSTED,
                           "synod: this member has too many archive streams: stop an archiver, or "
                           "use another member");
            return NULL;
        }
        stream = call_state(call, sizeof *stream);
        *stream = (struct archive_stream){.call = call, .feed = feed};
        timer_init(&stream->idle, on_idle);
        char line[96];
        struct text fields = text_of(line, sizeof line);
        text_print(&fields, ",\"event\":\"archive-stream-opened\",\"slot\":%" PRIu64, slot);
        audit_fields(call, &fields);
        audit_end(call, GRPC_OK);
    }
    timer_set(front_timers(call->front), &stream->idle, FEED_IDLE_NS / MILLISECOND);
    call->busy = true;
    return stream->feed;
}

/* False: the call has failed. */
static bool feed_succeeded(struct call *call, enum status status)
{
    if (status != STATUS_OK)
        call_fail(call, failure_of_feed(status));
    return !call->finished;
}

static bool may_respond(struct call *call, enum status status)
{
    return feed_succeeded(call, status) && call_passes(call, access_method(call)) &&
           may_read_log(call);
}

static void call_over(struct call *call)
{
    struct archive_stream *stream = call->state;
    timer_clear(front_timers(call->front), &stream->idle);
    replica_feed_close(stream->feed);
}

/* --- Follow ----------------------------------------------------------------------------------- */

/* Of a LogEntry. */
static size_t entry_size(struct bytes entry)
{
    return 1 + varint_size(entry.size) + entry.size + 2 + DIGESTS_SIZE;
}

/* Encodes FollowResponse.entries directly into the output, because a response may have thousands.
 */
static void write_entries(struct writer *w, const struct machine *machine,
                          const struct feed_piece *piece)
{
    for (uint32_t i = 0; i < piece->count; i++) {
        struct bytes entry = blob_bytes(piece->entries[i].entry);
        struct slot_digests digests = {0};
        (void)machine_digests_at(machine, piece->slot + i, &digests);
        write_u8(w, FIELD_BYTES(5));
        write_varint(w, entry_size(entry));
        write_u8(w, FIELD_BYTES(1));
        write_sized(w, entry);
        write_u8(w, FIELD_BYTES(2));
        write_u8(w, DIGESTS_SIZE);
        write_u8(w, FIELD_FIXED32(1));
        write_u32(w, digests.history);
        write_u8(w, FIELD_FIXED32(2));
        write_u32(w, digests.state);
    }
}

static void on_entries(void *owner, enum status status, const struct feed_piece *piece)
{
    struct call *call = owner;
    if (!may_respond(call, status))
        return;
    const struct machine *machine = front_machine(call->front);
    Synod__V1__SlotDigests previous = digests_of(call, piece->slot - 1);
    Synod__V1__FollowResponse response = SYNOD__V1__FOLLOW_RESPONSE__INIT;
    response.generation = replica_generation(call->front->replica);
    response.applied_slot = machine_slot(machine);
    response.previous = &previous;
    response.trimmed = piece->trimmed;
    (void)with_header(call, &response.base, revision_now(call));
    size_t packed = protobuf_c_message_get_packed_size(&response.base);
    size_t size = 0;
    for (uint32_t i = 0; i < piece->count; i++) {
        size_t one = entry_size(blob_bytes(piece->entries[i].entry));
        size += 1 + varint_size(one) + one;
    }
    uint8_t *at = call_begin_message(call, packed + size) ? call_extend(call, packed + size) : NULL;
    if (at == NULL)
        return;
    struct writer w = writer_of(at + protobuf_c_message_pack(&response.base, at), size);
    write_entries(&w, machine, piece);
    ensure(writer_bytes(&w).size == size);
    call_push(call);
    call_resume(call);
}

static void call_follow(struct call *call, const void *message)
{
    const Synod__V1__FollowRequest *request = message;
    if (!call_require(call, request->slot > 0, "synod: the first slot of the log is 1"))
        return;
    struct feed *feed = feed_of(call, request->slot, on_entries);
    uint64_t wait_ns = min_u64(request->wait_ms, WAIT_MS_MAX) * MILLISECOND;
    if (feed != NULL)
        (void)feed_succeeded(call,
                             replica_feed_follow(feed, request->slot, request->keep_slot, wait_ns));
}

/* --- ReadBase --------------------------------------------------------------------------------- */

static void on_base(void *owner, enum status status, const struct feed_piece *piece)
{
    static char release[] = SYNOD_VERSION;
    struct call *call = owner;
    if (!may_respond(call, status))
        return;
    Synod__V1__SlotDigests digests = digests_of(call, piece->slot);
    Synod__V1__BaseResponse response = SYNOD__V1__BASE_RESPONSE__INIT;
    response.generation = replica_generation(call->front->replica);
    response.slot = piece->slot;
    response.digests = &digests;
    response.size = piece->size;
    response.data = message_data(piece->data);
    response.release = release;
    send_at(call, &response.base, revision_now(call));
    call_resume(call);
}

/* A transfer may take longer than its token lasts, and could then never succeed. So the call stays
 * logged in. It still ends when the user is deleted, gets a new password or loses the role root. */
static void call_base(struct call *call, const void *message)
{
    const Synod__V1__BaseRequest *request = message;
    if (access_who(call) != NULL && !call->logged_in)
        access_log_in(call, call->who.name, call->who.revision);
    struct feed *feed = feed_of(call, request->min_slot, on_base);
    if (feed != NULL)
        (void)feed_succeeded(call, replica_feed_base(feed, request->min_slot));
}

const struct method archive_methods[] = {
    {"Position", NULL, ACCESS_ASKED, .waits = true, .fresh = true, .unlimited = true,
     .request = call_position},
    {"Follow", NULL, ACCESS_ROOT, .stream = true, .duplex = true, .request = call_follow,
     .over = call_over},
    {"ReadBase", NULL, ACCESS_ROOT, .stream = true, .duplex = true, .request = call_base,
     .over = call_over},
    {"Report", "/synod/v1/archive/report", ACCESS_ASKED, .waits = true, .fresh = true,
     .unlimited = true, .request = call_report},
    {0},
};
