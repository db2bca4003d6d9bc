/* The checks after an install, at the end of a run, and after a restore (verify.h). */
#include "deploy/apply/verify.h"

#include "deploy/apply/remote.h"
#include "roster/may_stop.h"

#define ANSWER_TRIES 20
#define PAUSE_MS 500
#define SPARE_WAIT_MS 10000 /* as in the script */
#define PROBE_KEY "synod-apply-probe"

/* --- An install ------------------------------------------------------------------------------- */

bool verify_may_stop(struct apply *apply, size_t index)
{
    for (uint64_t deadline_ms = now_ms() + SPARE_WAIT_MS;; uv_sleep(PAUSE_MS)) {
        text_cut(&apply->why, 0);
        bool spare = hosts_can_spare(apply, index);
        if (spare || now_ms() >= deadline_ms)
            return spare;
    }
}

/* The condition never holds. The transaction still needs space, and goes through the log. */
static enum round try_write(struct apply *apply, size_t index)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__Compare never = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__RequestOp operation = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    uint8_t key[] = PROBE_KEY;
    never.key = put.key = (ProtobufCBinaryData){sizeof key - 1, key};
    never.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
    never.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION;
    never.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
    operation.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    operation.request_put = &put;
    txn.n_compare = txn.n_success = 1;
    txn.compare = (Etcdserverpb__Compare *[]){&never};
    txn.success = (Etcdserverpb__RequestOp *[]){&operation};
    text_cut(&apply->why, 0);
    link_close(apply); /* a restart has ended the connection, and may have ended the login */
    enum round round = link_open(apply, index);
    if (round != ROUND_OK || link_call(apply, &rpc_txn, &txn.base) != NULL)
        return round;
    return link_failure(apply, "take a write");
}

bool verify_takes_writes(struct apply *apply, size_t index)
{
    bool sent = apply->sent;
    enum round round = apply->has_quorum && apply->usable[index] ? ROUND_WAIT : ROUND_FAILED;
    for (int tries = 0; round == ROUND_WAIT && tries < 2;
         tries++) /* the first may meet an election */
        round = try_write(apply, index);
    apply->sent = sent;
    text_cut(&apply->why, 0);
    return round == ROUND_OK;
}

/* New settings can hide a member from all clients. */
static bool still_answers(struct apply *apply, size_t index)
{
    const struct described_member *described = &apply->description.members[index];
    for (int tries = 0; tries < ANSWER_TRIES; tries++) {
        if (hosts_answers(apply, index))
            return true;
        uv_sleep(PAUSE_MS);
    }
    return text_fail(&apply->why,
                     "%s no longer answers at %s, so no further host was changed.\nCheck the "
                     "network, and the client URLs and TLS settings in " DESCRIPTION_FILE
                     ". Then run this command again.",
                     described->name, described->client_url);
}

static bool still_takes_writes(struct apply *apply, size_t index)
{
    uint64_t deadline_ms = now_ms() + apply->timeout_ms;
    enum round round = try_write(apply, index);
    while (round == ROUND_WAIT && now_ms() < deadline_ms) {
        uv_sleep(PAUSE_MS);
        round = try_write(apply, index);
    }
    if (round == ROUND_OK)
        return true;
    const char *cause = arena_print(&apply->round, "%s", apply->why.data);
    text_cut(&apply->why, 0);
    return text_fail(&apply->why,
                     "%s took writes before its install, but no longer does, so no further host "
                     "was changed.\n%s%s\nCorrect " DESCRIPTION_FILE
                     ", or repair what `synod status` shows. Then run this command again.",
                     apply->description.members[index].name,
                     round == ROUND_WAIT ? "timed out waiting for " : "", cause);
}

bool verify_install(struct apply *apply, size_t index, bool took_writes)
{
    return (apply->view.hosts[index].state != HOST_MEMBER || still_answers(apply, index)) &&
           (!took_writes || still_takes_writes(apply, index));
}

