/* Replaces a member's files with a recovered copy, by renames that can be resumed (staging.h). */
#include "member/offline/staging.h"

#include "journal/files.h"
#include "member/offline/target.h"
#include "world/file_map.h"
#include "world/file_sync.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PREPARED "recovering.tmp"
#define COMMITTED "recovering"
#define NEW COMMITTED "/new"

struct path {
    char text[PATH_MAX + DISK_NAME_MAX];
};

static struct path path_of(const char *directory, const char *name)
{
    struct path path;
    (void)snprintf(path.text, sizeof path.text, "%s/%s", directory, name);
    return path;
}

static bool cannot(const char *verb, const struct path *path, struct text *error)
{
    return text_fail(error, "cannot %s %s: %s", verb, path->text, strerror(errno));
}

static bool sync_name(struct path path, struct text *error)
{
    *strrchr(path.text, '/') = '\0';
    return sync_directory(AT_FDCWD, path.text) || cannot("sync", &path, error);
}

/* A missing source was moved before, or never existed. */
static bool move(const char *directory, const char *from, const char *to, struct text *error)
{
    struct path source = path_of(directory, from);
    struct path target = path_of(directory, to);
    if (rename(source.text, target.text) != 0)
        return errno == ENOENT || cannot("move", &source, error);
    return sync_name(target, error) && sync_name(source, error);
}

static bool make(const char *directory, const char *name, struct text *error)
{
    struct path path = path_of(directory, name);
    return mkdir(path.text, 0700) == 0 ? sync_name(path, error) : cannot("create", &path, error);
}

static int remove_entry(const char *path, const struct stat *found, int type, struct FTW *walk)
{
    (void)found;
    (void)type;
    (void)walk;
    return remove(path);
}

static void remove_tree(const char *directory, const char *name)
{
    struct path path = path_of(directory, name);
    (void)nftw(path.text, remove_entry, 4, FTW_DEPTH | FTW_PHYS);
}

bool staging_write(const char *directory, const char *name, struct bytes contents,
                   struct text *error)
{
    struct path path = path_of(directory, name);
    int file = open(path.text, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file < 0)
        return cannot("create", &path, error);
    return file_finish(file, contents) || cannot("write", &path, error);
}

bool staging_begin(const char *directory, struct text *error)
{
    struct path path = path_of(directory, "identity");
    struct bytes identity;
    if (!file_map(path.text, &identity))
        return cannot("read", &path, error);
    staging_discard(directory);
    bool good = make(directory, PREPARED, error) &&
                staging_write(directory, PREPARED "/identity", identity, error) &&
                make(directory, STAGING_COPY, error) &&
                staging_write(directory, STAGING_COPY "/identity", identity, error) &&
                make(directory, STAGING_COPY "/" LOG_DIRECTORY, error) &&
                make(directory, STAGING_COPY "/" SNAPSHOT_DIRECTORY, error);
    file_unmap(identity);
    return good;
}

void staging_discard(const char *directory)
{
    remove_tree(directory, PREPARED);
}

bool staging_commit(const char *directory, struct text *error)
{
    return move(directory, PREPARED, COMMITTED, error);
}

bool staging_is_committed(const char *directory)
{
    return target_has(directory, COMMITTED);
}

static bool replace(const char *directory, const char *name, struct text *error)
{
    struct path copy = path_of(NEW, name);
    struct path kept = path_of(COMMITTED, name);
    return !target_has(directory, copy.text) ||
           (move(directory, name, kept.text, error) && move(directory, copy.text, name, error));
}

static bool keep(const char *directory, const char *name, struct text *error)
{
    char kept[STAGING_KEPT_MAX];
    staging_kept_name(directory, kept);
    return move(directory, name, kept, error);
}

/* The identity goes first. An earlier release would start in the middle of this, and must not
 * bring the recovered log to the former peers. */
bool staging_install(const char *directory, struct text *error)
{
    if (!move(directory, NEW "/identity", "identity", error) ||
        !move(directory, DAMAGED_DIRECTORY, COMMITTED "/" DAMAGED_DIRECTORY, error) ||
        !move(directory, "origin", COMMITTED "/origin", error) ||
        !replace(directory, SNAPSHOT_DIRECTORY, error) || !replace(directory, LOG_DIRECTORY, error))
        return false;
    remove_tree(directory, NEW);
    return keep(directory, COMMITTED, error);
}

void staging_kept_name(const char *directory, char ret_name[STAGING_KEPT_MAX])
{
    unsigned number = 0;
    do
        (void)snprintf(ret_name, STAGING_KEPT_MAX, "before-recovery-%u", ++number);
    while (target_has(directory, ret_name));
}

bool staging_has_damaged(const char *directory)
{
    struct path path = path_of(directory, DAMAGED_DIRECTORY);
    DIR *listing = opendir(path.text);
    if (listing == NULL)
        return errno != ENOENT && errno != ENOTDIR;
    bool found = false;
    for (const struct dirent *entry; !found && (entry = readdir(listing)) != NULL;)
        found = entry->d_name[0] != '.';
    closedir(listing);
    return found;
}

bool staging_keep_damaged(const char *directory, struct text *error)
{
    return !staging_has_damaged(directory) || keep(directory, DAMAGED_DIRECTORY, error);
}
