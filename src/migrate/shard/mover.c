/* The main loop of the mover (mover.h), the client that moves a key prefix to another cluster. A
 * round is one try, and a setback is a failed round. This file decides when to retry and when to
 * give up, and has the calls that split.c (from Synod) and takeover.c (from etcd) share. */
#include "migrate/shard/mover.h"

#include "migrate/copy/guard.h"
#include "session/signals.h"

#define SETBACKS_MAX 8U     /* failed rounds in a row */
#define COMPACTIONS_MAX 20U /* rounds that the source's compaction ended */
#define FREEZES_MAX 4U
#define NAMED_LEASES_MAX ((size_t)1 << 20) /* with more, all TTLs are queried again */
#define LONG_ROUND_NS (30 * SECOND) /* after such a round, earlier setbacks no longer count */
#define BACKOFF_MS 50U
#define BACKOFF_MS_MAX 2000U
#define AWAY_PAUSE_MS 500U
#define TIMEOUT_ADVICE                                                                             \
    "Check both clusters with `synod status`. If the link is slow or the values are large, raise " \
    "--timeout.\n"

const struct rpc_method rpc_shard_locate = SHARD_RPC("Locate", synod__v1__shard_response, NULL);
const struct rpc_method rpc_shard_list = SHARD_RPC("List", synod__v1__shard_response, NULL);
const struct rpc_method rpc_shard_range = SHARD_RPC("Range", etcdserverpb__range_response, NULL);
const struct rpc_method rpc_shard_leases = SHARD_RPC("Leases", synod__v1__shard_leases, NULL);
const struct rpc_method rpc_shard_freeze = SHARD_STEP("Freeze");
const struct rpc_method rpc_shard_commit = SHARD_STEP("Commit");
const struct rpc_method rpc_shard_activate = SHARD_STEP("Activate");
static const struct rpc_method rpc_receive = SHARD_STEP("Receive");

static volatile sig_atomic_t interrupted;

static void on_signal(int number)
{
    (void)number;
    interrupted = 1;
    signals_keep_fatal();
}

/* A second signal kills the process. A lost terminal must not leave etcd read-only either. */
static void catch_signals(void)
{
    const struct sigaction action = {.sa_handler = on_signal,
                                     .sa_flags = (int)(SA_RESTART | SA_RESETHAND)};
    struct sigaction hangup;
    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN) /* as by nohup */
        (void)sigaction(SIGHUP, &action, NULL);
}

/* Proxies dial these URLs, and cannot guess whether to use TLS. */
static void describe_target(struct mover *m)
{
    size_t size = 0;
    for (size_t i = 0; i < m->target->synod->endpoints_count && size < sizeof m->endpoints; i++) {
        const struct net_address *url = &m->target->synod->endpoints[i].url;
        bool brackets = !url->local && strchr(url->host, ':') != NULL;
        char port[8] = "";
        if (!url->local)
            (void)snprintf(port, sizeof port, ":%u", url->port);
        size +=
            (size_t)snprintf(m->endpoints + size, sizeof m->endpoints - size, "%s%s%s://%s%s%s%s",
                             i > 0 ? "," : "", url->local ? "unix" : "http", url->tls ? "s" : "",
                             brackets ? "[" : "", url->host, brackets ? "]" : "", port);
    }
    if (size >= sizeof m->endpoints)
        import_fail(&m->import, EXIT_CODE_USAGE,
                    "the target's endpoints are longer than %u bytes: list fewer",
                    SHARD_ENDPOINTS_MAX);
}

void mover_init(struct mover *m, const struct options *options, struct session *source,
                struct session *target, const char *prefix)
{
    *m = (struct mover){.source = source, .target = target, .prefix = prefix};
    import_init(&m->import, &etcd_source, target, options);
    copier_init(&m->copier, &m->import, source, prefix);
    import_tick(&m->import, source);
    m->copier.moving = true;
    m->copier.source_range = m->copier.target_range = &rpc_shard_range;
    feed_init(&m->feed);
    buffer_init(&m->named_leases, session_mem(), NAMED_LEASES_MAX * sizeof(int64_t));
    describe_target(m);
}

