/* Runs the install script on a host (remote.h). The host's login shell gets a constant script, and
 * words that need no quoting in any shell. */
#include "cli/deploy/apply/remote.h"

#include "cli/deploy/apply/ssh.h"

#include <ctype.h>
#include <openssl/rand.h>
#include <stdarg.h>

#define SCRIPT_POSTPONED 3
#define COPIES ".synod-apply" /* in the home directory */
#define AS_ROOT "[ \"$(id -u)\" = 0 ] && sudo= || sudo=sudo; "

/* Copies that a killed run has left behind hold private keys. */
#define PREPARE                                                                                    \
    "umask 077 && mkdir -p " COPIES " && find " COPIES " -mindepth 1 -maxdepth 1 -name \"$2.*\" "  \
    "-exec rm -rf {} + && mkdir \"$1\""
#define REMOVE "rm -rf \"$1\"; rmdir " COPIES " 2>/dev/null; "
/* A lost connection must not delete the files under a script that is still running. */
#define INSTALL "trap : HUP INT; " AS_ROOT "(shift; $sudo sh \"$@\"); code=$?; " REMOVE "exit $code"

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
    const char *words = arena_print(arena, "%s %s/folder/install", copy, copy);
    for (size_t i = 0; arguments[i] != NULL; i++)
        words =
            arena_print(arena, "%s %s", words,
                        strcmp(arguments[i], REMOTE_FILE) == 0 ? file_copy : plain(arguments[i]));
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
    if (status == SCRIPT_POSTPONED)
        return REMOTE_POSTPONED;
    if (status == SSH_FAILED)
        text_print(&apply->why, "the connection to %s was lost while the script of %s ran.", host,
                   folder);
    else if (status != 0)
        text_print(&apply->why, "the script of %s has failed on %s; see its messages above.",
                   folder, host);
    return status == 0 ? REMOTE_DONE : REMOTE_FAILED;
}
