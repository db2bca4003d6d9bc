/* Asks the target of an import for its limits, and checks the source's sizes against them. */
#include "migrate/copy/check.h"
#include "migrate/import.h"

#include <synod_import.pb-c.h>

#define REQUEST_BYTES_DEFAULT ((uint64_t)1536 * 1024)
#define REQUEST_BYTES_MAX ((uint64_t)32 * 1024 * 1024)
#define REQUEST_STEP ((uint64_t)512 * 1024) /* the least that the advised limit has to spare */
#define QUOTA_STEP ((uint64_t)64 * 1024 * 1024)

static const struct rpc_method rpc_import_limits = {
    "/synod.v1.Import/Limits", &synod__v1__import_limits_response__descriptor, NULL};
static const struct rpc_method rpc_alarms = {"/etcdserverpb.Maintenance/Alarm",
                                             &etcdserverpb__alarm_response__descriptor, NULL};
static const Synod__V1__ImportLimitsRequest empty = SYNOD__V1__IMPORT_LIMITS_REQUEST__INIT;

bool check_needs_root(const struct grpc_status *status)
{
    return (status->code == GRPC_PERMISSION_DENIED || status->error == ERROR_NO_USER) &&
           !error_is_setup(status->message);
}

/* NULL after a failure, or from etcd or a proxy, which lack some methods. */
static const void *ask(struct import *import, const struct rpc_method *method)
{
    if (import->code != EXIT_CODE_OK)
        return NULL;
    enum exit_code code = session_try(import->session, method, &empty.base);
    if (import->session->rpc.status.code == GRPC_UNIMPLEMENTED)
        return NULL;
    if (check_needs_root(&import->session->rpc.status))
        import_fail(import, code,
                    "this cluster says \"%s\": log in as a user with the root role (--user)",
                    import->session->rpc.status.message);
    else
        session_explain(import->session, method, code);
    if (import->code == EXIT_CODE_OK)
        import_note(import, import->session, code);
    return session_response(import->session);
}

json_t *check_target_status(struct import *import)
{
    return status_parse(ask(import, &rpc_health));
}

/* An empty request lists the alarms. */
static bool has_space_alarm(struct import *import)
{
    const Etcdserverpb__AlarmResponse *list = ask(import, &rpc_alarms);
    for (size_t i = 0; list != NULL && i < list->n_alarms; i++) {
        if (list->alarms[i]->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE)
            return true;
    }
    return false;
}

struct space {
    uint64_t quota;     /* 0: none, or unknown */
    uint64_t own_quota; /* of the member in use */
    uint64_t used;
    bool alarm; /* NOSPACE */
};

/* The smallest quota counts, because any member can raise the alarm for the whole cluster. */
static struct space target_space(struct import *import)
{
    const Etcdserverpb__StatusResponse *status = ask(import, &rpc_status);
    if (status == NULL || status->dbsizequota <= 0)
        return (struct space){0};
    struct space space = {.quota = (uint64_t)status->dbsizequota, .used = (uint64_t)status->dbsize};
    space.own_quota = space.quota;
    space.alarm = status->n_errors > 0 && has_space_alarm(import);
    json_t *document = check_target_status(import);
    const json_t *member;
    for (size_t i = 0; (member = status_member_at(document, i)) != NULL; i++) {
        json_int_t quota = field_number(json_object_get(member, "report"), "quota_bytes");
        if (quota > 0)
            space.quota = min_u64(space.quota, (uint64_t)quota);
    }
    json_decref(document);
    return space;
}

static uint64_t free_space(struct space space)
{
    return space.quota == 0 ? UINT64_MAX : space.quota - min_u64(space.used, space.quota);
}

uint64_t check_free_space(struct import *import)
{
    return free_space(target_space(import));
}

const char *check_target_name(const struct import *import)
{
    return import->check.split ? "the target" : "this cluster";
}

