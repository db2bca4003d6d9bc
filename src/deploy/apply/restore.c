/*
 * Restores all members from one snapshot (restore.h).
 *
 * Invariants: DIR/bootstrapped records the restore before any data is moved. All members are
 * stopped before any data is moved, and all are restored before any is started.
 */
#include "deploy/apply/restore.h"

#include "backup/access_notice.h"
#include "backup/unwrap.h"
#include "deploy/apply/checkout.h"
#include "deploy/apply/copies.h"
#include "deploy/apply/moves.h"
#include "deploy/apply/remote.h"
#include "deploy/apply/rollout.h"
#include "deploy/apply/ssh.h"
#include "deploy/init.h"
#include "member/offline.h"
#include "net/http/client.h"
#include "world/log.h"
#include "world/real.h"

#define REVISION_MAX (INT64_C(1) << 60)
/* A restore overwrites any settings. The list of stamps also drops the advice for a run by hand. */
#define UNATTENDED "--force", "--known-stamps", "none"
#define SKEW_MS                                                                                    \
    (UINT64_C(24) * 3600 * 1000) /* by which this clock may be ahead of the members'               \
                                  */
#define METRICS_BYTES_MAX ((size_t)16 * 1024 * 1024)

struct restore {
    struct apply *apply;
    const struct restore_request *request;
    struct restored found;
    char users[ACCESS_NOTICE_SIZE];
    uint64_t file_bytes;
    uint64_t data_bytes; /* that the restore writes on each host */
    int64_t highest;     /* of all known revisions */
    member_set running;  /* when the run began */
    bool had_quorum;
    struct lines warnings;
};

static bool has(member_set set, size_t index)
{
    return (set >> index & 1) != 0;
}

static member_set listed(const struct restore *r)
{
    member_set all = 0;
    for (size_t i = 0; i < r->apply->description.members_count; i++)
        all |= (member_set)1 << i;
    return all;
}

static member_set present(const struct restore *r)
{
    return listed(r) & ~r->request->gone;
}

static const char *names(const struct restore *r, member_set set, const char *separator)
{
    const char *text = "";
    for (size_t i = 0; i < r->apply->description.members_count; i++) {
        if (has(set, i))
            text = arena_print(&r->apply->arena, "%s%s%s", text, text[0] != '\0' ? separator : "",
                               r->apply->description.members[i].name);
    }
    return text;
}

/* --- Checks, which change nothing ------------------------------------------------------------- */

/* NULL: the default. */
static const char *compression_of(const struct description *description)
{
    for (size_t i = 0; i < description->settings_count; i++) {
        if (strcmp(description->settings[i].name, "value-compression") == 0)
            return description->settings[i].text;
    }
    return NULL;
}

static bool verify(struct restore *r)
{
    char why[512];
    struct text error = text_of(why, sizeof why);
    struct database database;
    const char *file = r->request->file;
    if (!backup_file_open(file, false, &database, &r->apply->why))
        return false;
    if (!database.summed)
        return text_fail(&r->apply->why, "%s has no checksum, so it may be truncated.", file);
    access_notice(&database, mem_system(), r->users);
    r->file_bytes = database.file.bytes.size + database.legacy_file_size;
    if (!restore_measure(&database, compression_of(&r->apply->description), &error, &r->found,
                         &r->data_bytes))
        return text_fail(&r->apply->why, "%s %s", file, why);
    r->highest = r->found.revision;
    return true;
}

static void know(struct restore *r, int64_t revision)
{
    if (revision > r->highest)
        r->highest = revision;
}

