/* Calls, as handlers see them on the core thread. A call is one request, one stream of messages, or
 * one whole raw connection. Its first member, the stream, belongs to the I/O thread.
 *
 * A call ends exactly once, with a code. Nothing that a handler does after call_finish or call_fail
 * reaches the client, so a response may safely race with a deadline, a disconnect or a shutdown. */
#ifndef SYNOD_FRONT_SERVER_CALL_H
#define SYNOD_FRONT_SERVER_CALL_H

#include "front/server/connection.h"

#define CALL_STATE_INLINE 128

/* Continuations of a replica request. If the request fails or is refused, the call fails instead.
 */
typedef void (*call_then_fn)(struct call *call);
typedef void (*call_applied_fn)(struct call *call, const struct result *result);

struct call {
    struct stream stream; /* the core reads only its constant fields */
    struct front *front;
    struct list woken; /* in front->woken, session->blocked, a lane or front->parked */
    bool set_aside;    /* it is in one of the latter three */
    bool confirmed;    /* its last replica request was a read, and any later state may answer it */
    bool busy;         /* further messages wait for call_resume */
    bool in_burst;     /* the next message follows the current one, even if it is `busy` */
    bool backlogged;   /* further messages wait until the client reads its output */
    bool finished;     /* for the handlers; the I/O thread may still be sending */
    bool over;         /* method->over has run */
    bool written;      /* it has submitted a write */
    struct login *login;  /* of its token; NULL: none, or not checked yet */
    struct principal who; /* the user that access.c has identified */
    bool logged_in;       /* a raw connection logged in with a password; it owns who.name */
    bool default_user;    /* the client is anonymous, and `who` only lends it permissions */
    struct password_wait *password; /* while it waits for a hash or a comparison */
    size_t input_held;              /* of the input budget, by its handler */
    enum resource shared;           /* the one kind that it has taken with call_take_shared */
    uint32_t shared_held;
    char *audit;           /* the fields of its audit log line; or NULL */
    struct list listening; /* in front->listening */
    bool needs_leader;     /* while it is in that list, or in a proxy */
    struct list lasting;   /* in front->lasting */
    bool small_pieces;     /* memory was short when it last wrote */
    size_t waiting; /* its output that the transport has not taken, as far as the core knows */
    struct held_output *pending; /* output that waits for capacity */
    struct list holding;         /* in front->holders */
    size_t held;                 /* of the output budget */
    size_t ordered;              /* the part of that for the order of a sorted range */
    size_t reserved;             /* for the response to its write */
    uint64_t stall_mark;         /* the connection's progress at the last check */
    unsigned stall_checks;
    bool pinged;                       /* its handler waits for method->alive */
    struct output_lane *queue;         /* the lane for which it waits, or has waited last */
    struct output_lane *lane;          /* that has admitted its next held output; or NULL */
    struct output_lane *reserved_lane; /* NULL: it has reserved only of its connection's window */
    uint64_t ticket;                   /* of its wait in a lane, or of its trial */
    struct list trial;                 /* in front->trials */
    size_t message_size;               /* of the current message */
    uint8_t *message;                  /* a copy of it, while it waits for a linearizable state */
    struct blob *compressed;           /* a message that waits for a later loop iteration */
    struct list deferred;              /* in front->deferred while it does */
    struct request request;            /* its replica request in progress, if any */
    call_then_fn then;                 /* the continuation of that request */
    call_then_fn again;      /* runs instead of method->woken when the call is next woken */
    size_t wanted;           /* the size of its response while it waits in a lane; otherwise 0 */
    call_applied_fn applied; /* used if `then` is NULL */
    void *state;             /* the handler's; freed with the call */
    size_t state_size;
    struct meter meter;                             /* of its current request */
    _Alignas(16) uint8_t buffer[CALL_STATE_INLINE]; /* holds a small state */
};

static inline const struct method *call_method(const struct call *call)
{
    return call->stream.method;
}

/* --- For the rest of the server ----------------------------------------------------------------*/

