/* File names, directory listings and disk job helpers, shared by the log and the snapshots. Also
 * moves damaged files aside.
 *
 * Invariant: a job that is allocated here is freed by its own completion callback, so the caller
 * need not track it. */
#include "journal/files.h"

#include "journal/journal.h"

#define NAME_DIGITS 16u

void name_copy(char name[DISK_NAME_MAX], const char *from)
{
    bytes_to_string(bytes_text(from), name, DISK_NAME_MAX);
}

/* Every write to the log calls this, so it avoids printf. */
void name_format(char name[DISK_NAME_MAX], const char *directory, uint64_t number,
                 const char *suffix)
{
    struct text text = text_of(name, DISK_NAME_MAX);
    char base[1 + NAME_DIGITS] = {'/'};
    for (size_t i = NAME_DIGITS; i > 0; i--, number /= 16)
        base[i] = "0123456789abcdef"[number % 16];
    text_add(&text, directory);
    text_bytes(&text, bytes_of(base, sizeof base));
    text_add(&text, suffix);
    ensure(!text.truncated); /* it would be another file */
}

static const char *name_base(const char *name)
{
    const char *slash = strrchr(name, '/');
    return slash == NULL ? name : slash + 1;
}

static uint64_t number_in(const char *name)
{
    struct reader digits = reader_of(bytes_text(name_base(name)));
    return read_digits(&digits, 16, UINT64_MAX);
}

bool name_number(const char *name, const char *suffix, uint64_t *ret_number)
{
    const char *base = name_base(name);
    *ret_number = number_in(base);
    return strspn(base, "0123456789abcdef") == NAME_DIGITS &&
           strcmp(base + NAME_DIGITS, suffix) == 0;
}

static void on_listed(void *owner, const char *name)
{
    struct listing *listing = owner;
    listing->names = mem_grow(listing->mem, listing->names, &listing->capacity, listing->count + 1,
                              DISK_NAME_MAX);
    struct text path = text_of(listing->names[listing->count++], DISK_NAME_MAX);
    text_print(&path, "%s/%s", listing->directory, name_base(name));
}

enum status listing_read(struct listing *listing, struct world *world, struct text *error)
{
    struct disk_job job = {.op = DISK_LIST, .listed = on_listed, .owner = listing};
    name_copy(job.name, listing->directory);
    if (disk_run(world, &job) == STATUS_OK || job.status == STATUS_NOT_FOUND)
        return STATUS_OK;
    return disk_explain(error, "cannot list", &job);
}

void listing_keep(struct listing *listing, const char *suffix)
{
    uint32_t kept = 0;
    uint64_t number;
    for (uint32_t i = 0; i < listing->count; i++)
        if (name_number(listing->names[i], suffix, &number))
            memmove(listing->names[kept++], listing->names[i], DISK_NAME_MAX);
    listing->count = kept;
}

uint64_t listing_number(const struct listing *listing, uint32_t index)
{
    return number_in(listing->names[index]);
}

void listing_release(struct listing *listing)
{
    mem_free(listing->mem, listing->names, listing->capacity * sizeof *listing->names);
}

enum status disk_explain(struct text *text, const char *doing, const struct disk_job *job)
{
    text_print(text, "%s %s%s%s", doing, job->name, job->name[0] != '\0' ? ": " : "",
               status_text(job->status));
    if (job->error != 0)
        text_print(text, " (errno %d)", job->error);
    return job->status;
}

void disk_warn(struct world *world, const char *doing, const struct disk_job *job)
{
    char line[256];
    struct text text = text_of(line, sizeof line);
    disk_explain(&text, doing, job);
    world->ops->log(world, LOG_WARN, line, "");
}

void disk_start(struct world *world, struct disk_job *job, enum disk_op op,
                void (*done)(struct disk_job *job))
{
    job->op = op;
    job->done = done;
    world->ops->disk_submit(world, DISK_QUEUE_BULK, job);
}

/* A fire-and-forget job. */
struct detached {
    struct disk_job job;
    struct world *world;
    struct mem *mem;
};

