/* Disk jobs, done with plain system calls on whatever thread calls.
 *
 * Invariant: OK means that everything the job promises has happened: every byte written,
 * every sync returned. A failed sync is reported and never tried again, since after it the page
 * cache claims to hold what the disk does not. */
#include "world/disk/disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define DISK_FLAGS (O_NOFOLLOW | O_CLOEXEC)
#define DIRECTORY_FLAGS (O_RDONLY | O_DIRECTORY | DISK_FLAGS)

enum status disk_status(int error)
{
    switch (error) {
    case 0:
        return STATUS_OK;
    case ENOENT:
    case ENOTDIR:
        return STATUS_NOT_FOUND;
    case EEXIST:
        return STATUS_EXISTS;
    case EACCES:
    case EPERM:
    case ELOOP: /* O_NOFOLLOW met a symbolic link */
        return STATUS_PERMISSION;
    case EROFS: /* also of an open file, when the system found an error in its file system */
        return STATUS_READ_ONLY;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
    case EMFILE: /* descriptors can become free again, like disk space */
    case ENFILE:
        return STATUS_NO_SPACE;
    case ENOMEM:
        return STATUS_NO_MEMORY;
    case EINVAL:
    case ENAMETOOLONG:
        return STATUS_INVALID;
    default:
        return STATUS_IO;
    }
}

/* A relative path without "..", so that no job leaves the data directory. */
static bool disk_name_valid(const char name[DISK_NAME_MAX])
{
    size_t size = strnlen(name, DISK_NAME_MAX);
    if (size == 0 || size == DISK_NAME_MAX || name[0] == '/')
        return false;
    for (struct bytes rest = bytes_text(name); rest.size > 0;)
        if (bytes_is(bytes_cut(&rest, '/'), ".."))
            return false;
    return true;
}

/* The functions below return an errno, 0 for success. */

static int disk_sync_directory(const struct disk *disk, const char *name)
{
    int file = openat(disk->root, name, DIRECTORY_FLAGS);
    if (file < 0)
        return errno;
    int error = fsync(file) != 0 ? errno : 0;
    close(file);
    return error;
}

/* The directory that the name is in. */
static void disk_parent(const char name[DISK_NAME_MAX], char ret_parent[DISK_NAME_MAX])
{
    const char *slash = strrchr(name, '/');
    size_t size = slash == NULL ? 0 : (size_t)(slash - name);
    memcpy(ret_parent, size == 0 ? "." : name, size == 0 ? 1 : size);
    ret_parent[size == 0 ? 1 : size] = '\0';
}

static int disk_sync_parent(const struct disk *disk, const char name[DISK_NAME_MAX])
{
    char parent[DISK_NAME_MAX];
    disk_parent(name, parent);
    return disk_sync_directory(disk, parent);
}

static int disk_do_create(const struct disk *disk, struct disk_job *job)
{
    int file = openat(disk->root, job->name, O_RDWR | O_CREAT | O_EXCL | DISK_FLAGS, 0600);
    if (file < 0)
        return errno;
    int error = job->size > 0 && disk_copies_on_write(file)
                    ? disk_reserve_zeros(file, job->size)
                    : disk_fill_zeros(file, job->size, job->allocate);
    if (error != 0) {
        /* A partial file would make the next attempt fail. */
        close(file);
        unlinkat(disk->root, job->name, 0);
        return error;
    }
    job->file = file;
    job->origin = disk_origin(file);
    return 0;
}

static int disk_do_open(const struct disk *disk, struct disk_job *job)
{
    /* O_NONBLOCK: opening a FIFO by that name must not block. Regular files ignore it. */
    int file = openat(disk->root, job->name, O_RDWR | O_NONBLOCK | DISK_FLAGS);
    if (file < 0)
        return errno;
    struct stat stat;
    int error = fstat(file, &stat) != 0 ? errno : 0;
    if (error == 0 && !S_ISREG(stat.st_mode))
        error = EACCES;
    if (error != 0) {
        close(file);
        return error;
    }
    job->file = file;
    job->origin = disk_origin(file);
    job->size = (uint64_t)stat.st_size;
    return 0;
}

static int disk_do_close(struct disk_job *job)
{
    int error = close(job->file) != 0 && errno != EINTR ? errno : 0;
    job->file = -1;
    return error;
}

static int disk_do_rename(const struct disk *disk, struct disk_job *job)
{
    if (!disk_name_valid(job->to))
        return EINVAL;
    if (renameat(disk->root, job->name, disk->root, job->to) != 0)
        return errno;
    char from[DISK_NAME_MAX];
    char to[DISK_NAME_MAX];
    disk_parent(job->name, from);
    disk_parent(job->to, to);
    int error = disk_sync_directory(disk, to);
    return error == 0 && strcmp(from, to) != 0 ? disk_sync_directory(disk, from) : error;
}

static int disk_do_remove(const struct disk *disk, struct disk_thread *thread,
                          const struct disk_job *job)
{
    int file = thread != NULL ? disk_remnants_open(disk->root, job->name) : -1;
    int error = unlinkat(disk->root, job->name, 0) != 0 ? errno : 0;
    if (error == 0)
        error = disk_sync_parent(disk, job->name);
    /* Until the removal is durable, a crash may bring the name back: keep the file whole. */
    if (error == 0 && file >= 0)
        disk_remnants_take(&thread->remnants, file);
    else if (file >= 0)
        close(file);
    return error;
}

