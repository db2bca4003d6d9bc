/*
 * synod queue work: each slot takes a job, runs the command on it, and settles it.
 *
 * Invariant: a command runs only while its job's visibility timeout is certainly running, so no two
 * workers process a job at once. A process that cannot be killed keeps its job until it ends.
 */
#include "cli/child.h"
#include "cli/stream/error_output.h"
#include "cli/stream/stream.h"
#include "service/stream/command.h"

#include <signal.h>
#include <stdlib.h>
#include <sysexits.h>

#define DRAIN_LOOK_MS 100
#define BACKOFF_DOUBLINGS 10u
#define BACKOFF_MS_MAX (INT64_C(1) << 40)

enum phase {
    PHASE_IDLE,
    PHASE_TAKING,
    PHASE_RUNNING,
    PHASE_SETTLING
};

/* Why this process has killed a command. */
enum kill_reason {
    KILLED_NOT,
    KILLED_LOST,
    KILLED_INTERRUPTED,
    KILLED_OVERRAN
};

struct slot {
    enum phase phase;
    struct synod_task *task; /* the job, and then its settling */
    struct child child;
    char id[STREAM_ID_TEXT_SIZE];
    uint64_t delivery;
    int64_t token;
    int64_t hold_ms;              /* a lower bound of the visibility timeout */
    struct synod_task *extension; /* see job_keep */
    uint64_t extend_ns;           /* when the next one is due */
    uint64_t limit_ns;            /* when its run time is over; 0: no limit */
    bool started;
    enum kill_reason killed;
    struct error_output errors;
};

struct worker {
    struct session *session;
    const struct options *options;
    const char *group;
    struct slot *slots;
    size_t slots_count;
    bool drained;
    bool troubled; /* no member can be reached, which was reported */
    enum exit_code code;
};

static volatile sig_atomic_t interrupts = -1;

static void on_interrupt(int number)
{
    (void)number;
    interrupts++;
}

/* From now on SIGINT and SIGTERM are only counted; returns how many have come. */
static int stream_interrupts(void)
{
    if (interrupts < 0) {
        const struct sigaction action = {.sa_handler = on_interrupt, .sa_flags = SA_RESTART};
        interrupts = 0;
        sigaction(SIGINT, &action, NULL);
        sigaction(SIGTERM, &action, NULL);
    }
    return interrupts;
}

static bool stopping(const struct worker *w)
{
    return w->drained || w->code != EXIT_CODE_OK || stream_interrupts() > 0;
}

static enum synod_outcome outcome_of(const struct slot *slot)
{
    if (!slot->started)
        return SYNOD_JOB_UNSTARTED;
    if (slot->child.code == EX_DATAERR)
        return SYNOD_JOB_DEAD;
    return slot->child.code == 0 ? SYNOD_JOB_DONE : SYNOD_JOB_RETRY;
}

static void slot_clear(struct slot *slot)
{
    synod_end(slot->task);
    *slot = (struct slot){0};
}

/* Reports on standard error, because standard output belongs to the commands. */
static void job_end(const struct worker *w, struct slot *slot, const char *outcome)
{
    fprintf(stderr,
            w->session->json ? "{\"id\":\"%s\",\"delivery\":%" PRIu64
                               ",\"outcome\":\"%s\",\"exit\":%d}\n"
                             : "job %s, delivery %" PRIu64 ": %s (exit %d)\n",
            slot->id, slot->delivery, outcome, slot->child.code);
    slot_clear(slot);
}

/* When the guard (child.c) kills the command if this process is stopped: later than this process
 * would, but within the tenth of the visibility timeout that synod_held_ms reserves. */
static int64_t job_limit_ms(const struct slot *slot)
{
    int64_t left = synod_held_ms(slot->task);
    return left + left / 20;
}

static void job_start(struct worker *w, struct slot *slot, const struct synod_reply *job)
{
    char token[24];
    char delivery[24];
    char *object = NULL;
    struct bytes body = bytes_synod(job->entries->body);
    slot->delivery = job->entries->deliveries;
    slot->token = job->token;
    slot->hold_ms = synod_held_ms(slot->task);
    snprintf(slot->id, sizeof slot->id, "%s", job->entries->id);
    snprintf(token, sizeof token, "%" PRId64, job->token);
    snprintf(delivery, sizeof delivery, "%" PRIu64, slot->delivery);
    const char *variables[] = {"SYNOD_JOB", slot->id, "SYNOD_DELIVERY", delivery, "SYNOD_TOKEN",
                               token,       NULL};
    if (job->entries->fields_count != 1) {
        struct json json = json_of(allocated(open_memstream(&object, &body.size)));
        json_fields(&json, NULL, job->entries);
        fclose(json.out);
        body.data = (const uint8_t *)object;
    }
    uint64_t run_ns = (uint64_t)options_duration_ns(w->options, "time-limit");
    slot->limit_ns = run_ns != 0 ? uv_hrtime() + run_ns : 0;
    error_output_redirect(&slot->errors);
    slot->started =
        child_start(&slot->child, w->options->arguments + 2, variables, &body, job_limit_ms(slot));
    error_output_restore(&slot->errors);
    if (!slot->started)
        w->code = EXIT_CODE_FAILED; /* it would fail for every job */
    slot->phase = PHASE_RUNNING;
    free(object);
}

