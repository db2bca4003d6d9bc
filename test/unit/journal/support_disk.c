/* A process and its disk; see support_disk.h.
 *
 * Invariant: each job is done in two halves, and anything may happen between them. */
#include "support_disk.h"

#include "base/status.h"

#include <errno.h>
#include <string.h>

static struct fake_disk *disk_of(struct world *world)
{
    return container_of(world, struct fake_disk, world);
}

/* --- Faults ---------------------------------------------------------------------------------- */

static bool strikes(const struct fake_disk *disk, uint32_t *countdown)
{
    if (*countdown == 0)
        return false;
    if (*countdown > 1) {
        --*countdown;
        return false;
    }
    if (!disk->sticky)
        *countdown = 0;
    return true;
}

/* A file that there was no room for is there, and too short. */
static void create_half(struct fake_disk *disk, struct disk_job *job)
{
    struct disk_job half = *job;
    half.size /= 2;
    if (disk_perform(&disk->files, DISK_QUEUE_LOG, &half) != STATUS_OK)
        return;
    half.op = DISK_CLOSE;
    disk_perform(&disk->files, DISK_QUEUE_LOG, &half);
}

static enum status fail(struct fake_disk *disk, struct disk_job *job)
{
    job->error = disk->fail_status == STATUS_NO_SPACE ? ENOSPC : EIO;
    job->status = disk->fail_status;
    return job->status;
}

/* --- Jobs ------------------------------------------------------------------------------------ */

static void tell(struct fake_disk *disk, enum fake_stage stage, const struct disk_job *job)
{
    if (disk->on_stage != NULL)
        disk->on_stage(disk->owner, stage, job);
}

static enum status first_half(struct fake_disk *disk, struct disk_job *job)
{
    bool fails = (job->op == DISK_WRITE && strikes(disk, &disk->fail_write)) ||
                 (job->op == DISK_CREATE && strikes(disk, &disk->fail_create));
    job->took_ns = 50000 + prng_below(&disk->prng, 1000000);
    if (fails && job->op == DISK_CREATE) {
        create_half(disk, job);
        return fail(disk, job);
    }
    disk->files.faults.error = fails ? 1000000 : 0;
    job->status = disk_begin(&disk->files, job);
    disk->files.faults.error = 0;
    if (job->status == STATUS_OK)
        tell(disk, FAKE_BEGUN, job);
    return fails ? fail(disk, job) : job->status;
}

static enum status second_half(struct fake_disk *disk, enum disk_queue queue, struct disk_job *job)
{
    bool syncs = job->op == DISK_SYNC || (job->op == DISK_WRITE && job->sync);
    bool fails = (syncs && strikes(disk, &disk->fail_sync)) ||
                 (job->op == DISK_SYNC_DIRECTORY && strikes(disk, &disk->fail_directory_sync));
    disk->files.faults.error = fails ? 1000000 : 0;
    job->status = disk_finish(&disk->files, queue, job);
    disk->files.faults.error = 0;
    if (fails)
        return fail(disk, job);
    tell(disk, FAKE_SYNCED, job);
    return job->status;
}

static enum status run(struct world *world, struct disk_job *job)
{
    struct fake_disk *disk = disk_of(world);
    disk->steps++;
    job->status = STATUS_IO;
    if (disk->dead)
        return job->status;
    disk->dead = disk->die > 0 && --disk->die == 0;
    job->status = first_half(disk, job);
    if (job->status == STATUS_OK && !disk->dead)
        job->status = second_half(disk, DISK_QUEUE_LOG, job);
    if (disk->dead)
        job->status = STATUS_IO;
    return job->status;
}

static void submit(struct world *world, enum disk_queue queue, struct disk_job *job)
{
    list_push(&disk_of(world)->queues[queue].waiting, &job->link);
}

static void advance(struct fake_disk *disk, enum disk_queue queue)
{
    struct fake_queue *q = &disk->queues[queue];
    struct disk_job *job = container_of(q->waiting.next, struct disk_job, link);
    if (!q->half) {
        q->half = first_half(disk, job) == STATUS_OK;
        if (q->half)
            return;
    } else {
        q->half = false;
        second_half(disk, queue, job);
    }
    list_move(&q->finished, &job->link);
}

