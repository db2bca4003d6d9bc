/* The core thread's half of a call (call.h): admits its messages, runs its handlers, submits its
 * requests to the replica, and ends it exactly once. It receives events from the call's I/O thread,
 * and sends the handlers' results back as actions (io_thread.h). */
#include "front/server/call.h"

#include "front/server/output.h"
#include "front/server/space_limits.h"

/* --- Beginning and end ------------------------------------------------------------------------*/

void call_init(struct call *call, struct front *front)
{
    memset(call, 0, offsetof(struct call, meter.key));
    call->front = front;
    list_init(&call->woken);
    list_init(&call->listening);
    list_init(&call->holding);
    list_init(&call->lasting);
    list_init(&call->deferred);
    list_init(&call->trial);
    request_init(&call->request, NULL);
}

/* Allocates memory that lives as long as the call. The client controls its size and its lifetime,
 * so it counts against the input budget. */
static void *call_keep(struct call *call, size_t size)
{
    (void)input_hold(call->stream.session, size, 0);
    return mem_alloc(call->front->mem, size);
}

static void call_free_kept(struct call *call, void *kept, size_t size)
{
    if (kept == NULL || kept == call->buffer)
        return;
    (void)input_hold(call->stream.session, 0, size);
    mem_free(call->front->mem, kept, size);
}

bool call_hold_input(struct call *call, size_t more, size_t less)
{
    call->input_held += more - less;
    return input_hold(call->stream.session, more, less) || call->input_held <= FRONT_INPUT_SMALL;
}

/* Small remainders never expire: a client library may flush its buffer in the middle of a command
 * and send the rest much later. */
void call_await_input(struct call *call, size_t size)
{
    atomic_store_explicit(&call->stream.awaits_input, size > FRONT_INPUT_SMALL,
                          memory_order_relaxed);
}

/* Cancels the call's pending work, and runs method->over exactly once. */
static void call_end(struct call *call)
{
    replica_cancel(&call->request);
    list_remove(&call->listening);
    if (call->over)
        return;
    call->over = true;
    password_cancel(call);
    if (call->state != NULL && call_method(call)->over != NULL)
        call_method(call)->over(call);
}

/* Marks the call as finished. method->over runs later, when no handler is on the stack. */
static void call_close(struct call *call, enum grpc_code code)
{
    call->finished = true;
    audit_end(call, code);
    meter_end(call, &call->meter, code);
    replica_cancel(&call->request);
    list_remove(&call->listening);
    if (call->state != NULL && call_method(call)->over != NULL)
        call_wake(call);
}

void call_send_action(struct call *call, struct mail action, struct bytes bytes)
{
    action.about = call;
    io_send_action(call->stream.session->io, &action, bytes);
}

/* The stream is closed. No further event for the call will arrive. */
static void call_gone(struct call *call)
{
    if (!call->finished) {
        audit_end(call, GRPC_CANCELED);
        meter_end(call, &call->meter, GRPC_CANCELED);
    }
    call->finished = true;
    call_end(call);
    if (call->state != NULL && call_method(call)->gone != NULL)
        call_method(call)->gone(call);
    access_log_out(call);
    decompress_cancel(call);
    ensure(call->input_held == 0);
    if (call->shared_held > 0)
        call_return_shared(call, call->shared_held);
    output_drop_held(call);
    list_remove(&call->woken);
    list_remove(&call->lasting);
    call_free_kept(call, call->state, call->state_size);
    call_free_kept(call, call->message, call->message_size + 1);
    if (call->login != NULL)
        login_drop(&call->front->logins, call->login);
    call_send_action(call, (struct mail){.kind = ACTION_RELEASED}, BYTES_EMPTY);
}

void *call_state(struct call *call, size_t size)
{
    ensure(call->state == NULL);
    call->state = size <= sizeof call->buffer ? call->buffer : call_keep(call, size);
    call->state_size = size;
    return memset(call->state, 0, size);
}

