/*
 * The thread behind a disk queue.
 *
 * Invariant: a job is in `waiting`, running on the thread, or in `finished`. The mutex is held only
 * to move it between these, never during I/O.
 */
#include "world/disk/disk.h"

#include <signal.h>

/* A job's deepest frame holds DISK_PARTS_MAX vectors, some kilobytes. */
#define DISK_STACK_SIZE ((size_t)256 * 1024)

void disk_queue_init(struct disk_worker *worker, const struct disk *disk, uv_async_t *wake_core)
{
    *worker = (struct disk_worker){.disk = disk, .wake_core = wake_core};
    list_init(&worker->waiting);
    list_init(&worker->finished);
    ensure(uv_mutex_init(&worker->mutex) == 0);
    ensure(uv_cond_init(&worker->submitted) == 0);
    ensure(uv_cond_init(&worker->done) == 0);
}

static void disk_queue_run(void *argument)
{
    struct disk_worker *worker = argument;
    struct disk_thread own = {0};
    uv_mutex_lock(&worker->mutex);
    while (!list_empty(&worker->waiting) || !worker->stopping) {
        uint64_t due_ns = disk_remnants_due(&own.remnants);
        uint64_t now_ns = due_ns != UINT64_MAX ? uv_hrtime() : 0;
        if (due_ns <= now_ns) { /* checked first, so that a busy queue cannot starve remnants */
            uv_mutex_unlock(&worker->mutex);
            disk_remnants_step(&own.remnants, now_ns);
            uv_mutex_lock(&worker->mutex);
        } else if (!list_empty(&worker->waiting)) {
            struct disk_job *job = container_of(worker->waiting.next, struct disk_job, link);
            list_remove(&job->link);
            uv_mutex_unlock(&worker->mutex);
            disk_do(worker->disk, &own, job);
            uv_mutex_lock(&worker->mutex);
            list_push(&worker->finished, &job->link);
            uv_cond_signal(&worker->done);
            /* A thread that is woken under the mutex would preempt this one, and block on it. */
            uv_mutex_unlock(&worker->mutex);
            uv_async_send(worker->wake_core);
            uv_mutex_lock(&worker->mutex);
        } else if (due_ns == UINT64_MAX) {
            uv_cond_wait(&worker->submitted, &worker->mutex);
        } else {
            (void)uv_cond_timedwait(&worker->submitted, &worker->mutex, due_ns - now_ns);
        }
    }
    uv_mutex_unlock(&worker->mutex);
    disk_thread_release(&own);
}

/* Signals belong to the core thread: disk threads inherit a mask that blocks them all. */
static int disk_queue_start(struct disk_worker *worker)
{
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    const uv_thread_options_t options = {UV_THREAD_HAS_STACK_SIZE, DISK_STACK_SIZE};
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int error = -uv_thread_create_ex(&worker->thread, &options, disk_queue_run, worker);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    worker->started = error == 0;
    return error;
}

void disk_queue_submit(struct disk_worker *worker, struct disk_job *job)
{
    int error = worker->started ? 0 : disk_queue_start(worker);
    worker->jobs_open++;
    uv_mutex_lock(&worker->mutex);
    if (error == 0) {
        list_push(&worker->waiting, &job->link);
    } else {
        job->error = error;
        job->status = STATUS_NO_MEMORY;
        list_push(&worker->finished, &job->link);
        uv_async_send(worker->wake_core);
    }
    uv_mutex_unlock(&worker->mutex);
    uv_cond_signal(&worker->submitted);
}

/* Takes the job off the list, if it is there. */
static bool disk_jobs_remove(struct list *jobs, const struct disk_job *wanted)
{
    list_each (at, jobs) {
        if (at == &wanted->link) {
            list_remove(at);
            return true;
        }
    }
    return false;
}

void disk_queue_await(struct disk_worker *worker, const struct disk_job *job)
{
    uv_mutex_lock(&worker->mutex);
    while (!disk_jobs_remove(&worker->finished, job))
        uv_cond_wait(&worker->done, &worker->mutex);
    uv_mutex_unlock(&worker->mutex);
    worker->jobs_open--;
}

void disk_queue_collect(struct disk_worker *worker)
{
    struct list finished;
    list_init(&finished);
    uv_mutex_lock(&worker->mutex);
    list_splice(&finished, &worker->finished);
    uv_mutex_unlock(&worker->mutex);
    list_each (at, &finished) {
        struct disk_job *job = container_of(at, struct disk_job, link);
        worker->jobs_open--;
        job->done(job);
    }
}

void disk_queue_release(struct disk_worker *worker)
{
    ensure(worker->jobs_open == 0);
    uv_mutex_lock(&worker->mutex);
    worker->stopping = true;
    uv_cond_signal(&worker->submitted);
    uv_mutex_unlock(&worker->mutex);
    if (worker->started)
        uv_thread_join(&worker->thread);
    uv_cond_destroy(&worker->submitted);
    uv_cond_destroy(&worker->done);
    uv_mutex_destroy(&worker->mutex);
}