static bool exceeds_quota(struct apply *apply, size_t index)
{
    json_t *status = hosts_status(apply, index);
    const json_t *report =
        json_object_get(status_member_named(status, apply->view.hosts[index].name), "report");
    bool exceeds = field_number(report, "store_bytes") > field_number(report, "quota_bytes");
    json_decref(status);
    return exceeds;
}

/* While no member takes writes, these settings may be the repair, unless their quota is too low. */
bool verify_earlier_installs(struct apply *apply, size_t next, bool takes_writes)
{
    const struct plan_host *hosts = apply->view.hosts;
    const char *stamp = description_stamp(&apply->description, &apply->round);
    if (!apply->has_quorum || !apply->usable[next] || strcmp(hosts[next].stamp, stamp) == 0)
        return true;
    for (size_t i = 0; i < apply->view.hosts_count; i++) {
        if (apply->usable[i] && strcmp(hosts[i].stamp, stamp) == 0 &&
            (takes_writes ? !verify_takes_writes(apply, i) : exceeds_quota(apply, i)))
            return text_fail(&apply->why,
                             "%s already runs with these settings, and takes no writes, so no "
                             "further host was changed.\nCorrect " DESCRIPTION_FILE ", or repair "
                             "what `synod status` shows. Then run this command again.",
                             hosts[i].name);
    }
    return true;
}

/* --- The end of a run ------------------------------------------------------------------------- */

/* Appends the host's warning of this kind, with its remedy. False: it has none. */
static bool warns(struct apply *apply, size_t index, const char *kind)
{
    json_t *status =
        apply->view.hosts[index].state != HOST_SILENT ? hosts_status(apply, index) : NULL;
    const json_t *warnings = json_object_get(json_object_get(status, "verdict"), "findings");
    bool found = false;
    for (size_t i = 0; !found && i < json_array_size(warnings); i++) {
        const json_t *warning = json_array_get(warnings, i);
        found = strcmp(field_text(warning, "kind"), kind) == 0;
        if (found)
            text_print(&apply->why, "%s.\n%s", field_text(warning, "text"),
                       field_text(warning, "advice"));
    }
    json_decref(status);
    return found;
}

/* The rounds have compared the cluster IDs and the member lists of the hosts that serve. */
static enum round check_split(struct apply *apply)
{
    for (size_t i = 0; i < apply->view.hosts_count; i++) {
        const struct plan_host *host = &apply->view.hosts[i];
        if ((apply->gone_members >> i & 1) != 0) {
            text_print(&apply->why,
                       "%s was left out of the restore, but still runs with its old data.\nStop "
                       "it, and empty its data directory.",
                       host->name);
            return ROUND_FAILED;
        }
        if (warns(apply, i, "rival")) {
            if (apply->ssh && !apply->restores)
                text_add(&apply->why, "\nBut if a restore was interrupted, repeat it instead: "
                                      "`synod apply DIR --ssh --restore FILE`.");
            return ROUND_FAILED;
        }
        if (host->cause == HOST_CAUSE_RESTORED) {
            text_print(&apply->why, "%s to join, or for a restore of all hosts\n  %s: %s",
                       host->name, host->name, host->detail);
            return ROUND_WAIT;
        }
    }
    return ROUND_OK;
}

/* A shard or a limit can refuse this one key, although the cluster takes writes. */
static enum round check_writes(struct apply *apply)
{
    bool sent = apply->sent;
    enum round round = apply->dry_run ? ROUND_OK : try_write(apply, apply->link_index);
    enum server_error error = round != ROUND_OK ? apply->session.rpc.status.error : ERROR_OTHER;
    apply->sent = sent;
    bool only_this_key = error == ERROR_OUTSIDE_SHARD || error == ERROR_PREFIX_MOVED ||
                         error == ERROR_PREFIX_MOVING || error == ERROR_RATE_LIMIT ||
                         error == ERROR_SPACE_LIMIT;
    if (round != ROUND_OK && !only_this_key && error != ERROR_NO_SPACE)
        return round;
    text_cut(&apply->why, 0);
    if (warns(apply, apply->link_index, "full quota"))
        return ROUND_FAILED;
    if (error != ERROR_NO_SPACE)
        return ROUND_OK;
    text_add(&apply->why, "writes are refused for a full quota.\nRaise quota-backend-bytes, or "
                          "delete data. Then run `synod alarm disarm`.");
    return ROUND_FAILED;
}