/* --- Events ----------------------------------------------------------------------------------- */

/* Watches and renewals that begin during an election wait for its end, like those that began
 * earlier. Other calls fail at once, because to their clients "no leader" means that nothing was
 * done. */
static void call_needs_leader(struct call *call)
{
    struct front *front = call->front;
    if (front->replica == NULL) { /* a proxy leaves this to the member */
        call->needs_leader = true;
        return;
    }
    if (call_method(call)->duplex ? front_leaderless(front) : front_status(front)->leader == 0) {
        call_fault(call, FAULT_NO_LEADER);
        return;
    }
    if (method_lasts(call_method(call)))
        call_listen(call, true);
}

void call_listen(struct call *call, bool needs_leader)
{
    struct front *front = call->front;
    if (call->finished)
        return;
    call->needs_leader = needs_leader;
    if (list_empty(&front->listening))
        timer_set(front_timers(front), &front->leader_timer, FRONT_LEADER_CHECK_MS);
    list_move(&front->listening, &call->listening);
}

/* Requests the next message, unless the client has too much unread output. */
static void call_next(struct call *call)
{
    call->backlogged = call->pending != NULL || call_output_waiting(call) >= UNREAD_HIGH;
    if (!call->backlogged)
        call_send_action(call, (struct mail){.kind = ACTION_NEXT}, BYTES_EMPTY);
}

/* The call has less unread output than before. Without I/O threads, this runs inside a transport's
 * callback, so it must not run a handler. */
static void call_on_space(struct call *call)
{
    if (call->backlogged)
        call_next(call);
    if (call->pending != NULL ||
        (!call->finished && (call_method(call)->woken != NULL || call->again != NULL)))
        call_wake(call);
}

/* Handlers run between these two functions, and may be nested. The outermost one is timed. */
static void handler_enter(struct call *call)
{
    if (call->front->handlers_running++ == 0)
        call->front->load->work_began = meter_ticks();
}

static void handler_leave(struct call *call)
{
    struct front *front = call->front;
    if (--front->handlers_running > 0)
        return;
    meter_work(call);
    arena_reset(&front->arena);
    if (front->slice.used > 0)
        arena_reset(&front->slice);
}

static void call_handle(struct call *call, struct bytes message)
{
    handler_enter(call);
    if (call_method(call)->message != NULL)
        call_method(call)->message(call, message);
    /* Calls that do not stay open for events are counted when they end, at the latest. */
    if (call_method(call)->duplex || (call_method(call)->stream && call_method(call)->waits))
        meter_count_exempt(call, &call->meter);
    handler_leave(call);
}

static void on_fresh(struct call *call)
{
    bool several = method_takes_several(call_method(call));
    call->busy = false;
    call_handle(call, bytes_of(call->message, call->message_size));
    if (!several)
        return;
    call_free_kept(call, call->message, call->message_size + 1);
    call->message = NULL;
    if (!call->busy)
        call_resume(call);
}

void call_postpone(struct call *call, struct bytes message)
{
    call->busy = true;
    call->message = call_keep(call, message.size + 1);
    (void)bytes_copy(call->message, message);
    call_when_fresh(call, on_fresh);
}

/* Why the call must not use the local state now; OK if it may. */
static enum status call_readable(const struct call *call)
{
    enum status status = front_readable(call->front);
    return status == STATUS_CORRUPT && call_method(call)->diagnostic ? STATUS_OK : status;
}

/* The scope (a proxy's key prefix) is checked first. If that prefix has moved, the client's token
 * may belong to the cluster that has it now. */
static enum refusal call_admitted(struct call *call)
{
    enum refusal refusal = call_fence_scope(call, false);
    return refusal == REFUSAL_NONE ? access_method(call) : refusal;
}

