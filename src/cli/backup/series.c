/* Prunes the files of `synod backup`.
 *
 * Invariant: a file is deleted only if it has the lineage of the new backup. */
#include "cli/backup/backup.h"

#include <fnmatch.h>

#define STEM_PATTERN "synod-????????T??????Z"
#define STEM_SIZE (sizeof STEM_PATTERN - 1)
#define HEX4 "[0-9a-f][0-9a-f][0-9a-f][0-9a-f]"

/* Matches only files that this command has written. */
static int is_backup(const struct dirent *entry)
{
    return fnmatch(STEM_PATTERN ".db", entry->d_name, 0) == 0 ||
           fnmatch(STEM_PATTERN "-" HEX4 HEX4 HEX4 HEX4 ".db", entry->d_name, 0) == 0;
}

/* Lists the cluster's backups, oldest first. */
static int list_own(const char *directory, uint64_t lineage, struct dirent ***ret_entries)
{
    char path[PATH_MAX];
    int all = scandir(directory, ret_entries, is_backup, alphasort);
    int count = 0;
    for (int i = 0; i < all; i++) {
        struct dirent *entry = (*ret_entries)[i];
        snprintf(path, sizeof path, "%s/%s", directory, entry->d_name);
        if (origin_of(path).lineage == lineage)
            (*ret_entries)[count++] = entry;
        else
            free(entry);
    }
    if (count < all)
        print_safely(stderr,
                     "note: %s has %" PRIu64 " backup%s of another, a former or an unknown "
                     "cluster; --keep never deletes such files\n",
                     directory, COUNTED((uint64_t)(all - count)));
    return count;
}

/* Has the cluster gone back since this older backup, as on an old copy of its disk? */
static bool is_ahead_of(const char *path, uint64_t slot, int64_t revision)
{
    char why[256];
    struct text ignored = text_of(why, sizeof why);
    struct database database;
    struct database_status status;
    struct bytes bytes;
    if (origin_of(path).slot > slot)
        return true;
    if (!file_map(path, &bytes))
        return false;
    bool ahead = database_open(bytes, false, &ignored, &database) == STATUS_OK &&
                 database_status(&database, &ignored, &status) == STATUS_OK &&
                 status.revision > revision;
    file_unmap(bytes);
    return ahead;
}

/* Names are timestamps, so they sort oldest first. A later name means that the clock is wrong, or
 * was. Such a file may be the most recent good backup or a stale one, so it is neither deleted nor
 * counted. */
void series_prune(const char *directory, const char *name, int64_t keep, int64_t revision)
{
    struct dirent **entries = NULL;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", directory, name);
    const struct origin newest = origin_of(path);
    if (newest.lineage == 0) {
        fputs("warning: --keep deletes nothing, because this server does not say which cluster a "
              "backup belongs to. Only Synod 0.8 and later do; until then, delete old backups "
              "yourself\n",
              stderr);
        return;
    }
    int count = list_own(directory, newest.lineage, &entries);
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
        if ((old || i == dated - 2) && is_ahead_of(path, newest.slot, revision))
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
