/* Runs the install script on a host (remote.h). The host's login shell gets a constant script, and
 * words that need no quoting in any shell. */
#include "deploy/apply/remote.h"

#include "deploy/apply/copies.h"
#include "deploy/apply/ssh.h"

#include <ctype.h>
#include <openssl/rand.h>
#include <stdarg.h>
#include <stdlib.h>

#define SCRIPT_POSTPONED 3
#define SCRIPT_UNANSWERED 4
#define LOGIN_OUTPUT_MAX 65536 /* of the shell's start-up files */
#define COPIES ".synod-apply"  /* in the home directory */
#define AS_ROOT "[ \"$(id -u)\" = 0 ] && sudo= || sudo=sudo; "

/* Copies that a killed run has left behind hold private keys. */
#define PREPARE                                                                                    \
    "umask 077 && mkdir -p " COPIES " && find " COPIES " -mindepth 1 -maxdepth 1 -name \"$2.*\" "  \
    "-exec rm -rf {} + && mkdir \"$1\""
#define REMOVE "rm -rf \"$1\"; rmdir " COPIES " 2>/dev/null; "
/* `use NAME` opens a lock file that all users share, as descriptor 8. */
#define LOCK_FILES                                                                                 \
    "d=/run/lock; [ -k $d ] || d=/tmp; "                                                           \
    "use() { (umask 022; set -C; : >$d/$1) 2>/dev/null; command exec 8<$d/$1; }; "
/* A lost connection must not delete the files under a script that is still running. The next run
 * waits for that script. */
#define INSTALL                                                                                    \
    "trap : HUP INT; " AS_ROOT LOCK_FILES "use $2.script && flock -s 8; "                          \
    "(shift 2; $sudo sh \"$@\") 8<&-; code=$?; " REMOVE "exit $code"
/* The arguments are the lock's name, and the seconds to wait. */
#define LOCK                                                                                       \
    LOCK_FILES "state=free; take() { use $1 || exit; flock -n 8; [ $? = 1 ] || return 0; "         \
               "echo waiting for another synod apply to finish on $(uname -n) >&2; state=waited; " \
               "flock -w $2 8 || state=$d/$1; }; "                                                 \
               "take $1 $2; case $state in /*) ;; *) exec 7<&8; take $1.script $2 ;; esac; "       \
               "exec 8<&-; echo; echo " LOCKED "$state; "                                          \
               "head -c 1048576 /var/lib/synod-applied 2>/dev/null; " SSH_HOLD
#define LOCKED "synod-lock="

void remote_say(const struct apply *apply, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vprint_safely(apply->json ? stderr : stdout, format, arguments);
    va_end(arguments);
    fputc('\n', apply->json ? stderr : stdout);
    fflush(stdout);
}

/* `words` become the script's arguments. sudo needs the terminal to ask for a password. */
static int ssh(struct apply *apply, const char *host, bool terminal, const char *script,
               const char *words)
{
    const char *line = arena_print(&apply->arena, "sh -c '%s' sh %s", script, words);
    int status = ssh_connect(apply, host);
    return status != 0 ? status : ssh_run(apply, host, terminal, line);
}

static const char *plain(const char *word)
{
    for (const char *at = word; *at != '\0'; at++)
        ensure(isalnum((unsigned char)*at) || strchr("-_.,", *at) != NULL);
    return word;
}

/* `what` completes "cannot ... on HOST". */
static enum remote_result first_result(struct apply *apply, int status, const char *host,
                                       const char *what)
{
    const char *reason = ssh_reason(apply, host);
    if (status == SSH_FAILED && reason[0] != '\0')
        text_print(&apply->why, "ssh cannot log in to %s: %s", host, reason);
    else if (status == SSH_FAILED)
        text_print(&apply->why, "ssh cannot log in to %s.", host);
    else if (status != 0)
        text_print(&apply->why, "cannot %s on %s.", what, host);
    return status == 0 ? REMOTE_DONE : status == SSH_FAILED ? REMOTE_UNREACHABLE : REMOTE_FAILED;
}

