/* Reads small files whole, and replaces them atomically: write NAME.tmp, sync, rename. One
 * sequence of disk jobs serves both the blocking and the background write. */
#include "replica/small_file.h"

static enum status run(struct world *world, struct disk_job *job, enum disk_op op)
{
    job->op = op;
    return world->ops->disk_run(world, job);
}

static void name_set(char name[DISK_NAME_MAX], const char *base, const char *suffix)
{
    struct text text = text_of(name, DISK_NAME_MAX);
    text_print(&text, "%s%s", base, suffix);
}

enum status small_file_read(struct world *world, const char *name, uint8_t *into, size_t capacity,
                            struct bytes *ret_contents, struct file_origin *ret_origin)
{
    struct disk_job job = {0};
    name_set(job.name, name, "");
    enum status status = run(world, &job, DISK_OPEN);
    if (status != STATUS_OK)
        return status;
    if (ret_origin != NULL)
        *ret_origin = job.origin;
    job.size = capacity;
    job.into = into;
    status = run(world, &job, DISK_READ);
    *ret_contents = bytes_of(into, (size_t)job.moved);
    run(world, &job, DISK_CLOSE);
    return status;
}

struct writing {
    struct disk_job job;
    uint32_t steps; /* started so far */
    enum status status;
    struct small_file file; /* its contents are `copy` */
    struct world *world;
    struct mem *mem;
    void (*done)(void *owner, enum status status);
    void *owner;
    uint8_t copy[];
};

static struct writing *writing_new(struct world *world, struct mem *mem,
                                   const struct small_file *file)
{
    struct writing *writing = mem_zero(mem, sizeof *writing + file->contents.size);
    writing->world = world;
    writing->mem = mem;
    writing->file = *file;
    writing->file.contents = bytes_copy(writing->copy, file->contents);
    writing->job =
        (struct disk_job){.parts = &writing->file.contents, .parts_count = 1, .sync = true};
    name_set(writing->job.name, file->name, ".tmp");
    name_set(writing->job.to, file->name, "");
    return writing;
}

static void writing_free(struct writing *writing)
{
    mem_free(writing->mem, writing, sizeof *writing + writing->file.contents.size);
}

/* Prepares the next job after the previous one has finished. False: there is none. */
static bool writing_next(struct writing *writing)
{
    static const enum disk_op steps[] = {DISK_REMOVE, /* what an interrupted write left */
                                         DISK_CREATE, DISK_WRITE, DISK_CLOSE, DISK_RENAME};
    struct disk_job *job = &writing->job;
    bool matters = writing->steps > 0 && job->op != DISK_REMOVE && job->op != DISK_CLOSE;
    if (matters && writing->status == STATUS_OK)
        writing->status = job->status;
    if (writing->steps == COUNT_OF(steps))
        return false;
    job->op = steps[writing->steps++];
    if (job->op == DISK_WRITE && writing->file.complete != NULL)
        writing->file.complete(writing->copy, job->origin);
    return writing->status == STATUS_OK || job->op == DISK_CLOSE;
}

enum status small_file_write(struct world *world, struct mem *mem, const struct small_file *file)
{
    struct writing *writing = writing_new(world, mem, file);
    while (writing_next(writing))
        writing->job.status = world->ops->disk_run(world, &writing->job);
    enum status status = writing->status;
    writing_free(writing);
    return status;
}

static void writing_continue(struct disk_job *job)
{
    struct writing *writing = container_of(job, struct writing, job);
    if (writing_next(writing)) {
        writing->world->ops->disk_submit(writing->world, DISK_QUEUE_BULK, &writing->job);
        return;
    }
    writing->done(writing->owner, writing->status);
    writing_free(writing);
}

void small_file_write_later(struct world *world, struct mem *mem, const struct small_file *file,
                            void (*done)(void *owner, enum status status), void *owner)
{
    struct writing *writing = writing_new(world, mem, file);
    writing->job.done = writing_continue;
    writing->done = done;
    writing->owner = owner;
    writing_continue(&writing->job);
}
