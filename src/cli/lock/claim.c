/* Holds a lock or a lease for a command of the CLI, and runs a child command under it. The child
 * is killed before the lease can expire, so it never runs beside the next holder. */
#include "cli/lock/claim.h"

#include <signal.h>

const struct option claim_flags[] = {
    {"ttl", OPTION_DURATION, .group = "Time", .preset = "10s", .minimum = (int64_t)SECOND,
     .maximum = (int64_t)(86400 * SECOND),
     .help = "lease TTL: how long other clients wait if this process dies"},
    {"wait", OPTION_DURATION, .maximum = INT64_MAX,
     .help = "give up after waiting this long (default: wait forever)"},
    {.name = NULL},
};

static volatile sig_atomic_t signalled;

static void on_signal(int number)
{
    signalled = number;
}

static uint64_t now_ms(void)
{
    return uv_hrtime() / MILLISECOND;
}

void claim_end(struct claim *claim, int code, const char *why)
{
    child_signal(&claim->child, SIGKILL);
    if (claim->over)
        return;
    claim->over = true;
    claim->code = code;
    if (why != NULL)
        print_safely(stderr, "synod %s: %s%s\n", claim->session->command, why,
                     claim->child.group != 0 ? "; the command was killed" : "");
}

static void begin_waiting(struct claim *claim)
{
    uint64_t ns = (uint64_t)options_duration_ns(claim->options, "wait");
    claim->began_ms = claim->session->synod->grpc.now_ms;
    claim->give_up_ms = ns == 0 ? 0 : now_ms() + ns / MILLISECOND;
}

static void check_reply(struct claim *claim, const struct synod_reply *reply)
{
    enum exit_code code = session_note(claim->session, reply);
    if (reply->grpc_code == GRPC_ABORTED || reply->grpc_code == GRPC_NOT_FOUND)
        code = EXIT_CODE_LOST;
    if (code == EXIT_CODE_LOST && claim->replaceable && !claim->over &&
        now_ms() >= claim->held_until_ms)
        claim->expired = claim->over = true;
    if (code != EXIT_CODE_OK)
        claim_end(claim, (int)code,
                  code == EXIT_CODE_BUSY ? "held by another client; use --line to see the holder"
                                         : reply->message);
}

/* Only --wait ends a wait. A long outage is reported, and selects the exit code. */
static void check_wait(struct claim *claim)
{
    struct session *session = claim->session;
    struct synod_error outage;
    const struct synod *client = session->synod;
    uint64_t ttl_ms = (uint64_t)claim->ttl_s * 1000;
    uint64_t due_ms = client->renewed_ms != 0 ? client->renewed_ms + ttl_ms : claim->began_ms;
    bool leaseless = (claim->task != NULL || claim->arriving) &&
                     client->grpc.now_ms > due_ms + session->timeout_ms;
    int64_t outage_ms = synod_outage_ms(session->synod, &outage);
    bool troubled = leaseless || outage_ms > (int64_t)(ttl_ms + session->timeout_ms);
    if (outage_ms == 0)
        snprintf(outage.message, sizeof outage.message,
                 "no lease is granted or renewed; run `synod status` to check the quorum");
    bool due = claim->give_up_ms != 0 && now_ms() >= claim->give_up_ms;
    if (due && claim->arriving && !troubled && !claim->over)
        claim->timed_out = claim->over = true;
    if (due)
        claim_end(claim, troubled ? EXIT_CODE_UNREACHABLE : EXIT_CODE_BUSY,
                  troubled ? outage.message : "timed out waiting");
    if (troubled && !claim->troubled && !claim->over)
        print_safely(stderr, "synod %s: warning: still waiting: %s\n", session->command,
                     outage.message);
    claim->troubled = troubled;
}

static void note_renewal(struct claim *claim)
{
    int64_t left_ms = synod_held_ms(claim->task);
    if (left_ms > 0)
        claim->held_until_ms = now_ms() + (uint64_t)left_ms;
}

static void run_once(struct claim *claim)
{
    note_renewal(claim);
    uv_run(&claim->session->client.loop, UV_RUN_ONCE);
    int number = signalled;
    if (number != 0) {
        signalled = 0;
        if (claim->child.group != 0)
            child_signal(&claim->child, number);
        else
            claim_end(claim, claim->holding ? claim->child.code : 128 + number, NULL);
    }
    if (claim->held != NULL)
        check_reply(claim, synod_wait(claim->task, 0));
    if (claim->holding && synod_held_ms(claim->task) == 0)
        claim_end(claim, EXIT_CODE_LOST, "lost: the lease could not be renewed in time");
    check_wait(claim);
}

const struct synod_reply *claim_peek(struct claim *claim, struct synod_task *task, uint64_t ms)
{
    uint64_t until = ms == 0 ? UINT64_MAX : now_ms() + ms;
    const struct synod_reply *reply;
    while ((reply = synod_wait(task, 0))->status == SYNOD_PENDING && !claim->over &&
           now_ms() < until)
        run_once(claim);
    return reply;
}

