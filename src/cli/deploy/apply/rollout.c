/*
 * The order of `synod apply --ssh` (rollout.h): hosts that are not running members, then the
 * rounds, then the running members with the leader last, and then the archiver.
 *
 * Each script decides by itself whether its member may and must restart, so every host is visited,
 * and a repeated run continues where the last one ended. Installing needs no login and no quorum,
 * because it repairs expired certificates.
 */
#include "cli/deploy/apply/rollout.h"

#include "cli/deploy/apply/remote.h"
#include "cli/deploy/apply/ssh.h"
#include "cli/deploy/apply/verify.h"
#include "cli/deploy/init.h"

#include <unistd.h>

struct rollout {
    struct apply *apply;
    member_set done;         /* installed, or skipped */
    const char *stamps;      /* for --known-stamps */
    const char *unreachable; /* the hosts that were skipped */
    const char *postponed;   /* the members whose restart must wait */
    size_t visited;
    size_t total;
};

static bool any_member(const struct plan_view *view)
{
    bool found = false;
    for (size_t i = 0; i < view->hosts_count; i++)
        found |= view->hosts[i].state == HOST_MEMBER;
    return found;
}

static const char *known_stamps(struct apply *apply)
{
    uint64_t cluster_id;
    const struct lines stamps = record_lines(apply, "stamp");
    const char *list = "none";
    if (apply->overwrite)
        return "any";
    if (record_read(apply, &cluster_id) != RECORD_CLUSTER && !any_member(&apply->view))
        return "any"; /* stamps are recorded only once the cluster exists */
    for (size_t i = 0, used = 0; i < stamps.count; i++) {
        const char *stamp = stamps.of[i];
        if (stamp[0] != '\0' && stamp[strspn(stamp, "0123456789abcdef")] == '\0')
            list = used++ == 0 ? stamp : arena_print(&apply->arena, "%s,%s", list, stamp);
    }
    return list;
}

/* False: the run must end; `why` has the reason. */
static bool install(struct rollout *rollout, const char *folder, const char *host, const char *flag,
                    const char *effect)
{
    struct apply *apply = rollout->apply;
    const char *arguments[5] = {NULL};
    size_t count = 0;
    remote_say(apply, "[%zu/%zu] %s %s on %s%s", ++rollout->visited, rollout->total,
               apply->dry_run ? "would install" : "installing", folder, host,
               apply->dry_run ? effect : "");
    if (apply->dry_run)
        return true;
    if (apply->force)
        arguments[count++] = "--force";
    if (flag != NULL)
        arguments[count++] = flag;
    arguments[count++] = "--known-stamps";
    arguments[count] = rollout->stamps;
    enum remote_result result = remote_install(apply, folder, host, arguments, NULL);
    if (result == REMOTE_FAILED)
        return text_fail(
            &apply->why,
            "\nNo further host was changed. Fix the cause, and run this command again.");
    if (result == REMOTE_UNREACHABLE) {
        remote_say(apply, "skipped %s: %s", folder, apply->why.data);
        text_cut(&apply->why, 0);
        rollout->unreachable =
            arena_print(&apply->arena, "%s%s%s (%s)", rollout->unreachable,
                        rollout->unreachable[0] != '\0' ? ", " : "", folder, host);
        return true;
    }
    apply->sent = true;
    if (result == REMOTE_POSTPONED) { /* the other hosts may need certificates before it can stop */
        rollout->postponed = arena_print(&apply->arena, "%s %s", rollout->postponed, folder);
        return true;
    }
    lines_add(&apply->arena, &apply->installed, folder);
    (void)unlink(arena_print(&apply->arena, "%s/%s/" UNREPORTED, apply->directory, folder));
    return true;
}

enum turn {
    TURN_STOPPED, /* or new, or silent */
    TURN_FOLLOWER,
    TURN_LEADER,
};

static const struct plan_member *member_of(const struct apply *apply, size_t index)
{
    return apply->has_quorum ? plan_member_of(&apply->view, &apply->view.hosts[index]) : NULL;
}

