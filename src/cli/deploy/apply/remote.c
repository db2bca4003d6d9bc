/*
 * Runs commands on a host with the operator's ssh (remote.h).
 *
 * No local shell is involved, and "--" precedes every host and path. The host's login shell gets a
 * constant script, and words that need no quoting in any shell.
 */
#include "cli/deploy/apply/remote.h"

#include <ctype.h>
#include <errno.h>
#include <openssl/rand.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

#define SSH_FAILED 255
#define SCRIPT_POSTPONED 3
#define SSH_OPTIONS "-o", "ConnectTimeout=15", "-o", "ServerAliveInterval=15"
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

/* Returns the exit status, or -1 with the cause in `why`. */
static int run(struct apply *apply, const char *const *command)
{
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t defaults;
    pid_t child;
    int status = 0;
    sigemptyset(&defaults);
    sigaddset(&defaults, SIGPIPE);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigdefault(&attributes, &defaults);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGDEF);
    posix_spawn_file_actions_init(&files);
    if (apply->json)
        posix_spawn_file_actions_adddup2(&files, STDERR_FILENO, STDOUT_FILENO);
    if (!isatty(STDIN_FILENO)) /* ssh would consume the rest of a piped script */
        posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", 0, 0);
    fflush(stdout);
    int error = posix_spawnp(&child, command[0], &files, &attributes,
                             (char *const *)(uintptr_t)command, environ);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    if (error != 0) {
        text_print(&apply->why,
                   "cannot run %s: %s. Install OpenSSH's client, or copy the folders by hand.\n",
                   command[0], strerror(error));
        return -1;
    }
    while (waitpid(child, &status, 0) < 0 && errno == EINTR)
        continue;
    return WIFEXITED(status) ? WEXITSTATUS(status) : SSH_FAILED;
}

/* `words` become the script's arguments. sudo needs the terminal to ask for a password. */
static int ssh(struct apply *apply, const char *host, bool terminal, const char *script,
               const char *words)
{
    const char *line = arena_print(&apply->arena, "sh -c '%s' sh %s", script, words);
    const char *mode = terminal && isatty(STDIN_FILENO) ? "-t" : "-T";
    return run(apply, (const char *const[]){"ssh", mode, SSH_OPTIONS, "--", host, line, NULL});
}

static const char *plain(const char *word)
{
    for (const char *at = word; *at != '\0'; at++)
        ensure(isalnum((unsigned char)*at) || strchr("-_.,", *at) != NULL);
    return word;
}

/* scp would take "a:b" for a host and a path. */
static int scp(struct apply *apply, const char *path, const char *host, const char *target)
{
    const char *source = arena_print(&apply->arena, "%s%s", path[0] == '/' ? "" : "./", path);
    const char *to =
        arena_print(&apply->arena, strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s", host, target);
    return run(apply,
               (const char *const[]){"scp", "-q", "-r", SSH_OPTIONS, "--", source, to, NULL});
}

/* `what` completes "cannot ... on HOST". */
static enum remote_result first_result(struct apply *apply, int status, const char *host,
                                       const char *what)
{
    if (status == SSH_FAILED)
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
    if (scp(apply, arena_print(arena, "%s/%s", apply->directory, folder), host,
            arena_print(arena, "%s/folder", copy)) != 0 ||
        (file != NULL && scp(apply, file, host, file_copy) != 0)) {
        text_print(&apply->why,
                   "cannot copy the files to ~/" COPIES " on %s, so nothing was changed there. "
                   "Check its free space, and that no other `synod apply` is running.",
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
