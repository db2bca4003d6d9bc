/* Setting files aside; see damaged.h. They are listed first and moved then, since a directory is
 * not to change while it is listed. */
#include "journal/damaged.h"

#include "journal/journal_internal.h"
#include "journal/names.h"
#include "journal/snapshot_internal.h"

#define DAMAGED_DIRECTORY "damaged"

static void on_listed(void *owner, const char *name)
{
    char copy[DISK_NAME_MAX] = {0};
    name_copy(copy, name_base(name));
    buffer_append(owner, bytes_of(copy, sizeof copy));
}

static enum status list(struct world *world, struct mem *mem, const char *directory,
                        struct buffer *names, struct text *error)
{
    buffer_init(names, mem, 1u << 24);
    return disk_list(world, directory, names, on_listed, error);
}

static enum status run(struct world *world, struct disk_job *job, struct text *error)
{
    enum status status = disk_run(world, job);
    if (status != STATUS_OK) {
        text_add(error, "cannot set damaged files aside: ");
        disk_explain(error, job);
    }
    return status;
}

static enum status move(struct world *world, const char *directory, const char *name,
                        uint64_t number, struct text *error)
{
    struct disk_job job = {.op = DISK_RENAME};
    struct text from = text_of(job.name, sizeof job.name);
    struct text to = text_of(job.to, sizeof job.to);
    text_add(&from, directory);
    text_add(&from, "/");
    text_add(&from, name);
    text_add(&to, DAMAGED_DIRECTORY "/");
    text_hex(&to, number);
    text_add(&to, "-");
    text_add(&to, name);
    return run(world, &job, error);
}

static enum status move_all(struct world *world, struct mem *mem, const char *directory,
                            uint64_t number, struct text *error)
{
    struct buffer names;
    enum status status = list(world, mem, directory, &names, error);
    for (size_t at = 0; at < names.size && status == STATUS_OK; at += DISK_NAME_MAX)
        status = move(world, directory, (const char *)names.data + at, number, error);
    struct disk_job sync = {.op = DISK_SYNC_DIRECTORY};
    name_copy(sync.name, directory);
    if (status == STATUS_OK && names.size > 0)
        status = run(world, &sync, error);
    buffer_release(&names);
    return status;
}

enum status damaged_set_aside(struct world *world, struct mem *mem, uint64_t number,
                              struct text *error)
{
    struct disk_job job = {.op = DISK_MAKE_DIRECTORY};
    name_copy(job.name, DAMAGED_DIRECTORY);
    enum status status = run(world, &job, error);
    if (status == STATUS_OK)
        status = move_all(world, mem, LOG_DIRECTORY, number, error);
    return status == STATUS_OK ? move_all(world, mem, SNAPSHOT_DIRECTORY, number, error) : status;
}

void damaged_discard(struct world *world, struct mem *mem)
{
    char unheard[256];
    struct text error = text_of(unheard, sizeof unheard);
    struct buffer names;
    enum status status = list(world, mem, DAMAGED_DIRECTORY, &names, &error);
    for (size_t at = 0; at < names.size && status == STATUS_OK; at += DISK_NAME_MAX) {
        char path[DISK_NAME_MAX];
        struct text text = text_of(path, sizeof path);
        text_add(&text, DAMAGED_DIRECTORY "/");
        text_add(&text, (const char *)names.data + at);
        disk_remove_later(world, mem, path);
    }
    buffer_release(&names);
}
