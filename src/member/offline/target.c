/* Prepares, finishes or discards the directory that a restore writes into. A marker file makes an
 * interrupted restore recognizable, so that no member starts on it (target.h). */
#include "member/offline/target.h"

#include "world/file_sync.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define MARKER "restoring"
#define DIRECTORY_FLAGS (O_RDONLY | O_DIRECTORY | O_CLOEXEC)

/* What a restore writes, in the order of removal. The directories hold only files. */
static const char *const written[] = {"identity", "identity.tmp", "log", "snap"};

void target_make_parents(const char *directory)
{
    char path[PATH_MAX];
    struct text text = text_of(path, sizeof path);
    text_add(&text, directory);
    while (text.size > 1 && path[text.size - 1] == '/')
        text_cut(&text, text.size - 1);
    for (size_t i = 1; i < text.size; i++) {
        if (path[i] != '/')
            continue;
        path[i] = '\0';
        mkdir(path, 0700);
        path[i] = '/';
    }
}

bool target_has(const char *directory, const char *name)
{
    char path[PATH_MAX];
    struct stat found;
    snprintf(path, sizeof path, "%s/%s", directory, name);
    return lstat(path, &found) == 0;
}

bool target_is_interrupted(const char *directory)
{
    return target_has(directory, MARKER) && !target_has(directory, "identity");
}

static bool is_dot(const char *name)
{
    return strcmp(name, ".") == 0 || strcmp(name, "..") == 0;
}

static bool not_empty(const char *directory, const char *name, struct text *error)
{
    return text_fail(error,
                     "%s is not empty (it contains \"%s\"): empty it, or choose another --data-dir",
                     directory, name);
}

bool target_is_free(const char *directory, struct text *error)
{
    DIR *listing = opendir(directory);
    if (listing == NULL)
        return errno == ENOENT || text_fail(error, "%s: %s", directory, strerror(errno));
    bool interrupted = target_is_interrupted(directory);
    bool unused = true;
    for (const struct dirent *entry; unused && (entry = readdir(listing)) != NULL;) {
        const char *name = entry->d_name;
        unused = is_dot(name) || strcmp(name, "lost+found") == 0 || strcmp(name, "lock") == 0 ||
                 (interrupted && strcmp(name, MARKER) == 0);
        for (size_t i = 0; interrupted && i < COUNT_OF(written); i++)
            unused |= strcmp(name, written[i]) == 0;
        if (!unused)
            (void)not_empty(directory, name, error);
    }
    closedir(listing);
    return unused;
}

typedef bool (*visitor)(int parent, const char *name, const struct stat *root);

/* Visits everything that a restore writes, files before their directory, and then syncs the root.
 * Follows no links. Stops at the first failure. */
static bool visit_written(const char *directory, visitor visit)
{
    struct stat found;
    int root = open(directory, DIRECTORY_FLAGS);
    if (root < 0)
        return false;
    bool good = fstat(root, &found) == 0;
    for (size_t i = 0; good && i < COUNT_OF(written); i++) {
        int inner = openat(root, written[i], DIRECTORY_FLAGS | O_NOFOLLOW);
        DIR *listing = inner >= 0 ? fdopendir(inner) : NULL;
        for (const struct dirent *entry;
             good && listing != NULL && (entry = readdir(listing)) != NULL;)
            good = is_dot(entry->d_name) || visit(inner, entry->d_name, &found);
        if (listing != NULL)
            closedir(listing);
        else if (inner >= 0)
            close(inner);
        good = good && visit(root, written[i], &found);
    }
    good = good && fsync(root) == 0;
    int error = errno;
    close(root);
    errno = error;
    return good;
}

static bool remove_entry(int parent, const char *name, const struct stat *root)
{
    (void)root;
    return unlinkat(parent, name, 0) == 0 || errno == ENOENT ||
           (errno == EISDIR && unlinkat(parent, name, AT_REMOVEDIR) == 0);
}

/* A file with a second name is not one that the restore has created. */
static bool give_entry(int parent, const char *name, const struct stat *root)
{
    struct stat found;
    int file = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (file < 0)
        return errno == ENOENT;
    bool good = fstat(file, &found) == 0 && (S_ISDIR(found.st_mode) || found.st_nlink == 1) &&
                fchown(file, root->st_uid, root->st_gid) == 0;
    close(file);
    return good;
}

bool target_write(const char *directory, const char *name, const char *contents, struct text *error)
{
    int root = open(directory, DIRECTORY_FLAGS);
    bool good = root >= 0 && remove_entry(root, name, NULL) &&
                file_create(root, name, bytes_text(contents)) && fsync(root) == 0;
    if (!good)
        (void)text_fail(error, "cannot write %s/%s: %s", directory, name, strerror(errno));
    if (root >= 0)
        close(root);
    return good;
}

bool target_begin(const char *directory, struct text *error)
{
    if (target_is_interrupted(directory))
        return visit_written(directory, remove_entry) ||
               text_fail(error, "cannot discard the interrupted restore in %s: %s", directory,
                         strerror(errno));
    for (size_t i = 0; i < COUNT_OF(written); i++) {
        if (target_has(directory, written[i]))
            return not_empty(directory, written[i], error);
    }
    return target_write(directory, MARKER, "", error);
}

void target_finish(const char *directory)
{
    int root = open(directory, DIRECTORY_FLAGS);
    if (root < 0)
        return;
    if (unlinkat(root, MARKER, 0) == 0)
        (void)fsync(root);
    close(root);
}

void target_abandon(const char *directory)
{
    (void)visit_written(directory, remove_entry);
}

void target_give_to_owner(const char *directory)
{
    struct stat found;
    int root = open(directory, DIRECTORY_FLAGS);
    if (root < 0)
        return;
    if (geteuid() == 0 && fstat(root, &found) == 0 && found.st_uid != 0 &&
        visit_written(directory, give_entry))
        (void)give_entry(root, "lock", &found);
    close(root);
}
