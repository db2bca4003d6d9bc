/*
 * One ssh connection to each host (ssh.h), so that a password or a key's touch is needed once, and
 * a firewall's rate limit is not reached.
 *
 * The first session runs a command that reads a pipe from this process. So it ends with this
 * process, even after a kill. It is also the control master, unless the operator has one.
 *
 * No local shell is involved, and "--" precedes every host and path.
 */
#include "deploy/apply/ssh.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#define HOLDS "\nsynod-holds\n" /* what SSH_HOLD prints */
#define OUTPUT_MAX 16384        /* of which the start is kept */
#define OPTIONS_MAX 4
#define WORDS_MAX (2 * OPTIONS_MAX + 12)
#define INHERIT (-1)
#define NOTHING (-2)

struct ssh_host {
    struct ssh_host *next;
    const char *name;
    const char *options[OPTIONS_MAX]; /* those that the configuration leaves open */
    size_t options_count;
    bool may_have_master; /* the configuration names a ControlPath */
    bool connected;
    bool failed;
    const char *reason;
    const char *folder; /* of this run's control socket; NULL: none */
    const char *socket;
    pid_t master; /* the first session; 0: none */
    int hold;     /* its standard input */
    int messages; /* its standard error */
};

/* --- Processes -------------------------------------------------------------------------------- */

/* Each of the three standard `files` is a descriptor, INHERIT or NOTHING. 0: it cannot run. */
static pid_t start(struct apply *apply, const char *const *command, const int files[3])
{
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t defaults;
    pid_t child = 0;
    sigemptyset(&defaults);
    sigaddset(&defaults, SIGPIPE);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigdefault(&attributes, &defaults);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGDEF);
    posix_spawn_file_actions_init(&actions);
    for (int i = 0; i < 3; i++) {
        if (files[i] == NOTHING)
            posix_spawn_file_actions_addopen(&actions, i, "/dev/null", O_RDWR, 0);
        else if (files[i] != INHERIT)
            posix_spawn_file_actions_adddup2(&actions, files[i], i);
    }
    fflush(stdout);
    int error = posix_spawnp(&child, command[0], &actions, &attributes,
                             (char *const *)(uintptr_t)command, environ);
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    if (error != 0)
        text_print(&apply->why,
                   "cannot run %s: %s. Install OpenSSH's client, or copy the folders by hand.\n",
                   command[0], strerror(error));
    return error == 0 ? child : 0;
}

static int finish(pid_t child)
{
    int status = 0;
    if (child == 0)
        return -1;
    while (waitpid(child, &status, 0) < 0 && errno == EINTR)
        continue;
    return WIFEXITED(status) ? WEXITSTATUS(status) : SSH_FAILED;
}

/* Runs `program` with the host's options, and then `words`. Both lists end with NULL. */
static pid_t start_for(struct apply *apply, const struct ssh_host *host, const char *program,
                       const char *const *words, const int files[3])
{
    const char *command[WORDS_MAX + 1] = {program};
    size_t count = 1;
    for (size_t i = 0; i < host->options_count; i++) {
        command[count++] = "-o";
        command[count++] = host->options[i];
    }
    for (; *words != NULL; words++) {
        ensure(count < WORDS_MAX);
        command[count++] = *words;
    }
    return start(apply, command, files);
}

/* Appends what one read gives to `kept`, and to `echo` unless that is NULL. */
static bool read_more(int file, struct text *kept, FILE *echo)
{
    char buffer[1024];
    ssize_t size = read(file, buffer, sizeof buffer);
    if (size <= 0)
        return size < 0 && errno == EINTR;
    text_bytes(kept, bytes_of(buffer, (size_t)size));
    if (echo != NULL)
        fwrite(buffer, 1, (size_t)size, echo);
    return true;
}

static void open_pipe(int ret_ends[2])
{
    ensure(pipe2(ret_ends, O_CLOEXEC) == 0);
}

/* --- Connecting ------------------------------------------------------------------------------- */

static bool is_configured(const char *configuration, const char *name, const char *unset)
{
    const char *found = strstr(configuration, name);
    return found != NULL && strncmp(found + strlen(name), unset, strlen(unset)) != 0;
}

