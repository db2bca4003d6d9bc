/* Status codes and assertions. A status reports an external failure, such as an I/O error or bad
 * input; STATUS_OK is zero. A broken internal invariant is never a status, but a panic. */
#ifndef SYNOD_BASE_STATUS_H
#define SYNOD_BASE_STATUS_H

#include <stdnoreturn.h>

/* X(name, text): both the enum and the texts are generated from this list. */
#define STATUS_MAP(X)                                                                              \
    X(OK, "ok")                                                                                    \
    X(INVALID, "malformed data")                                                                   \
    X(TRUNCATED, "data ends too early")                                                            \
    X(CORRUPT, "checksum mismatch: data was damaged")                                              \
    X(TOO_LARGE, "larger than the limit")                                                          \
    X(NOT_FOUND, "not found")                                                                      \
    X(EXISTS, "exists already")                                                                    \
    X(PERMISSION, "permission denied")                                                             \
    X(NO_SPACE, "no space left on the device")                                                     \
    X(NO_MEMORY, "out of memory")                                                                  \
    X(IO, "input/output error")                                                                    \
    X(BUSY, "too many requests in flight")                                                         \
    X(TIMEOUT, "timed out")                                                                        \
    X(NO_LEADER, "no leader")                                                                      \
    X(STALE, "too old")                                                                            \
    X(NOT_LEADER, "not the leader")                                                                \
    X(STOPPED, "stopping")                                                                         \
    X(UNSUPPORTED, "not supported")                                                                \
    X(MISMATCH, "belongs to another cluster or member")                                            \
    X(READ_ONLY, "the file system is read-only")                                                   \
    X(INSTALLING, "this member is installing a snapshot")                                          \
    X(CATCHING_UP, "this member has not received the cluster's data yet")

enum status {
#define STATUS_ENUM(name, text) STATUS_##name,
    STATUS_MAP(STATUS_ENUM)
#undef STATUS_ENUM
};

/* The text of a status, never NULL. Static storage. */
const char *status_text(enum status status);

#define MUST_CHECK __attribute__((warn_unused_result))

/* A panic ends the process when an internal invariant is broken. It is enabled in every build.
 *
 * ensure(x) asserts what must hold for any input. Never use it to validate bytes from a disk, a
 * peer or a client: return a status for those. The hook prints a message and ends the process. A
 * test or the simulator may install its own, which must not return. */

typedef void (*panic_hook_fn)(const char *file, int line, const char *what);

/* Installs the hook that panic() calls. Without one, panic() traps. */
void panic_set_hook(panic_hook_fn hook);

noreturn void panic_at(const char *file, int line, const char *what);

#define panic(what) panic_at(__FILE__, __LINE__, (what))
#define ensure(condition)                                                                          \
    (__builtin_expect(!!(condition), 1)                                                            \
         ? (void)0                                                                                 \
         : panic_at(__FILE__, __LINE__, "broken invariant: " #condition))

#endif
