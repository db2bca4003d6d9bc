/* A bucket in a directory. An object is a file, which is written and synced under a temporary name
 * and then linked to its own. Several processes may use the directory at once. */
#include "archive/bucket/backend.h"
#include "base/unicode.h"
#include "net/address.h"
#include "world/file_sync.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define TEMPORARY ".synod-tmp-"
#define TEMPORARY_AGE_S 600 /* removing the file of a live writer only makes its call fail */
#define PUBLISH_ATTEMPTS 100
#define NO_REPLACE 1                                  /* RENAME_NOREPLACE, which musl lacks */
#define FOLDER_NAMES_MAX ((size_t)1024 * 1024 * 1024) /* bytes */

/* It holds no descriptor, so it notices when its directory is removed or mounted anew. */
struct directory {
    struct bucket bucket;
    char root[PATH_MAX - BUCKET_NAME_MAX - 32]; /* ends with '/' */
    size_t root_size;
    bool uncached;
};

static struct directory *directory_of(struct bucket *bucket)
{
    return container_of(bucket, struct directory, bucket);
}

static void path_of(const struct directory *directory, const char *name, char path[static PATH_MAX])
{
    struct text text = text_of(path, PATH_MAX);
    text_add(&text, directory->root);
    text_add(&text, name);
}

static const char *remedy(int number)
{
    switch (number) {
    case ENOSPC:
    case EDQUOT:
        return "; free space on that disk, or enlarge it";
    case EROFS:
        return "; mount it read-write, or allow the path with ReadWritePaths= under systemd";
    case EACCES:
    case EPERM:
        return "; run as the user that owns the archive, or change its owner";
    case ENOENT:
    case ENOTDIR:
        return "; check the path, and that its disk is mounted";
    default:
        return "";
    }
}

/* Returns false. */
static bool fail(struct directory *directory, struct text *error, const char *action,
                 const char *path, int number)
{
    directory->bucket.refused = number == EACCES || number == EPERM || number == EROFS ||
                                number == EFBIG || number == EISDIR || number == EINVAL ||
                                number == EIO;
    directory->bucket.path_missing = number == ENOENT;
    text_print(error, "cannot %s ", action);
    text_escaped(error, bytes_text(path));
    text_add(error, ": ");
    net_errno_text(number, error);
    return text_fail(error, "%s", remedy(number));
}

/* Something is only missing if the archive itself is there. */
static bool check_root(struct directory *directory, struct text *error)
{
    struct stat status;
    return stat(directory->root, &status) == 0 ||
           fail(directory, error, "open the archive", directory->root, errno);
}

/* --- Reading ---------------------------------------------------------------------------------- */

/* Returns 0 or an errno value, as do the other helpers here. */
static int read_file(int file, uint64_t most, struct buffer *into)
{
    struct stat status;
    if (fstat(file, &status) != 0)
        return errno;
    if (!S_ISREG(status.st_mode))
        return S_ISDIR(status.st_mode) ? EISDIR : EINVAL;
    size_t size = min_u64((uint64_t)status.st_size, most);
    uint8_t *data = buffer_extend(into, size);
    if (data == NULL)
        return EFBIG;
    for (size_t done = 0; done < size;) {
        ssize_t count = read(file, data + done, size - done);
        if (count == 0 || (count < 0 && errno != EINTR))
            return count == 0 ? EIO : errno;
        done += count < 0 ? 0 : (size_t)count;
    }
    return 0;
}

static enum bucket_result read_object(struct bucket *bucket, const char *name, uint64_t most,
                                      struct buffer *into, struct text *error)
{
    char path[PATH_MAX];
    path_of(directory_of(bucket), name, path);
    int file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO must not block */
    if (file < 0 && errno == ENOENT)
        return check_root(directory_of(bucket), error) ? BUCKET_MISSING : BUCKET_FAILED;
    if (file >= 0 && directory_of(bucket)->uncached)
        (void)posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
    int number = file < 0 ? errno : read_file(file, most, into);
    if (file >= 0)
        close(file);
    if (number == 0)
        return BUCKET_OK;
    fail(directory_of(bucket), error, "read", path, number);
    if (number == EFBIG)
        text_print(error, " (over %zu bytes), so it is damaged or not of this archive",
                   into->limit);
    return BUCKET_FAILED;
}

static enum bucket_result get(struct bucket *bucket, const char *name, struct buffer *into,
                              struct text *error)
{
    return read_object(bucket, name, UINT64_MAX, into, error);
}

static enum bucket_result peek(struct bucket *bucket, const char *name, struct buffer *into,
                               struct text *error)
{
    return read_object(bucket, name, min_u64(BUCKET_PEEK_SIZE, into->limit), into, error);
}

/* --- Writing ---------------------------------------------------------------------------------- */