static int disk_do_make_directory(const struct disk *disk, const struct disk_job *job)
{
    /* Synced even if it exists: its creator may have crashed before the sync. */
    if (mkdirat(disk->root, job->name, 0700) != 0 && errno != EEXIST)
        return errno;
    int file = openat(disk->root, job->name, DIRECTORY_FLAGS);
    if (file < 0)
        return errno;
    close(file);
    return disk_sync_parent(disk, job->name);
}

static int disk_compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* The names of a directory's regular files, from malloc. */
struct disk_names {
    char **all;
    size_t count;
    size_t capacity;
};

static bool disk_names_add(struct disk_names *names, const char *name)
{
    if (names->count == names->capacity) {
        size_t capacity = 2 * names->capacity + 16;
        char **all = (char **)realloc((void *)names->all, capacity * sizeof *all);
        if (all == NULL)
            return false;
        names->all = all;
        names->capacity = capacity;
    }
    char *copy = strdup(name);
    if (copy != NULL)
        names->all[names->count++] = copy;
    return copy != NULL;
}

static int disk_names_read(DIR *directory, struct disk_names *names)
{
    for (;;) {
        struct stat stat;
        errno = 0;
        const struct dirent *entry = readdir(directory);
        if (entry == NULL)
            return errno;
        if (fstatat(dirfd(directory), entry->d_name, &stat, AT_SYMLINK_NOFOLLOW) == 0 &&
            S_ISREG(stat.st_mode) && !disk_names_add(names, entry->d_name))
            return ENOMEM;
    }
}

static int disk_do_list(const struct disk *disk, struct disk_job *job)
{
    int file = openat(disk->root, job->name, DIRECTORY_FLAGS);
    if (file < 0)
        return errno;
    DIR *directory = fdopendir(file);
    if (directory == NULL) {
        int error = errno;
        close(file);
        return error;
    }
    struct disk_names names = {0};
    int error = disk_names_read(directory, &names);
    closedir(directory);
    if (names.count > 0)
        qsort((void *)names.all, names.count, sizeof *names.all, disk_compare_names);
    for (size_t i = 0; i < names.count; i++) {
        if (error == 0)
            job->listed(job->owner, names.all[i]);
        free(names.all[i]);
    }
    free((void *)names.all);
    return error;
}

static bool disk_op_names(enum disk_op op)
{
    return op != DISK_CLOSE && op != DISK_READ && op != DISK_WRITE && op != DISK_SYNC;
}

static int disk_dispatch(const struct disk *disk, struct disk_thread *thread, struct disk_job *job)
{
    if (disk->root < 0)
        return EBADF;
    if (disk_op_names(job->op) && !disk_name_valid(job->name))
        return EINVAL;
    switch (job->op) {
    case DISK_CREATE:
        return disk_do_create(disk, job);
    case DISK_OPEN:
        return disk_do_open(disk, job);
    case DISK_CLOSE:
        return disk_do_close(job);
    case DISK_READ:
        return disk_read(job);
    case DISK_WRITE:
        return disk_write(disk->root, thread != NULL ? &thread->direct : NULL, job);
    case DISK_SYNC:
        return disk_sync(job->file);
    case DISK_RENAME:
        return disk_do_rename(disk, job);
    case DISK_REMOVE:
        return disk_do_remove(disk, thread, job);
    case DISK_SYNC_DIRECTORY:
        return disk_sync_directory(disk, job->name);
    case DISK_MAKE_DIRECTORY:
        return disk_do_make_directory(disk, job);
    case DISK_LIST:
        return disk_do_list(disk, job);
    }
    return EINVAL;
}

/* If the disk is full, releases this thread's remnants. True: the job is worth retrying. */
static bool disk_frees_space(struct disk_thread *thread, const struct disk_job *job)
{
    if (disk_status(job->error) != STATUS_NO_SPACE || thread == NULL || thread->remnants.count == 0)
        return false;
    disk_remnants_release(&thread->remnants);
    return true;
}

/* An overwrite in place needs no space. So the device below the file system has failed it (a full
 * thin volume), and the file system may have lost other writes too. */
static bool disk_device_failed(const struct disk_job *job)
{
    struct stat stat;
    if (job->op != DISK_WRITE || job->error != ENOSPC || fstat(job->file, &stat) != 0 ||
        job->offset + job->moved >= (uint64_t)stat.st_size)
        return false;
    uint64_t end = job->offset;
    for (uint32_t i = 0; i < job->parts_count; i++)
        end += job->parts[i].size;
    return !disk_lacked_space(job->file, job->offset, end);
}

void disk_do(const struct disk *disk, struct disk_thread *thread, struct disk_job *job)
{
    uint64_t began = uv_hrtime();
    if (thread != NULL && job->op != DISK_WRITE)
        disk_direct_close(&thread->direct);
    do {
        job->moved = 0;
        job->error = disk_dispatch(disk, thread, job);
    } while (disk_frees_space(thread, job));
    job->status = disk_device_failed(job) ? STATUS_IO : disk_status(job->error);
    job->took_ns = uv_hrtime() - began;
}

void disk_thread_release(struct disk_thread *thread)
{
    disk_direct_close(&thread->direct);
    free(thread->direct.bounce);
    thread->direct = (struct disk_direct){.refused = true};
    disk_remnants_release(&thread->remnants);
}