/* An option on the command line would override the configuration. */
static void read_configuration(struct apply *apply, struct ssh_host *host)
{
    char buffer[OUTPUT_MAX];
    struct text output = text_of(buffer, sizeof buffer);
    size_t before = apply->why.size;
    int ends[2];
    open_pipe(ends);
    pid_t child = start(apply, (const char *const[]){"ssh", "-G", "--", host->name, NULL},
                        (const int[]){NOTHING, ends[1], NOTHING});
    close(ends[1]);
    while (read_more(ends[0], &output, NULL))
        continue;
    close(ends[0]);
    (void)finish(child); /* the login reports any problem */
    text_cut(&apply->why, before);
    if (!is_configured(buffer, "\nconnecttimeout ", "none\n"))
        host->options[host->options_count++] = "ConnectTimeout=15";
    if (!is_configured(buffer, "\nserveraliveinterval ", "0\n"))
        host->options[host->options_count++] = "ServerAliveInterval=15";
    host->may_have_master = is_configured(buffer, "\ncontrolpath ", "none\n");
}

static struct ssh_host *host_of(struct apply *apply, const char *name)
{
    struct ssh_host *host = apply->ssh_hosts;
    while (host != NULL && strcmp(host->name, name) != 0)
        host = host->next;
    if (host != NULL)
        return host;
    host = arena_alloc(&apply->arena, sizeof *host);
    *host = (struct ssh_host){.next = apply->ssh_hosts, .name = name, .reason = ""};
    apply->ssh_hosts = host;
    read_configuration(apply, host);
    return host;
}

/* Passes on what the master has printed, without waiting. */
static void relay(const struct ssh_host *host, struct text *kept)
{
    struct pollfd messages = {host->messages, POLLIN, 0};
    while (poll(&messages, 1, 0) > 0 && read_more(host->messages, kept, stderr))
        continue;
}

static bool cut_end(struct text *text, const char *end)
{
    size_t size = strlen(end);
    bool found = text->size >= size && memcmp(text->data + text->size - size, end, size) == 0;
    if (found)
        text_cut(text, text->size - size);
    return found;
}

/* True once the command has reached SSH_HOLD. False: it has ended. */
static bool await_login(const struct ssh_host *host, int file, struct text *output,
                        struct text *messages)
{
    struct pollfd files[] = {{file, POLLIN, 0}, {host->messages, POLLIN, 0}};
    bool open = true;
    while (open && !output->truncated && !cut_end(output, HOLDS)) {
        if (poll(files, COUNT_OF(files), -1) <= 0)
            continue;
        if (files[1].revents != 0 && !read_more(host->messages, messages, stderr))
            files[1].fd = -1;
        open = files[0].revents == 0 || read_more(file, output, NULL);
    }
    relay(host, messages);
    return open;
}

static const char *last_line(struct apply *apply, const struct text *text)
{
    struct bytes last = bytes_text("");
    for (struct bytes rest = bytes_text(text->data); rest.size > 0;) {
        struct bytes line = bytes_cut(&rest, '\n');
        line = bytes_cut(&line, '\r');
        last = line.size > 0 ? line : last;
    }
    return arena_string(&apply->arena, last);
}

static int end_master(struct ssh_host *host)
{
    close(host->hold);
    int status = finish(host->master);
    close(host->messages);
    if (host->folder != NULL) {
        (void)unlink(host->socket);
        (void)rmdir(host->folder);
    }
    host->master = 0;
    return status;
}

/* NULL: there is no folder for the socket. */
static const char *create_socket_option(struct apply *apply, struct ssh_host *host)
{
    char folder[] = "/tmp/synod-ssh-XXXXXX"; /* TMPDIR can be too long for a socket */
    if (mkdtemp(folder) == NULL)
        return NULL;
    host->folder = arena_print(&apply->arena, "%s", folder);
    host->socket = arena_print(&apply->arena, "%s/socket", folder);
    return arena_print(&apply->arena, "ControlPath=%s", host->socket);
}

