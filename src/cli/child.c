/* Runs a child command under a guard process, which kills it if this process dies or the time limit
 * passes. The guard is needed because the kernel notifies only a direct child of its parent's
 * death. It leads the command's session, and adopts its orphans, so it also finds the descendants
 * that have left the session. This process sends its signals through the guard. The guard
 * exits only after the processes that it has to kill have ended. */
#include "cli/child.h"

#include "cli/descendants.h"
#include "cli/process_list.h"
#include "terminal/terminal.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#define LIMIT_STEP_MS 2  /* smaller changes may come from rounding */
#define CLOSED_MAX 65536 /* descriptors that are closed one by one, before Linux 5.9 */
static constexpr int64_t PAUSE_MS_MAX = 500; /* between two sweeps; it doubles from 1 ms */
static constexpr int64_t REPORT_MS = 2000;   /* after which a surviving process is reported */
/* Requests to the guard. */
#define SIGNAL_LIMIT SIGRTMIN /* carries the milliseconds */
#define SIGNAL_KILL (SIGRTMIN + 1)

struct launch {
    char *const *argv;
    const char *const *variables;
    const struct bytes *input;
    int alarm_ms;
    pid_t parent;
    int report; /* a pipe: closed when the command runs, or it carries an errno */
};

struct guard {
    pid_t parent;
    pid_t command;  /* 0 once it has ended */
    int status;     /* of the command */
    bool signalled; /* a signal was forwarded, so its end is no normal exit */
    bool kills;     /* the command must not run any longer */
};

[[noreturn]] static void report_failure(const struct launch *launch)
{
    int error = errno;
    _exit(write(launch->report, &error, sizeof error) > 0 ? 126 : 127);
}

/* A file in memory, so that no pipe has to be fed. */
static bool redirect_input(struct bytes input)
{
    int fd = memfd_create("input", MFD_CLOEXEC);
    return fd >= 0 && pwrite(fd, input.data, input.size, 0) == (ssize_t)input.size &&
           dup2(fd, STDIN_FILENO) >= 0;
}

[[noreturn]] static void become_command(const struct launch *launch)
{
    sigset_t none;
    for (int number = 1; number < NSIG; number++)
        (void)signal(number, SIG_DFL);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    for (const char *const *at = launch->variables; at[0] != NULL; at += 2)
        setenv(at[0], at[1], 1);
    if (launch->input == NULL || redirect_input(*launch->input))
        execvp(launch->argv[0], launch->argv);
    report_failure(launch);
}

static int code_of(int status)
{
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

static int64_t now_ms(void)
{
    return (int64_t)(uv_hrtime() / 1000000);
}

static int alarm_of(int64_t ms)
{
    return ms > INT32_MAX ? 0 : ms < 1 ? 1 : (int)ms; /* 0: none */
}

static void alarm_set(long ms)
{
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {ms / 1000, ms % 1000 * 1000}}, NULL);
}

static void guard_forward(struct guard *guard, int number)
{
    guard->signalled = true;
    descendants_signal_session(getpid(), number);
    kill(0, number);
    if (guard->command != 0 && getsid(guard->command) != getpid()) /* as in `-- setsid PROGRAM` */
        kill(guard->command, number);
}

static void guard_handle(struct guard *guard, const siginfo_t *info)
{
    int number = info->si_signo;
    bool from_parent = info->si_pid == guard->parent;
    if (number == SIGNAL_KILL || (number == SIGALRM && info->si_code == SI_KERNEL))
        guard->kills = true;
    else if (from_parent && number == SIGNAL_LIMIT)
        alarm_set(info->si_value.sival_int);
    else if (from_parent && number != SIGCONT)
        guard_forward(guard, number);
}

/* Waits for a signal, and handles all that are pending. */
static void guard_step(struct guard *guard, const sigset_t *all)
{
    siginfo_t info;
    int status;
    for (int number = sigwaitinfo(all, &info); number > 0 && !guard->kills;
         number = sigtimedwait(all, &info, &(struct timespec){0}))
        guard_handle(guard, &info);
    guard->kills |= getppid() != guard->parent;
    for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG)) > 0;) {
        if (ended == guard->command) {
            guard->command = 0;
            guard->status = status;
        }
    }
}

/* Returns early when a child ends. It discards other signals, because all that they could reach has
 * been killed. */
static void guard_pause(const sigset_t *all, int64_t ms)
{
    int64_t until_ms = now_ms() + ms;
    for (int64_t left = ms; left > 0; left = until_ms - now_ms()) {
        const struct timespec limit = {left / 1000, left % 1000 * 1000000};
        if (sigtimedwait(all, nullptr, &limit) == SIGCHLD)
            return;
    }
}

static void report_survivor(pid_t survivor)
{
    char which[32] = "a process";
    if (survivor != 0)
        snprintf(which, sizeof which, "process %d", (int)survivor);
    dprintf(STDERR_FILENO,
            "synod: waiting for %s of the command, which cannot be killed; to stop it sooner, kill "
            "it as its owner or as root\n",
            which);
}

