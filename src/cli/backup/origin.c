/* Tells which cluster wrote a backup, and so which files a new backup may replace.
 *
 * Cluster and member IDs follow from the settings, so two clusters can share them. Only the lineage
 * (replica/feed.h) proves that two files are of one cluster. */
#include "cli/backup/backup.h"

#include "machine/raise.h"

static constexpr unsigned KEPT_NAMES_MAX = 1000; /* for files that were written in one second */

static uint64_t hash_first_member(const struct bolt_file *file)
{
    struct bolt_cursor members;
    struct bytes key;
    struct bytes value;
    if (!bolt_bucket(file, "members", &members) || !bolt_next(&members, &key, &value))
        return 0;
    return hash_bytes(0, key);
}

static uint64_t read_slot(const struct bolt_file *file)
{
    struct bolt_cursor meta;
    struct bytes key;
    struct bytes value;
    bool found = bolt_bucket(file, "meta", &meta);
    while (found && bolt_next(&meta, &key, &value)) {
        if (bytes_is(key, "consistent_index") && value.size == sizeof(uint64_t))
            return load_be64(value.data);
    }
    return 0;
}

struct origin origin_of(const char *path)
{
    struct origin origin = {0};
    struct database database = {0};
    struct bytes bytes;
    if (!file_map(path, &bytes))
        return origin;
    if (bolt_open(bytes, &database.file) == STATUS_OK) {
        origin.lineage = database_lineage(&database);
        origin.first_member = hash_first_member(&database.file);
        origin.term = database_term(&database);
        origin.slot = read_slot(&database.file);
        origin.size = bytes.size;
    }
    file_unmap(bytes);
    return origin;
}

int64_t origin_revision(const char *path)
{
    char why[256];
    struct text ignored = text_of(why, sizeof why);
    struct database database = {0};
    struct database_status status;
    struct bytes bytes;
    if (!file_map(path, &bytes))
        return -1;
    bool read = bolt_open(bytes, &database.file) == STATUS_OK &&
                database_status(&database, &ignored, &status) == STATUS_OK;
    file_unmap(bytes);
    return read ? status.revision : -1;
}

/* A single member that starts on a copy of its directory keeps its lineage. But it raises its term,
 * by far more than elections do. */
bool origin_same_history(const struct origin *a, const struct origin *b)
{
    bool raised = max_u64(a->term, b->term) - min_u64(a->term, b->term) >= RAISE_PER_SECOND;
    if (a->size == 0 || b->size == 0 || a->lineage != b->lineage || raised)
        return false;
    return a->lineage != 0 || a->first_member == b->first_member;
}

/* --- Keeping the old file --------------------------------------------------------------------- */

const char *keep_file(const char *path, char ret_kept[static PATH_MAX])
{
    char written[sizeof "20261221T202845Z"];
    struct stat entry;
    struct tm parts;
    if (lstat(path, &entry) != 0)
        return strerror(errno);
    if (gmtime_r(&entry.st_mtime, &parts) == nullptr ||
        strftime(written, sizeof written, "%Y%m%dT%H%M%SZ", &parts) == 0)
        strcpy(written, "undated");
    for (unsigned number = 1; number <= KEPT_NAMES_MAX; number++) {
        char suffix[16] = "";
        if (number > 1)
            snprintf(suffix, sizeof suffix, "-%u", number);
        if (snprintf(ret_kept, PATH_MAX, "%s.kept-%s%s", path, written, suffix) >= PATH_MAX)
            return strerror(ENAMETOOLONG);
        if (lstat(ret_kept, &entry) == 0)
            continue;
        /* With a link, a crash cannot leave `path` without a file. */
        bool named = link(path, ret_kept) == 0 || (errno != EEXIST && rename(path, ret_kept) == 0);
        return named && sync_parent(ret_kept) ? nullptr : strerror(errno);
    }
    return strerror(EEXIST);
}

/* NULL if nothing is lost with the file at `path`. */
static const char *reason_to_keep(const char *partial, const char *path, uint64_t stored_slot)
{
    const struct origin new = origin_of(partial);
    const struct origin old = origin_of(path);
    if (old.size == 0)
        return "cannot be read as a snapshot";
    if (!origin_same_history(&new, &old))
        return "is from another cluster, or from before a restore or the loss of the data, or only "
               "one of the two is an archive's export";
    if (stored_slot != 0 && old.slot <= stored_slot)
        return nullptr;
    if (old.slot > new.slot || origin_revision(path) > origin_revision(partial))
        return "has newer data than the new snapshot";
    return nullptr;
}

const char *keep_other_history(const char *partial, const char *path, uint64_t stored_slot,
                               char ret_kept[static PATH_MAX])
{
    static char problem[200];
    struct stat entry;
    ret_kept[0] = '\0';
    bool has_data = lstat(path, &entry) == 0 && S_ISREG(entry.st_mode) && entry.st_size > 0;
    const char *reason = has_data ? reason_to_keep(partial, path, stored_slot) : nullptr;
    if (reason == nullptr)
        return nullptr;
    const char *failure = keep_file(path, ret_kept);
    if (failure != nullptr) {
        snprintf(problem, sizeof problem,
                 "the existing file must be kept, and cannot be renamed (%s); choose another name",
                 failure);
        return problem;
    }
    print_safely(stderr,
                 "warning: the existing %s %s. It is kept as %s; delete that when you no longer "
                 "need it\n",
                 path, reason, ret_kept);
    return nullptr;
}

/* --- Choosing another name for the new file --------------------------------------------------- */

/* Without a lineage, only a repetition of one state counts. Otherwise a timer would add a file at
 * each run for as long as the quorum is lost. */
static bool supersedes(const struct origin *new, const struct origin *old)
{
    if (!origin_same_history(new, old))
        return false;
    if (new->lineage == 0)
        return new->slot == old->slot && new->size == old->size;
    return new->slot >= old->slot;
}

static bool may_take(const char *path, const struct origin *origin)
{
    struct stat entry;
    if (lstat(path, &entry) != 0)
        return true;
    if (!S_ISREG(entry.st_mode))
        return false;
    const struct origin old = origin_of(path);
    return supersedes(origin, &old);
}

const char *publish_beside(struct save_output *output, const char *stem, const char *extension)
{
    const struct origin origin = origin_of(output->partial);
    char path[PATH_MAX];
    int size = snprintf(path, sizeof path, "%s%s", stem, extension);
    for (uint64_t tag = origin.lineage; size < PATH_MAX && !may_take(path, &origin); tag++)
        size = snprintf(path, sizeof path, "%s-%016" PRIx64 "%s", stem, tag, extension);
    if (size >= PATH_MAX)
        return strerror(ENAMETOOLONG);
    memcpy(output->path, path, (size_t)size + 1);
    output->name = output->path;
    return output_publish(output);
}