static const char *lock_name(struct apply *apply, const char *host)
{
    struct arena *arena = &apply->arena;
    const char *token = apply->description.recorded[RECORDED_TOKEN].text;
    return arena_print(arena, "synod-apply-%s",
                       short_hash(arena, arena_print(arena, "%s %s", token, host)));
}

enum round remote_lock(struct apply *apply, const char *host, const char **ret_record)
{
    size_t capacity = HISTORY_SIZE_MAX + LOGIN_OUTPUT_MAX;
    struct text output = text_of(arena_alloc(&apply->round, capacity), capacity);
    (void)ssh_hold(apply, host,
                   arena_print(&apply->round, "sh -c '%s' sh %s %" PRIu64, LOCK,
                               lock_name(apply, host), (apply->timeout_ms + 999) / 1000),
                   &output);
    text_cut(&apply->why, 0); /* the next command for this host reports a failure */
    const char *state = strstr(output.data, "\n" LOCKED);
    if (state == NULL)
        return ROUND_OK;
    state += strlen("\n" LOCKED);
    int size = (int)strcspn(state, "\n");
    *ret_record = state + size + (state[size] != '\0');
    if (state[0] != '/')
        return strncmp(state, "waited", 6) == 0 ? ROUND_PROGRESS : ROUND_OK;
    text_print(&apply->why,
               "another synod apply to finish on %s\nIf that run has lost its connection, and no "
               "install is running there, delete %.*s on that host.",
               host, size, state);
    return ROUND_WAIT;
}

enum remote_result remote_check(struct apply *apply, const char *host)
{
    return first_result(apply, ssh(apply, host, true, AS_ROOT "$sudo sh -c :", ""), host,
                        "run sudo");
}

enum remote_result remote_install(struct apply *apply, const char *folder, const char *host,
                                  const char *const *arguments, const char *file)
{
    struct arena *arena = &apply->arena;
    uint64_t unique = uv_hrtime();
    (void)RAND_bytes((unsigned char *)&unique, sizeof unique);
    const char *copy = arena_print(arena, COPIES "/%s.%" PRIx64, plain(folder), unique);
    const char *file_copy = arena_print(arena, "%s/backup.db", copy);
    const char *words =
        arena_print(arena, "%s %s %s/folder/install", copy, lock_name(apply, host), copy);
    for (size_t i = 0; arguments[i] != NULL; i++)
        words =
            arena_print(arena, "%s %s", words,
                        strcmp(arguments[i], REMOTE_FILE) == 0 ? file_copy : plain(arguments[i]));
    if (description_member(&apply->description, folder) != SIZE_MAX)
        copies_write_folder(apply, folder);
    enum remote_result result = first_result(
        apply, ssh(apply, host, false, PREPARE, arena_print(arena, "%s %s", copy, folder)), host,
        "create ~/" COPIES);
    if (result != REMOTE_DONE)
        return result;
    if (ssh_copy(apply, arena_print(arena, "%s/%s", apply->directory, folder), host,
                 arena_print(arena, "%s/folder", copy)) != 0 ||
        (file != NULL && ssh_copy(apply, file, host, file_copy) != 0)) {
        text_print(&apply->why,
                   "cannot copy the files to ~/" COPIES " on %s, so nothing was changed there. "
                   "See scp's message above.",
                   host);
        (void)ssh(apply, host, false, REMOVE ":", copy);
        return REMOTE_FAILED;
    }
    int status = ssh(apply, host, true, INSTALL, words);
    if (status == SCRIPT_POSTPONED || status == SCRIPT_UNANSWERED)
        return status == SCRIPT_POSTPONED ? REMOTE_POSTPONED : REMOTE_UNANSWERED;
    if (status == SSH_FAILED)
        text_print(&apply->why, "the connection to %s was lost while the script of %s ran.", host,
                   folder);
    else if (status != 0)
        text_print(&apply->why, "the script of %s has failed on %s; see its messages above.",
                   folder, host);
    return status == 0 ? REMOTE_DONE : REMOTE_FAILED;
}