/* There is no time limit, because the parent releases the lock or the job when the guard exits. */
static void guard_end_descendants(bool spares_daemons, const sigset_t *all)
{
    struct sweep sweep = {.spares_daemons = spares_daemons};
    int64_t report_ms = now_ms() + REPORT_MS;
    int64_t pause_ms = 1;
    while (!descendants_sweep(&sweep)) {
        if (now_ms() >= report_ms) {
            report_survivor(sweep.survivor);
            report_ms = INT64_MAX;
        }
        guard_pause(all, pause_ms);
        pause_ms = 2 * pause_ms < PAUSE_MS_MAX ? 2 * pause_ms : PAUSE_MS_MAX;
    }
}

[[noreturn]] static void guard_run(struct guard *guard, const sigset_t *all)
{
    guard->kills = getppid() != guard->parent;
    while (guard->command != 0 && !guard->kills)
        guard_step(guard, all);
    if (guard->command != 0) /* first, or a script would go on when its child dies */
        kill(guard->command, SIGKILL);
    bool exited_by_itself = !guard->kills && !guard->signalled && WIFEXITED(guard->status);
    guard_end_descendants(exited_by_itself, all);
    _exit(guard->kills ? 128 + SIGKILL : code_of(guard->status));
}

/* Keeps only standard error. If that was closed at the start, its number may belong to one of our
 * own descriptors, which all have FD_CLOEXEC. musl has no closefrom. */
static void close_inherited(void)
{
    close(STDIN_FILENO);
    close(STDOUT_FILENO);
    if (fcntl(STDERR_FILENO, F_GETFD) != 0)
        close(STDERR_FILENO);
#ifdef SYS_close_range
    if (syscall(SYS_close_range, STDERR_FILENO + 1U, ~0U, 0U) == 0)
        return;
#endif
    for (int fd = STDERR_FILENO + 1; fd < CLOSED_MAX; fd++)
        close(fd);
}

/* All signals are blocked: those for the group are meant for the command. The parent's death sends
 * SIGCONT, because that also wakes a stopped guard. */
[[noreturn]] static void become_guard(const struct launch *launch, const sigset_t *all)
{
    alarm_set(launch->alarm_ms); /* which the command does not inherit */
    (void)signal(SIGCHLD, SIG_DFL);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1UL); /* an emulator may lack it */
    process_list_rename("guard"); /* so that killing synod by name or pattern spares the guard */
    pid_t command = setsid() < 0 || prctl(PR_SET_PDEATHSIG, SIGCONT) != 0 ? -1 : fork();
    if (command < 0)
        report_failure(launch);
    if (command == 0)
        become_command(launch);
    close_inherited();
    guard_run(&(struct guard){.parent = launch->parent, .command = command}, all);
}

/* Returns an errno. */
static int spawn(struct child *child, struct launch *launch)
{
    sigset_t all;
    sigset_t before;
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0)
        return errno;
    launch->report = ends[1];
    struct sigaction inherited;
    if (sigaction(SIGCHLD, NULL, &inherited) == 0 && inherited.sa_handler == SIG_IGN)
        (void)signal(SIGCHLD, SIG_DFL); /* or the kernel throws the exit code away */
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    pid_t guard = fork();
    if (guard == 0)
        become_guard(launch, &all);
    int error = guard < 0 ? errno : 0;
    close(ends[1]);
    if (read(ends[0], &error, sizeof error) > 0)
        waitpid(guard, NULL, 0);
    close(ends[0]);
    sigprocmask(SIG_SETMASK, &before, NULL);
    child->group = error == 0 ? guard : 0;
    return error;
}

bool child_start(struct child *child, char *const *argv, const char *const *variables,
                 const struct bytes *input, int64_t ms)
{
    *child = (struct child){.limit_ms = now_ms() + ms};
    (void)fflush(NULL); /* our output precedes the command's */
    int error = spawn(child, &(struct launch){argv, variables, input,
                                              alarm_of(child->limit_ms - now_ms()), getpid(), -1});
    if (error == 0)
        return true;
    print_safely(stderr, "synod: cannot run %s: %s\n", argv[0], strerror(error));
    child->code = error == ENOENT ? 127 : 126;
    return false;
}

bool child_running(struct child *child)
{
    siginfo_t ended = {0};
    int status = 0;
    if (child->group == 0)
        return false;
    /* Until the guard is reaped, no other group can get its number. */
    if (waitid(P_PID, (id_t)child->group, &ended, WEXITED | WNOHANG | WNOWAIT) == 0 &&
        ended.si_pid == 0)
        return true;
    kill(-child->group, SIGKILL); /* the guard may have been killed before its work was done */
    if (descendants_kill_session(child->group) != 0)
        return true;
    waitpid(child->group, &status, 0);
    *child = (struct child){.code = code_of(status)};
    return false;
}

void child_signal(const struct child *child, int number)
{
    if (child->group == 0)
        return;
    kill(child->group, number == SIGKILL ? SIGNAL_KILL : number);
    kill(child->group, SIGCONT);
}

void child_limit(struct child *child, int64_t ms)
{
    int64_t limit_ms = now_ms() + ms;
    if (child->group == 0 || limit_ms <= child->limit_ms + LIMIT_STEP_MS)
        return;
    child->limit_ms = limit_ms;
    (void)sigqueue(child->group, SIGNAL_LIMIT, (union sigval){.sival_int = alarm_of(ms)});
}
