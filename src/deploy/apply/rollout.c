/*
 * The order of `synod apply --ssh` (rollout.h): hosts that are not running members, then the
 * rounds, then the running members with the leader last, then the archiver, and then former
 * members.
 *
 * Each script decides by itself whether its member may and must restart, so every host is visited,
 * and a repeated run continues where the last one ended. Installing needs no login and no quorum,
 * because it repairs expired certificates.
 */
#include "deploy/apply/rollout.h"

#include "deploy/apply/checkout.h"
#include "deploy/apply/copies.h"
#include "deploy/apply/former.h"
#include "deploy/apply/remote.h"
#include "deploy/apply/ssh.h"
#include "deploy/apply/verify.h"
#include "deploy/init.h"

#include <unistd.h>

struct rollout {
    struct apply *apply;
    member_set done;         /* installed, or skipped */
    const char *unreachable; /* the hosts that were skipped */
    const char *postponed;   /* a line for each member whose restart must wait */
    size_t visited;
    size_t total;
};

static const struct plan_member *member_of(const struct apply *apply, size_t index)
{
    return apply->has_quorum ? plan_member_of(&apply->view, &apply->view.hosts[index]) : NULL;
}

/* Two runs cannot both have locked most members' hosts. */
static bool excludes_other_runs(struct apply *apply)
{
    size_t locked = 0;
    for (size_t i = 0; i < apply->description.members_count; i++)
        locked +=
            member_of(apply, i) != NULL && ssh_holds(apply, apply->description.members[i].host);
    return apply->view.members_count <= 2 || locked > apply->view.members_count / 2;
}

/* NULL: the script may decide. */
static const char *obstacle_to_restart(struct apply *apply, size_t index)
{
    if (link_is_refused(apply))
        return "the result cannot be checked without root's password";
    return member_of(apply, index) == NULL || excludes_other_runs(apply)
               ? NULL
               : "ssh reaches too few of the members' hosts to rule out another run";
}

/* `answer` is for --may-stop. It and `flag` may be NULL. */
static enum remote_result run_script(struct apply *apply, const char *folder, const char *host,
                                     const char *flag, const char *answer)
{
    const char *arguments[8] = {"--by-apply"};
    size_t count = 1;
    if (apply->force)
        arguments[count++] = "--force";
    else if (link_is_refused(apply))
        arguments[count++] = "--keep-root-hash";
    if (flag != NULL)
        arguments[count++] = flag;
    if (answer != NULL) {
        arguments[count++] = "--may-stop";
        arguments[count++] = answer;
    }
    return remote_install(apply, folder, host, arguments, NULL);
}

static enum remote_result run_member_script(struct rollout *rollout, size_t index)
{
    struct apply *apply = rollout->apply;
    const struct described_member *described = &apply->description.members[index];
    const char *flag = checkout_is_gone(apply, index)    ? "--new-member"
                       : !apply->has_quorum              ? NULL
                       : member_of(apply, index) != NULL ? "--new-peer-url"
                                                         : "--new-member";
    const char *obstacle = obstacle_to_restart(apply, index);
    const char *cause =
        obstacle != NULL ? obstacle : "the quorum needs it; `synod status` shows what to repair";
    enum remote_result result =
        run_script(apply, described->name, described->host, flag, obstacle != NULL ? "no" : NULL);
    if (result == REMOTE_UNANSWERED && verify_may_stop(apply, index)) {
        result = run_script(apply, described->name, described->host, flag, "yes");
    } else if (result == REMOTE_UNANSWERED) {
        cause = arena_print(&apply->arena,
                            "the cluster does not confirm that it can spare it (%s); to accept an "
                            "outage, add --force",
                            apply->why.data);
        text_cut(&apply->why, 0);
        result = REMOTE_POSTPONED;
    }
    if (result == REMOTE_POSTPONED)
        rollout->postponed = arena_print(&apply->arena, "%s%s was not restarted, because %s.\n",
                                         rollout->postponed, described->name, cause);
    return result;
}