static void on_detached_done(struct disk_job *job)
{
    struct detached *detached = container_of(job, struct detached, job);
    if (job->status != STATUS_OK && job->status != STATUS_NOT_FOUND)
        disk_warn(detached->world, job->op == DISK_REMOVE ? "cannot remove" : "cannot close", job);
    mem_free(detached->mem, detached, sizeof *detached);
}

void disk_close_later(struct world *world, struct mem *mem, int file)
{
    struct detached *detached = mem_alloc(mem, sizeof *detached);
    *detached = (struct detached){.world = world, .mem = mem, .job.file = file};
    disk_start(world, &detached->job, DISK_CLOSE, on_detached_done);
}

void disk_remove_later(struct world *world, struct mem *mem, const char *name)
{
    struct detached *detached = mem_alloc(mem, sizeof *detached);
    *detached = (struct detached){.world = world, .mem = mem};
    name_copy(detached->job.name, name);
    disk_start(world, &detached->job, DISK_REMOVE, on_detached_done);
}

enum status disk_run(struct world *world, struct disk_job *job)
{
    return world->ops->disk_run(world, job);
}

enum status disk_try(struct world *world, struct disk_job *job, const char *doing,
                     struct text *error)
{
    return disk_run(world, job) == STATUS_OK ? STATUS_OK : disk_explain(error, doing, job);
}

void disk_ahead(struct world *world, struct disk_job *job)
{
    if (world->ops->disk_ahead != NULL)
        world->ops->disk_ahead(world, job);
}

void disk_close_now(struct world *world, int file)
{
    struct disk_job job = {.op = DISK_CLOSE, .file = file};
    /* Nothing is lost by a failed close: whatever matters was synced before. */
    (void)!disk_run(world, &job);
}

/* The address of the underlying allocation is stored just before the aligned pages. */
uint8_t *disk_pages_alloc(struct mem *mem, uint64_t size)
{
    uint8_t *block = mem_alloc(mem, size + DISK_PAGE + sizeof block);
    uintptr_t first = (uintptr_t)block + sizeof block;
    uint8_t *pages = block + sizeof block + (DISK_PAGE - first % DISK_PAGE) % DISK_PAGE;
    memcpy(pages - sizeof block, &block, sizeof block);
    return pages;
}

void disk_pages_free(struct mem *mem, uint8_t *pages, uint64_t size)
{
    if (pages == NULL)
        return;
    uint8_t *block;
    memcpy(&block, pages - sizeof block, sizeof block);
    mem_free(mem, block, size + DISK_PAGE + sizeof block);
}

enum status damaged_set_aside(struct world *world, struct mem *mem, uint64_t number,
                              struct text *error)
{
    static const char *const directories[] = {LOG_DIRECTORY, SNAPSHOT_DIRECTORY};
    const char *doing = "cannot move damaged files aside:";
    struct disk_job job = {.op = DISK_MAKE_DIRECTORY, .name = DAMAGED_DIRECTORY};
    enum status status = disk_try(world, &job, doing, error);
    for (size_t d = 0; d < COUNT_OF(directories) && status == STATUS_OK; d++) {
        struct listing files = {.mem = mem, .directory = directories[d]};
        status = listing_read(&files, world, error);
        for (uint32_t i = 0; i < files.count && status == STATUS_OK; i++) {
            job = (struct disk_job){.op = DISK_RENAME};
            name_copy(job.name, files.names[i]);
            struct text to = text_of(job.to, sizeof job.to);
            text_print(&to, DAMAGED_DIRECTORY "/%" PRIx64 "-%s", number, name_base(job.name));
            status = disk_try(world, &job, doing, error);
        }
        job = (struct disk_job){.op = DISK_SYNC_DIRECTORY};
        name_copy(job.name, files.directory);
        if (status == STATUS_OK && files.count > 0)
            status = disk_try(world, &job, doing, error);
        listing_release(&files);
    }
    return status;
}

void damaged_discard(struct world *world, struct mem *mem)
{
    char ignored[256];
    struct text error = text_of(ignored, sizeof ignored);
    struct listing files = {.mem = mem, .directory = DAMAGED_DIRECTORY};
    enum status status = listing_read(&files, world, &error);
    for (uint32_t i = 0; i < files.count && status == STATUS_OK; i++)
        disk_remove_later(world, mem, files.names[i]);
    listing_release(&files);
}