/* `path` is the option for this run's socket, or NULL. */
static int start_master(struct apply *apply, struct ssh_host *host, const char *path,
                        const char *line, struct text *printed)
{
    const char *const as_master[] = {
        "-T", "-o",       path, "-o", "ControlMaster=yes", "-o", "ControlPersist=no",
        "--", host->name, line, NULL};
    const char *const as_client[] = {"-T", "--", host->name, line, NULL};
    char buffer[OUTPUT_MAX];
    struct text messages = text_of(buffer, sizeof buffer);
    int input[2];
    int output[2];
    int errors[2];
    open_pipe(input);
    open_pipe(output);
    open_pipe(errors);
    host->master = start_for(apply, host, "ssh", path != NULL ? as_master : as_client,
                             (const int[]){input[0], output[1], errors[1]});
    host->hold = input[1];
    host->messages = errors[0];
    close(input[0]);
    close(output[1]);
    close(errors[1]);
    bool logged_in = await_login(host, output[0], printed, &messages);
    close(output[0]);
    if (logged_in && path != NULL) {
        host->options[host->options_count++] = path;
        host->options[host->options_count++] = "ControlMaster=no";
    }
    if (logged_in)
        return 0;
    host->reason = last_line(apply, &messages);
    int status = end_master(host);
    return status == SSH_FAILED || status < 0 ? status : 0;
}

int ssh_hold(struct apply *apply, const char *name, const char *line, struct text *output)
{
    const char *const check[] = {"ssh", "-O", "check", "--", name, NULL};
    struct ssh_host *host = host_of(apply, name);
    if (host->connected || host->failed)
        return host->connected ? 0 : SSH_FAILED;
    /* The operator may have logged in beforehand. */
    bool shared = host->may_have_master &&
                  finish(start(apply, check, (const int[]){NOTHING, NOTHING, NOTHING})) == 0;
    int status =
        start_master(apply, host, shared ? NULL : create_socket_option(apply, host), line, output);
    host->connected = status == 0;
    host->failed = status == SSH_FAILED;
    return status;
}

int ssh_connect(struct apply *apply, const char *host)
{
    char buffer[OUTPUT_MAX];
    struct text ignored = text_of(buffer, sizeof buffer);
    return ssh_hold(apply, host, "sh -c '" SSH_HOLD "'", &ignored);
}

bool ssh_holds(struct apply *apply, const char *name)
{
    const struct ssh_host *host = host_of(apply, name);
    struct pollfd reader = {host->hold, 0, 0};
    return host->master != 0 && poll(&reader, 1, 0) == 0;
}

const char *ssh_reason(struct apply *apply, const char *host)
{
    return host_of(apply, host)->reason;
}

bool ssh_host_answered(struct apply *apply, const char *name)
{
    static const char *const answers[] = {"Connection refused",    "Permission denied",
                                          "Host key verification", "authentication failures",
                                          "Disconnected from",     "Unable to negotiate",
                                          "Connection closed by",  "Connection reset by"};
    const struct ssh_host *host = host_of(apply, name);
    bool answered = host->connected;
    for (size_t i = 0; i < COUNT_OF(answers); i++)
        answered |= strstr(host->reason, answers[i]) != NULL;
    return answered &&
           (host->connected || strstr(host->reason, "UNKNOWN") == NULL); /* a jump host */
}

void ssh_close(struct apply *apply)
{
    for (struct ssh_host *host = apply->ssh_hosts; host != NULL; host = host->next) {
        if (host->master == 0)
            continue;
        /* A host that has gone silent would not confirm the end of the command. */
        (void)kill(host->master, SIGTERM);
        (void)end_master(host);
    }
}

/* --- Commands --------------------------------------------------------------------------------- */

static int run(struct apply *apply, const char *name, const char *program, const char *const *words,
               int output)
{
    char ignored[4];
    struct text messages = text_of(ignored, sizeof ignored);
    const struct ssh_host *host = host_of(apply, name);
    int input = isatty(STDIN_FILENO) ? INHERIT : NOTHING; /* ssh would consume a piped script */
    int status =
        finish(start_for(apply, host, program, words, (const int[]){input, output, INHERIT}));
    if (host->master != 0)
        relay(host, &messages);
    return status;
}

int ssh_run(struct apply *apply, const char *host, bool terminal, const char *line)
{
    const char *mode = terminal && isatty(STDIN_FILENO) ? "-t" : "-T";
    return run(apply, host, "ssh", (const char *const[]){mode, "--", host, line, NULL},
               apply->json ? STDERR_FILENO : INHERIT);
}

/* scp would take "a:b" for a host and a path. Its standard output has only the progress meter. */
int ssh_copy(struct apply *apply, const char *path, const char *host, const char *target)
{
    const char *source = arena_print(&apply->arena, "%s%s", path[0] == '/' ? "" : "./", path);
    const char *to =
        arena_print(&apply->arena, strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s", host, target);
    return run(apply, host, "scp", (const char *const[]){"-r", "--", source, to, NULL}, NOTHING);
}
