/* A claim: a lock or a lease, while we wait for something, and while a command runs on the strength
 * of it.
 *
 * Invariant: the command is killed before the lease can have ended, by our own clock. */
#ifndef SYNOD_CLI_LOCK_CLAIM_H
#define SYNOD_CLI_LOCK_CLAIM_H

#include "cli/child.h"
#include "cli/cli.h"

/* --ttl, --wait */
extern const struct option claim_flags[];

struct claim {
    struct session *session;
    const struct options *options;
    struct child child;
    int64_t ttl_s;                  /* that is asked for */
    struct synod_task *task;        /* the lock or the lease, */
    const struct synod_reply *held; /* and its reply; NULL: none yet */
    uint64_t give_up_ms;            /* 0: never */
    bool holding;                   /* within claim_hold */
    bool over;                      /* nothing goes on any more, and this is the exit code: */
    int code;
};

/* Runs `work` with a claim; gives back what it holds, and returns the exit
 * code. The claim is over with SIGINT and its like; while a command runs, they are passed on. */
enum exit_code claim_run(struct session *session, const struct options *options,
                         void (*work)(struct claim *claim));
/* Waits until a lock or a lease is ours, and keeps its task. False: the claim is over. */
bool claim_take(struct claim *claim, struct synod_task *task);
/* Waits for the one reply of a task, and ends that. False: the claim is over. */
bool claim_await(struct claim *claim, struct synod_task *task);
/* Waits for a task's reply for at most `ms` (0: no limit), and keeps the task. The reply's status
 * is SYNOD_PENDING if the time is up. NULL: the claim is over. */
const struct synod_reply *claim_wait(struct claim *claim, struct synod_task *task, uint64_t ms);
/* The same, but a failure of the task does not end the claim. Never returns NULL. */
const struct synod_reply *claim_peek(struct claim *claim, struct synod_task *task, uint64_t ms);
/* Runs the command (argv[0] NULL: none, until a signal) for as long as we hold what we took.
 * False: the claim is over, which it is if the command failed. */
bool claim_hold(struct claim *claim, char *const *argv);

/* show.c: who holds and who waits, as tables or JSON; EXIT_CODE_NOTHING if there is nobody. */

/* The line of a lock or an election; with `name` NULL, all that are in use. */
enum exit_code show_lock(struct session *session, const char *name, bool election);
enum exit_code show_barrier(struct session *session, const char *name);

#endif