/* Each gRPC message is a request. Other protocols open their meters themselves. */
static void call_open_meter(struct call *call, size_t size)
{
    const struct method *method = call_method(call);
    if (method->service == NULL || call->front->replica == NULL || call->finished)
        return;
    meter_open(&call->meter, LOAD_ETCD, method->name, size, call->stream.began_ns);
    call->meter.waits = method_lasts(method);
    call->meter.exempt = method->unlimited || method->access == ACCESS_ROOT;
}

void call_message(struct call *call, struct bytes message)
{
    call_open_meter(call, message.size);
    bool guarded = !call_method(call)->anytime;
    bool may_wait = !call->in_burst; /* the first message of a call is never in a burst */
    bool early = may_wait && guarded && call_readable(call) == STATUS_CATCHING_UP;
    if (call->finished || (guarded && !early && !call_require_store(call)))
        return;
    /* An early call is admitted after its read, when the users and the fence are known. */
    early = early || (may_wait && access_token_is_ahead(call));
    enum refusal refusal = early ? REFUSAL_NONE : call_admitted(call);
    if (refusal == REFUSAL_PREFIX_MOVED && call->state != NULL &&
        call_method(call)->fenced != NULL) {
        call_method(call)->fenced(call); /* it ends the call, and may have more to send first */
        return;
    }
    if (!call_passes(call, refusal))
        return;
    if (method_lasts(call_method(call)) && list_empty(&call->lasting))
        list_push(&call->front->lasting, &call->lasting);
    call->message_size = message.size;
    if (!call_method(call)->exempt && !input_admits(call->stream.session, message.size)) {
        call_log_limit(call, LIMIT_INPUT_SHARE);
        call_fault(call, FAULT_OVERLOADED);
    } else if (early || call_method(call)->fresh) {
        call_postpone(call, message);
    } else {
        call_handle(call, message);
    }
    if (method_takes_several(call_method(call)) && !call->busy && !call->in_burst)
        call_next(call);
}

/* The answer to a ping of the handler, of the lanes, or of both. */
static void call_on_alive(struct call *call)
{
    bool asked = call->pinged;
    call->pinged = false;
    express_on_alive(call);
    if (asked && !call->finished)
        call_method(call)->alive(call);
}

void call_on_event(struct call *call, enum io_event event, struct bytes bytes)
{
    switch (event) {
    case EVENT_NEEDS_LEADER:
        call_needs_leader(call);
        break;
    case EVENT_MESSAGE:
        call_message(call, bytes);
        break;
    case EVENT_BURST:
        call->in_burst = true;
        call_message(call, bytes);
        call->in_burst = false;
        break;
    case EVENT_COMPRESSED:
        decompress_message(call, bytes);
        break;
    case EVENT_HALF_CLOSED:
        if (!call->finished && call_method(call)->half_closed != NULL)
            call_method(call)->half_closed(call);
        else
            call_finish(call);
        break;
    case EVENT_TAKEN:
        output_credit(call, io_event_size(bytes), true);
        call_on_space(call);
        break;
    case EVENT_DELIVERING:
        output_delivering(call->stream.session);
        break;
    case EVENT_ALIVE:
        call_on_alive(call);
        break;
    case EVENT_CANCELLED:
        output_drop_held(call);
        if (!call->finished)
            call_close(call, GRPC_CANCELED);
        break;
    case EVENT_DAMAGED:
        packed_report_damage(call->front, bytes);
        break;
    case EVENT_GONE:
        output_credit(call, call->waiting, call->stream.delivered);
        call_gone(call);
        break;
    default:
        panic("unknown news about a call");
    }
}

void call_resume(struct call *call)
{
    call->busy = false;
    if (!call->finished)
        call_next(call);
}

void call_ping(struct call *call)
{
    call->pinged = true;
    call_send_action(call, (struct mail){.kind = ACTION_PING}, BYTES_EMPTY);
}

void call_metadata(struct call *call, struct bytes bytes)
{
    if (!call->finished)
        call_send_action(call, (struct mail){.kind = ACTION_METADATA}, bytes);
}