static int sync_folder(const char *path)
{
    return sync_directory(AT_FDCWD, path) || errno == EINVAL ? 0 : errno; /* SMB has no need */
}

/* Syncs each folder whose '/' is at or after `from`. All of them, because the process that has
 * created one may have been killed before it synced the parent. */
static int sync_folders(char *path, size_t from)
{
    int number = 0;
    for (char *at = strchr(path + from, '/'); at != NULL && number == 0; at = strchr(at + 1, '/')) {
        char next = at[1];
        at[1] = '\0';
        number = sync_folder(path);
        at[1] = next;
    }
    return number;
}

/* Creates each missing folder whose '/' is after `from`. With `sync`, it syncs their parents. */
static int make_folders(char *path, size_t from, bool sync)
{
    int number = 0;
    for (char *at = path + from; number == 0 && (at = strchr(at + 1, '/')) != NULL;) {
        *at = '\0';
        if (mkdir(path, 0700) != 0) {
            number = errno == EEXIST ? 0 : errno;
        } else if (sync) {
            char parent[PATH_MAX + 4];
            snprintf(parent, sizeof parent, "%s/..", path);
            number = sync_folder(parent);
        }
        *at = '/';
    }
    return number;
}

/* Removes the temporary files that killed writers have left. */
static void sweep(const struct directory *directory)
{
    DIR *folder = opendir(directory->root);
    if (folder == NULL)
        return;
    for (const struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        struct stat status;
        if (strncmp(entry->d_name, TEMPORARY, strlen(TEMPORARY)) == 0 &&
            fstatat(dirfd(folder), entry->d_name, &status, 0) == 0 &&
            time(NULL) - status.st_mtime > TEMPORARY_AGE_S)
            unlinkat(dirfd(folder), entry->d_name, 0);
    }
    closedir(folder);
}

/* NFS has only the first way to do this, and exFAT only the second. */
static int link_if_absent(const char *temporary, const char *path)
{
    if (link(temporary, path) == 0)
        return 0;
    if (errno != EPERM && errno != EOPNOTSUPP && errno != ENOSYS)
        return errno;
    return syscall(SYS_renameat2, AT_FDCWD, temporary, AT_FDCWD, path, NO_REPLACE) == 0 ? 0 : errno;
}

/* Another process may remove an empty folder between the two steps. */
static int publish(const struct directory *directory, const char *temporary, char *path)
{
    int number = link_if_absent(temporary, path);
    for (int attempt = 0; attempt < PUBLISH_ATTEMPTS && number == ENOENT; attempt++) {
        number = make_folders(path, directory->root_size, false);
        if (number == 0)
            number = link_if_absent(temporary, path);
    }
    return number;
}

static enum bucket_result create(struct bucket *bucket, const char *name, struct bytes content,
                                 struct text *error)
{
    struct directory *directory = directory_of(bucket);
    char path[PATH_MAX], temporary[PATH_MAX];
    path_of(directory, name, path);
    path_of(directory, TEMPORARY "XXXXXX", temporary);
    sweep(directory);
    int file = mkostemp(temporary, O_CLOEXEC);
    int number = file_finish(file, content) ? 0 : errno;
    if (number == 0)
        number = publish(directory, temporary, path);
    if (file >= 0)
        unlink(temporary);
    bool existed = file >= 0 && number == EEXIST;
    if (number == 0 || existed)
        number = sync_folders(path, directory->root_size - 1);
    if (number == 0)
        return existed ? BUCKET_EXISTS : BUCKET_OK;
    fail(directory, error, "write", path, number);
    return BUCKET_FAILED;
}

static bool remove_object(struct bucket *bucket, const char *name, struct text *error)
{
    struct directory *directory = directory_of(bucket);
    char path[PATH_MAX];
    path_of(directory, name, path);
    if (unlink(path) != 0 && errno != ENOENT)
        return fail(directory, error, "remove", path, errno);
    for (char *at; (at = strrchr(path + directory->root_size, '/')) != NULL;) {
        *at = '\0';
        if (rmdir(path) != 0 && errno != ENOENT)
            break;
    }
    return check_root(directory, error);
}

/* --- Listing ---------------------------------------------------------------------------------- */

/* A folder that is being listed. The names of its folders end with '/', so that they sort like the
 * objects in them. */
struct level {
    const char **names;
    size_t count;
    size_t next;
};

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Completes `name`, or empties it if the entry is not ours. */
static int name_entry(DIR *folder, const struct dirent *entry, struct text *name)
{
    struct stat status = {.st_mode = DTTOIF((mode_t)entry->d_type)};
    text_add(name, entry->d_name);
    if (name->truncated || !bucket_name_is_valid(name->data))
        status.st_mode = 0;
    else if ((entry->d_type == DT_UNKNOWN || entry->d_type == DT_LNK) &&
             fstatat(dirfd(folder), entry->d_name, &status, 0) != 0 && errno != ENOENT)
        return errno;
    if (S_ISDIR(status.st_mode))
        text_add(name, "/");
    if (name->truncated || !(S_ISDIR(status.st_mode) || S_ISREG(status.st_mode)))
        text_cut(name, 0);
    return 0;
}

