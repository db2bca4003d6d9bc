/* synod queue work: each slot takes a job, runs the command, extends the hold, and settles.
 *
 * Invariant: a command runs only while its job is surely held. A hold begins somewhere between
 * request and answer, so it is counted from the request; a job that was waited for too long is
 * extended before it starts, and a command whose hold was not extended in time is killed. */
#include "base/panic.h"
#include "cli/child.h"
#include "cli/stream/stream.h"

#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

#define WAIT_MS 10000 /* of one Take */
#define DRAIN_LOOK_MS 100
#define BACKOFF_DOUBLINGS 10u
#define BACKOFF_MS_MAX (INT64_C(1) << 40)
#define SURE_PERCENT 90u /* of a hold: the rest is for drift, and for the killing */

static const struct rpc_method rpc_take = {STREAM_PATH "Take",
                                           &synod__v1__take_response__descriptor, NULL};
static const struct rpc_method rpc_settle = {STREAM_PATH "Settle",
                                             &synod__v1__settle_response__descriptor, NULL};

enum phase {
    PHASE_TAKING,
    PHASE_TAKEN,
    PHASE_RUNNING,
    PHASE_SETTLING,
};

struct slot {
    enum phase phase;
    struct rpc take; /* its answer has the job */
    struct rpc settle;
    struct rpc *calling; /* NULL: neither */
    const Synod__V1__Delivery *job;
    struct child child;
    uint64_t held_ns;  /* the hold began no earlier */
    uint64_t pause_ns; /* no call before */
    bool lost;
    bool repeated; /* a call to settle has had no answer */
};

struct worker {
    struct session *session;
    const struct options *options;
    const char *group;
    char consumer[256];
    char **command;
    struct slot *slots;
    size_t slots_count;
    bool drained;
    bool troubled; /* the last call failed, and that was said */
    enum exit_code code;
};

static bool stopping(const struct worker *w)
{
    return w->drained || w->code != EXIT_CODE_OK || stream_interrupts() > 0;
}

/* Has so much of the hold passed, for all we know? */
static bool hold_used(const struct slot *slot, uint64_t percent)
{
    uint64_t hold = (uint64_t)slot->job->hold_ms * MILLISECOND;
    return hold != 0 && uv_hrtime() - slot->held_ns >= hold / 100 * percent;
}

static Synod__V1__Outcome outcome_of(const struct slot *slot)
{
    if (slot->phase != PHASE_SETTLING)
        return SYNOD__V1__OUTCOME__EXTEND;
    if (slot->child.code == EX_DATAERR)
        return SYNOD__V1__OUTCOME__DEAD;
    return slot->child.code == 0 ? SYNOD__V1__OUTCOME__DONE : SYNOD__V1__OUTCOME__RETRY;
}

/* Standard output is the commands'. */
static void job_end(const struct worker *w, struct slot *slot, const char *outcome)
{
    fprintf(stderr,
            w->session->json ? "{\"id\":\"%s\",\"delivery\":%" PRIu64
                               ",\"outcome\":\"%s\",\"exit\":%d}\n"
                             : "job %s, delivery %" PRIu64 ": %s (exit %d)\n",
            slot->job->entry->id, slot->job->count, outcome, slot->child.code);
    slot->phase = PHASE_TAKING;
}

static void job_start(struct worker *w, struct slot *slot)
{
    char token[24];
    char delivery[24];
    char *object = NULL;
    struct bytes body;
    snprintf(token, sizeof token, "%" PRId64, slot->job->token);
    snprintf(delivery, sizeof delivery, "%" PRIu64, slot->job->count);
    const char *variables[] = {
        "SYNOD_JOB", slot->job->entry->id, "SYNOD_DELIVERY", delivery, "SYNOD_TOKEN", token, NULL};
    if (!stream_body(slot->job->entry, &body)) {
        struct json json = json_of(open_memstream(&object, &body.size));
        ensure(json.out != NULL);
        json_fields(&json, NULL, slot->job->entry);
        fclose(json.out);
        body.data = (const uint8_t *)object;
    }
    if (!child_start(&slot->child, w->command, variables, &body))
        w->code = EXIT_CODE_FAILED; /* or it would use up the deliveries of every job */
    slot->phase = PHASE_RUNNING;
    free(object);
}

static void ask_take(struct worker *w, struct slot *slot)
{
    Synod__V1__TakeRequest request = SYNOD__V1__TAKE_REQUEST__INIT;
    ProtobufCBinaryData stream = stream_text(w->options->arguments[1]);
    request.streams = &stream;
    request.n_streams = 1;
    request.group = stream_text(w->group);
    request.consumer = stream_text(w->consumer);
    request.wait_ms = WAIT_MS;
    slot->calling = &slot->take;
    (void)rpc_start(slot->calling, &w->session->connection, &rpc_take, &request.base,
                    WAIT_MS + w->session->timeout_ms);
}