static void call_run_again(struct call *call)
{
    call_then_fn again = call->again;
    call->again = NULL;
    call->front->turn_of = NULL; /* this is its step */
    if (call_method(call)->duplex && call_method(call)->woken != NULL)
        call_wake(call); /* it may have been woken for both */
    if (call_passes(call, call_admitted(call)))
        again(call);
}

static void call_run_or_park(struct call *call)
{
    bool anytime = call_method(call)->anytime && call->again == NULL;
    enum status status = anytime ? STATUS_OK : call_readable(call);
    if (status == STATUS_OK && call->again != NULL) {
        call_run_again(call);
    } else if (status == STATUS_OK) {
        call_method(call)->woken(call);
    } else if (status == STATUS_CORRUPT) {
        call_refuse(call, REFUSAL_CORRUPT);
    } else {
        list_move(&call->front->parked, &call->woken);
        call->set_aside = true;
    }
}

void call_run_woken(struct call *call)
{
    handler_enter(call);
    if (call->finished)
        call_end(call);
    if (call->pending != NULL)
        output_send_held(call);
    else if (!call->finished &&
             (call->again != NULL || (call->state != NULL && call_method(call)->woken != NULL)))
        call_run_or_park(call);
    output_wake_blocked(call);
    handler_leave(call);
}

/* --- The end ----------------------------------------------------------------------------------*/

static void call_end_with(struct call *call, enum grpc_code code, struct bytes text)
{
    output_drop_held(call);
    if (!call->finished)
        call_close(call, code);
    call_send_action(call, (struct mail){.kind = ACTION_FINISH, .code = (uint8_t)code}, text);
}

void call_finish(struct call *call)
{
    if (call->finished)
        return;
    if (call->pending == NULL)
        call_end_with(call, GRPC_OK, BYTES_EMPTY);
    else
        call_close(call, GRPC_OK); /* the end follows the held output */
}

void call_held_sent(struct call *call)
{
    if (call->finished)
        call_end_with(call, GRPC_OK, BYTES_EMPTY);
    else
        call_on_space(call);
}

void call_cut(struct call *call, enum fault fault)
{
    const struct failure *failure = call->stream.session->errors->faults[fault];
    call_end_with(call, failure->code, bytes_text(failure->text));
    call_end(call);
    ensure(call->held == 0);
}

void call_fail(struct call *call, struct failure failure)
{
    if (!call->finished)
        call_end_with(call, failure.code, bytes_text(failure.text));
}

void call_fail_text(struct call *call, enum grpc_code code, const char *text)
{
    call_fail(call, (struct failure){code, text});
}

void call_fault(struct call *call, enum fault fault)
{
    call_fail(call, *call->stream.session->errors->faults[fault]);
}

struct failure call_failure(const struct call *call, enum status status, enum refusal refusal)
{
    const struct error_texts *errors = call->stream.session->errors;
    ensure(status != STATUS_OK || refusal != REFUSAL_NONE);
    if (refusal == REFUSAL_DENIED && access_is_barred(call))
        return (struct failure){GRPC_PERMISSION_DENIED, call->front->config.status_refusal};
    struct failure failure =
        status != STATUS_OK ? errors->of_status(status) : errors->of_refusal(refusal);
    if (call_method(call)->reword != NULL)
        call_method(call)->reword(call, status, refusal, &failure);
    bool behind = front_blames_disk(call->front, status);
    if (behind && errors->faults[FAULT_BEHIND] != NULL)
        failure = *errors->faults[FAULT_BEHIND];
    else if (behind && call->stream.session->of_operator)
        failure.text =
            "synod: this member's disk is full, so it has fallen behind: try another member";
    failure.text = access_explain(call->front, refusal, failure.text);
    return failure;
}

void call_refuse(struct call *call, enum refusal refusal)
{
    call->meter.refused |= refusal == REFUSAL_NO_SPACE;
    call_fail(call, call_failure(call, STATUS_OK, refusal));
}