/* False in a dry run, which does no more. */
static bool announce(struct rollout *rollout, const char *folder, const char *host,
                     const char *effect)
{
    const struct apply *apply = rollout->apply;
    remote_say(apply, "[%zu/%zu] %s %s on %s%s", ++rollout->visited, rollout->total,
               apply->dry_run ? "would install" : "installing", folder, host,
               apply->dry_run ? effect : "");
    return !apply->dry_run;
}

/* False: the run must end; `why` has the reason. */
static bool note_result(struct rollout *rollout, const char *folder, const char *host,
                        enum remote_result result)
{
    struct apply *apply = rollout->apply;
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
    if (result != REMOTE_DONE) /* the other hosts may need certificates before it can stop */
        return true;
    lines_add(&apply->arena, &apply->installed, folder);
    (void)unlink(arena_print(&apply->arena, "%s/%s/" UNREPORTED, apply->directory, folder));
    return true;
}

enum turn {
    TURN_STOPPED, /* or new, or silent */
    TURN_FOLLOWER,
    TURN_LEADER,
};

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

static bool install_member(struct rollout *rollout, size_t index)
{
    struct apply *apply = rollout->apply;
    const char *name = apply->description.members[index].name;
    const char *host = apply->description.members[index].host;
    if (!announce(rollout, name, host, effect_on(apply, &apply->view.hosts[index])))
        return true;
    bool took_writes = !apply->force && verify_takes_writes(apply, index);
    if (!apply->force && !verify_earlier_installs(apply, index, took_writes))
        return false;
    return note_result(rollout, name, host, run_member_script(rollout, index)) &&
           (apply->force || !lines_have(&apply->installed, name) ||
            verify_install(apply, index, took_writes));
}

static bool install_members(struct rollout *rollout, enum turn last)
{
    for (enum turn turn = TURN_STOPPED; turn <= last; turn++) {
        for (size_t i = 0; i < rollout->apply->description.members_count; i++) {
            if ((rollout->done >> i & 1) != 0 || turn_of(rollout->apply, i) != turn)
                continue;
            rollout->done |= (member_set)1 << i;
            if (!install_member(rollout, i))
                return false;
        }
    }
    return true;
}

/* A host that was removed must not be started, because an empty one that answers would be added. */
static member_set removed_hosts(const struct apply *apply)
{
    member_set removed = 0;
    for (size_t i = 0; i < apply->description.members_count; i++)
        removed |= (member_set)(apply->has_quorum && member_of(apply, i) == NULL &&
                                !plan_adds(&apply->view, &apply->view.hosts[i], apply->scope))
                   << i;
    return removed;
}

/* Hosts that a restore has left out could form the old cluster again. */
static void choose_hosts(struct rollout *rollout)
{
    struct apply *apply = rollout->apply;
    rollout->done |= removed_hosts(apply);
    for (size_t i = 0; i < apply->description.members_count; i++) {
        if ((rollout->done >> i & 1) == 0 && checkout_is_gone(apply, i) &&
            !checkout_trusts_quorum(apply)) {
            rollout->done |= (member_set)1 << i;
            lines_add(&apply->arena, &apply->next,
                      arena_print(&apply->arena,
                                  "%s was not installed, because a restore has left it out. Stop "
                                  "it, and empty its data directory. Then --ssh --prune adds it "
                                  "again.",
                                  apply->view.hosts[i].name));
        }
        rollout->total += (rollout->done >> i & 1) == 0;
    }
    rollout->total +=
        apply->description.archive_host.text != NULL && apply->description.archive.text != NULL;
}

/* Takes the hosts' locks, and checks the checkout. ROUND_WAIT: it has timed out. */
static enum round begin(struct apply *apply)
{
    bool agrees = rounds_observe(apply);
    if (agrees && !apply->dry_run && !apply->restores) { /* a restore has the locks already */
        enum round round = copies_read_hosts(apply, ~removed_hosts(apply));
        if (round == ROUND_WAIT)
            return round;
        agrees = round == ROUND_OK || rounds_observe(apply);
    }
    if (apply->has_quorum && !apply->restores)
        (void)copies_read_members(apply); /* the hosts have copies too */
    return (apply->restores || checkout_allows(apply)) && agrees ? ROUND_OK : ROUND_FAILED;
}