void mover_release(struct mover *m)
{
    feed_release(&m->feed);
    holders_release(&m->holders);
    buffer_release(&m->named_leases);
    copier_release(&m->copier);
    import_release(&m->import);
}

/* --- Calls ------------------------------------------------------------------------------------ */

void mover_setback(struct mover *m, const struct session *side, enum exit_code code,
                   const char *text)
{
    if (!mover_good(m))
        return;
    m->import.code = code;
    (void)snprintf(m->import.failure, sizeof m->import.failure, "%s", text);
    m->copier.failed_at = side;
    m->copier.failure = (struct grpc_status){.code = GRPC_OK};
    (void)snprintf(m->copier.failure.message, sizeof m->copier.failure.message, "%s", text);
}

const void *mover_insist(struct mover *m, struct session *side, const struct rpc_method *method,
                         const ProtobufCMessage *request)
{
    if (!mover_good(m))
        return NULL;
    struct synod_task *task = session_start(side, method, request, SYNOD_CALL_REPEATABLE);
    copier_note(&m->copier, side, method, session_finish(side, method, task));
    return session_response(side);
}

const void *mover_finish(struct mover *m, struct session *side, const struct rpc_method *method,
                         struct synod_task *task)
{
    if (!mover_good(m)) {
        synod_end(task);
        return NULL;
    }
    copier_note(&m->copier, side, method, session_finish(side, method, task));
    return session_response(side);
}

Synod__V1__ShardRecord mover_record(const struct mover *m)
{
    Synod__V1__ShardRecord record = SYNOD__V1__SHARD_RECORD__INIT;
    record.prefix = pb_text(m->prefix);
    return record;
}

Synod__V1__ShardRecord mover_naming_target(struct mover *m)
{
    Synod__V1__ShardRecord request = mover_record(m);
    request.cluster = m->target_id;
    request.ticket = pb_bytes(bytes_of(m->ticket, sizeof m->ticket));
    request.endpoints = m->endpoints;
    return request;
}

const Synod__V1__ShardResponse *mover_locate(struct mover *m, struct session *side)
{
    Synod__V1__ShardRecord request = mover_record(m);
    return copier_ask(&m->copier, side, &rpc_shard_locate, &request.base);
}

/* A receiving cluster takes leases only from the mover. */
static void restore_records(struct mover *m)
{
    static const struct rpc_method rpc_set_leases = SHARD_STEP("SetLeases");
    Synod__V1__ShardLeases request = SYNOD__V1__SHARD_LEASES__INIT;
    request.number = m->attempt;
    request.ids = m->lifted.ids;
    request.ttls = m->lifted.ttls;
    request.n_ids = request.n_ttls = m->lifted.count;
    void *response = session_take_response(m->target);
    if (m->lifted.count > 0 && mover_insist(m, m->target, &rpc_set_leases, &request.base) != NULL)
        m->lifted.count = 0;
    rpc_forget(&m->target->rpc);
    m->target->rpc.response = response;
}

const Synod__V1__ShardRecord *mover_receive(struct mover *m, uint64_t source_id)
{
    Synod__V1__ShardRecord request = mover_record(m);
    request.cluster = source_id;
    request.from_etcd = m->from_etcd;
    request.local_keys = m->local_keys;
    request.n_local_keys = m->local_keys_count;
    if (m->unused)
        record_lift(&m->import, &m->lifted);
    m->unused = false;
    const Synod__V1__ShardResponse *response =
        mover_insist(m, m->target, &rpc_receive, &request.base);
    if (response == NULL)
        return NULL;
    if (response->own == NULL || response->own->ticket.len != sizeof m->ticket) {
        mover_setback(m, m->target, EXIT_CODE_FAILED, "malformed response to Receive");
        return NULL;
    }
    m->attempt = response->own->number;
    m->leases_in_doubt = false;
    memcpy(m->ticket, response->own->ticket.data, sizeof m->ticket);
    restore_records(m);
    return response->own;
}

