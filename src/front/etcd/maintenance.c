/* etcd's Maintenance service, except Snapshot (snapshot.c). Operators call it on a single member,
 * which answers nearly everything from its local state. */
#include "front/etcd/handler.h"

#include "replica/repack.h"

#define HASH_SLICE ((uint64_t)1024 * 1024) /* about 2,000 small keys */
#define REPACK_CHECK_MS 10
#define QUOTA_DEFAULT (INT64_C(2) * 1024 * 1024 * 1024) /* what etcd shows when none is set */

/* --- Status -----------------------------------------------------------------------------------*/

static void status_errors(struct front *front, Etcdserverpb__StatusResponse *reply)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(front_machine(front), &count);
    struct bytes *errors = arena_alloc(&front->arena, (count + 3) * sizeof *errors);
    if (reply->leader == 0)
        errors[reply->n_errors++] = bytes_text(failure_no_leader.text);
    /* It is normal for a learner to have no vote. */
    if (!front_status(front)->votes && !replica_learns(front->replica, front_status(front)->member))
        errors[reply->n_errors++] =
            bytes_text("synod: this member has no vote yet; see its log for the reason");
    if (front_readable(front) != STATUS_OK)
        errors[reply->n_errors++] = bytes_text(failure_of_status(front_readable(front)).text);
    else if (!replica_recent(front->replica))
        errors[reply->n_errors++] =
            bytes_text("synod: this member's data may be older than its --max-staleness allows");
    for (uint32_t i = 0; i < count; i++) {
        char text[80];
        const char *other = alarms[i].kind == ALARM_CORRUPT ? "CORRUPT" : "NONE";
        snprintf(text, sizeof text, "memberID:%" PRIu64 " alarm:%s ", alarms[i].member,
                 alarms[i].kind == ALARM_NO_SPACE ? "NOSPACE" : other);
        errors[reply->n_errors++] = arena_copy(&front->arena, bytes_text(text));
    }
    reply->errors = message_texts(&front->arena, errors, reply->n_errors);
}

static void reply_status(struct call *call)
{
    struct front *front = call->front;
    const struct replica_status *status = front_status(front);
    const struct store *store = front_store(front);
    static char version[] = ETCD_API_VERSION;
    Etcdserverpb__StatusResponse reply = ETCDSERVERPB__STATUS_RESPONSE__INIT;
    Etcdserverpb__DowngradeInfo downgrade = ETCDSERVERPB__DOWNGRADE_INFO__INIT;
    reply.version = version;
    reply.storageversion = version;
    reply.downgradeinfo = &downgrade;
    uint64_t keyspaces = machine_keyspaces_size(front_machine(front));
    reply.dbsize = (int64_t)(store_size(store) + keyspaces);
    if (front_readable(front) == STATUS_INSTALLING)
        reply.dbsize = (int64_t)(status->vacated.store + status->vacated.keyspaces);
    reply.dbsizeinuse = reply.dbsize; /* the difference is what a defragmentation would free */
    reply.dbsizequota = status->quota_bytes == 0 ? QUOTA_DEFAULT : (int64_t)status->quota_bytes;
    reply.leader = status->leader;
    reply.raftindex = status->slot_chosen;
    reply.raftappliedindex = status->slot_applied;
    reply.raftterm = status->term;
    reply.islearner = !status->votes;
    status_errors(front, &reply);
    call_report_age(call);
    reply_now(call, &reply.base);
}

/* The revision of a member that is catching up would mislead. In a new cluster the wait is short.
 */
static void call_status(struct call *call, struct bytes message)
{
    (void)message;
    const struct replica_status *status = front_status(call->front);
    if (front_readable(call->front) != STATUS_CATCHING_UP)
        reply_status(call);
    else if (status->bootstrapping || status->votes)
        call_when_fresh(call, reply_status);
    else
        (void)call_require_store(call);
}

/* --- Alarm ------------------------------------------------------------------------------------*/

struct alarm_call {
    bool activate;
    bool existed; /* it was active before it was deactivated */
    struct alarm alarm;
};

/* Replies with the alarms that match the request, in which NONE and 0 match all. */
static void reply_alarms(struct call *call, const struct alarm *alarms, uint32_t count)
{
    const struct alarm *asked = &((const struct alarm_call *)call->state)->alarm;
    Etcdserverpb__AlarmResponse reply = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    reply.alarms =
        message_list(&call->front->arena, &etcdserverpb__alarm_member__descriptor, count);
    for (uint32_t i = 0; i < count; i++) {
        if ((asked->member != 0 && alarms[i].member != asked->member) ||
            (asked->kind != ALARM_NONE && alarms[i].kind != asked->kind))
            continue;
        reply.alarms[reply.n_alarms]->memberid = alarms[i].member;
        reply.alarms[reply.n_alarms++]->alarm = (Etcdserverpb__AlarmType)alarms[i].kind;
    }
    reply_now(call, &reply.base);
}

