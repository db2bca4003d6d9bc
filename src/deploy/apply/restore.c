/*
 * Restores all members from one snapshot (restore.h).
 *
 * Invariants: all members are stopped, and their hosts have recorded the restore, before any data
 * is moved. All are restored before any is started, also by a reboot.
 */
#include "deploy/apply/restore.h"

#include "backup/unwrap.h"
#include "deploy/apply/checkout.h"
#include "deploy/apply/copies.h"
#include "deploy/apply/moves.h"
#include "deploy/apply/remote.h"
#include "deploy/apply/restored_users.h"
#include "deploy/apply/ssh.h"
#include "deploy/init.h"
#include "member/offline.h"
#include "world/log.h"
#include "world/real.h"

#include <unistd.h>

#define UNATTENDED "--force", "--by-apply"
/* This clock may be ahead of the members' by so much. */
#define SKEW_MS (UINT64_C(24) * 3600 * 1000)

struct restore {
    struct apply *apply;
    const char *file;
    member_set gone; /* by index in the description */
    struct restored found;
    struct database database;
    struct restored_users users;
    uint64_t file_bytes;
    uint64_t data_bytes; /* that the restore writes on each host */
    int64_t highest;     /* the old cluster's revision; 0: unknown */
    member_set running;  /* when the run began */
    bool had_quorum;
    struct lines warnings;
};

static bool has(member_set set, size_t index)
{
    return (set >> index & 1) != 0;
}

static member_set present(const struct restore *r)
{
    return (((member_set)1 << r->apply->description.members_count) - 1) & ~r->gone;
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

static bool verify(struct restore *r)
{
    char why[512];
    struct text error = text_of(why, sizeof why);
    struct database *database = &r->database;
    const struct described_value *compression =
        setting_of(&r->apply->description, "value-compression");
    if (!backup_file_open(r->file, false, database, &r->apply->why))
        return false;
    if (!database->summed)
        return text_fail(&r->apply->why, "%s has no checksum, so it may be truncated.", r->file);
    r->file_bytes = database->file.bytes.size + database->legacy_file_size;
    if (!restore_measure(database, compression != NULL ? compression->text : NULL, &error,
                         &r->found, &r->data_bytes))
        return text_fail(&r->apply->why, "%s %s", r->file, why);
    return true;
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
        if (apply->view.hosts[i].state != HOST_SILENT || apply->view.hosts[i].bad_certificate)
            r->running |= (member_set)1 << i;
        if (has(r->running & r->gone, i))
            lines_add(&apply->arena, &r->warnings,
                      arena_print(&apply->arena,
                                  "%s is declared gone, but answers. Unless you stop it, clients "
                                  "can read the old data there.",
                                  apply->view.hosts[i].name));
        if (asked || !apply->usable[i] || link_open(apply, i) != ROUND_OK)
            continue;
        const Etcdserverpb__StatusResponse *status = link_call(apply, &rpc_status, &empty.base);
        if (status != NULL && status->header != NULL)
            r->highest = status->header->revision;
        r->had_quorum = members_read(apply) == ROUND_OK;
        asked = true;
        if (r->had_quorum && !link_is_limited(apply))
            r->users.cluster_revision = r->highest;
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
                   names(r, silent | r->gone, ","));
    return false;
}

static void show_plan(const struct restore *r)
{
    const struct apply *apply = r->apply;
    remote_say(apply, "%s is intact: revision %" PRId64 ", %" PRIu64 " key%s, %" PRIu32 " user%s.",
               r->file, r->found.revision, COUNTED(r->found.keys), COUNTED(r->found.users));
    remote_say(apply, "The restore stops %s, moves the old data aside, and raises the revision.",
               names(r, present(r), ", "));
    remote_say(
        apply,
        "All writes after the snapshot are lost. Listed users get the passwords in %s/secrets.",
        apply->directory);
    restored_users_show(&r->users);
    if (r->gone != 0)
        remote_say(
            apply,
            "Left out as gone: %s. To add such a host again, stop it, empty its data directory,\n"
            "and run synod apply --ssh --prune. Otherwise delete it from %s.",
            names(r, r->gone, ", "), apply->description.path);
    for (size_t i = 0; i < r->warnings.count; i++)
        remote_say(apply, "Warning: %s", r->warnings.of[i]);
    if (r->found.referrals[0] != '\0')
        remote_say(apply, "Warning: %s", r->found.referrals);
}