void call_init(struct call *call, struct front *front);
/* Handles an event from the call's I/O thread. */
void call_on_event(struct call *call, enum io_event event, struct bytes bytes);
void call_run_woken(struct call *call);
/* Sends an action to the call's I/O thread. */
void call_send_action(struct call *call, struct mail action, struct bytes bytes);
/* All of the call's held output has gone to the I/O thread. */
void call_held_sent(struct call *call);
/* Fails a call whose handler is not on the stack, and releases its memory at once. */
void call_cut(struct call *call, enum fault fault);

/* decompress.c: passes a compressed message to call_message, now or in a later loop iteration. */
void decompress_message(struct call *call, struct bytes compressed);
/* Drops the call's waiting message, if it has one. */
void decompress_cancel(struct call *call);
/* Once per loop iteration: renews the allowance and spends it on waiting messages first. */
void decompress_resume(struct front *front);

/* turn.c: runs the waiting calls at the end of a loop iteration, for a bounded time. */
void turns_run(struct front *front);

/* packed.c: posts front->posting, in which call_copy_value has left gaps. */
void packed_post(struct call *call);
/* Handles EVENT_DAMAGED. */
void packed_report_damage(struct front *front, struct bytes record);
/* On the I/O thread: the size of packed output after decompression. */
size_t packed_full_size(struct bytes packed);
/* Decompresses it into `out`, the end of the stream's output. False: a value is damaged. That space
 * was then removed, the core was told, and the stream has failed. */
bool packed_expand(struct stream *stream, struct bytes packed, uint8_t *out) MUST_CHECK;

/* For a write that was applied, but whose response is too large. */
extern const struct failure failure_response_lost;

/* --- Input and state ---------------------------------------------------------------------------*/

/* Allocates the handler's state, zeroed. It lives as long as the call. At most once per call. */
void *call_state(struct call *call, size_t size);
/* Passes a message to the handler: a new one, or one that the handler postponed. */
void call_message(struct call *call, struct bytes message);
/* Clears `busy`, so that further messages arrive. */
void call_resume(struct call *call);
/* Schedules method->woken for the end of this loop iteration. */
void call_wake(struct call *call);
/* Likewise for `then`. The call is authorized again first, and waits while a snapshot is installed.
 */
void call_later(struct call *call, call_then_fn then);
/* May the call make another step in this loop iteration? If not, it is woken when it may. */
bool call_await_turn(struct call *call);
/* Runs `then` now if the call may make a step, and otherwise like call_later. */
void call_in_turn(struct call *call, call_then_fn then);
/* Calls method->alive when the client answers a ping. On a transport without pings, the open
 * connection counts as the answer. */
void call_ping(struct call *call);
/* Marks a call whose client waits for events and cannot notice that none will come. The call fails
 * if it needs a leader and there is none. A raw call also fails when its user must log in again. */
void call_listen(struct call *call, bool needs_leader);
/* The handler holds `more` bytes more and `less` bytes less of the input budget. False: the
 * connection exceeds its share, and the call holds more than FRONT_INPUT_SMALL. */
bool call_hold_input(struct call *call, size_t more, size_t less);
/* A raw call has `size` bytes of a request and needs the rest; 0: it does not wait for its client.
 * If the request is large and the rest does not arrive, the connection is closed. */
void call_await_input(struct call *call, size_t size);
/* Logs that a limit ends the call, with the client's address. Rate-limited. */
void call_log_limit(struct call *call, enum limit limit);
/* Takes some of a shared resource for the call's host (hosts.h). False: it is refused, and that was
 * logged. What the call has not returned is returned when it is gone. */
bool call_take_shared(struct call *call, enum resource resource, uint32_t amount) MUST_CHECK;
void call_return_shared(struct call *call, uint32_t amount);

/* --- Ending a call -----------------------------------------------------------------------------*/