static enum turn turn_of(const struct apply *apply, size_t index)
{
    const struct plan_member *member = member_of(apply, index);
    if (apply->view.hosts[index].state != HOST_MEMBER)
        return TURN_STOPPED;
    return member != NULL && member->leads ? TURN_LEADER : TURN_FOLLOWER;
}

static const char *effect_on(struct apply *apply, const struct plan_host *host)
{
    if (host->state == HOST_SILENT)
        return ", which does not answer, and start it";
    if (host->stamp[0] == '\0')
        return ", which does not report its settings";
    return strcmp(host->stamp, description_stamp(&apply->description, &apply->arena)) != 0
               ? ", and restart it with other settings"
               : ", which has these settings";
}

static bool install_members(struct rollout *rollout, enum turn last)
{
    struct apply *apply = rollout->apply;
    for (enum turn turn = TURN_STOPPED; turn <= last; turn++) {
        for (size_t i = 0; i < apply->description.members_count; i++) {
            const struct described_member *described = &apply->description.members[i];
            if ((rollout->done >> i & 1) != 0 || turn_of(apply, i) != turn)
                continue;
            const char *flag = !apply->has_quorum            ? NULL
                               : member_of(apply, i) != NULL ? "--new-peer-url"
                                                             : "--new-member";
            rollout->done |= (member_set)1 << i;
            bool checks = !apply->force && !apply->dry_run;
            bool took_writes = checks && verify_takes_writes(apply, i);
            if (!install(rollout, described->name, described->host, flag,
                         effect_on(apply, &apply->view.hosts[i])))
                return false;
            if (checks && lines_have(&apply->installed, described->name) &&
                !verify_install(apply, i, took_writes))
                return false;
        }
    }
    return true;
}

/* The scripts check this too, but only after the rounds have changed members and users. */
static bool is_current(struct apply *apply)
{
    const struct plan_view *view = &apply->view;
    const struct lines stamps = record_lines(apply, "stamp");
    const char *own = description_stamp(&apply->description, &apply->arena);
    const char *unknown = NULL;
    for (size_t i = 0; i < view->hosts_count; i++) {
        const struct plan_host *host = &view->hosts[i];
        if (host->state == HOST_MEMBER && host->stamp[0] != '\0' && strcmp(host->stamp, own) != 0 &&
            !lines_have(&stamps, host->stamp))
            unknown = arena_print(&apply->arena,
                                  "%s runs with settings that this directory has never applied",
                                  host->name);
    }
    for (size_t i = 0; apply->has_quorum && i < view->members_count; i++) {
        const struct plan_member *member = &view->members[i];
        if (plan_host_of(view, member) == NULL && record_lacks_member(apply, member->peer_url))
            unknown =
                arena_print(&apply->arena,
                            "the cluster has the member %s, which this directory has never listed",
                            member->label);
    }
    return unknown == NULL || apply->overwrite || apply->force ||
           text_fail(&apply->why,
                     "%s, so nothing was changed.\nIf another copy is newer, update this one (git "
                     "pull). Otherwise add --overwrite.",
                     unknown);
}

/* A host that was removed must not be started, because an empty one that answers would be added. */
static void choose_hosts(struct rollout *rollout)
{
    const struct apply *apply = rollout->apply;
    for (size_t i = 0; i < apply->description.members_count; i++) {
        if (apply->has_quorum && member_of(apply, i) == NULL &&
            !plan_adds(&apply->view, &apply->view.hosts[i], apply->scope))
            rollout->done |= (member_set)1 << i;
        rollout->total += (rollout->done >> i & 1) == 0;
    }
    rollout->total +=
        apply->description.archive_host.text != NULL && apply->description.archive.text != NULL;
}

/* The record is only a reminder, so a checkout that cannot be written is no obstacle. */
static void note_archiver(struct apply *apply, const char *host)
{
    const struct lines hosts = record_lines(apply, "archiver");
    const char *former = hosts.count > 0 ? hosts.of[hosts.count - 1] : NULL;
    if (!lines_have(&apply->installed, ARCHIVER_NAME) ||
        (former != NULL && strcmp(former, host) == 0))
        return;
    if (former != NULL)
        lines_add(&apply->arena, &apply->next,
                  arena_print(&apply->arena,
                              "The archiver has moved. Unless that is the same machine, run "
                              "`systemctl disable --now synod-archive` on %s.",
                              former));
    (void)record_append(apply, "archiver", host);
    text_cut(&apply->why, 0);
}