static void on_alarm_changed(struct call *call, const struct result *result)
{
    (void)result;
    const struct alarm_call *change = call->state;
    bool shown = (change->activate && change->alarm.kind != ALARM_NONE) || change->existed;
    reply_alarms(call, &change->alarm, shown ? 1 : 0);
}

static bool is_member(struct front *front, uint64_t id)
{
    uint32_t count;
    const struct command_member *members = replica_members(front->replica, &front->arena, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].id == id)
            return true;
    }
    return false;
}

/* Members raise alarms themselves, so the machine accepts this command without a user. Whether a
 * client needs one is checked on a fresh state, as for methods that are marked `fresh`. */
static void on_alarm_fresh(struct call *call)
{
    if (!call_read_holds(call))
        return;
    struct front *front = call->front;
    struct alarm_call *change = call->state;
    uint64_t id = change->alarm.member;
    struct command command = {
        .kind = COMMAND_ALARM,
        .alarm = {.activate = change->activate, .member = id, .alarm = change->alarm.kind}};
    change->existed = front_has_alarm(front, id, change->alarm.kind);
    /* Every alarm is stored and shown in every status, so arbitrary member IDs must not create
     * them. */
    if (change->activate && id != 0 && !is_member(front, id))
        call_refuse(call, REFUSAL_MEMBER_NOT_FOUND);
    else
        call_submit(call, &command, on_alarm_changed);
}

static void call_alarm(struct call *call, const void *message)
{
    const Etcdserverpb__AlarmRequest *request = message;
    bool known = (unsigned)request->alarm <= ALARM_CORRUPT &&
                 (unsigned)request->action <= ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    if (!call_require(call, known, "etcdserver: invalid alarm"))
        return;
    uint32_t count;
    const struct alarm *alarms = machine_alarms(front_machine(call->front), &count);
    struct alarm_call *asked = call_state(call, sizeof *asked);
    asked->activate = request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    asked->alarm.member = request->memberid;
    asked->alarm.kind = (enum alarm_kind)request->alarm;
    if (request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET)
        reply_alarms(call, alarms, count);
    else
        call_when_fresh(call, on_alarm_fresh);
}

/* --- Hashes ------------------------------------------------------------------------------------*/

/* Serves both methods, because HashResponse is a prefix of HashKVResponse. */
static void call_hash_woken(struct call *call)
{
    struct store_hasher *hasher = call->state;
    Etcdserverpb__HashKVResponse reply = ETCDSERVERPB__HASH_KVRESPONSE__INIT;
    if (!call_passes(call, store_hash_next(front_store(call->front), hasher, HASH_SLICE)))
        return;
    reply.hash = hasher->crc;
    if (method_types(call_method(call))->output == reply.base.descriptor) {
        reply.hash_revision = hasher->revision;
        /* Before the first compaction etcd says -1. */
        reply.compact_revision = hasher->compacted > 0 ? hasher->compacted : -1;
    }
    if (hasher->done)
        reply_at(call, &reply.base, hasher->newest);
    else
        call_wake(call);
}

static void call_hash_kv(struct call *call, const void *message)
{
    const Etcdserverpb__HashKVRequest *request = message;
    struct store_hasher *hasher = call_state(call, sizeof *hasher);
    if (call_passes(call, store_hash_begin(front_store(call->front), request->revision, hasher)))
        call_hash_woken(call);
}

static void call_hash(struct call *call, struct bytes message)
{
    (void)message;
    call_hash_kv(call, &(Etcdserverpb__HashKVRequest){.revision = 0});
}

/* --- Defragment and MoveLeader, which have no header in their answers --------------------------*/

struct defragment {
    struct call *call;
    uint64_t pass;
    struct timer check;
};

static void on_repack_check(struct timer *timer)
{
    call_wake(container_of(timer, struct defragment, check)->call);
}

static void call_defragment_over(struct call *call)
{
    struct defragment *defragment = call->state;
    timer_clear(front_timers(call->front), &defragment->check);
}

static void call_defragment_woken(struct call *call)
{
    struct defragment *defragment = call->state;
    Etcdserverpb__DefragmentResponse reply = ETCDSERVERPB__DEFRAGMENT_RESPONSE__INIT;
    enum status status = replica_repacked(call->front->replica, defragment->pass);
    if (status == STATUS_OK)
        call_reply(call, &reply.base);
    else if (status == STATUS_BUSY)
        timer_set(front_timers(call->front), &defragment->check, REPACK_CHECK_MS);
    else
        call_fail(call, failure_of_status(status));
}