void call_finish(struct call *call);
void call_fail(struct call *call, struct failure failure);
void call_fail_text(struct call *call, enum grpc_code code, const char *text);
/* These two fail the call with the text that its API has for the error. */
void call_fault(struct call *call, enum fault fault);
void call_refuse(struct call *call, enum refusal refusal);
/* True for REFUSAL_NONE. Otherwise the call has failed with the refusal. */
bool call_passes(struct call *call, enum refusal refusal);
/* Returns `holds`. If that is false, the call has failed as invalid, with `rule` as its text. */
bool call_require(struct call *call, bool holds, const char *rule);
/* The API's code and text for a status, or for the refusal if the status is STATUS_OK. */
struct failure call_failure(const struct call *call, enum status status, enum refusal refusal);

/* --- Requests to the replica -------------------------------------------------------------------*/

/* The user that the client has proved to be; empty if it is anonymous. */
struct bytes call_user(const struct call *call);
/* The call's account and connection for fair admission: its verified user, or else its host. */
struct sender call_sender(const struct call *call);
/* These two return the call's request, ready to be submitted on behalf of its user. */
struct request *call_then(struct call *call, call_then_fn then);
struct request *call_when_applied(struct call *call, call_applied_fn applied);
/* Submits a write, after the checks that precede replication. */
void call_submit(struct call *call, const struct command *command, call_applied_fn applied);
/* Only those checks, for a write that is submitted elsewhere. False: the call has failed. */
bool call_may_submit(struct call *call, const struct command *command);
/* These wait until the local state is linearizable, or recent enough for a serializable read, and
 * then for the call's turn. */
void call_when_fresh(struct call *call, call_then_fn then);
void call_when_recent(struct call *call, call_then_fn then);
/* call_when_fresh for a read that is within --local-read-prefix. */
void call_when_covered(struct call *call, call_then_fn then);
/* Does not wait for a turn, so that no lease expires behind other reads. `then` must be short. */
void call_when_fresh_urgent(struct call *call, call_then_fn then);
/* May a serializable read use the local state now? */
bool call_recent(const struct call *call);
/* Call this after reading the state. False: the read is not linearizable after all. It was then
 * requested again, and the continuation will run once more. */
bool call_read_holds(struct call *call);
/* For handlers that examine the status and result themselves. `done` may begin with call_done,
 * which returns NULL if it has failed the call. */
void call_ask(struct call *call, request_done_fn done);
void call_read(struct call *call, request_done_fn done);
struct call *call_done(struct request *request, enum status status);
/* REFUSAL_CORRUPT if this member must not serve, otherwise REFUSAL_NONE. */
enum refusal call_check_corrupt(struct call *call);
/* False, and the call has failed, while the local state is not readable (front_readable). */
bool call_require_store(struct call *call);
/* Copies the current message, and handles it after a linearizable read. */
void call_postpone(struct call *call, struct bytes message);

/* --- Pauses (pause.c) --------------------------------------------------------------------------*/

/* Has the request waited through a pause, after which its client may have given up? A write must
 * then be refused. `patience_ms` stands in for a deadline that the client has not named. */
bool call_is_late(struct call *call, uint64_t patience_ms);
/* False, and the call has failed with failure_paused, if its first write is late. */
bool call_require_timely(struct call *call);
extern const struct failure failure_paused;

/* --- Moved prefixes (fence.c) ------------------------------------------------------------------*/

/* These return REFUSAL_NONE or one of the refusals of machine/fence.h, based on the current state.
 * The server checks the scope before each message and after each read; handlers check their keys.
 */
enum refusal call_fence_scope(const struct call *call, bool writes);
enum refusal call_fence_range(const struct call *call, const struct key_range *range);
enum refusal call_fence_command(struct call *call, const struct command *command);

/* --- Output (output.h) -------------------------------------------------------------------------*/

/* Output waits in two places. The I/O thread has up to the call's and the connection's
 * window, plus one piece. A handler that can produce its output in pieces asks for capacity first,
 * and uses no memory while there is none. Output that had to be produced at once (a transaction's
 * response, a large value) is held on the core and sent piece by piece. A read asks for the budget
 * first (call_await_budget), and so does a write that reads. When output that cannot wait exceeds
 * the budget, the call whose client has not read for the longest time fails. */