static bool install_archiver(struct rollout *rollout)
{
    struct apply *apply = rollout->apply;
    const struct description *description = &apply->description;
    const char *host = description->archive_host.text;
    if (description->archive.text == NULL)
        return true;
    if (host != NULL && apply->passwords[description->users_count] == PASSWORD_FAILS)
        return text_fail(&apply->why,
                         "the archiver was not installed, because the cluster refuses the password "
                         "in %s/" SECRETS "/" ARCHIVER_NAME ".password.\nIf your secrets are "
                         "outdated, update them. To set this password, add --set-passwords.",
                         apply->directory);
    if (host != NULL) {
        if (!install(rollout, ARCHIVER_NAME, host, NULL, ""))
            return false;
        note_archiver(apply, host);
        return true;
    }
    fputs("synod apply: warning: the archiver was not installed, because " DESCRIPTION_FILE
          " names no host for it. Run `synod init DIR --archive-host HOST`, or copy its folder by "
          "hand.\n",
          stderr);
    return true;
}

static bool any_host_silent(struct apply *apply)
{
    bool found = false;
    for (size_t i = 0; i < apply->description.members_count; i++)
        found |= apply->view.hosts[i].state == HOST_SILENT &&
                 !ssh_host_answered(apply, apply->description.members[i].host);
    return found;
}

static enum exit_code fail_incomplete(const struct rollout *rollout)
{
    struct text *why = &rollout->apply->why;
    if (rollout->unreachable[0] != '\0')
        text_print(why, "not installed, because ssh could not log in: %s.\n%s",
                   rollout->unreachable,
                   any_host_silent(rollout->apply)
                       ? "If a member's host is lost, delete it from " DESCRIPTION_FILE
                         ", and add --prune.\n"
                       : "");
    if (rollout->postponed[0] != '\0')
        text_print(why,
                   "not restarted, because the quorum needs them:%s.\n`synod status` shows what to "
                   "repair.\n",
                   rollout->postponed);
    text_add(why, "To finish, run `synod apply` with --ssh again.");
    return rounds_fail(rollout->apply, false);
}

static enum exit_code preview(struct rollout *rollout)
{
    struct apply *apply = rollout->apply;
    (void)install_members(rollout, TURN_LEADER);
    (void)install_archiver(rollout);
    remote_say(apply, "A running member restarts only if its settings or its program have changed, "
                      "and the quorum can spare it.");
    if (apply->has_quorum)
        return rounds_run(apply);
    remote_say(apply, "No quorum answers yet, so members and users were not compared. This was a "
                      "dry run: nothing was changed.");
    return EXIT_CODE_OK;
}

enum exit_code rollout_run(struct apply *apply, member_set done)
{
    struct rollout rollout = {apply, done, .unreachable = "", .postponed = ""};
    if (!rounds_observe(apply) || !is_current(apply))
        return rounds_fail(apply, false);
    choose_hosts(&rollout);
    if (apply->dry_run)
        return preview(&rollout);
    rollout.stamps = known_stamps(apply);
    if (!record_stamp(apply) ||
        !install_members(&rollout, apply->has_quorum ? TURN_STOPPED : TURN_LEADER))
        return rounds_fail(apply, false);
    hosts_ask(apply);
    if (rollout.unreachable[0] != '\0' && !any_member(&apply->view))
        return fail_incomplete(&rollout);
    enum exit_code code = rounds_run(apply);
    if (code != EXIT_CODE_OK)
        return code;
    if (!install_members(&rollout, TURN_LEADER) || !install_archiver(&rollout))
        return rounds_fail(apply, false);
    if (rollout.unreachable[0] != '\0' || rollout.postponed[0] != '\0')
        return fail_incomplete(&rollout);
    return rounds_run(apply);
}