/* The metrics port needs no quorum, login or valid certificate. */
static void read_metrics(struct restore *r, size_t index)
{
    const struct http_client_request get = {bytes_text("GET"), .target = bytes_text("/metrics")};
    const struct description *description = &r->apply->description;
    char buffer[PLAN_URL_SIZE];
    char error[400];
    struct text url = text_of(buffer, sizeof buffer);
    struct grpc_endpoint endpoint;
    struct session_host host;
    text_url(&url, "http", description->members[index].host, description->metrics_port);
    if (!grpc_endpoint_parse(buffer, false, &endpoint, error, sizeof error))
        return;
    session_host_init(&host, NULL);
    struct http_client client = {&host.net, endpoint.url, .options.body_max = METRICS_BYTES_MAX};
    const struct http_reply *reply = http_client_fetch(&client, &get, ASK_TIMEOUT_MS);
    for (struct bytes rest = buffer_bytes(&reply->body); rest.size > 0;) {
        char line[128];
        struct bytes value = bytes_cut(&rest, '\n');
        if (!bytes_is(bytes_cut(&value, ' '), "etcd_debugging_mvcc_current_revision") ||
            !bytes_to_string(value, line, sizeof line))
            continue;
        double revision = strtod(line, NULL);
        know(r, revision > 0 && revision <= (double)REVISION_MAX ? (int64_t)revision : 0);
        r->running |= (member_set)1 << index;
    }
    http_client_release(&client);
    session_host_release(&host);
}

/* A member that the description lacks cannot be stopped, and would go on serving the old data. */
static bool check_unlisted(struct restore *r)
{
    struct apply *apply = r->apply;
    for (size_t i = 0; i < apply->view.members_count; i++) {
        const struct plan_member *member = &apply->view.members[i];
        if (plan_host_of(&apply->view, member) != NULL)
            continue;
        if (member->up)
            return text_fail(&apply->why,
                             "the member %s (%s) is running, but %s does not list it.\nUpdate your "
                             "checkout, or stop that member yourself.",
                             member->label, member->peer_url, apply->description.path);
        lines_add(&apply->arena, &r->warnings,
                  arena_print(&apply->arena, "%s is not listed, and is left out.", member->label));
    }
    return true;
}

/* The old cluster may be in any state, so a failed call is no error. */
static bool survey(struct restore *r)
{
    Etcdserverpb__StatusRequest empty = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct apply *apply = r->apply;
    bool asked = false;
    hosts_ask(apply);
    for (size_t i = 0; i < apply->description.members_count; i++) {
        read_metrics(r, i);
        if (apply->view.hosts[i].state != HOST_SILENT)
            r->running |= (member_set)1 << i;
        if (has(r->running & r->request->gone, i))
            lines_add(&apply->arena, &r->warnings,
                      arena_print(&apply->arena,
                                  "%s is declared gone, but answers. Unless you stop it, clients "
                                  "can read the old data there.",
                                  apply->view.hosts[i].name));
        if (asked || !apply->usable[i] || link_open(apply, i) != ROUND_OK)
            continue;
        const Etcdserverpb__StatusResponse *status = link_call(apply, &rpc_status, &empty.base);
        if (status != NULL && status->header != NULL)
            know(r, status->header->revision);
        r->had_quorum = members_read(apply) == ROUND_OK;
        asked = true;
        (void)copies_read_members(apply);
    }
    link_close(apply);
    text_cut(&apply->why, 0);
    return !r->had_quorum || check_unlisted(r);
}

/* A member that reports less does not serve the restored data. A revision that is ahead of the
 * clock proves nothing, because the raise cannot know it. */
static int64_t least_revision(const struct restore *r)
{
    uint64_t now_ms = log_wall_us() / 1000;
    int64_t least = (int64_t)raise_floor_at(now_ms - SKEW_MS);
    if (r->highest >= least && r->highest < (int64_t)raise_floor_at(now_ms))
        least = r->highest + 1;
    return least > r->found.revision ? least : r->found.revision + 1;
}

static bool lock_hosts(struct restore *r)
{
    struct apply *apply = r->apply;
    if (apply->dry_run || copies_read_hosts(apply, present(r)) != ROUND_WAIT)
        return true;
    const char *other = arena_print(&apply->arena, "%s", apply->why.data);
    text_cut(&apply->why, 0);
    return text_fail(&apply->why, "timed out waiting for %s", other);
}

static bool check_hosts(struct restore *r)
{
    struct apply *apply = r->apply;
    member_set failed = 0;
    member_set silent = 0;
    for (size_t i = 0; i < apply->description.members_count; i++) {
        const char *host = apply->description.members[i].host;
        if (has(present(r), i) && remote_check(apply, host) != REMOTE_DONE) {
            failed |= (member_set)1 << i;
            silent |= (member_set)(!has(r->running, i) && !ssh_host_answered(apply, host)) << i;
            text_add(&apply->why, "\n");
        }
    }
    if (failed == 0)
        return true;
    text_print(&apply->why, "A restore must stop every member, so it cannot go on without %s.",
               names(r, failed, ", "));
    if (silent != 0 && silent != present(r))
        text_print(&apply->why, " If a host is lost for good, declare it: --gone %s",
                   names(r, silent | r->request->gone, ","));
    return false;
}

