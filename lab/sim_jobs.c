/* The simulator's worker processes (sim_jobs.h). Worker w of n runs the tasks w, w + n, w + 2n and
 * so on. It publishes its current task in shared memory, so that the parent can attribute a crash
 * or hang, and sends each result through a pipe. */
#include "sim_jobs.h"

#include "world/file_sync.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define TICK_MS 200
#define NOTHING UINT64_MAX

/* A worker's current task. Written by the worker, read by the parent. */
struct progress {
    _Atomic uint64_t task;     /* NOTHING: none */
    _Atomic uint64_t since_ns; /* its CPU time when the task began */
};

struct report {
    uint64_t task;
    struct sim_result result;
};

struct worker {
    pid_t pid; /* 0: it has ended */
    int pipe;
    uint64_t next; /* its first task if it has to be restarted */
    bool killed;
    size_t received;
    struct report report;
};

struct pool {
    const struct sim_jobs *jobs;
    struct progress *progresses;
    struct worker *workers;
    uint32_t alive;
};

static uint64_t read_clock(clockid_t clock)
{
    struct timespec now = {0};
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

uint64_t sim_jobs_clock_ns(void)
{
    return read_clock(CLOCK_MONOTONIC);
}

/* The worker's CPU time. Hangs are measured in CPU time, so that a stalled machine does not look
 * like one. */
static uint64_t worker_cpu_ns(const struct worker *worker)
{
    clockid_t clock;
    return clock_getcpuclockid(worker->pid, &clock) == 0 ? read_clock(clock) : 0;
}

static void work(const struct sim_jobs *jobs, struct progress *progress, uint64_t first, int pipe)
{
    static struct report report;
    for (uint64_t i = first; i < jobs->tasks; i += jobs->workers) {
        struct sim_options options;
        if (jobs->deadline_ns != 0 && sim_jobs_clock_ns() >= jobs->deadline_ns)
            break;
        progress->since_ns = read_clock(CLOCK_PROCESS_CPUTIME_ID);
        progress->task = i;
        jobs->task(jobs->owner, i, &options);
        sim_run(&options, &report.result);
        report.task = i;
        if (!write_fully(pipe, bytes_of(&report, sizeof report)))
            break;
        progress->task = NOTHING;
        if (jobs->tasks - i <= jobs->workers)
            break;
    }
    /* Use _exit, so that the parent's buffers and exit handlers are not processed twice. */
    _exit(0);
}

static bool worker_start(struct pool *pool, uint32_t w)
{
    int ends[2];
    struct worker *worker = &pool->workers[w];
    if (pipe(ends) != 0)
        return false;
    fflush(NULL);
    pid_t parent = getpid();
    pid_t pid = fork();
    if (pid < 0) {
        close(ends[0]);
        close(ends[1]);
        return false;
    }
    if (pid == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() != parent)
            _exit(1);
        close(ends[0]);
        work(pool->jobs, &pool->progresses[w], worker->next, ends[1]);
    }
    close(ends[1]);
    worker->pid = pid;
    worker->pipe = ends[0];
    worker->received = 0;
    worker->killed = false;
    pool->alive++;
    return true;
}

static void report_death(struct pool *pool, uint32_t w, int status)
{
    struct worker *worker = &pool->workers[w];
    uint64_t task = pool->progresses[w].task;
    struct sim_result result = {.failed = true};
    snprintf(result.oracle, sizeof result.oracle, "%s", worker->killed ? "hang" : "crash");
    if (worker->killed)
        snprintf(result.violation, sizeof result.violation, "timed out after %llu s",
                 (unsigned long long)(pool->jobs->hang_ns / 1000000000));
    else if (WIFSIGNALED(status))
        snprintf(result.violation, sizeof result.violation,
                 "the process was killed by signal %d (%s)", WTERMSIG(status),
                 strsignal(WTERMSIG(status)));
    else
        snprintf(result.violation, sizeof result.violation, "the process exited with status %d",
                 WEXITSTATUS(status));
    pool->progresses[w].task = NOTHING;
    pool->jobs->done(pool->jobs->owner, task, &result);
    worker->next = task + pool->jobs->workers;
    if (worker->next < pool->jobs->tasks && task < UINT64_MAX - pool->jobs->workers)
        worker_start(pool, w);
}

/* End of file on the pipe means that the worker has exited. */
static void worker_ended(struct pool *pool, uint32_t w)
{
    struct worker *worker = &pool->workers[w];
    int status = 0;
    close(worker->pipe);
    waitpid(worker->pid, &status, 0);
    worker->pid = 0;
    pool->alive--;
    if (pool->progresses[w].task != NOTHING)
        report_death(pool, w, status);
}

static void worker_read(struct pool *pool, uint32_t w)
{
    struct worker *worker = &pool->workers[w];
    char *at = (char *)&worker->report + worker->received;
    ssize_t size = read(worker->pipe, at, sizeof worker->report - worker->received);
    if (size < 0 && errno == EINTR)
        return;
    if (size <= 0) {
        worker_ended(pool, w);
        return;
    }
    worker->received += (size_t)size;
    if (worker->received < sizeof worker->report)
        return;
    worker->received = 0;
    pool->jobs->done(pool->jobs->owner, worker->report.task, &worker->report.result);
}

static void look_for_hangs(struct pool *pool)
{
    for (uint32_t w = 0; w < pool->jobs->workers; w++) {
        struct worker *worker = &pool->workers[w];
        const struct progress *progress = &pool->progresses[w];
        if (worker->pid == 0 || worker->killed || progress->task == NOTHING ||
            worker_cpu_ns(worker) < progress->since_ns + pool->jobs->hang_ns)
            continue;
        worker->killed = true;
        kill(worker->pid, SIGKILL);
    }
}

static void supervise(struct pool *pool)
{
    uint32_t count = pool->jobs->workers;
    struct pollfd *polls = calloc(count, sizeof *polls);
    uint64_t ticked = 0;
    while (pool->alive > 0 && polls != NULL) {
        for (uint32_t w = 0; w < count; w++) {
            bool runs = pool->workers[w].pid != 0;
            polls[w] = (struct pollfd){.fd = runs ? pool->workers[w].pipe : -1, .events = POLLIN};
        }
        poll(polls, count, TICK_MS);
        for (uint32_t w = 0; w < count; w++) {
            if (pool->workers[w].pid != 0 && polls[w].revents != 0)
                worker_read(pool, w);
        }
        look_for_hangs(pool);
        uint64_t now = sim_jobs_clock_ns();
        if (pool->jobs->tick != NULL && now - ticked > TICK_MS * UINT64_C(1000000)) {
            ticked = now;
            pool->jobs->tick(pool->jobs->owner);
        }
    }
    free(polls);
}

bool sim_jobs_run(const struct sim_jobs *jobs)
{
    struct pool pool = {.jobs = jobs};
    size_t progresses_size = jobs->workers * sizeof *pool.progresses;
    pool.progresses =
        mmap(NULL, progresses_size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    pool.workers = calloc(jobs->workers, sizeof *pool.workers);
    bool good = pool.progresses != MAP_FAILED && pool.workers != NULL;
    for (uint32_t w = 0; good && w < jobs->workers; w++) {
        pool.progresses[w].task = NOTHING;
        pool.workers[w].next = w;
        if (w < jobs->tasks)
            good = worker_start(&pool, w);
    }
    if (!good)
        fprintf(stderr, "synod sim: cannot start workers: %s\n", strerror(errno));
    supervise(&pool);
    free(pool.workers);
    if (pool.progresses != MAP_FAILED)
        munmap(pool.progresses, progresses_size);
    return good;
}