static void describe_failure(const struct worker *w, const struct slot *slot, struct text *text)
{
    if (slot->killed == KILLED_OVERRAN)
        text_print(text, "killed after the time limit of %s",
                   stream_format_ms(stream_flag_ms(w->options, "time-limit")).text);
    else if (slot->killed == KILLED_INTERRUPTED)
        text_add(text, "killed because the worker was interrupted twice");
    else if (slot->killed == KILLED_LOST)
        text_add(text, "killed because the visibility timeout could not be extended");
    else
        text_print(text, "exit code %d", slot->child.code);
    if (slot->errors.size > 0)
        text_print(text, ": %.*s", (int)slot->errors.size, slot->errors.line);
}

static int64_t backoff_ms(const struct worker *w, const struct slot *slot)
{
    if (!slot->started || slot->killed == KILLED_LOST || slot->killed == KILLED_INTERRUPTED)
        return 0;
    int64_t ms = stream_flag_ms(w->options, "backoff")
                 << min_u64(slot->delivery - 1, BACKOFF_DOUBLINGS);
    return ms < BACKOFF_MS_MAX ? ms : BACKOFF_MS_MAX;
}

static void extension_end(struct slot *slot)
{
    synod_end(slot->extension);
    slot->extension = nullptr;
}

/* The library stops extending a job that may be lost. The visibility timeout can outlast an outage,
 * and the job must then stay ours for as long as a process that cannot be killed. */
static void job_keep(const struct worker *w, struct slot *slot)
{
    static const struct rpc_method settle = {"/synod.v1.Stream/Settle",
                                             &synod__v1__settle_response__descriptor, nullptr};
    Synod__V1__SettleRequest request = SYNOD__V1__SETTLE_REQUEST__INIT;
    Synod__V1__Settlement item = SYNOD__V1__SETTLEMENT__INIT;
    if (uv_hrtime() < slot->extend_ns)
        return;
    slot->extend_ns = uv_hrtime() + (uint64_t)slot->hold_ms / 4 * MILLISECOND;
    item.id = slot->id;
    item.token = slot->token;
    item.outcome = SYNOD__V1__OUTCOME__EXTEND;
    item.ms = slot->hold_ms;
    request.stream = pb_text(w->options->arguments[1]);
    request.group = pb_text(w->group);
    request.items = (Synod__V1__Settlement *[]){&item};
    request.n_items = 1;
    slot->extension = session_start(w->session, &settle, &request.base, SYNOD_CALL_READS);
    synod_set_context(slot->extension, slot);
}

static void job_settle(const struct worker *w, struct slot *slot)
{
    char error[sizeof slot->errors.line + 100];
    struct text text = text_of(error, sizeof error);
    extension_end(slot);
    error_output_close(&slot->errors);
    describe_failure(w, slot, &text);
    slot->task = synod_settle_with(
        slot->task,
        &(struct synod_settlement){outcome_of(slot), backoff_ms(w, slot), .error = error});
    slot->phase = PHASE_SETTLING;
}

static void handle_reply(struct worker *w, struct slot *slot, const struct synod_reply *reply)
{
    static const char *const outcomes[] = {"done", "failed", "dead", "not started"};
    bool fatal = reply->status == SYNOD_REFUSED || reply->status >= SYNOD_INVALID;
    if (fatal && w->code == EXIT_CODE_OK) {
        (void)session_report(w->session, reply);
        w->code = reply->grpc_code == GRPC_NOT_FOUND ? EXIT_CODE_NOTHING : EXIT_CODE_FAILED;
    }
    if (slot->phase == PHASE_TAKING && synod_held_ms(slot->task) > 0)
        job_start(w, slot, reply);
    else if (slot->phase == PHASE_TAKING)
        slot_clear(slot);
    else if (slot->phase == PHASE_SETTLING)
        job_end(w, slot,
                reply->status == SYNOD_OK          ? outcomes[outcome_of(slot)]
                : reply->status == SYNOD_LOST      ? "taken over"
                : reply->grpc_code == GRPC_ABORTED ? "settled before, or taken over"
                                                   : "unsettled");
}

/* The job is kept until the command's last line has been read, unless it had to be killed. */
static bool command_finished(struct slot *slot)
{
    bool ended = !child_running(&slot->child);
    bool forwarded = error_output_forward(&slot->errors);
    return ended && (forwarded || slot->killed != KILLED_NOT);
}