static void show_plan(const struct restore *r)
{
    const struct apply *apply = r->apply;
    remote_say(apply, "%s is intact: revision %" PRId64 ", %" PRIu64 " key%s, %" PRIu32 " user%s.",
               r->request->file, r->found.revision, COUNTED(r->found.keys),
               COUNTED(r->found.users));
    remote_say(apply, "The restore stops %s, moves the old data aside, and raises the revision.",
               names(r, present(r), ", "));
    remote_say(
        apply,
        "All writes after the snapshot are lost. Listed users get the passwords in %s/secrets.",
        apply->directory);
    if (r->users[0] != '\0')
        remote_say(apply, "%s", r->users);
    if (r->request->gone != 0)
        remote_say(apply,
                   "Left out as gone: %s. To add such a host again, empty its data directory,\n"
                   "and run synod apply --ssh --prune. Otherwise delete it from %s.",
                   names(r, r->request->gone, ", "), apply->description.path);
    for (size_t i = 0; i < r->warnings.count; i++)
        remote_say(apply, "Warning: %s", r->warnings.of[i]);
    if (r->found.referrals[0] != '\0')
        remote_say(apply, "Warning: %s", r->found.referrals);
}

static bool confirm(const struct restore *r)
{
    if (r->apply->unattended)
        return true;
    if (isatty(STDIN_FILENO) != 1)
        return text_fail(&r->apply->why,
                         "cannot ask for confirmation without a terminal: add --yes.");
    return report_confirmed() || text_fail(&r->apply->why, "the restore was not confirmed.");
}

static bool prepare(struct restore *r)
{
    struct apply *apply = r->apply;
    if (present(r) == 0)
        return text_fail(&apply->why, "all members are declared gone. List their new hosts in %s.",
                         apply->description.path);
    struct plan_view *before = arena_alloc(&apply->arena, sizeof *before);
    *before = apply->view; /* later rounds must not remember the old cluster */
    bool good = verify(r) && lock_hosts(r) && survey(r) && check_hosts(r);
    good = good && moves_allow_restore(apply, r->request->file, r->had_quorum, &r->warnings);
    apply->view = *before;
    if (!good || !checkout_allows(apply))
        return false;
    show_plan(r);
    return apply->dry_run || confirm(r);
}

/* --- Changes ---------------------------------------------------------------------------------- */

/* Runs the script on these hosts, until it fails on one. Returns those on which it succeeded. */
static member_set on_hosts(const struct restore *r, member_set hosts, const char *doing,
                           const char *const *arguments, const char *file)
{
    struct apply *apply = r->apply;
    member_set done = 0;
    for (size_t i = 0; i < apply->description.members_count; i++) {
        const struct described_member *member = &apply->description.members[i];
        if (!has(hosts, i))
            continue;
        remote_say(apply, "%s %s on %s", doing, member->name, member->host);
        apply->sent = true;
        if (remote_install(apply, member->name, member->host, arguments, file) != REMOTE_DONE)
            break;
        done |= (member_set)1 << i;
    }
    return done;
}

/* The scripts bring the record to the hosts, so that other checkouts know of the restore. */
static void record_restoring(struct apply *apply, bool restoring)
{
    apply->checkout.is_restoring = restoring;
    (void)checkout_record(apply); /* only members can refuse it, and they get it later */
}

static member_set start(const struct restore *r, member_set hosts)
{
    return on_hosts(r, hosts, "Starting", (const char *const[]){UNATTENDED, NULL}, NULL);
}

static bool check_all(const struct restore *r)
{
    const char *const arguments[] = {UNATTENDED,
                                     "--check-restore",
                                     "--data-bytes",
                                     arena_print(&r->apply->arena, "%" PRIu64, r->data_bytes),
                                     "--file-bytes",
                                     arena_print(&r->apply->arena, "%" PRIu64, r->file_bytes),
                                     NULL};
    return on_hosts(r, present(r), "Checking", arguments, NULL) == present(r) ||
           text_fail(&r->apply->why, "\nNo host was changed.");
}

