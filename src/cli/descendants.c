/* Scans all of /proc, because not every kernel has the files that list a process's children. */
#include "cli/descendants.h"

#include "base/base.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static constexpr pid_t PID_LIMIT = 4 * 1024 * 1024; /* the highest that Linux allows */
static constexpr pid_t PROBES_PER_CHECK = 1024;
/* Fields of /proc/PID/stat, numbered as in proc(5). */
#define FIELD_STATE 3
#define FIELD_PARENT 4
#define FIELD_THREADS 20
#define FIELD_START 22

struct process {
    pid_t pid;
    pid_t parent;
    uint64_t started; /* in clock ticks */
    bool ended;       /* a zombie without running threads */
};

struct processes {
    struct process *of; /* sorted by parent */
    size_t count;
};

/* NULL if /proc is missing, or has the numbers of another PID namespace. */
static DIR *processes_open(void)
{
    char self[24] = "";
    if (readlink("/proc/self", self, sizeof self - 1) <= 0 || strtol(self, NULL, 10) != getpid())
        return NULL;
    return opendir("/proc");
}

/* At the end, closes the directory and returns 0. */
static pid_t processes_next(DIR *all)
{
    if (all == NULL)
        return 0;
    for (struct dirent *at; (at = readdir(all)) != NULL;) {
        pid_t pid = (pid_t)strtol(at->d_name, NULL, 10);
        if (pid > 0)
            return pid;
    }
    closedir(all);
    return 0;
}

static bool process_read(pid_t pid, struct process *ret_process)
{
    char path[40];
    char line[1024] = "";
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0)
        return false;
    ssize_t size = read(file, line, sizeof line - 1);
    close(file);
    const char *at = size > 0 ? strrchr(line, ')') : NULL; /* the name may contain anything */
    *ret_process = (struct process){.pid = pid};
    for (int field = FIELD_STATE; at != NULL && field <= FIELD_START; field++) {
        at = strchr(at + 1, ' ');
        if (at != NULL && field == FIELD_STATE)
            ret_process->ended = at[1] == 'Z';
        if (at != NULL && field == FIELD_THREADS && strtol(at, NULL, 10) > 1)
            ret_process->ended = false;
        if (at != NULL && field == FIELD_PARENT)
            ret_process->parent = (pid_t)strtol(at, NULL, 10);
        if (at != NULL && field == FIELD_START)
            ret_process->started = strtoull(at, NULL, 10);
    }
    return at != NULL;
}

static int compare_parents(const void *a, const void *b)
{
    return ((const struct process *)a)->parent - ((const struct process *)b)->parent;
}

/* The other processes that are not older than `own`. It reads each once, and leaves out those for
 * which there is no memory. */
static struct processes processes_since(const struct process *own)
{
    struct processes young = {0};
    struct process process;
    size_t capacity = 0;
    DIR *all = processes_open();
    for (pid_t pid; (pid = processes_next(all)) != 0;) {
        if (pid == own->pid || !process_read(pid, &process) || process.started < own->started)
            continue;
        if (young.count == capacity) {
            struct process *larger = realloc(young.of, (2 * capacity + 64) * sizeof process);
            if (larger == NULL)
                continue;
            young.of = larger;
            capacity = 2 * capacity + 64;
        }
        young.of[young.count++] = process;
    }
    if (young.count > 0)
        qsort(young.of, young.count, sizeof process, compare_parents);
    return young;
}

/* The index at which the children of `parent` begin, if it has any. */
static size_t first_child(const struct processes *processes, pid_t parent)
{
    size_t low = 0;
    for (size_t high = processes->count; low < high;) {
        size_t middle = (low + high) / 2;
        if (processes->of[middle].parent < parent)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Takes its whole group along, which no concurrent fork escapes, unless that is the spared one. */
static void kill_with_group(pid_t pid, pid_t spared_group)
{
    pid_t group = getpgid(pid);
    kill(group > 1 && group != spared_group ? -group : pid, SIGKILL);
}

/* timeout(1), and shells with job control, make process groups of their own in the session. */
void descendants_signal_session(pid_t session, int number)
{
    DIR *all = processes_open();
    for (pid_t pid; (pid = processes_next(all)) != 0;) {
        if (getsid(pid) == session && getpgid(pid) != session)
            kill(pid, number);
    }
}

/* A zombie does not count, because its parent may be a daemon that never reaps it. */
pid_t descendants_kill_session(pid_t session)
{
    struct process process;
    pid_t survivor = 0;
    DIR *all = processes_open();
    for (pid_t pid; (pid = processes_next(all)) != 0;) {
        if (pid == session || getsid(pid) != session)
            continue;
        kill_with_group(pid, session);
        if (survivor == 0 && process_read(pid, &process) && !process.ended)
            survivor = pid;
    }
    return survivor;
}

/* Kills parents before their children. Returns the first, or 0: /proc may hide a child. */
static pid_t kill_visible(const struct process *own)
{
    struct processes young = processes_since(own);
    pid_t *found = calloc(young.count + 1, sizeof *found);
    size_t count = 0;
    if (found != NULL)
        found[count++] = own->pid;
    for (size_t next = 0; next < count; next++) {
        for (size_t i = first_child(&young, found[next]);
             i < young.count && young.of[i].parent == found[next] && count <= young.count; i++) {
            found[count++] = young.of[i].pid;
            kill_with_group(young.of[i].pid, own->pid);
        }
    }
    pid_t first = count > 1 ? found[1] : 0;
    free(found);
    free(young.of);
    return first;
}

static bool has_child(idtype_t type, pid_t id)
{
    siginfo_t ignored;
    return waitid(type, (id_t)id, &ignored, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0;
}

/* Reaps, and returns whether a child is left that must end. This needs no /proc. */
static bool awaits_child(const struct sweep *sweep)
{
    while (waitpid(-1, nullptr, WNOHANG | __WALL) > 0)
        continue;
    return sweep->spares_daemons ? has_child(P_PGID, getpid()) : has_child(P_ALL, 0);
}

/* /proc may be missing, or hide setuid programs (hidepid). This tries every process ID, beginning
 * with those that were assigned after ours. Returns whether it has killed a process. */
static bool kill_hidden(const struct sweep *sweep)
{
    pid_t own = getpid();
    bool killed = false;
    for (pid_t step = 1; step < PID_LIMIT; step++) {
        if (step % PROBES_PER_CHECK == 0 && !awaits_child(sweep))
            break;
        pid_t pid = (own + step) % PID_LIMIT;
        pid_t session = pid > 0 ? getsid(pid) : -1;
        if (session < 0)
            continue;
        if (session == own || (!sweep->spares_daemons && has_child(P_PID, pid)))
            killed |= kill(pid, SIGKILL) == 0;
    }
    return killed;
}

/* A scan can miss a process whose parent exits meanwhile. Only the lack of children proves that no
 * descendant is left. */
bool descendants_sweep(struct sweep *sweep)
{
    struct process own;
    sweep->survivor = descendants_kill_session(getpid());
    if (!sweep->spares_daemons && awaits_child(sweep) && process_read(getpid(), &own))
        sweep->survivor = kill_visible(&own);
    bool awaits = awaits_child(sweep);
    if (awaits && sweep->survivor == 0 && !sweep->probe_is_futile)
        sweep->probe_is_futile = !kill_hidden(sweep);
    return !awaits && sweep->survivor == 0;
}