/* False: it has nothing more to do. */
static bool slot_step(struct worker *w, struct slot *slot)
{
    if (slot->phase == PHASE_RUNNING && command_finished(slot))
        job_settle(w, slot);
    if (slot->phase == PHASE_RUNNING && slot->extension == nullptr &&
        synod_held_ms(slot->task) == 0)
        job_keep(w, slot);
    if (slot->phase == PHASE_SETTLING && stream_interrupts() > 1 && w->troubled)
        job_end(w, slot, "unsettled");
    if (slot->phase == PHASE_TAKING && stopping(w))
        slot_clear(slot);
    if (slot->phase == PHASE_IDLE && !stopping(w)) {
        slot->task = synod_take(w->session->synod, synod_text(w->options->arguments[1]),
                                &(struct synod_take_options){.group = w->group});
        slot->phase = PHASE_TAKING;
    }
    if (slot->phase != PHASE_IDLE && slot->task == NULL)
        handle_reply(w, slot, synod_wait(NULL, 0));
    synod_set_context(slot->task, slot);
    return slot->phase != PHASE_IDLE;
}

static enum kill_reason reason_to_kill(const struct slot *slot)
{
    if (synod_held_ms(slot->task) == 0) {
        if (synod_wait(slot->task, 0)->grpc_code == GRPC_ABORTED)
            fprintf(stderr,
                    "synod queue: job %s was released, removed or delivered to another worker\n",
                    slot->id);
        else
            fprintf(stderr,
                    "synod queue: the visibility timeout of job %s could not be extended in time\n",
                    slot->id);
        return KILLED_LOST;
    }
    if (stream_interrupts() > 1)
        return KILLED_INTERRUPTED;
    return slot->limit_ns != 0 && uv_hrtime() >= slot->limit_ns ? KILLED_OVERRAN : KILLED_NOT;
}

/* A timer, so that it also runs during a blocking call. */
static void on_guard(uv_timer_t *timer)
{
    struct worker *w = timer->data;
    struct synod_error outage;
    if (synod_outage_ms(w->session->synod, &outage) > 0 && !w->troubled)
        print_safely(stderr, "synod queue: %s\n", outage.message);
    w->troubled = outage.status != SYNOD_OK;
    for (struct slot *slot = w->slots; slot < w->slots + w->slots_count; slot++) {
        if (slot->phase != PHASE_RUNNING)
            continue;
        if (slot->killed == KILLED_NOT)
            slot->killed = reason_to_kill(slot);
        if (slot->killed != KILLED_NOT)
            child_signal(&slot->child, SIGKILL);
        else
            child_limit(&slot->child, job_limit_ms(slot));
    }
}

static bool queue_empty(struct worker *w)
{
    struct synod_task *task =
        synod_describe(w->session->synod, synod_text(w->options->arguments[1]),
                       &(struct synod_describe_options){.group = w->group});
    const struct synod_stream *stream = synod_stream_at(session_wait(w->session, task), 0);
    bool empty = stream != NULL && stream->delayed + stream->waiting + stream->held == 0;
    synod_end(task);
    return empty;
}

static void worker_run(struct worker *w)
{
    uv_loop_t *loop = &w->session->client.loop;
    uv_timer_t guard = {.data = w};
    uv_signal_t child;
    bool ended; /* unused: the signal only has to wake the loop */
    uint64_t look_ms = 0;
    uv_timer_init(loop, &guard);
    uv_timer_start(&guard, on_guard, GRPC_TICK_MS, GRPC_TICK_MS);
    session_host_catch(&w->session->client, &child, SIGCHLD, &ended);
    for (bool busy = true; busy; uv_run(loop, UV_RUN_ONCE)) {
        bool idle = true;
        busy = false;
        for (struct synod_task *task; (task = synod_any(w->session->synod, 0)) != NULL;) {
            struct slot *slot = synod_context(task);
            if (task == slot->extension)
                extension_end(slot);
            else
                handle_reply(w, slot, synod_wait(task, 0));
        }
        for (size_t i = 0; i < w->slots_count; i++) {
            busy |= slot_step(w, &w->slots[i]);
            idle &= w->slots[i].phase == PHASE_TAKING;
        }
        if (idle && !stopping(w) && options_bool(w->options, "drain") && uv_now(loop) >= look_ms) {
            w->drained = queue_empty(w);
            look_ms = uv_now(loop) + DRAIN_LOOK_MS;
        }
    }
    session_host_close_handles(&w->session->client);
}

enum exit_code stream_work(struct session *session, const struct options *options)
{
    struct worker w = {.session = session,
                       .options = options,
                       .slots_count = (size_t)options_number(options, "jobs")};
    w.code = stream_choose_group(session, options, &w.group);
    if (w.code == EXIT_CODE_OK)
        w.code = stream_configure(session, options, w.group);
    if (w.code != EXIT_CODE_OK)
        return w.code;
    w.slots = allocated(calloc(w.slots_count, sizeof *w.slots));
    worker_run(&w);
    free(w.slots);
    return w.code;
}
