/* The steps of `synod apply`, and the hosts that its flags name (apply.h). */
#include "deploy/apply/checkout.h"
#include "deploy/apply/restore.h"
#include "deploy/apply/restored_users.h"
#include "deploy/apply/rollout.h"
#include "deploy/apply/ssh.h"
#include "deploy/apply/verify.h"
#include "deploy/init.h"

#include <stdlib.h>
#include <unistd.h>

static bool add_endpoint(struct apply *apply, const char *url)
{
    char error[400];
    return grpc_endpoint_parse(url, false, &apply->endpoints[apply->endpoints_count++], error,
                               sizeof error) ||
           text_fail(&apply->why, "%s", error);
}

static bool list_hosts(struct apply *apply, const struct options *options)
{
    const struct description *description = &apply->description;
    size_t count;
    const char *const *leaving = options_list(options, "leaving", &count);
    if (count > MEMBERS_MAX)
        return text_fail(&apply->why, "--leaving takes at most %d hosts", MEMBERS_MAX);
    for (size_t i = 0; i < description->members_count; i++) {
        struct plan_host *host = &apply->view.hosts[apply->view.hosts_count++];
        host->name = description->members[i].name;
        snprintf(host->peer_url, sizeof host->peer_url, "%s", description->members[i].peer_url);
        if (!add_endpoint(apply, description->members[i].client_url))
            return false;
    }
    for (size_t i = 0; i < count; i++) {
        char host[NET_HOST_MAX];
        char buffer[PLAN_URL_SIZE];
        struct text url = text_of(buffer, sizeof buffer);
        if (leaving[i][0] == '\0')
            continue;
        const char *problem = host_problem(leaving[i], host);
        if (problem != NULL)
            return text_fail(&apply->why, "--leaving: \"%s\" %s", leaving[i], problem);
        text_url(&url, description->tls ? "https" : "http", host, description->client_port);
        if (!add_endpoint(apply, buffer))
            return false;
    }
    return true;
}

static bool find_gone(struct apply *apply, const struct options *options, member_set *ret_gone)
{
    const struct description *description = &apply->description;
    size_t count;
    const char *const *names = options_list(options, "gone", &count);
    for (size_t i = 0; i < count; i++) {
        size_t at = description_member(description, names[i]);
        if (at == SIZE_MAX)
            return text_fail(&apply->why, "--gone: %s lists no member \"%s\"", description->path,
                             names[i]);
        *ret_gone |= (member_set)1 << at;
    }
    return true;
}

/* A new password looks like any other in a checkout that lacks the real one. */
static void warn_of_new_secrets(struct apply *apply)
{
    if (apply->ssh && !apply->dry_run &&
        unlink(arena_print(&apply->arena, "%s/" SECRETS "/" UNREPORTED, apply->directory)) == 0)
        print_safely(stderr,
                     "synod apply: warning: new secrets were created in %s/" SECRETS
                     ", so update your safe copy. If another operator has "
                     "added the same user, take their password file instead.\n",
                     apply->directory);
}

static enum exit_code change(struct apply *apply, const struct options *options, member_set gone)
{
    warn_of_new_secrets(apply);
    description_warn(&apply->description, "apply");
    if (apply->hook && !hook_allows_restarts(apply))
        return EXIT_CODE_FAILED;
    if (!link_init(apply, false))
        return rounds_fail(apply, false);
    if (!apply->ssh)
        return rounds_run(apply, true);
    if (!apply->restores)
        return rollout_run(apply, 0);
    int64_t revision = 0;
    if (!restore_run(apply, options_string(options, "restore"), gone, &revision))
        return rounds_fail(apply, false);
    if (apply->dry_run)
        return EXIT_CODE_OK;
    enum exit_code code = verify_restore(apply, revision);
    if (code == EXIT_CODE_IN_DOUBT)
        print_safely(
            stderr,
            "But if members already serve clients, another restore loses their new writes. "
            "In that case, repair the other members, and continue with:\n"
            "  synod apply %s --ssh --set-passwords\n",
            drift_directory(apply));
    if (code != EXIT_CODE_OK)
        return code;
    restored_users_forget(apply);
    apply->scope = gone != 0 && apply->prune ? SCOPE_ADD : apply->scope;
    code = rollout_run(apply, ~(member_set)0);
    if (code != EXIT_CODE_OK)
        print_safely(stderr,
                     "The restore itself is complete. Do not repeat it, or new writes are lost. "
                     "Follow the advice above, and then continue with:\n"
                     "  synod apply %s --ssh --set-passwords\n",
                     drift_directory(apply));
    return code;
}