static void ask_settle(struct worker *w, struct slot *slot)
{
    Synod__V1__SettleRequest request = SYNOD__V1__SETTLE_REQUEST__INIT;
    Synod__V1__Settlement item = SYNOD__V1__SETTLEMENT__INIT;
    uint64_t timeout = w->session->timeout_ms;
    item.id = slot->job->entry->id;
    item.token = slot->job->token;
    item.outcome = outcome_of(slot);
    if (item.outcome == SYNOD__V1__OUTCOME__EXTEND) {
        item.ms = slot->job->hold_ms;
        if (timeout > (uint64_t)item.ms / 3) /* leaves time to ask another member */
            timeout = (uint64_t)item.ms / 3 + 1;
    } else if (!slot->lost) {
        uint64_t failed = slot->job->count - 1;
        item.ms = stream_flag_ms(w->options, "backoff")
                  << (failed < BACKOFF_DOUBLINGS ? failed : BACKOFF_DOUBLINGS);
        item.ms = item.ms < BACKOFF_MS_MAX ? item.ms : BACKOFF_MS_MAX;
    }
    request.stream = slot->job->stream;
    request.group = stream_text(w->group);
    request.items = (Synod__V1__Settlement *[]){&item};
    request.n_items = 1;
    slot->calling = &slot->settle;
    (void)rpc_start(slot->calling, &w->session->connection, &rpc_settle, &request.base, timeout);
}

static void hear_failure(struct worker *w, struct slot *slot, const struct grpc_status *status)
{
    /* A login that has failed on the way leaves no token. */
    bool tokenless = w->session->client.token == NULL && w->session->login.name[0] != '\0';
    bool expired = status->code == GRPC_UNAUTHENTICATED ||
                   (tokenless && status->code == GRPC_INVALID_ARGUMENT);
    bool passing = expired ? session_login(w->session) != EXIT_CODE_FAILED
                           : status->code == GRPC_RESOURCE_EXHAUSTED ||
                                 stream_try_elsewhere(w->session, status);
    if (w->code == EXIT_CODE_OK && (!passing || (!w->troubled && !expired)))
        session_print_error(w->session, status);
    w->troubled = true;
    slot->pause_ns = uv_hrtime() + STREAM_PAUSE_MS * MILLISECOND;
    slot->repeated = slot->phase == PHASE_SETTLING;
    if (!passing)
        w->code = status->code == GRPC_NOT_FOUND ? EXIT_CODE_NOTHING : EXIT_CODE_FAILED;
    if (slot->phase == PHASE_SETTLING &&
        (!passing || stream_interrupts() > 1 || (stopping(w) && hold_used(slot, 100))))
        job_end(w, slot, "unsettled");
}

static void hear(struct worker *w, struct slot *slot, const struct rpc *rpc)
{
    static const char *const outcomes[] = {[SYNOD__V1__OUTCOME__DONE] = "done",
                                           [SYNOD__V1__OUTCOME__RETRY] = "failed",
                                           [SYNOD__V1__OUTCOME__DEAD] = "dead"};
    w->troubled = false;
    if (slot->phase == PHASE_TAKING) {
        const Synod__V1__TakeResponse *response = (const void *)rpc->response;
        if (response->n_deliveries == 0 || response->deliveries[0]->entry == NULL)
            return;
        slot->job = response->deliveries[0];
        slot->phase = PHASE_TAKEN;
        slot->lost = slot->repeated = false;
        slot->held_ns = rpc->started_ns;
        return;
    }
    const Synod__V1__SettleResponse *response = (const void *)rpc->response;
    bool settled = response->n_settled == 1 && response->settled[0];
    if (slot->phase == PHASE_SETTLING && settled)
        job_end(w, slot, outcomes[outcome_of(slot)]);
    else if (slot->phase == PHASE_SETTLING)
        job_end(w, slot, slot->repeated ? "settled before, or taken over" : "taken over");
    else if (settled)
        slot->held_ns = rpc->started_ns;
    else
        slot->lost = true;
}

static void hang_up(struct slot *slot)
{
    if (slot->calling != NULL)
        grpc_call_cancel(&slot->calling->call);
    slot->calling = NULL;
}

