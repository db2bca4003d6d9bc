/*
 * Frees a large removed file by truncating it in steps, so that syncs are not blocked for long.
 *
 * Invariant: every descriptor in the list has passed is_ours_alone, so no reader loses data.
 */
#include "world/disk/disk.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

int disk_remnants_open(int root, const char *name)
{
    int file = openat(root, name, O_WRONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);
    if (file < 0)
        return -1;
    struct stat stat;
    if (fstat(file, &stat) == 0 && S_ISREG(stat.st_mode) &&
        (uint64_t)stat.st_size > DISK_REMNANTS_PIECE)
        return file;
    close(file);
    return -1;
}

/* A remaining hard link may be a backup. A write lease is granted only if no other descriptor has
 * the file open, and without a name it cannot be opened afterwards. */
static bool is_ours_alone(int file, uint64_t *ret_size)
{
    struct stat stat;
    if (fstat(file, &stat) != 0 || stat.st_nlink != 0)
        return false;
    *ret_size = (uint64_t)stat.st_size;
    return fcntl(file, F_SETLEASE, F_WRLCK) == 0 && fcntl(file, F_SETLEASE, F_UNLCK) == 0;
}

void disk_remnants_take(struct disk_remnants *remnants, int file)
{
    uint64_t size;
    if (remnants->count == DISK_REMNANTS_MAX || !is_ours_alone(file, &size))
        close(file);
    else
        remnants->list[remnants->count++] = (struct disk_remnant){file, size};
}

uint64_t disk_remnants_due(const struct disk_remnants *remnants)
{
    return remnants->count > 0 ? remnants->due_ns : UINT64_MAX;
}

static void remove_first(struct disk_remnants *remnants)
{
    close(remnants->list[0].file);
    remnants->count--;
    memmove(remnants->list, remnants->list + 1, remnants->count * sizeof remnants->list[0]);
}

void disk_remnants_step(struct disk_remnants *remnants, uint64_t now_ns)
{
    struct disk_remnant *first = &remnants->list[0];
    remnants->due_ns = now_ns + DISK_REMNANTS_PAUSE_NS;
    first->size -= first->size < DISK_REMNANTS_PIECE ? first->size : DISK_REMNANTS_PIECE;
    /* If truncation fails, closing frees the file in one piece. */
    if (ftruncate(first->file, (off_t)first->size) != 0 || first->size == 0)
        remove_first(remnants);
}

void disk_remnants_release(struct disk_remnants *remnants)
{
    while (remnants->count > 0)
        remove_first(remnants);
}