bool call_passes(struct call *call, enum refusal refusal)
{
    if (refusal != REFUSAL_NONE)
        call_refuse(call, refusal);
    return refusal == REFUSAL_NONE;
}

bool call_require(struct call *call, bool holds, const char *rule)
{
    if (!holds)
        call_fail_text(call, GRPC_INVALID_ARGUMENT, rule);
    return holds;
}

/* --- The replica ------------------------------------------------------------------------------*/

enum refusal call_check_corrupt(struct call *call)
{
    return front_corrupt(call->front) ? REFUSAL_CORRUPT : REFUSAL_NONE;
}

bool call_require_store(struct call *call)
{
    enum status status = call_readable(call);
    if (status != STATUS_OK)
        call_fail(call, call_failure(call, status, REFUSAL_NONE));
    return status == STATUS_OK;
}

struct bytes call_user(const struct call *call)
{
    const struct principal *who = access_who(call);
    return who != NULL && !call->default_user ? who->name : BYTES_EMPTY;
}

struct sender call_sender(const struct call *call)
{
    const struct front_session *session = call->stream.session;
    if (call->front->config.no_fair_admission)
        return (struct sender){0};
    struct sender sender = {.account = session->host_hash, .connection = session->number};
    struct bytes user = call_user(call);
    if (user.size == 0)
        return sender;
    sender.account = hash_bytes(1, user);
    /* The users of a proxy share its connection. Their calls are not ordered among each other. */
    if (!call_method(call)->raw)
        sender.connection = hash_fold(sender.account, sender.connection) | 1;
    return sender;
}

void call_ask(struct call *call, request_done_fn done)
{
    call->confirmed = false;
    request_init(&call->request, done);
    call->request.who = access_who(call);
    call->request.sender = call_sender(call);
}

/* Permissions are enforced when the command is applied. The size check reveals something about the
 * data, so it runs only for a user who has permission now. */
static enum refusal call_admit(struct call *call, const struct command *command)
{
    struct front *front = call->front;
    enum refusal refusal = front_admit(front, command, call->message_size);
    if (refusal != REFUSAL_NONE)
        return refusal;
    refusal = access_command(call, command);
    /* The fence decides when the command is applied. Refusing early keeps retries out of the log.
     */
    enum refusal fenced =
        refusal == REFUSAL_NONE ? call_fence_command(call, command) : REFUSAL_NONE;
    if (fenced != REFUSAL_NONE)
        return fenced;
    if (refusal == REFUSAL_NONE && response_too_large(front, command))
        return REFUSAL_READS_TOO_MUCH;
    /* An unauthenticated request never enters the log. */
    return refusal == REFUSAL_TOKEN_INVALID || refusal == REFUSAL_USER_EMPTY ? refusal
                                                                             : REFUSAL_NONE;
}

bool call_may_submit(struct call *call, const struct command *command)
{
    if (call->finished)
        return false; /* it was cancelled while its password was hashed, and is already audited */
    audit_command(call, command);
    call->meter.write = true;
    bool renews = false;
    /* A put is never exempt, and too frequent to ask. */
    if (command->kind != COMMAND_PUT) {
        const struct command_type *type = command_type(command->kind);
        renews = type->renews;
        call->meter.exempt |= !type->data || renews || rates_exempts(command);
    }
    meter_command(call, command);
    /* A late renewal overwrites nothing. */
    return (renews || call_require_timely(call)) && call_passes(call, call_admit(call, command)) &&
           rates_admit(call) &&
           (call->front->space_limits == NULL || rates_exempts(command) ||
            space_limits_admit(call, command));
}

/* A write that names another prefix's lease may have been applied, but its effect does not move
 * with the prefix. */
