/* Checks the data directory before the member reads it, imports a restore made by etcdutl, and
 * keeps etcd from starting there afterwards.
 *
 * Invariant: etcd's files, below "member", are never changed or removed. They are imported only
 * while the directory holds no member of Synod. A member starts beside them, and moves them aside,
 * only if they are the ones that it has imported. */
#include "member/internal.h"

#include "member/offline/etcd_wal.h"
#include "member/offline/staging.h"
#include "member/offline/target.h"
#include "world/file_map.h"
#include "world/file_sync.h"

#include <fcntl.h>
#include <limits.h>

#define ETCD_DATABASE "member/snap/db"
#define ETCD_WAL "member/wal"
#define FIRST_WAL_FILE "0000000000000000-0000000000000000.wal"
/* Holds the size and modification time of the imported database. */
#define IMPORT_RECORD "imported-from-etcd"
#define RECORD_SIZE_MAX 64
#define SET_ASIDE "member.imported"

/* The contents of the regular file member/snap. etcd needs a directory there, and exits. Earlier
 * releases of Synod ignore this file, but would refuse a file named "member", or a false WAL. */
static const char guard_text[] =
    "This is Synod's data directory. This file keeps etcd from starting here, because etcd\n"
    "would serve outdated data, or none.\n"
    "To go back to etcd: start Synod, stop the clients, run `synod snapshot save FILE`, and\n"
    "restore FILE with `etcdutl snapshot restore` into a new directory for each member.\n";