void mover_check_attempt(struct mover *m, const Synod__V1__ShardRecord *own)
{
    if (m->attempt != 0 && (own == NULL || own->number != m->attempt))
        import_fail(&m->import, EXIT_CODE_FAILED,
                    "another run of this command has taken over the move, or aborted it; let that "
                    "run finish, or run this one again");
}

void mover_switched(struct mover *m, int64_t revision)
{
    m->import.switched = true;
    m->copier.revision = revision;
    m->import.pause_ms = m->frozen_ns != 0 ? (uv_hrtime() - m->frozen_ns) / MILLISECOND : 0;
    m->frozen_ns = 0;
}

/* --- Rounds ----------------------------------------------------------------------------------- */

enum exit_code mover_explain(struct mover *m)
{
    const struct copier *c = &m->copier;
    if (m->import.code != EXIT_CODE_OK && c->failed_at != NULL)
        session_print_error(c->failed_at, &c->failure);
    return m->import.code;
}

static const struct protocol *protocol_of(const struct mover *m)
{
    return m->from_etcd ? &etcd_protocol : &split_protocol;
}

/* Ends the pause after a failed round, whose failure stays recorded. No signal interrupts this.
 * Returns true if the move is decided. */
static bool end_pause(struct mover *m)
{
    struct copier *c = &m->copier;
    if (m->frozen_ns == 0)
        return false;
    const struct session *failed_at = c->failed_at;
    struct grpc_status failure = c->failure;
    enum exit_code code = m->import.code;
    copier_forget_failure(&m->copier);
    c->stop = NULL;
    bool decided = protocol_of(m)->unfreeze(m);
    if (mover_good(m) && !decided)
        m->frozen_ns = 0;
    if (!decided)
        c->stop = &interrupted;
    c->failed_at = failed_at;
    c->failure = failure;
    m->import.code = code;
    return decided;
}

/* An import waits for a source that is away, unless the operator must be told that the source may
 * be read-only. `waiting` is the previous round's result. */
static bool waits_for_source(struct mover *m, bool waiting)
{
    const struct copier *c = &m->copier;
    bool away = m->prefix[0] == '\0' && c->failed_at == m->source && m->frozen_ns == 0 &&
                !m->alarm_in_doubt && !interrupted && m->import.code == EXIT_CODE_UNREACHABLE &&
                (c->failure.code != GRPC_OK || synod_outage_ms(m->source->synod, NULL) > 0);
    if (away && !waiting)
        source_report_away(m->source, c->failure.message);
    return away;
}

/* etcd never refuses a moving prefix. It would look like an outage that does not end. */
static void check_still_etcd(struct mover *m)
{
    struct evidence evidence = {0};
    if (!m->from_etcd || m->copier.failed_at != m->source ||
        m->copier.failure.error != ERROR_PREFIX_MOVING)
        return;
    copier_forget_failure(&m->copier);
    evidence_contradict(&evidence, "now answers as a Synod cluster that is receiving an import");
    guard_source(&m->import, &evidence);
}

/* A request that is too large for the link fails in every round, and long rounds never give up. */
static bool timed_out(const struct mover *m)
{
    return m->attempt != 0 && m->copier.failed_at != NULL &&
           m->copier.failure.code == GRPC_DEADLINE_EXCEEDED;
}