static bool applied_behind_fence(const struct call *call, const struct result *result)
{
    return call->written && call->stream.foreign_lease != 0 && result->refusal == REFUSAL_NONE &&
           call_fence_scope(call, true) != REFUSAL_NONE;
}

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    handler_enter(call);
    if (call->audit != NULL && result != NULL && result->revised)
        audit_revision(call, result->revision);
    if (call->then != NULL)
        call->then(call);
    else if (applied_behind_fence(call, result))
        call_fail(call, call_failure(call, STATUS_TIMEOUT, REFUSAL_NONE));
    else if (result->incomplete)
        call_fail(call, failure_response_lost);
    else if (call_passes(call, result->refusal))
        call->applied(call, result);
    handler_leave(call);
}

struct request *call_then(struct call *call, call_then_fn then)
{
    call->then = then;
    call_ask(call, on_done);
    return &call->request;
}

struct request *call_when_applied(struct call *call, call_applied_fn applied)
{
    call->applied = applied;
    return call_then(call, NULL);
}

void call_submit(struct call *call, const struct command *command, call_applied_fn applied)
{
    if (!call_may_submit(call, command))
        return;
    struct command scoped;
    call->written = true;
    if (call->stream.scope.size > 0) {
        scoped = *command;
        scoped.scope = buffer_bytes(&call->stream.scope);
        command = &scoped;
    }
    replica_submit(call->front->replica, call_when_applied(call, applied), command);
}

/* The leader's lease is checked before the call waits for its turn. The state then has every write
 * that was complete when the request arrived, and it only gets newer. */
static void finish_read(struct request *request, enum status status, bool yields)
{
    struct call *call = call_done(request, status);
    if (call == NULL || !call_read_holds(call))
        return;
    call->confirmed = true;
    handler_enter(call);
    if (yields)
        call_in_turn(call, call->then);
    else
        call->then(call);
    handler_leave(call);
}

static void on_read(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    finish_read(request, status, true);
}

static void on_urgent_read(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    finish_read(request, status, false);
}

void call_when_fresh_urgent(struct call *call, call_then_fn then)
{
    call->then = then;
    call_read(call, on_urgent_read);
}

void call_when_fresh(struct call *call, call_then_fn then)
{
    call->then = then;
    call_read(call, on_read);
}

void call_when_covered(struct call *call, call_then_fn then)
{
    call->then = then;
    call->confirmed = false;
    request_init(&call->request, on_read);
    replica_read_covered(call->front->replica, &call->request);
}

void call_when_recent(struct call *call, call_then_fn then)
{
    if (call_recent(call)) {
        call_in_turn(call, then);
        return;
    }
    call->then = then;
    call_ask(call, on_read);
    replica_read_recent(call->front->replica, &call->request);
}

void call_read(struct call *call, request_done_fn done)
{
    call->confirmed = false;
    request_init(&call->request, done);
    replica_read(call->front->replica, &call->request);
}

bool call_recent(const struct call *call)
{
    return replica_recent(call->front->replica);
}

bool call_read_holds(struct call *call)
{
    if (call->confirmed || replica_read_holds(call->front->replica, &call->request))
        return true;
    call_read(call, call->request.done);
    return false;
}

struct call *call_done(struct request *request, enum status status)
{
    struct call *call = container_of(request, struct call, request);
    /* A read was authorized on an older state, so it is authorized again. */
    enum refusal refusal = call->written ? REFUSAL_NONE : call_admitted(call);
    /* The member has diverged while the request was pending. A write may have taken effect, and
     * clients repeat a request that fails with CORRUPT. */
    if (call_readable(call) == STATUS_CORRUPT && status != STATUS_CORRUPT)
        status = call->written ? STATUS_STOPPED : STATUS_CORRUPT;
    if (status == STATUS_OK)
        return call_passes(call, refusal) ? call : NULL;
    call->meter.refused |= status == STATUS_NO_SPACE;
    call_fail(call, call_failure(call, status, REFUSAL_NONE));
    return NULL;
}