/* The record names the host before it has any secret. A mistyped one is not recorded. */
static bool record_archiver(struct apply *apply, const char *host)
{
    apply->archiver_reached = ssh_connect(apply, host) == 0;
    text_cut(&apply->why, 0); /* the install reports it */
    return checkout_record(apply);
}

static bool install_archiver(struct rollout *rollout)
{
    struct apply *apply = rollout->apply;
    const struct description *description = &apply->description;
    const char *host = description->archive_host.text;
    if (!former_retire_archivers(apply))
        return false;
    if (description->archive.text == NULL)
        return true;
    bool is_refused = apply->passwords[description->users_count] == PASSWORD_FAILS;
    if (host != NULL && is_refused && !apply->archiver_moves)
        return text_fail(&apply->why,
                         "the archiver was not installed, because the cluster refuses the password "
                         "in %s/" SECRETS "/" ARCHIVER_NAME ".password.\nIf your secrets are "
                         "outdated, update them. To set this password, add --set-passwords.",
                         apply->directory);
    if (host != NULL) {
        return !announce(rollout, ARCHIVER_NAME, host, "") ||
               (record_archiver(apply, host) &&
                note_result(rollout, ARCHIVER_NAME, host,
                            run_script(apply, ARCHIVER_NAME, host, NULL, NULL)));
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
    text_add(why, rollout->postponed);
    if (link_is_refused(rollout->apply))
        text_print(why,
                   "The cluster refuses %s/" SECRETS
                   "/root.password. Put the current password there. If it is lost, see \"Reset "
                   "root's password\" in doc/operations/authentication.md. To restart members "
                   "without any check, add --force.\n",
                   rollout->apply->directory);
    text_add(why, "To finish, run `synod apply` with --ssh again.");
    return rounds_fail(rollout->apply, false);
}

static enum exit_code preview(struct rollout *rollout)
{
    struct apply *apply = rollout->apply;
    (void)install_members(rollout, TURN_LEADER);
    (void)install_archiver(rollout);
    (void)former_retire_members(apply);
    remote_say(apply, "A running member restarts only if its settings or its program have changed, "
                      "and the quorum can spare it.");
    if (link_is_refused(apply))
        remote_say(apply, "But the cluster refuses root's password, so this run would change no "
                          "settings, and fail.");
    if (apply->has_quorum)
        return rounds_run(apply, true);
    remote_say(apply,
               "%s, so members and users were not compared. This was a "
               "dry run: nothing was changed.",
               apply->root_refused ? "Root cannot log in" : "No quorum answers yet");
    return EXIT_CODE_OK;
}

enum exit_code rollout_run(struct apply *apply, member_set done)
{
    struct rollout rollout = {apply, done, .unreachable = "", .postponed = ""};
    enum round round = begin(apply);
    if (round != ROUND_OK)
        return rounds_fail(apply, round == ROUND_WAIT);
    choose_hosts(&rollout);
    if (!former_replace_password(apply))
        return rounds_fail(apply, false);
    if (apply->dry_run)
        return preview(&rollout);
    if (!checkout_record(apply) ||
        !install_members(&rollout, apply->has_quorum ? TURN_STOPPED : TURN_LEADER))
        return rounds_fail(apply, false);
    hosts_ask(apply);
    if ((rollout.unreachable[0] != '\0' && !plan_has_member(&apply->view)) ||
        (rollout.postponed[0] != '\0' && link_is_refused(apply)))
        return fail_incomplete(&rollout);
    enum exit_code code = rounds_run(apply, false);
    if (code != EXIT_CODE_OK)
        return code;
    if (!install_members(&rollout, TURN_LEADER) || !install_archiver(&rollout))
        return rounds_fail(apply, false);
    if (rollout.unreachable[0] != '\0' || rollout.postponed[0] != '\0')
        return fail_incomplete(&rollout);
    if (!former_retire_members(apply))
        return rounds_fail(apply, false);
    return rounds_run(apply, true);
}