void check_disks(struct import *import, const ProtobufCMessage *health, const char *cluster)
{
    json_t *document = status_parse(health);
    const json_t *member;
    for (size_t i = 0; (member = status_member_at(document, i)) != NULL; i++) {
        const json_t *report = json_object_get(member, "report");
        if (field_number(report, "disk_low") != 0 || field_number(report, "disk_full") != 0)
            check_finding(import, FINDING_WARNING, "disk",
                          "the disk of %s's member %s is full, or nearly: free space there",
                          cluster, check_name(bytes_text(field_text(member, "name"))).text);
    }
    json_decref(document);
}

static void check_quota(struct import *import, uint64_t bytes)
{
    struct space space = target_space(import);
    if (space.quota == 0 || bytes == 0)
        return;
    if (space.alarm)
        check_finding(import, FINDING_PROBLEM, "quota",
                      "%s refuses writes because of a NOSPACE alarm: once its quota has space, run "
                      "`synod alarm disarm` there",
                      check_target_name(import));
    check_disks(import, ask(import, &rpc_health), check_target_name(import));
    uint64_t quota = space.quota;
    uint64_t total = space.used + bytes;
    uint32_t quarters = import->source->quota_quarters;
    uint64_t usable = quarters > 0 ? quota / 4 * quarters : quota;
    if (total <= usable / 10 * 9)
        return;
    /* An import succeeds despite another member's smaller quota, so that is only a warning. */
    if (!import->check.split)
        usable = quarters > 0 ? space.own_quota / 4 * quarters : space.own_quota;
    check_finding(
        import, (import->replaces ? bytes : total) > usable ? FINDING_PROBLEM : FINDING_WARNING,
        "quota",
        "the data needs about %s, and %s of %s's quota of %s is free%s: start "
        "all members with --quota-backend-bytes %" PRIu64,
        format_size(bytes).text, format_size(free_space(space)).text, check_target_name(import),
        format_size(quota).text, quarters > 0 ? import->source->quota_note : "",
        (2 * total / QUOTA_STEP + 1) * QUOTA_STEP);
}

static void check_largest(struct import *import, uint64_t bytes, struct bytes name)
{
    const Synod__V1__ImportLimitsResponse *limits = ask(import, &rpc_import_limits);
    uint64_t advised = min_u64((bytes / REQUEST_STEP + 2) * REQUEST_STEP, REQUEST_BYTES_MAX);
    struct check_name largest = check_name(name);
    if (bytes > REQUEST_BYTES_MAX)
        check_finding(import, FINDING_PROBLEM, "request_size",
                      "%s needs a request of %" PRIu64 " bytes, and no member accepts more than "
                      "32 MiB: shrink or delete it at the source",
                      largest.text, bytes);
    else if (limits != NULL && bytes > limits->request_bytes)
        check_finding(import, FINDING_PROBLEM, "request_size",
                      "%s needs a request of %" PRIu64 " bytes, and %s accepts %" PRIu64
                      ": start all members with --max-request-bytes %" PRIu64,
                      largest.text, bytes, check_target_name(import), limits->request_bytes,
                      advised);
    else if (limits == NULL && (import->check.only || bytes > REQUEST_BYTES_DEFAULT))
        check_finding(import, FINDING_WARNING, "request_size",
                      "the request size was not checked, because this server does not report its "
                      "limit: make sure that --max-request-bytes is at least %" PRIu64,
                      advised);
}

void check_fits(struct import *import, uint64_t data_bytes, uint64_t largest_request_bytes,
                struct bytes name_of_largest)
{
    check_quota(import, data_bytes);
    check_largest(import, largest_request_bytes, name_of_largest);
}

void check_target_login(struct import *import)
{
    (void)ask(import, &rpc_import_limits);
}

bool check_target_authenticates(struct import *import)
{
    const Etcdserverpb__AuthStatusResponse *status = ask(import, &rpc_auth_status);
    return status != NULL && status->enabled;
}