static bool map_in(const char *directory, const char *name, struct bytes *ret_bytes)
{
    char path[2 * PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", directory, name);
    return file_map(path, ret_bytes);
}

static void stamp_database(const char *directory, char ret_stamp[RECORD_SIZE_MAX])
{
    char path[2 * PATH_MAX];
    struct stat found = {0};
    snprintf(path, sizeof path, "%s/" ETCD_DATABASE, directory);
    (void)stat(path, &found);
    snprintf(ret_stamp, RECORD_SIZE_MAX, "%" PRId64 " %" PRId64 "\n", (int64_t)found.st_size,
             (int64_t)found.st_mtime);
}

/* A new restore may have been moved in, or etcd may have run here since the import. */
static bool is_imported(const char *directory)
{
    char stamp[RECORD_SIZE_MAX];
    struct bytes record;
    stamp_database(directory, stamp);
    bool same = map_in(directory, IMPORT_RECORD, &record) && bytes_is(record, stamp);
    file_unmap(record);
    return same;
}

static bool has_etcd_data(const char *directory)
{
    return target_has(directory, ETCD_DATABASE) || target_has(directory, ETCD_WAL);
}

static bool check_imported(struct local_member *m)
{
    return is_imported(m->config.directory) ||
           text_fail(
               &m->error,
               "%s holds Synod's data, and in \"member\" etcd's data that was not imported or "
               "has changed since. To keep Synod's data, move \"member\" away. To use etcd's, "
               "move everything else away",
               m->config.directory);
}

static bool refuse_used(struct local_member *m)
{
    return text_fail(
        &m->error,
        "%s holds etcd's data, and is not the unused result of etcdutl snapshot restore, so its "
        "database may lack writes that are in its WAL. To migrate: 1. stop the clients, and run "
        "etcdctl snapshot save FILE against the running etcd; 2. stop etcd; 3. for each member, "
        "run "
        "synod snapshot restore FILE with its --name, --initial-cluster, "
        "--initial-advertise-peer-urls and a new --data-dir; 4. start the members on the new "
        "directories. If etcd cannot run, restore its " ETCD_DATABASE " with --skip-hash-check",
        m->config.directory);
}

static int is_wal_file(const struct dirent *entry)
{
    const char *dot = strrchr(entry->d_name, '.');
    return dot != NULL && strcmp(dot, ".wal") == 0;
}

static bool cannot_read(struct local_member *m, const char *directory, const char *name)
{
    if (errno == ENOENT)
        return refuse_used(m);
    return text_fail(&m->error, "cannot read etcd's %s/%s: %s; it must be readable by user %u",
                     directory, name, strerror(errno), geteuid());
}

/* As in etcd, the members come from the restore, and --initial-cluster does not count. */
static bool read_identity(struct local_member *m, struct identity *identity)
{
    char directory[PATH_MAX];
    struct dirent **entries = NULL;
    struct bytes wal;
    if (m->config.etcd_wal_directory == NULL)
        snprintf(directory, sizeof directory, "%s/" ETCD_WAL, m->config.directory);
    else
        snprintf(directory, sizeof directory, "%s", m->config.etcd_wal_directory);
    if (!map_in(directory, FIRST_WAL_FILE, &wal))
        return cannot_read(m, directory, FIRST_WAL_FILE);
    int files = scandir(directory, &entries, is_wal_file, NULL);
    for (int i = 0; i < files; i++)
        free(entries[i]);
    free(entries);
    enum status status = files == 1 ? etcd_wal_read_restored(wal, identity) : STATUS_INVALID;
    file_unmap(wal);
    if (status == STATUS_TOO_LARGE)
        return text_fail(
            &m->error,
            "the cluster restored in %s has too many members or peer URLs, or too long "
            "a name or URL: restore it with a shorter --initial-cluster",
            m->config.directory);
    if (status != STATUS_OK)
        return refuse_used(m);
    identity->era = 1;
    identity->initial_members = identity->members_count;
    identity->engine = bootstrap_engine(&m->config.bootstrap);
    return true;
}

static bool import(struct local_member *m)
{
    struct identity identity;
    char stamp[RECORD_SIZE_MAX];
    char line[512];
    struct text why = text_of(line, sizeof line);
    /* `on` is for upgrading, so it may be set on some members only. It must not change the state.
     */
    bool plain = compression_mode_of(m->config.compression) == COMPRESSION_OFF;
    struct database_change change = {.lease_checkpoints = m->config.checkpoint_ns > 0,
                                     .compression = plain ? "off" : "auto"};
    struct database database;
    struct bytes bytes;
    stamp_database(m->config.directory, stamp);
    if (!read_identity(m, &identity))
        return false;
    if (!map_in(m->config.directory, ETCD_DATABASE, &bytes))
        return cannot_read(m, m->config.directory, ETCD_DATABASE);
    bool good =
        database_open(bytes, true, &why, &database) == STATUS_OK &&
        database_sum_content(&database, &why) == STATUS_OK &&
        target_write(m->config.directory, IMPORT_RECORD, stamp, &why) &&
        restore_in_place(&database, &change, m->config.directory, &identity, &why, &m->imported);
    file_unmap(bytes);
    return good || text_fail(&m->error, "cannot import %s/" ETCD_DATABASE ": %s",
                             m->config.directory, line);
}

bool data_dir_prepare(struct local_member *m)
{
    const char *directory = m->config.directory;
    char path[2 * PATH_MAX];
    target_make_parents(directory);
    snprintf(path, sizeof path, "%s/member", directory);
    if (target_has(directory, "member") && access(path, X_OK) != 0)
        return cannot_read(m, directory, "member");
    if (target_has(directory, "member/" ETCD_DATABASE))
        return text_fail(
            &m->error,
            "%s/member/member holds etcd's data, which was moved one level too deep. To "
            "use it, move it to \"member\" in an empty data directory; otherwise move it away",
            directory);
    if (has_etcd_data(directory)) {
        bool has_member = target_has(directory, "identity") || target_has(directory, "log");
        return has_member && !target_is_interrupted(directory) ? check_imported(m) : import(m);
    }
    return true;
}

bool data_dir_check(struct local_member *m)
{
    struct stat found;
    if (target_is_interrupted(m->config.directory))
        return text_fail(&m->error,
                         "the restore into %s did not finish: run synod snapshot restore again",
                         m->config.directory);
    if (staging_is_committed(m->config.directory))
        return text_fail(&m->error, "the recovery of %s did not finish: run synod recover again",
                         m->config.directory);
    if (target_has(m->config.directory, "identity"))
        target_finish(m->config.directory);
    if (m->imported.revision > 0) {
        char line[128];
        struct text fields = text_of(line, sizeof line);
        log_field_u64(&fields, "revision", (uint64_t)m->imported.revision);
        log_field_u64(&fields, "keys", m->imported.keys);
        member_log(m, LOG_INFO, "imported the snapshot that etcdutl restored", line);
        if (m->imported.tokens_dropped)
            member_log(m, LOG_WARN,
                       "dropped all Consul tokens, because users, roles or authentication have "
                       "changed in etcd: add new ones with `synod user token add`",
                       "");
    }
    if (stat(m->config.directory, &found) != 0)
        return true;
    if (found.st_uid != geteuid())
        member_warn(m, "data-dir", m->config.directory,
                    "the data directory belongs to another user, who can replace its files but "
                    "cannot open those that this member creates; chown it, unless it is a volume");
    if ((found.st_mode & 022) != 0)
        member_warn(
            m, "data-dir", m->config.directory,
            "other users of this machine can write to the data directory; run chmod 700 on it");
    else if ((found.st_mode & 077) != 0)
        member_warn(m, "data-dir", m->config.directory,
                    "other users of this machine can read the data directory; run chmod 700 on it");
    return true;
}

/* --- Keeping etcd out ------------------------------------------------------------------------- */

static bool set_aside(struct local_member *m, const char *member, struct text *why)
{
    const char *directory = m->config.directory;
    char name[sizeof SET_ASIDE + 16] = SET_ASIDE;
    char path[2 * PATH_MAX];
    if (!is_imported(directory))
        return text_fail(why, "%s holds etcd's data that was not imported", member);
    for (unsigned number = 2; target_has(directory, name); number++)
        snprintf(name, sizeof name, SET_ASIDE ".%u", number);
    snprintf(path, sizeof path, "%s/%s", directory, name);
    if (rename(member, path) != 0)
        return text_fail(why, "cannot rename %s: %s", member, strerror(errno));
    char line[2 * PATH_MAX];
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "path", path);
    member_log(m, LOG_INFO, "moved etcd's files aside; they are no longer used and can be removed",
               line);
    return true;
}