static bool stop_all(const struct restore *r)
{
    struct text *why = &r->apply->why;
    bool repeated = checkout_sees_restore(r->apply);
    record_restoring(r->apply, true);
    member_set stopped =
        on_hosts(r, present(r), "Stopping", (const char *const[]){"--stop", NULL}, NULL);
    if (stopped == present(r))
        return true;
    text_add(why, "\nA restore must stop every member, so no data was moved. Repair that host, and "
                  "run this command again.\n");
    stopped &= r->running;
    record_restoring(r->apply, repeated);
    member_set started = start(r, stopped);
    if (started != stopped)
        text_print(why, "\nStill stopped: %s.", names(r, stopped & ~started, ", "));
    else if (started != 0)
        text_print(why, "Started again: %s.", names(r, started, ", "));
    return false;
}

/* Returns the number of a restore that may have reached only some hosts, or NULL. */
static const char *unfinished(struct apply *apply)
{
    struct lines begun = record_lines(apply, "restoring");
    struct lines ended = record_lines(apply, "restored");
    for (size_t i = 0; i < begun.count; i++) {
        if (!lines_have(&ended, begun.of[i]))
            return begun.of[i];
    }
    return NULL;
}

static bool end_unfinished(struct apply *apply)
{
    for (const char *number; (number = unfinished(apply)) != NULL;) {
        if (!record_append(apply, "restored", number))
            return false;
    }
    return true;
}

enum exit_code rollout_unless_restoring(struct apply *apply)
{
    if (unfinished(apply) != NULL && !apply->overwrite) {
        text_add(&apply->why, RESTORE_INTERRUPTED);
        return rounds_fail(apply, false);
    }
    enum exit_code code = rollout_run(apply, 0);
    if (code == EXIT_CODE_OK && !apply->dry_run && !end_unfinished(apply))
        return rounds_fail(apply, false);
    return code;
}

static bool restore_all(const struct restore *r)
{
    struct apply *apply = r->apply;
    const char *arguments[10] = {UNATTENDED, "--restore", REMOTE_FILE};
    const char **next = arguments + 5;
    if (r->request->bump != 0) {
        *next++ = "--bump-revision";
        *next++ = arena_print(&apply->arena, "%" PRId64, r->request->bump);
    }
    if (r->request->gone != 0) {
        *next++ = "--without";
        *next = names(r, r->request->gone, ",");
    }
    const char *number = arena_print(&apply->arena, "%" PRIu64, log_wall_us() / 1000);
    apply->gone = r->request->gone;
    apply->checkout.is_restored = true;
    record_restoring(apply, true);
    member_set restored = record_append(apply, "restoring", number)
                              ? on_hosts(r, present(r), "Restoring", arguments, r->request->file)
                              : 0;
    if (restored == present(r))
        return end_unfinished(apply);
    text_add(&apply->why,
             "\nAll members are stopped. Remove the cause, and run this command again.");
    if (restored == 0 && r->had_quorum)
        text_add(&apply->why, "\nIf that host's data was not changed, you can instead start the "
                              "old cluster: replace --restore and its flags with --overwrite.");
    return false;
}

bool restore_run(struct apply *apply, const struct restore_request *request, int64_t *ret_revision)
{
    struct restore r = {.apply = apply, .request = request};
    if (!prepare(&r))
        return text_fail(&apply->why, "\nNo host was changed.");
    if (apply->dry_run)
        return true;
    if (!check_all(&r) || !stop_all(&r) || !restore_all(&r))
        return false;
    record_restoring(apply, false);
    if (start(&r, present(&r)) != present(&r))
        return text_fail(&apply->why, "\nAll members are restored, but serve only once all have "
                                      "started. Remove the cause, and run this command again.");
    for (size_t i = 0; i < apply->description.members_count; i++) {
        const char *name = apply->description.members[i].name;
        if (!has(present(&r), i))
            continue;
        lines_add(&apply->arena, &apply->installed, name);
        (void)unlink(arena_print(&apply->arena, "%s/%s/" UNREPORTED, apply->directory, name));
    }
    *ret_revision = least_revision(&r);
    link_close(apply);
    return true;
}