/* False: it has nothing more to do. */
static bool slot_step(struct worker *w, struct slot *slot)
{
    const struct rpc *rpc = slot->calling;
    if (rpc != NULL && rpc->done) {
        slot->calling = NULL;
        if (rpc->status.code == GRPC_OK)
            hear(w, slot, rpc);
        else
            hear_failure(w, slot, &rpc->status);
    }
    if (slot->phase == PHASE_TAKEN && !slot->lost && !hold_used(slot, 50))
        job_start(w, slot);
    else if (slot->phase == PHASE_TAKEN && (slot->lost || stopping(w)))
        slot->phase = PHASE_TAKING;
    if (slot->phase == PHASE_RUNNING && !child_running(&slot->child)) {
        hang_up(slot);
        slot->phase = PHASE_SETTLING;
    }
    if (slot->phase == PHASE_TAKING && stopping(w)) {
        hang_up(slot);
        return false;
    }
    if (slot->calling != NULL || uv_hrtime() < slot->pause_ns)
        return true;
    if (slot->phase == PHASE_TAKING)
        ask_take(w, slot);
    else if (slot->phase == PHASE_SETTLING || (!slot->lost && hold_used(slot, 25)))
        ask_settle(w, slot);
    return true;
}

/* A timer, so that it also runs while some call is being waited for. */
static void on_guard(uv_timer_t *timer)
{
    const struct worker *w = timer->data;
    for (struct slot *slot = w->slots; slot < w->slots + w->slots_count; slot++) {
        if (slot->phase != PHASE_RUNNING)
            continue;
        if (!slot->lost && hold_used(slot, SURE_PERCENT))
            fprintf(stderr, "synod queue: the hold of job %s could not be extended in time\n",
                    slot->job->entry->id);
        slot->lost |= hold_used(slot, SURE_PERCENT) || stream_interrupts() > 1;
        if (slot->lost)
            child_signal(&slot->child, SIGKILL);
    }
}

static void on_child(uv_signal_t *handle, int number)
{
    (void)handle; /* the loop has turned, which is all that is needed */
    (void)number;
}

static bool queue_empty(struct worker *w)
{
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    request.stream = stream_text(w->options->arguments[1]);
    request.group = stream_text(w->group);
    if (session_try(w->session, &rpc_describe, &request.base) != EXIT_CODE_OK)
        return false;
    const Synod__V1__DescribeResponse *response = session_response(w->session);
    const Synod__V1__StreamInfo *stream = response->n_streams == 1 ? response->streams[0] : NULL;
    return stream != NULL && stream->n_groups == 1 &&
           stream->delayed + stream->groups[0]->waiting + stream->groups[0]->held == 0;
}

static void worker_run(struct worker *w)
{
    uv_loop_t *loop = &w->session->client.loop;
    uv_timer_t guard = {.data = w};
    uv_signal_t child;
    uint64_t look_ms = 0;
    uv_timer_init(loop, &guard);
    uv_timer_start(&guard, on_guard, GRPC_TICK_MS, GRPC_TICK_MS);
    uv_signal_init(loop, &child);
    uv_signal_start(&child, on_child, SIGCHLD);
    for (bool busy = true; busy; uv_run(loop, UV_RUN_ONCE)) {
        bool idle = true;
        busy = false;
        for (size_t i = 0; i < w->slots_count; i++) {
            busy |= slot_step(w, &w->slots[i]);
            idle &= w->slots[i].phase == PHASE_TAKING;
        }
        if (idle && !stopping(w) && options_bool(w->options, "drain") && uv_now(loop) >= look_ms) {
            w->drained = queue_empty(w);
            look_ms = uv_now(loop) + DRAIN_LOOK_MS;
        }
    }
    session_close_handles(w->session);
}

enum exit_code stream_work(struct session *session, const struct options *options)
{
    struct worker w = {.session = session,
                       .options = options,
                       .slots_count = (size_t)options_number(options, "jobs")};
    size_t words = (size_t)options->arguments_count - 2;
    w.code = stream_choose_group(session, options, &w.group);
    if (w.code == EXIT_CODE_OK)
        w.code = stream_configure(session, options, w.group);
    if (w.code != EXIT_CODE_OK)
        return w.code;
    /* Tokens tell the workers of one machine apart; a name for each would be left behind. */
    (void)gethostname(w.consumer, sizeof w.consumer - 1);
    w.command = calloc(words + 1, sizeof *w.command);
    w.slots = calloc(w.slots_count, sizeof *w.slots);
    ensure(w.command != NULL && w.slots != NULL);
    memcpy(w.command, options->arguments + 2, words * sizeof *w.command);
    for (size_t i = 0; i < w.slots_count; i++) {
        rpc_init(&w.slots[i].take);
        rpc_init(&w.slots[i].settle);
    }
    worker_run(&w);
    for (size_t i = 0; i < w.slots_count; i++) {
        rpc_release(&w.slots[i].take);
        rpc_release(&w.slots[i].settle);
    }
    free(w.slots);
    free(w.command);
    return w.code;
}