static bool write_guard(const char *directory, const char *member, struct text *why)
{
    if (mkdir(member, 0700) != 0 && errno != EEXIST)
        return text_fail(why, "cannot create %s: %s", member, strerror(errno));
    if (!target_write(member, "snap", guard_text, why))
        return false;
    return sync_directory(AT_FDCWD, directory) ||
           text_fail(why, "cannot sync %s: %s", directory, strerror(errno));
}

void data_dir_guard(struct local_member *m)
{
    const char *directory = m->config.directory;
    char member[2 * PATH_MAX];
    char guard[2 * PATH_MAX];
    char line[512];
    struct text why = text_of(line, sizeof line);
    struct stat found;
    snprintf(member, sizeof member, "%s/member", directory);
    snprintf(guard, sizeof guard, "%s/member/snap", directory);
    /* Without an identity, the directory was replaced while the member ran, perhaps for etcd. */
    if (!target_has(directory, "identity") ||
        !(m->config.runs_as_etcd || target_has(directory, IMPORT_RECORD)) ||
        (stat(guard, &found) == 0 && S_ISREG(found.st_mode)))
        return;
    if ((has_etcd_data(directory) && !set_aside(m, member, &why)) ||
        !write_guard(directory, member, &why))
        member_warn(m, "error", line,
                    "etcd could start on this data directory, and would serve outdated data or "
                    "none; to prevent that, move the contents of \"member\" away, and create an "
                    "empty file \"member/snap\"");
}
