/* synod lock and synod elect. An election is an exclusive lock whose value others read. */
#include "cli/cli.h"
#include "cli/follow.h"
#include "cli/lock/claim.h"
#include "service/lock/keys.h"

#include <unistd.h>

#define COMMAND_HELP                                                                               \
    "COMMAND and all its descendants are killed before the lease can expire, and\n"                \
    "immediately if the lock key is deleted or this process dies. A frozen machine cannot\n"       \
    "kill anything, so COMMAND also receives a fencing token in SYNOD_TOKEN, which\n"              \
    "increases with each holder. Pass it to the systems that COMMAND writes to.\n"                 \
    "A process that cannot be killed, as under sudo, keeps the lock until it ends.\n"              \
    "SYNOD_LOCK_KEY and SYNOD_LEASE are also set.\n"                                               \
    "Without COMMAND, prints the token and holds it until Ctrl-C.\n"                               \
    "Exit codes: COMMAND's code; 75 not acquired (--try, --wait), 76 lost, 1 rejected,\n"          \
    "2 usage error, 3 nothing to show, 4 cannot connect.\n"

static const struct option line_flags[] = {
    {"try", OPTION_BOOL, .help = "fail immediately instead of waiting"},
    {"line", OPTION_BOOL,
     .help = "show the holders and the wait queue; without NAME, list all names in use"},
    {.name = NULL},
};

static void print_holder(const struct session *session, struct bytes key, int64_t token,
                         struct bytes value)
{
    if (session->json) {
        struct json json = json_begin();
        json_bytes(&json, "key", key);
        json_i64(&json, "token", token);
        json_bytes(&json, "value", value);
        json_end(&json);
    } else {
        print_value(value, "\n");
    }
    fflush(stdout);
}

static void acquire(struct claim *claim, uint32_t shared_by, const char *value, char *const *argv)
{
    const char *name = claim->options->arguments[0];
    struct synod_lock_options wanted = {synod_text(value), claim->ttl_s, shared_by,
                                        options_bool(claim->options, "try")};
    if (!claim_take(claim, synod_lock(claim->session->synod, synod_text(name), &wanted)))
        return;
    const struct synod_reply *held = claim->held;
    if (claim->session->json)
        print_holder(claim->session, bytes_synod(held->bytes), held->token, bytes_text(value));
    else if (argv[0] == NULL)
        print_safely(stdout, "%s acquired with token %" PRId64 "; press Ctrl-C to release it\n",
                     name, held->token);
    fflush(stdout);
    (void)claim_hold(claim, argv);
}

static bool print_leader(void *session, const struct synod_reply *reply)
{
    const struct synod_pair *pair = reply->pairs;
    if (reply->count > 0)
        print_holder(session, bytes_synod(pair->key), pair->create_revision,
                     bytes_synod(pair->value));
    return !ferror(stdout);
}

static enum exit_code observe(struct session *session, const struct options *options)
{
    struct synod_bytes name = synod_text(options->arguments[0]);
    if (options_bool(options, "watch"))
        return follow_with_reports(session, synod_observe(session->synod, name), FOLLOW_ALWAYS,
                                   print_leader, session);
    struct synod_task *task = synod_leader(session->synod, name);
    const struct synod_reply *reply = session_wait(session, task);
    enum exit_code code = session_report(session, reply);
    (void)print_leader(session, reply);
    if (code == EXIT_CODE_OK && reply->count == 0) {
        fprintf(stderr, "synod elect: election: no leader\n");
        code = EXIT_CODE_NOTHING;
    }
    synod_end(task);
    return code;
}

/* What both commands do alike. */
static enum exit_code run(struct session *session, const struct options *options, bool election,
                          void (*work)(struct claim *claim))
{
    if (options_bool(options, "line"))
        return options->arguments_count > 1 ? usage_error(options, "--line takes only a NAME")
                                            : show_lock(session, options->arguments[0], election);
    if (options->arguments_count == 0 || options->arguments_before_dashes == 0 ||
        options->arguments[0][0] == '\0')
        return usage_error(options, "NAME is missing");
    return election && options->arguments_count == 1 ? observe(session, options)
                                                     : claim_run(session, options, work);
}

/* --- lock ------------------------------------------------------------------------------------ */

static const struct option lock_flags[] = {
    {"shared", OPTION_BOOL,
     .help = "acquire a shared (read) lock, which excludes only exclusive holders"},
    {"permits", OPTION_NUMBER, .minimum = 1, .maximum = LOCK_QUEUE_MAX,
     .help = "act as a semaphore with at most this many holders"},
    {.name = NULL},
};

static const struct options_spec lock_spec = {
    .command = "lock",
    .arguments = "NAME [-- COMMAND...]",
    .summary = "run a command while holding a lock",
    .description = "Locks are granted in request order, and are compatible with etcdctl lock and "
                   "etcd clients.\n" COMMAND_HELP,
    .examples = "  synod lock deploy -- ./deploy.sh\n"
                "  synod lock nightly --try -- ./backup.sh\n"
                "  synod lock reboot --permits 2 -- ./upgrade.sh\n"
                "  synod lock --line deploy\n",
    .arguments_max = -1,
    .tables = {lock_flags, line_flags, claim_flags, session_flags},
};

static void take_lock(struct claim *claim)
{
    const struct options *options = claim->options;
    uint32_t permits = (uint32_t)options_number(options, "permits");
    acquire(claim, options_bool(options, "shared") ? LOCK_READERS : permits,
            client_process_name().text, options->arguments + 1);
}

static enum exit_code run_lock(struct session *session, const struct options *options)
{
    if (options_bool(options, "shared") && options_given(options, "permits"))
        return usage_error(options, "--shared cannot be combined with --permits");
    return run(session, options, false, take_lock);
}

const struct subcommand cmd_lock = {&lock_spec, .in_session = run_lock, .follows = true};

/* --- elect ----------------------------------------------------------------------------------- */

static const struct option elect_flags[] = {
    {"watch", OPTION_BOOL, .help = "print the leader's value whenever it changes"},
    {.name = NULL},
};

static const struct options_spec elect_spec = {
    .command = "elect",
    .arguments = "NAME [VALUE [-- COMMAND...]]",
    .summary = "run a command as the elected leader, or show the leader",
    .description =
        "With VALUE, campaigns in the election; the oldest candidate is the leader. Without\n"
        "VALUE, prints the leader's value. Compatible with etcdctl elect and etcd "
        "clients.\n" COMMAND_HELP,
    .examples = "  synod elect scheduler $(hostname):8080 -- ./scheduler\n"
                "  synod elect scheduler\n"
                "  synod elect --watch scheduler --json\n",
    .arguments_max = -1,
    .tables = {elect_flags, line_flags, claim_flags, session_flags},
};

static void campaign(struct claim *claim)
{
    acquire(claim, 0, claim->options->arguments[1], claim->options->arguments + 2);
}

static enum exit_code run_elect(struct session *session, const struct options *options)
{
    bool candidate = options->arguments_count > 1;
    if (candidate && options_bool(options, "watch"))
        return usage_error(options, "--watch takes only a NAME");
    if (candidate && options->arguments_before_dashes == 1)
        return usage_error(options, "VALUE is missing before --");
    return run(session, options, true, campaign);
}

const struct subcommand cmd_elect = {&elect_spec, .in_session = run_elect, .follows = true};