const struct synod_reply *claim_wait(struct claim *claim, struct synod_task *task, uint64_t ms)
{
    const struct synod_reply *reply = claim_peek(claim, task, ms);
    check_reply(claim, reply);
    return claim->over ? NULL : reply;
}

bool claim_take(struct claim *claim, struct synod_task *task)
{
    claim->task = task;
    claim->held = claim_wait(claim, task, 0);
    return claim->held != NULL;
}

bool claim_take_lease(struct claim *claim)
{
    return claim_take(claim, client_persist(synod_lease(claim->session->synod, claim->ttl_s)));
}

bool claim_replace_lease(struct claim *claim)
{
    if (!claim->expired)
        return false;
    synod_end(claim->task);
    claim->held = NULL;
    claim->expired = claim->over = claim->replaceable = false;
    return claim_take_lease(claim);
}

static void report_unreleased(const struct session *session)
{
    fprintf(
        stderr,
        "synod %s: no response to the release request; it takes effect when the lease expires\n",
        session->command);
}

bool claim_end_arrival(struct claim *claim, struct synod_task *arrival)
{
    claim->replaceable = claim->arriving = false;
    if (!claim->over)
        return claim_await(claim, arrival);
    struct synod_task *release = synod_release(arrival);
    const struct synod_reply *reply = synod_wait(release, SYNOD_FOREVER);
    if (claim->timed_out) {
        claim->give_up_ms = 0;
        claim->timed_out = claim->over = false;
        if (reply->status != SYNOD_OK)
            claim_end(claim, EXIT_CODE_IN_DOUBT,
                      "timed out waiting, and the cluster does not respond; the arrival may have "
                      "counted");
        else if (!reply->succeeded)
            claim_end(claim, EXIT_CODE_BUSY, "timed out waiting");
    } else if (reply->status != SYNOD_OK) {
        report_unreleased(claim->session);
    }
    synod_end(release);
    return !claim->over;
}

bool claim_await(struct claim *claim, struct synod_task *task)
{
    (void)claim_wait(claim, task, 0);
    synod_end(task);
    return !claim->over;
}

bool claim_hold(struct claim *claim, char *const *argv)
{
    const struct synod_reply *held = claim->held;
    int64_t ttl_ms = held->ttl_s * 1000;
    int64_t lease = held->lease;
    char numbers[2][24];
    const char *variables[] = {
        "SYNOD_LEASE", numbers[0],       held->token != 0 ? "SYNOD_TOKEN" : NULL,
        numbers[1],    "SYNOD_LOCK_KEY", held->bytes.data,
        NULL};
    snprintf(numbers[0], sizeof numbers[0], "%" PRIx64, (uint64_t)lease);
    snprintf(numbers[1], sizeof numbers[1], "%" PRId64, held->token);
    claim->give_up_ms = 0;
    while (!claim->over && synod_held_ms(claim->task) < ttl_ms / 3)
        run_once(claim); /* the process may have paused since the reply */
    /* If this process is stopped, the guard (child.c) kills the command: later than this process
     * would, but before the lease expires. */
    int64_t grace_ms = ttl_ms / 20;
    if (!claim->over && argv[0] != NULL &&
        !child_start(&claim->child, argv, variables, NULL, synod_held_ms(claim->task) + grace_ms))
        claim_end(claim, claim->child.code, NULL);
    claim->holding = true;
    struct synod_task *renewal = nullptr;
    while (argv[0] != NULL ? child_running(&claim->child) : !claim->over) {
        /* A lock that may be lost is no longer renewed. Its lease can outlast an outage, and must
         * then stay for as long as a process that cannot be killed. */
        if (claim->over && renewal == nullptr)
            renewal = client_persist(synod_keep_alive(claim->session->synod, lease));
        child_limit(&claim->child, synod_held_ms(claim->task) + grace_ms);
        run_once(claim);
    }
    synod_end(renewal);
    if (claim->child.code != 0)
        claim_end(claim, claim->child.code, NULL);
    claim->holding = false;
    begin_waiting(claim);
    return !claim->over;
}

enum exit_code claim_run(struct session *session, const struct options *options,
                         void (*work)(struct claim *claim))
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
    struct claim claim = {.session = session, .options = options};
    claim.ttl_s = (options_duration_ns(options, "ttl") + (int64_t)SECOND - 1) / (int64_t)SECOND;
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        if (signal(numbers[i], on_signal) == SIG_IGN) /* as under nohup */
            (void)signal(numbers[i], SIG_IGN);
    }
    (void)signal(SIGTSTP, SIG_IGN); /* it would stop the renewals, and not the command */
    if (claim_await(&claim, synod_connect(session->synod))) { /* --wait excludes connecting */
        begin_waiting(&claim);
        work(&claim);
    }
    claim_end(&claim, EXIT_CODE_OK, NULL);
    if (claim.task != NULL && synod_finish(synod_release(claim.task), NULL) != SYNOD_OK)
        report_unreleased(session);
    return (enum exit_code)claim.code;
}
