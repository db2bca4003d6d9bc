/* Prunes the files of `synod backup`.
 *
 * Invariant: a file is deleted only if it is an earlier state of the new backup's history. */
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
static int list_own(const char *directory, const struct origin *newest,
                    struct dirent ***ret_entries)
{
    char path[PATH_MAX];
    int all = scandir(directory, ret_entries, is_backup, alphasort);
    int count = 0;
    for (int i = 0; i < all; i++) {
        struct dirent *entry = (*ret_entries)[i];
        snprintf(path, sizeof path, "%s/%s", directory, entry->d_name);
        const struct origin origin = origin_of(path);
        if (origin_same_history(&origin, newest))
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

/* The cluster has gone back since this older backup, as on an old copy of its disk. The file must
 * leave the series now, because it looks like any other once the cluster has caught up. */
static void set_aside(const char *path)
{
    char kept[PATH_MAX];
    const char *problem = keep_file(path, kept);
    print_safely(stderr,
                 "warning: %s is ahead of the new backup, so the cluster may have lost its data\n",
                 path);
    if (problem != nullptr) {
        print_safely(stderr, "warning: cannot rename it (%s); move it elsewhere\n", problem);
        return;
    }
    (void)unlink(path);
    print_safely(stderr, "It is kept as %s. Restore it, or delete it\n", kept);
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
    int count = list_own(directory, &newest, &entries);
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
        bool check_revision = old || i == dated - 2; /* which reads the whole file */
        bool ahead = i < dated && (origin_of(path).slot > newest.slot ||
                                   (check_revision && origin_revision(path) > revision));
        if (ahead)
            set_aside(path);
        else if (old && unlink(path) != 0)
            print_safely(stderr, "synod backup: %s: %s\n", path, strerror(errno));
        free(entries[i]);
    }
    free(entries);
}
