/* A claim: a lease that is kept alive while we wait for something, and while a command runs on the
 * strength of it. It goes on over failures of members, for all that it asks may be asked twice.
 *
 * Invariant: the command is killed before the lease can have ended, by our own clock. That is why
 * it renews by itself instead of calling Hold: who is cut off hears of no loss. */
#ifndef SYNOD_CLI_LOCK_CLAIM_H
#define SYNOD_CLI_LOCK_CLAIM_H

#include "cli/child.h"
#include "cli/session.h"

/* --ttl, --wait */
extern const struct option claim_flags[];

struct claim {
    struct session *session;
    const struct options *options;
    struct rpc rpc; /* the call that waits */
    struct child child;
    uv_timer_t tick;
    int64_t lease; /* 0: none */
    uint64_t ttl_ms;
    uint64_t renewed_ms; /* when the last renewal that was confirmed was asked for */
    uint64_t renew_ms;
    uint64_t retry_ms;   /* the call is not begun again before */
    uint64_t give_up_ms; /* 0: never */
    bool holding;        /* within claim_hold, */
    bool finished;       /* whose command has ended */
    bool over;           /* nothing goes on any more, and this is the exit code: */
    int code;
};

/* Runs `work` with a claim, which has a lease if that is wanted; revokes it, and returns the exit
 * code. The claim is over with SIGINT and its like; while a command runs, they are passed on. */
enum exit_code claim_run(struct session *session, const struct options *options, bool lease,
                         void (*work)(struct claim *claim));
/* The first end counts. `why` is printed; NULL: nothing. */
void claim_end(struct claim *claim, int code, const char *why);
/* Asks until it is answered. The response lasts until the next call; NULL: the claim is over. */
const void *claim_call(struct claim *claim, const struct rpc_method *method,
                       const ProtobufCMessage *request);
/* Waits until the key is gone, or has another create revision than `token` (0: any is the same).
 * False: the claim is over, or its command has ended. */
bool claim_await_deletion(struct claim *claim, ProtobufCBinaryData key, int64_t token);
/* Runs the command (argv[0] NULL: none, until a signal) for as long as the lease lives and, if
 * there is a token, that key. False: the claim is over, which it is if the command failed. */
bool claim_hold(struct claim *claim, char *const *argv, ProtobufCBinaryData key, int64_t token);

static inline ProtobufCBinaryData data_of(struct bytes bytes)
{
    return (ProtobufCBinaryData){bytes.size, (uint8_t *)(uintptr_t)bytes.data};
}

#endif