/* Collects the entries of `prefix` that are, or may contain, names after `after`. */
static int read_level(const char *path, const char *prefix, const char *after, struct arena *arena,
                      struct level *level)
{
    DIR *folder = opendir(path);
    if (folder == NULL)
        return errno == ENOENT || errno == ENOTDIR ? 0 : errno;
    int number = 0;
    while (number == 0) {
        errno = 0;
        const struct dirent *entry = readdir(folder);
        if (entry == NULL) {
            number = errno;
            break;
        }
        char storage[BUCKET_NAME_MAX + 1];
        struct text name = text_of(storage, sizeof storage);
        text_add(&name, prefix);
        number = arena->used > FOLDER_NAMES_MAX ? ENOMEM : name_entry(folder, entry, &name);
        if (name.size == 0 ||
            (storage[name.size - 1] == '/' ? strncmp(storage, after, name.size) < 0
                                           : strcmp(storage, after) <= 0))
            continue;
        level->names = (const char **)arena_more(arena, (void *)level->names, level->count,
                                                 sizeof *level->names);
        level->names[level->count++] = arena_string(arena, bytes_text(storage));
    }
    closedir(folder);
    if (level->count > 1)
        qsort((void *)level->names, level->count, sizeof *level->names, compare_names);
    return number;
}

static bool list(struct bucket *bucket, const struct bucket_listing *listing, struct text *error)
{
    const char *top = listing->folder;
    struct level levels[BUCKET_NAME_MAX / 2 + 3] = {{&top, .count = 1}};
    struct arena arena;
    arena_init(&arena, bucket->mem);
    bool ok = true;
    for (size_t depth = 1; depth > 0 && ok;) {
        struct level *level = &levels[depth - 1];
        if (level->next == level->count) {
            depth--;
            continue;
        }
        const char *name = level->names[level->next++];
        if (depth == 1 || name[strlen(name) - 1] == '/') {
            char path[PATH_MAX];
            path_of(directory_of(bucket), name, path);
            levels[depth] = (struct level){0};
            int number = read_level(path, name, listing->after, &arena, &levels[depth++]);
            ok = number == 0 || fail(directory_of(bucket), error, "list", path, number);
        } else if (!listing->visit(listing->owner, name)) {
            break;
        }
    }
    arena_release(&arena);
    return ok && check_root(directory_of(bucket), error);
}

/* --- Opening ---------------------------------------------------------------------------------- */

static void close_directory(struct bucket *bucket)
{
    mem_free(bucket->mem, directory_of(bucket), sizeof(struct directory));
}

static bool make_root(struct bucket *bucket, struct text *error)
{
    struct directory *directory = directory_of(bucket);
    int number = make_folders(directory->root, 0, true);
    return number == 0 || fail(directory, error, "create the archive", directory->root, number);
}

/* Checks the nearest folder that exists. */
static int check_makeable(const char *root)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s%s", root[0] == '/' ? "" : "./", root);
    if (access(path, F_OK) == 0)
        return 0;
    while (errno == ENOENT && strlen(path) > 2) {
        path[strlen(path) - 1] = '\0';
        strrchr(path, '/')[1] = '\0';
        if (access(path, W_OK | X_OK) == 0)
            return 0;
    }
    return errno == ENOENT && access(path[0] == '/' ? "/" : ".", W_OK | X_OK) == 0 ? 0 : errno;
}

struct bucket *bucket_open_directory(const struct bucket_config *config, struct mem *mem,
                                     struct text *error)
{
    static const struct bucket_backend backend = {
        close_directory, get, create, remove_object, list, .peek = peek, .make = make_root};
    struct directory *directory = mem_zero(mem, sizeof *directory);
    directory->bucket = (struct bucket){&backend, .mem = mem};
    struct text root = text_of(directory->root, sizeof directory->root);
    text_add(&root, config->location);
    if (root.data[root.size - 1] != '/')
        text_add(&root, "/");
    directory->root_size = root.size;
    directory->uncached = config->uncached;
    int number = root.truncated ? ENAMETOOLONG : 0;
    if (number == 0 && config->create)
        number = check_makeable(directory->root);
    if (number != 0)
        fail(directory, error, config->create ? "create the archive" : "open the archive",
             root.data, number);
    else if (config->create || check_root(directory, error))
        return &directory->bucket;
    close_directory(&directory->bucket);
    return NULL;
}