static void read_flags(struct apply *apply, const struct options *options)
{
    bool keep = options_bool(options, "keep-members");
    apply->directory = options->arguments[0];
    apply->bootstrap = options_bool(options, "bootstrap");
    apply->prune = options_bool(options, "prune");
    apply->scope = apply->prune ? SCOPE_PRUNE : keep ? SCOPE_KEEP : SCOPE_ADD;
    apply->dry_run = options_bool(options, "dry-run");
    apply->restores = options_given(options, "restore");
    apply->unattended = options_bool(options, "yes");
    apply->old_users = options_bool(options, "old-users");
    apply->passwords_asked = options_bool(options, "set-passwords");
    apply->set_passwords = apply->passwords_asked || apply->restores;
    apply->ssh = options_bool(options, "ssh");
    apply->force = options_bool(options, "force");
    apply->overwrite = options_bool(options, "overwrite");
    apply->json = options_bool(options, "json");
    apply->hook = options_given(options, "leaving");
    apply->view.chart = apply->hook || keep;
    apply->timeout_ms = (uint64_t)options_duration_ns(options, "timeout") / MILLISECOND;
}

enum exit_code deploy_apply(const struct options *options, const struct serve_rules *serve)
{
    char why[PLAN_WHY_SIZE];
    member_set gone = 0;
    enum exit_code code = EXIT_CODE_OK;
    bool updates = options_bool(options, "ssh") && !options_bool(options, "dry-run");
    char buffer[REMINDERS_SIZE];
    struct text reminders = text_of(buffer, sizeof buffer);
    if (updates)
        code = init_update(options->arguments[0], serve, &reminders);
    if (code != EXIT_CODE_OK)
        return code;
    struct apply *apply = allocated(calloc(1, sizeof *apply));
    code = EXIT_CODE_USAGE;
    read_flags(apply, options);
    apply->why = text_of(why, sizeof why);
    snprintf(apply->record_path, sizeof apply->record_path, "%s/bootstrapped", apply->directory);
    arena_init(&apply->arena, session_mem());
    arena_init(&apply->round, session_mem());
    for (struct bytes rest = bytes_text(buffer); rest.size > 0;)
        lines_add(&apply->arena, &apply->next, arena_string(&apply->arena, bytes_cut(&rest, '\n')));
    size_t previous_count;
    const char *const *previous = options_list(options, "previous", &previous_count);
    if (!description_read(apply->directory, serve, &apply->description, &apply->why) ||
        (apply->ssh && !settings_check(&apply->description, &apply->why)) ||
        !checkout_read_previous(apply, previous, previous_count) || !list_hosts(apply, options) ||
        !find_gone(apply, options, &gone))
        report_why(apply, "");
    else
        code = change(apply, options, gone);
    ssh_close(apply);
    if (code == EXIT_CODE_OK)
        report_upgrade(apply);
    if (code == EXIT_CODE_OK && apply->why.size == 0 && (apply->shown || apply->json))
        report_end(apply, apply->dry_run ? "dry run" : "done");
    report_next(apply);
    if (updates && code == EXIT_CODE_OK)
        (void)unlink(arena_print(&apply->arena, "%s/" UNREPORTED_USERS, apply->directory));
    if (!apply->dry_run && code == EXIT_CODE_OK)
        restored_users_forget(apply);
    if (apply->session.synod != NULL)
        session_release(&apply->session);
    description_release(&apply->description);
    arena_release(&apply->round);
    arena_release(&apply->arena);
    free(apply);
    return code;
}