static void run_rounds(struct mover *m)
{
    const struct copier *c = &m->copier;
    bool waiting = false;
    for (unsigned setbacks = 0, compactions = 0;;) {
        uint64_t began = uv_hrtime();
        protocol_of(m)->round(m);
        if (m->import.switched && m->import.code == EXIT_CODE_OK)
            return;
        check_still_etcd(m);
        bool decided = end_pause(m);
        waiting = !decided && waits_for_source(m, waiting);
        if (waiting) {
            uv_sleep(AWAY_PAUSE_MS);
            source_forget_login(m->source);
            copier_forget_failure(&m->copier);
            continue;
        }
        bool compacted = c->failed_at != NULL && c->failure.code == GRPC_OUT_OF_RANGE;
        /* The first refusal may only mean that another mover has just finished. */
        bool refused_at_start =
            m->attempt == 0 && m->import.code == EXIT_CODE_FAILED && setbacks > 0;
        if (uv_hrtime() - began > LONG_ROUND_NS)
            setbacks = 0;
        compactions += compacted;
        setbacks += !compacted;
        if (setbacks == SETBACKS_MAX || compactions == COMPACTIONS_MAX ||
            (!decided && (c->failed_at == NULL || interrupted || refused_at_start ||
                          m->freezes == FREEZES_MAX)))
            return;
        if (timed_out(m))
            (void)fprintf(stderr, "synod %s: a request timed out; trying again. " TIMEOUT_ADVICE,
                          m->import.options->spec->command);
        if (!compacted && !decided)
            uv_sleep((unsigned)min_u64((uint64_t)BACKOFF_MS << setbacks, BACKOFF_MS_MAX));
        copier_forget_failure(&m->copier);
    }
}

static void advise_after_failure(const struct mover *m)
{
    if (m->copier.failed_at != NULL && m->copier.failure.code == GRPC_OUT_OF_RANGE)
        (void)fputs("The source compacts its history faster than the keys can be read. Compact it "
                    "less often during the move.\n",
                    stderr);
    if (m->alarm_in_doubt || (m->frozen_ns != 0 && m->from_etcd))
        (void)fputs("etcd may still be read-only. Run the command again now: with --abort to keep "
                    "etcd, or without it to finish.\nIf the new cluster is gone for good, run "
                    "`etcdctl alarm disarm` instead.\n",
                    stderr);
    else if (m->frozen_ns != 0)
        (void)fputs("The move may have been committed. Run the command again to finish it.\n",
                    stderr);
    else if (timed_out(m))
        (void)fputs("Run the command again to resume. " TIMEOUT_ADVICE, stderr);
    else if (m->attempt != 0 && (m->copier.failed_at != NULL || interrupted))
        (void)fputs("Run the command again to resume.\n", stderr);
}

enum exit_code mover_run(struct mover *m, const char *advice)
{
    if (!mover_good(m))
        return mover_explain(m);
    catch_signals();
    m->copier.stop = &interrupted;
    run_rounds(m);
    record_put_back(&m->import, &m->lifted);
    enum exit_code code = mover_explain(m);
    if (code == EXIT_CODE_OK) {
        import_report(&m->import, "done", "");
        if (!m->target->json && m->freezes > 0)
            printf("Writes paused for %" PRIu64 " ms%s.\n", m->import.pause_ms,
                   m->freezes > 1 ? ", and perhaps in earlier attempts too" : "");
        (void)fputs(advice, m->target->json ? stderr : stdout);
        return code;
    }
    if (interrupted)
        (void)fprintf(stderr, "synod %s: interrupted\n", m->import.options->spec->command);
    advise_after_failure(m);
    if (interrupted && m->frozen_ns == 0 && !m->alarm_in_doubt) {
        copier_forget_failure(&m->copier);
        import_report(&m->import, "aborted", "");
    }
    return code;
}

enum exit_code mover_abort(struct mover *m)
{
    if (mover_good(m))
        protocol_of(m)->abort(m);
    if (m->unbegun && mover_good(m) && !m->target->json)
        puts("No live import into this cluster has begun, so there is nothing to abort.");
    else
        import_report(&m->import, "aborted",
                      "The source keeps its keys and accepts writes. To resume, run the command "
                      "without --abort.\n");
    return mover_explain(m);
}
