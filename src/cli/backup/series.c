/* Names and prunes the files of `synod backup`.
 *
 * A backup has no cluster ID, but it lists the members. Two backups that share a member are of one
 * cluster. A file that cannot be opened may be another user's, so it is never touched. */
#include "cli/backup/backup.h"

#include <fnmatch.h>

#define STEM_PATTERN "synod-????????T??????Z"
#define STEM_SIZE (sizeof STEM_PATTERN - 1)
#define HEX4 "[0-9a-f][0-9a-f][0-9a-f][0-9a-f]"

/* --- Whose file is it? ------------------------------------------------------------------------ */

/* It reads only a few pages. */
struct origin origin_of(const char *path)
{
    struct origin origin = {.count = 0};
    struct bolt_file file;
    struct bolt_cursor members;
    struct bytes bytes;
    struct bytes key;
    struct bytes value;
    if (!file_map(path, &bytes))
        return (struct origin){.unreadable = errno != ENOENT};
    bool found = bolt_open(bytes, &file) == STATUS_OK && bolt_bucket(&file, "members", &members);
    while (found && origin.count < COUNT_OF(origin.ids) && bolt_next(&members, &key, &value)) {
        struct reader digits = reader_of(key);
        origin.ids[origin.count++] = read_digits(&digits, 16, UINT64_MAX);
    }
    file_unmap(bytes);
    return origin;
}

/* A file without a list of members is damaged, or from the first release. */
static bool is_own(const char *path, const struct origin *own)
{
    const struct origin other = origin_of(path);
    bool shared = other.count == 0 || own->count == 0;
    for (uint32_t i = 0; i < other.count; i++) {
        for (uint32_t k = 0; k < own->count; k++)
            shared |= other.ids[i] == own->ids[k];
    }
    return shared && !other.unreadable;
}

void series_name(const char *directory, const char *stem, const struct origin *origin,
                 char ret_name[SERIES_NAME_SIZE])
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s.db", directory, stem);
    if (is_own(path, origin))
        snprintf(ret_name, SERIES_NAME_SIZE, "%s.db", stem);
    else
        snprintf(ret_name, SERIES_NAME_SIZE, "%s-%016" PRIx64 ".db", stem, origin->ids[0]);
}

/* --- Pruning ---------------------------------------------------------------------------------- */

/* Matches only files that this command has written. */
static int is_backup(const struct dirent *entry)
{
    return fnmatch(STEM_PATTERN ".db", entry->d_name, 0) == 0 ||
           fnmatch(STEM_PATTERN "-" HEX4 HEX4 HEX4 HEX4 ".db", entry->d_name, 0) == 0;
}

/* Lists the cluster's backups, oldest first. */
static int list_own(const char *directory, const struct origin *origin,
                    struct dirent ***ret_entries)
{
    char path[PATH_MAX];
    int all = scandir(directory, ret_entries, is_backup, alphasort);
    int count = 0;
    for (int i = 0; i < all; i++) {
        struct dirent *entry = (*ret_entries)[i];
        snprintf(path, sizeof path, "%s/%s", directory, entry->d_name);
        if (is_own(path, origin))
            (*ret_entries)[count++] = entry;
        else
            free(entry);
    }
    if (count < all)
        print_safely(
            stderr,
            "warning: %s has %" PRIu64
            " backup%s with other members or without read access; --keep ignores such files. "
            "If this cluster has lost its data, they may be the only copy. Otherwise give "
            "each cluster its own directory, and delete those of a former cluster\n",
            directory, COUNTED((uint64_t)(all - count)));
    return count;
}

static uint64_t unversioned(const struct restored *found)
{
    return found->consul_keys + found->znodes + found->streams;
}

/* Has the cluster gone back since this older backup, as after the loss of its data? Consul's keys,
 * znodes and streams have no revision, so for them only their total loss shows that. */
static bool is_ahead_of(const char *path, const struct restored *newest)
{
    char why[256];
    struct text ignored = text_of(why, sizeof why);
    struct database database;
    struct database_status status;
    struct restored found;
    struct bytes bytes;
    if (!file_map(path, &bytes))
        return false;
    bool ahead = database_open(bytes, false, &ignored, &database) == STATUS_OK &&
                 database_status(&database, &ignored, &status) == STATUS_OK &&
                 (status.revision > newest->revision ||
                  (status.revision == newest->revision && unversioned(newest) == 0 &&
                   restore_try(&database, &ignored, &found) && unversioned(&found) > 0));
    file_unmap(bytes);
    return ahead;
}

/* Names are timestamps, so they sort
 * oldest first. A later name means that the clock is wrong, or was. Such a file may be the most
 * recent good backup or a stale one, so it is neither deleted nor counted. */
void series_prune(const char *directory, const char *name, int64_t keep,
                  const struct origin *origin, const struct restored *newest)
{
    struct dirent **entries = NULL;
    char path[PATH_MAX];
    int count = list_own(directory, origin, &entries);
    int dated = count;
    while (dated > 0 && strncmp(entries[dated - 1]->d_name, name, STEM_SIZE) > 0)
        dated--;
    if (dated < count)
        print_safely(stderr,
                     "warning: %s has %" PRIu64
                     " file%s dated later than the new backup, up to %s; "
                     "--keep ignores such files. Check this machine's clock, and if it is right, "
                     "delete them\n",
                     directory, COUNTED((uint64_t)(count - dated)), entries[count - 1]->d_name);
    for (int i = 0; i < count; i++) {
        snprintf(path, sizeof path, "%s/%s", directory, entries[i]->d_name);
        bool old = i < dated - keep && strcmp(entries[i]->d_name, name) != 0;
        if ((old || i == dated - 2) && is_ahead_of(path, newest))
            print_safely(stderr,
                         "warning: %s is ahead of the new backup, so the cluster may have lost its "
                         "data; --keep never deletes that file. Restore it, or delete it\n",
                         path);
        else if (old && unlink(path) != 0)
            print_safely(stderr, "synod backup: %s: %s\n", path, strerror(errno));
        free(entries[i]);
    }
    free(entries);
}