static void report(struct fake_disk *disk, struct fake_queue *q)
{
    struct disk_job *job = container_of(q->finished.next, struct disk_job, link);
    list_remove(&job->link);
    job->done(job);
    tell(disk, FAKE_REPORTED, NULL); /* the job may be gone */
}

bool fake_step(struct fake_disk *disk)
{
    uint64_t start = prng_below(&disk->prng, 4);
    for (uint64_t i = 0; i < 4; i++) {
        uint64_t choice = (start + i) % 4;
        enum disk_queue queue = (enum disk_queue)(choice / 2);
        struct fake_queue *q = &disk->queues[queue];
        bool held = disk->hold_log && queue == DISK_QUEUE_LOG;
        if (choice % 2 == 0 && !list_empty(&q->waiting) && !held) {
            disk->steps++;
            advance(disk, queue);
            return true;
        }
        if (choice % 2 == 1 && !list_empty(&q->finished)) {
            report(disk, q);
            return true;
        }
    }
    return false;
}

void fake_drain(struct fake_disk *disk)
{
    while (fake_step(disk))
        ;
}

/* --- Life and death -------------------------------------------------------------------------- */

static void process_begin(struct fake_disk *disk)
{
    for (uint32_t i = 0; i < DISK_QUEUES; i++) {
        disk->queues[i] = (struct fake_queue){0};
        list_init(&disk->queues[i].waiting);
        list_init(&disk->queues[i].finished);
    }
    disk->die = 0;
    disk->dead = false;
}

void fake_kill(struct fake_disk *disk)
{
    disk_close_all(&disk->files);
    pool_release(&disk->process);
    process_begin(disk);
}

void fake_crash(struct fake_disk *disk)
{
    fake_kill(disk);
    disk_power_cut(&disk->files);
}

static uint64_t now(struct world *world)
{
    return disk_of(world)->steps;
}

static uint64_t draw(struct world *world)
{
    return prng_next(&disk_of(world)->prng);
}

static void ignore(struct world *world, enum log_level level, const char *message,
                   const char *fields)
{
    (void)world;
    (void)level;
    (void)message;
    (void)fields;
}

static bool never(void *owner)
{
    (void)owner;
    return false;
}

void fake_init(struct fake_disk *disk, uint64_t seed)
{
    static const struct world_ops ops = {
        .now = now,
        .wall_ms = now,
        .random = draw,
        .disk_run = run,
        .disk_submit = submit,
        .log = ignore,
    };
    memset(disk, 0, sizeof *disk);
    disk->world = (struct world){.ops = &ops, .mem = &disk->process.mem};
    disk->prng = prng_seed(seed);
    pool_init(&disk->process);
    pool_init(&disk->media);
    disk_init(&disk->files, &disk->media.mem, &disk->prng);
    disk->files.faults.keep = 500000;
    disk->files.may_damage = never;
    disk->fail_status = STATUS_IO;
    process_begin(disk);
}

void fake_release(struct fake_disk *disk)
{
    pool_release(&disk->process);
    pool_release(&disk->media);
}

/* --- Files ----------------------------------------------------------------------------------- */

int64_t fake_size(const struct fake_disk *disk, const char *name)
{
    const struct disk_file *file = disk_find(&disk->files, name);
    return file == NULL ? -1 : (int64_t)file->size;
}

uint8_t *fake_at(struct fake_disk *disk, const char *name, uint64_t offset)
{
    struct disk_file *file = disk_find(&disk->files, name);
    ensure(file != NULL);
    return file_byte(&disk->files, file, offset);
}

void fake_get(struct fake_disk *disk, const char *name, void *data, uint64_t size)
{
    for (uint64_t at = 0; at < size; at += DISK_PAGE)
        memcpy((uint8_t *)data + at, fake_at(disk, name, at),
               size - at < DISK_PAGE ? size - at : DISK_PAGE);
}

void fake_put(struct fake_disk *disk, const char *name, const void *data, uint64_t size)
{
    struct disk_file *file = disk_put(&disk->files, name, size);
    for (uint64_t at = 0; at < size; at += DISK_PAGE)
        memcpy(file_byte(&disk->files, file, at), (const uint8_t *)data + at,
               size - at < DISK_PAGE ? size - at : DISK_PAGE);
}

void fake_copy(struct fake_disk *to, const struct fake_disk *from, uint64_t seed)
{
    fake_init(to, seed);
    disk_copy(&to->files, &from->files);
}