/* A response that is produced at once may have this size, */
#define WHOLE_RESPONSE_MAX ((size_t)8 * 1024 * 1024)
/* or that of two of the largest values, if that is more. */
uint64_t response_bytes_max(const struct front *front);
/* A call gets no further message while this much of its output is unread. A client that opens its
 * watches or renews its leases causes thousands of responses at once. */
#define UNREAD_HIGH ((size_t)32 * 1024)
/* Output of this size passes a full connection window, and never waits for the budget. */
#define OUTPUT_TINY ((size_t)1024)
/* The preferred size of a piece of output. */
#define OUTPUT_PIECE ((size_t)64 * 1024)

/* Would the command's response be too large, or take too long to read? This is checked on the local
 * state before the command enters the log. If the response grows afterwards, the command is still
 * applied and only its response is lost. */
bool response_too_large(struct front *front, const struct command *command);

/* Calls that hold the same large output share one copy, if call_would_share allows it. */
void call_write(struct call *call, struct bytes bytes);
/* For output of any size that cannot wait, and that many calls get alike. It is always shared. */
void call_write_shared(struct call *call, struct bytes bytes);
/* Would call_write hold output of this size, in a form that other calls can share? */
bool call_would_share(const struct call *call, size_t size);
/* Writes without a copy: call_extend returns space, or NULL if the call has ended. Fill the space,
 * then call call_push. */
uint8_t *call_extend(struct call *call, size_t size);
void call_push(struct call *call);
/* Like store_copy_value, into the space from call_extend, but may leave the work to the call's I/O
 * thread. The space before `at` must be filled already. */
void call_copy_value(struct call *call, const struct kv *kv, uint8_t *at);
/* Passes bytes that are not output, such as a response header, to the transport. */
void call_metadata(struct call *call, struct bytes bytes);
/* How many bytes of the call's output are unread. */
size_t call_output_waiting(const struct call *call);
/* The same, with the output that the core holds. */
size_t call_output_unread(const struct call *call);
/* Is there capacity for another piece? */
bool call_can_write(const struct call *call);
/* The size of the largest first response, with its framing, that would not be held. */
size_t call_reply_max(const struct call *call);
/* The size that the call's next piece should have. */
size_t call_piece_size(const struct call *call);
/* Like call_can_write. If there is none, the call is woken when there is. */
bool call_await_space(struct call *call);
/* May the call write a response of this size now? If not, the handler drops it and builds it anew
 * when the call is woken, in method->woken or call->again. Only a response that would be held waits
 * for other connections. */
bool call_await_budget(struct call *call, size_t size);
/* The same for bytes that will go to call_write. They need no budget if they are held already. */
bool call_await_budget_for(struct call *call, struct bytes bytes);
/* False: call_await_budget would admit any response, so its size need not be estimated. */
bool output_budget_in_use(const struct front *front);
/* Reserves the budget for the response to a write, in place of an earlier reservation. False: the
 * handler tries again when the call is woken. The reservation ends with the call, when the call's
 * output is held, or with call_unreserve. */
bool call_reserve(struct call *call, size_t size);
void call_unreserve(struct call *call);
/* Like call_reserve, but only from memory that is plentiful. False: nothing has changed. */
bool call_reserve_spare(struct call *call, size_t size);
/* Prepares the gate of a stream taker whose client has a limit of `bytes`, or 0. The call must run
 * call_resume_taker whenever it is woken. */
struct stream_gate;
void call_init_gate(struct call *call, struct stream_gate *gate, uint64_t bytes);
void call_resume_taker(struct stream_gate *gate);
/* Like call_submit, and reserves the budget for the response. False: nothing was submitted, and the
 * handler tries again in call->again. */
bool call_submit_within_budget(struct call *call, const struct command *command,
                               call_applied_fn applied);
/* Holds at least this much for the order of a sorted range. False: the call now holds none. The
 * handler frees the order, and begins anew in call->again. */
bool call_await_order(struct call *call, size_t size);
void call_drop_order(struct call *call);
/* The call holds `more` bytes more and `less` bytes less until its client reads. */
void call_hold(struct call *call, size_t more, size_t less);

#endif