static void list_faults(struct apply *apply, const char *title, const struct lines *lines)
{
    if (lines->count > 0)
        text_print(&apply->why, "%s%s", apply->why.size > 0 ? "\n" : "", title);
    for (size_t i = 0; i < lines->count; i++)
        text_print(&apply->why, "\n  %s", lines->of[i]);
}

static enum round check_access(struct apply *apply)
{
    list_faults(apply, "this access is not listed, but still works. List it, or remove it:",
                &apply->unlisted);
    list_faults(apply,
                "these passwords are not set, so the users' other ones still work:", &apply->unset);
    return apply->unlisted.count + apply->unset.count > 0 ? ROUND_FAILED : ROUND_OK;
}

/* The chart's upgrade may be the repair, so a failure must neither block it nor roll it back. */
enum round verify_cluster(struct apply *apply)
{
    text_cut(&apply->why, 0);
    enum round split = check_split(apply);
    enum round round = split != ROUND_OK ? split : check_writes(apply);
    if (round == ROUND_OK)
        return check_access(apply);
    apply->is_excused =
        apply->hook || (apply->view.chart && split == ROUND_OK && round == ROUND_FAILED);
    if (!apply->is_excused)
        return round;
    report_why(apply, round == ROUND_WAIT ? "warning: gave up waiting for " : "warning: ");
    report_end(apply, "skipped");
    return ROUND_OK;
}

/* --- A restore -------------------------------------------------------------------------------- */

static enum round check_revision(struct apply *apply, size_t index, int64_t planned)
{
    Etcdserverpb__StatusRequest empty = ETCDSERVERPB__STATUS_REQUEST__INIT;
    text_cut(&apply->why, 0);
    enum round round = link_open(apply, index);
    if (round != ROUND_OK)
        return round;
    const Etcdserverpb__StatusResponse *status = link_call(apply, &rpc_status, &empty.base);
    if (status == NULL)
        return link_failure(apply, "report its revision");
    int64_t revision = status->header != NULL ? status->header->revision : 0;
    if (revision >= planned)
        return ROUND_OK;
    if (status->n_errors > 0) {
        text_print(&apply->why, "%s to serve clients", apply->description.members[index].name);
        return ROUND_WAIT;
    }
    text_print(&apply->why,
               "%s has revision %" PRId64 " instead of at least %" PRId64 ", so it does not serve "
               "the restored data.\nOn its host, `systemctl cat synod` and /etc/default/synod show "
               "which data directory it uses. Correct that, and run this command again.",
               apply->description.members[index].name, revision, planned);
    return ROUND_FAILED;
}

enum exit_code verify_restore(struct apply *apply, int64_t revision)
{
    uint64_t deadline_ms = now_ms() + apply->timeout_ms;
    remote_say(apply, "Waiting for the members to serve the restored data");
    for (size_t i = 0; i < apply->description.members_count;) {
        arena_reset(&apply->round);
        enum round round =
            (apply->gone >> i & 1) != 0 ? ROUND_OK : check_revision(apply, i, revision);
        if (round == ROUND_OK)
            i++;
        else if (round == ROUND_FAILED || now_ms() >= deadline_ms)
            return rounds_fail(apply, round == ROUND_WAIT);
        else
            uv_sleep(PAUSE_MS);
    }
    remote_say(apply, "All members serve the restored data.");
    return EXIT_CODE_OK;
}
