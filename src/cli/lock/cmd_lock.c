/* synod lock and synod elect. An election is an exclusive lock whose value others read. */
#include "base/hash.h"
#include "cli/commands.h"
#include "cli/json.h"
#include "cli/lock/claim.h"
#include "cli/lock/show.h"
#include "cli/print.h"
#include "service/lock/command.h"

#include <etcd_election.pb-c.h>
#include <inttypes.h>
#include <string.h>
#include <synod_lock.pb-c.h>
#include <unistd.h>

#define COMMAND_HELP                                                                               \
    "COMMAND, and all that it has started, is killed before anybody else can take over by\n"       \
    "our lease running out; and at once if our key is deleted or this process dies. A\n"           \
    "machine that freezes kills nothing: so COMMAND gets SYNOD_TOKEN, which grows from\n"          \
    "holder to holder, to show where it writes (and SYNOD_LOCK_KEY, SYNOD_LEASE).\n"               \
    "Without COMMAND it prints the token and holds until Ctrl-C.\n"                                \
    "Exit codes: COMMAND's; 75 not had by --try or --wait, 76 lost, 1 refused, 2 usage,\n"         \
    "3 nobody to show, 4 cannot connect.\n"

static const struct option line_flags[] = {
    {.name = "try", .kind = OPTION_BOOL, .help = "do not wait for others"},
    {.name = "line",
     .kind = OPTION_BOOL,
     .help = "show who holds and who waits; without NAME, all that are in use"},
    {.name = NULL},
};

static void print_holder(const struct session *session, struct bytes key, int64_t token,
                         struct bytes value)
{
    struct json json = json_of(stdout);
    if (session->json) {
        json_object_begin(&json, NULL);
        json_bytes(&json, "key", key);
        json_i64(&json, "token", token);
        json_bytes(&json, "value", value);
        json_object_end(&json);
        json_line(&json);
    } else {
        print_escaped(stdout, value);
        putchar('\n');
    }
    fflush(stdout);
}

static void acquire(struct claim *claim, uint32_t shared_by, const char *value, char *const *argv)
{
    static const struct rpc_method method = {"/synod.v1.Lock/Acquire",
                                             &synod__v1__acquire_response__descriptor, NULL};
    Synod__V1__AcquireRequest request = SYNOD__V1__ACQUIRE_REQUEST__INIT;
    const char *name = claim->options->arguments[0];
    request.name = data_of(bytes_text(name));
    request.value = data_of(bytes_text(value));
    request.lease = claim->lease;
    request.shared_by = shared_by;
    request.wait_ms = options_bool(claim->options, "try") ? -1 : 0;
    const Synod__V1__AcquireResponse *response = claim_call(claim, &method, &request.base);
    if (response == NULL || !response->acquired) {
        claim_end(claim, EXIT_CODE_BUSY, "it is taken; --line shows by whom");
        return;
    }
    if (claim->session->json)
        print_holder(claim->session, bytes_pb(response->key), response->token, bytes_text(value));
    else if (argv[0] == NULL)
        printf("%s is ours, with token %" PRId64 "; Ctrl-C gives it up\n", name, response->token);
    fflush(stdout);
    (void)claim_hold(claim, argv, response->key, response->token);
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
    return claim_run(session, options, !election || options->arguments_count > 1, work);
}

/* --- lock ------------------------------------------------------------------------------------ */

static const struct option lock_flags[] = {
    {.name = "shared",
     .kind = OPTION_BOOL,
     .help = "as a reader: with any number of readers, but never with an exclusive holder"},
    {.name = "permits",
     .kind = OPTION_NUMBER,
     .minimum = 1,
     .maximum = LOCK_LINE_MAX,
     .help = "as one of at most so many holders"},
    {.name = NULL},
};

static const struct options_spec lock_spec = {
    .command = "lock",
    .arguments = "NAME [-- COMMAND...]",
    .summary = "run a command while holding a lock",
    .description = "First come, first served, in one line with etcdctl lock and etcd's "
                   "clients.\n" COMMAND_HELP,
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
    char host[65] = "";
    char note[160];
    (void)gethostname(host, sizeof host - 1);
    snprintf(note, sizeof note, "%s pid %d", host, (int)getpid());
    uint32_t permits = (uint32_t)options_number(options, "permits");
    acquire(claim, options_bool(options, "shared") ? LOCK_READERS : permits, note,
            options->arguments + 1);
}

static enum exit_code run_lock(struct session *session, const struct options *options)
{
    if (options_bool(options, "shared") && options_given(options, "permits"))
        return usage_error(options, "take either --shared or --permits");
    return run(session, options, false, take_lock);
}

int cmd_lock(int argc, char **argv)
{
    return session_command(&lock_spec, argc, argv, run_lock);
}

/* --- elect ----------------------------------------------------------------------------------- */

static const struct option elect_flags[] = {
    {.name = "watch", .kind = OPTION_BOOL, .help = "print the leader's value whenever it changes"},
    {.name = NULL},
};

static const struct options_spec elect_spec = {
    .command = "elect",
    .arguments = "NAME [VALUE [-- COMMAND...]]",
    .summary = "run a command while leading an election, or see who leads",
    .description =
        "With VALUE it is a candidate, and the oldest candidate leads. Without, it prints the\n"
        "leader's value. These are the elections of etcdctl elect and etcd's "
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

struct following {
    const struct session *session;
    uint64_t printed; /* hash of token and value: a failover may bring them again */
};

static void print_leader(struct following *following, const Mvccpb__KeyValue *kv)
{
    uint64_t hash =
        kv != NULL ? hash_bytes(hash_u64((uint64_t)kv->create_revision), bytes_pb(kv->value)) : 0;
    if (kv == NULL || hash == following->printed)
        return;
    following->printed = hash;
    print_holder(following->session, bytes_pb(kv->key), kv->create_revision, bytes_pb(kv->value));
}

static void on_observed(void *owner, const void *message)
{
    const V3electionpb__LeaderResponse *response = message;
    print_leader(owner, response->kv);
}

static void observe(struct claim *claim)
{
    struct rpc_method method = {"/v3electionpb.Election/Leader",
                                &v3electionpb__leader_response__descriptor, NULL};
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    struct following following = {.session = claim->session};
    bool watch = options_bool(claim->options, "watch");
    if (watch)
        method.path = "/v3electionpb.Election/Observe";
    request.name = data_of(bytes_text(claim->options->arguments[0]));
    claim->rpc.on_response = on_observed;
    claim->rpc.owner = &following;
    (void)claim_call(claim, &method, &request.base);
    if (strcmp(claim->rpc.status.message, "election: no leader") == 0)
        claim->code = EXIT_CODE_NOTHING;
    else if (watch && claim->code > 128) /* a signal is how it is meant to end */
        claim->code = EXIT_CODE_OK;
}

static enum exit_code run_elect(struct session *session, const struct options *options)
{
    bool candidate = options->arguments_count > 1;
    if (candidate && options_bool(options, "watch"))
        return usage_error(options, "--watch takes only a NAME");
    if (candidate && options->arguments_before_dashes == 1)
        return usage_error(options, "VALUE is missing before --");
    return run(session, options, true, candidate ? campaign : observe);
}

int cmd_elect(int argc, char **argv)
{
    return session_command(&elect_spec, argc, argv, run_elect);
}