/* There is no fragmented file, so this repacks the member's memory. */
static void call_defragment(struct call *call, struct bytes message)
{
    (void)message;
    struct defragment *defragment = call_state(call, sizeof *defragment);
    defragment->call = call;
    timer_init(&defragment->check, on_repack_check);
    defragment->pass = replica_repack(call->front->replica);
    call_defragment_woken(call);
}

static void on_transferred(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = container_of(request, struct call, request);
    Etcdserverpb__MoveLeaderResponse reply = ETCDSERVERPB__MOVE_LEADER_RESPONSE__INIT;
    if (status == STATUS_OK)
        call_reply(call, &reply.base);
    else if (status == STATUS_NOT_FOUND)
        call_fail_text(call, GRPC_FAILED_PRECONDITION, "etcdserver: bad leader transferee");
    else if (status == STATUS_TIMEOUT)
        call_fail_text(call, GRPC_UNKNOWN,
                       "etcdserver: request timed out, leader transfer took too long");
    else
        call_fail(call, failure_of_status(status));
}

static void call_move_leader(struct call *call, const void *message)
{
    struct front *front = call->front;
    const Etcdserverpb__MoveLeaderRequest *request = message;
    if (!front_status(front)->leading) {
        call_fail(call, failure_not_leader);
        return;
    }
    if (!call_require_timely(call))
        return;
    call_ask(call, on_transferred);
    replica_transfer(front->replica, &call->request, request->targetid);
}

/* --- Downgrade ---------------------------------------------------------------------------------*/

/* MAJOR.MINOR, optionally followed by .PATCH and a pre-release or build suffix. */
static bool version_parse(const char *text, uint64_t *ret_major, uint64_t *ret_minor)
{
    struct reader r = reader_of(bytes_text(text));
    *ret_major = read_digits(&r, 10, INT64_MAX);
    bool dotted = read_if(&r, ".");
    *ret_minor = read_digits(&r, 10, INT64_MAX);
    if (read_if(&r, "."))
        (void)read_digits(&r, 10, INT64_MAX);
    if (read_if(&r, "-") || read_if(&r, "+"))
        (void)read_rest(&r);
    return dotted && reader_done(&r);
}

/* Targets are versions of etcd, and no member can be replaced by an older etcd in place. So the one
 * target that etcd would accept is refused with the procedure that works, and there is never a job
 * to cancel, which etcd answers with success. */
static void call_downgrade(struct call *call, const void *message)
{
    const Etcdserverpb__DowngradeRequest *request = message;
    uint64_t major;
    uint64_t minor;
    uint64_t target_major;
    uint64_t target_minor;
    ensure(version_parse(ETCD_API_VERSION, &major, &minor));
    if (request->action == ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL) {
        char version[48];
        Etcdserverpb__DowngradeResponse reply = ETCDSERVERPB__DOWNGRADE_RESPONSE__INIT;
        snprintf(version, sizeof version, "%" PRIu64 ".%" PRIu64, major, minor);
        reply.version = version;
        reply_now(call, &reply.base);
    } else if ((unsigned)request->action >
               ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL) {
        call_fail_text(call, GRPC_UNKNOWN, "etcdserver: unknown method");
    } else if (!version_parse(request->version, &target_major, &target_minor)) {
        call_fail_text(call, GRPC_INVALID_ARGUMENT,
                       "etcdserver: wrong downgrade target version format");
    } else if (target_major != major || target_minor + 1 != minor) {
        call_fail_text(call, GRPC_INVALID_ARGUMENT, "etcdserver: invalid downgrade target version");
    } else {
        call_fail_text(call, GRPC_FAILED_PRECONDITION,
                       "synod: etcd cannot open this cluster's data directories. To move to etcd, "
                       "save a snapshot and restore it with etcdutl. To roll back to the previous "
                       "release of Synod, restart the members with it one at a time");
    }
}

const struct method maintenance_methods[] = {
    {"Status", "/v3/maintenance/status", ACCESS_USER, .anytime = true, .message = call_status},
    {"Alarm", "/v3/maintenance/alarm", ACCESS_USER, .diagnostic = true, .request = call_alarm},
    {"Hash", "/v3/maintenance/hash", ACCESS_ROOT, .diagnostic = true, .message = call_hash,
     .woken = call_hash_woken},
    {"HashKV", "/v3/maintenance/hashkv", ACCESS_ROOT, .diagnostic = true, .request = call_hash_kv,
     .woken = call_hash_woken},
    {"Defragment", "/v3/maintenance/defragment", ACCESS_ROOT, .message = call_defragment,
     .woken = call_defragment_woken, .over = call_defragment_over},
    {"MoveLeader", "/v3/maintenance/transfer-leadership", ACCESS_ROOT, .request = call_move_leader},
    {"Downgrade", "/v3/maintenance/downgrade", ACCESS_ROOT, .request = call_downgrade},
    {0},
};