static bool confirm(const struct restore *r)
{
    char answer[16] = "";
    if (r->apply->unattended)
        return true;
    if (isatty(STDIN_FILENO) != 1)
        return text_fail(&r->apply->why,
                         "cannot ask for confirmation without a terminal: add --yes.");
    fputs("Type yes to continue: ", stderr);
    return (fgets(answer, sizeof answer, stdin) != NULL && strcmp(answer, "yes\n") == 0) ||
           text_fail(&r->apply->why, "the restore was not confirmed.");
}

/* Access may have been taken away while the question was open. */
static bool write_users(struct restore *r)
{
    bool may_be_outdated = !r->apply->unattended && r->users.origin == USERS_OF_CLUSTER;
    if (may_be_outdated && !restored_users_plan(&r->users))
        return false;
    r->apply->checkout.keeps_users = r->users.origin != USERS_OF_SNAPSHOT;
    return restored_users_write(&r->users, &r->file);
}

static bool prepare(struct restore *r)
{
    struct apply *apply = r->apply;
    if (present(r) == 0)
        return text_fail(&apply->why, "all members are declared gone. List their new hosts in %s.",
                         apply->description.path);
    bool good = verify(r) && lock_hosts(r) && survey(r) && check_hosts(r);
    good = good && moves_allow_restore(apply, r->file, r->had_quorum, &r->warnings);
    apply->view.members_count = 0; /* later rounds must not remember the old cluster */
    for (size_t i = 0; i < apply->view.hosts_count; i++)
        apply->view.hosts[i].was_member = false;
    if (!good)
        return text_fail(&apply->why, "\nNo host was changed.");
    if (!checkout_allows(apply))
        return false;
    r->users.snapshot_revision = r->found.revision;
    if (!restored_users_plan(&r->users))
        return text_fail(&apply->why, "\nNo host was changed.");
    show_plan(r);
    return apply->dry_run || (confirm(r) && write_users(r)) ||
           text_fail(&apply->why, "\nNo host was changed.");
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
    bool repeated = history_holds(&r->apply->copies.history, FACT_RESTORE, RESTORE_FACT);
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

static bool restore_all(const struct restore *r)
{
    struct apply *apply = r->apply;
    const char *const arguments[] = {UNATTENDED,
                                     "--restore",
                                     REMOTE_FILE,
                                     r->gone != 0 ? "--without" : NULL,
                                     names(r, r->gone, ","),
                                     NULL};
    apply->gone = r->gone;
    apply->checkout.is_restored = true;
    record_restoring(apply, true);
    member_set restored = on_hosts(r, present(r), "Restoring", arguments, r->file);
    if (restored == present(r))
        return true;
    text_add(&apply->why,
             "\nAll members are stopped. Remove the cause, and run this command again.");
    if (restored == 0 && r->had_quorum)
        text_add(&apply->why, "\nIf that host's data was not changed, you can instead start the "
                              "old cluster: replace --restore and its flags with --overwrite.");
    return false;
}

bool restore_run(struct apply *apply, const char *file, member_set gone, int64_t *ret_revision)
{
    struct restore r = {.apply = apply, .file = file, .gone = gone};
    r.users = (struct restored_users){.apply = apply, .snapshot = &r.database};
    bool good =
        prepare(&r) && (apply->dry_run || (check_all(&r) && stop_all(&r) && restore_all(&r)));
    restored_users_release(&r.users);
    if (!good || apply->dry_run)
        return good;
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
