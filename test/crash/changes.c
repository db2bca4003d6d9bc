/* What is not durable; see changes.h. */
#include "changes.h"

#include "base/status.h"

#include <string.h>

static struct change *add(struct changes *changes, enum change_kind kind, struct disk_file *file)
{
    ensure(changes->count < CHANGES_MAX);
    struct change *change = mem_zero(&changes->disk->media.mem, sizeof *change);
    change->kind = kind;
    change->file = file;
    file_keep(file);
    changes->list[changes->count++] = change;
    return change;
}

static void add_name(struct changes *changes, const char *name, struct disk_file *file)
{
    memcpy(add(changes, CHANGE_NAME, file)->name, name, DISK_NAME_MAX);
}

static void add_size(struct changes *changes, struct disk_file *file, uint64_t size)
{
    uint64_t before = file->media_size;
    for (uint32_t i = 0; i < changes->count; i++)
        if (changes->list[i]->kind == CHANGE_SIZE && changes->list[i]->file == file)
            before = changes->list[i]->size;
    if (size != before)
        add(changes, CHANGE_SIZE, file)->size = size;
}

static void add_sectors(struct changes *changes, struct disk_file *file, uint64_t offset,
                        uint64_t size)
{
    for (uint64_t s = offset / DISK_SECTOR; s * DISK_SECTOR < offset + size; s++) {
        struct change *change = add(changes, CHANGE_SECTOR, file);
        change->sector = s;
        memcpy(change->bytes, file_byte(&changes->disk->files, file, s * DISK_SECTOR), DISK_SECTOR);
    }
}

/* Everything that is of this file, or a name in this directory, has become durable. */
static void settle(struct changes *changes, const struct disk_file *file, const char *directory)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < changes->count; i++) {
        struct change *change = changes->list[i];
        size_t size = directory == NULL ? 0 : strlen(directory);
        bool durable = change->kind == CHANGE_NAME
                           ? size > 0 && strncmp(change->name, directory, size) == 0 &&
                                 change->name[size] == '/'
                           : change->file == file;
        if (!durable) {
            changes->list[kept++] = change;
            continue;
        }
        file_drop(&changes->disk->files, change->file);
        mem_free(&changes->disk->media.mem, change, sizeof *change);
    }
    changes->count = kept;
}

static void settle_parent(struct changes *changes, const char *name)
{
    char directory[DISK_NAME_MAX];
    memcpy(directory, name, sizeof directory);
    *strrchr(directory, '/') = '\0';
    settle(changes, NULL, directory);
}

/* False: this kind of job changes nothing. */
static bool begun(struct changes *changes, const struct disk_job *job)
{
    struct sim_disk *files = &changes->disk->files;
    struct disk_file *file;
    switch (job->op) {
    case DISK_CREATE:
        file = files->handles[job->file];
        add_name(changes, job->name, file);
        /* Zeros grow from the front until all are there. */
        add_size(changes, file, job->size / 2);
        add_size(changes, file, job->size);
        return true;
    case DISK_WRITE:
        file = files->handles[job->file];
        add_sectors(changes, file, job->offset, job->moved);
        add_size(changes, file, file->size);
        return true;
    case DISK_RENAME:
        add_name(changes, job->to, disk_find(files, job->to));
        add_name(changes, job->name, NULL);
        return true;
    case DISK_REMOVE:
        add_name(changes, job->name, NULL);
        return true;
    default:
        return false;
    }
}

static void synced(struct changes *changes, const struct disk_job *job)
{
    if (job->op == DISK_CREATE || job->op == DISK_SYNC || (job->op == DISK_WRITE && job->sync))
        settle(changes, changes->disk->files.handles[job->file], NULL);
    else if (job->op == DISK_RENAME)
        settle_parent(changes, job->to);
    else if (job->op == DISK_REMOVE)
        settle_parent(changes, job->name);
    else if (job->op == DISK_SYNC_DIRECTORY)
        settle(changes, NULL, job->name);
}

static void on_stage(void *owner, enum fake_stage stage, const struct disk_job *job)
{
    struct changes *changes = owner;
    if (stage == FAKE_SYNCED)
        synced(changes, job);
    else if (stage == FAKE_REPORTED || begun(changes, job))
        changes->on_point(changes->owner);
}

void changes_watch(struct changes *changes, struct fake_disk *disk, void *owner,
                   void (*on_point)(void *owner))
{
    changes->disk = disk;
    changes->count = 0;
    changes->on_point = on_point;
    changes->owner = owner;
    disk->files.lazy = true; /* nothing becomes durable that is not in the list */
    disk->on_stage = on_stage;
    disk->owner = changes;
}
