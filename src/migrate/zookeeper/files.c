/* Imports from the directories of a stopped ZooKeeper: the newest intact snapshot, and the logs
 * after it. Everything is read and checked before anything is written. */
#include "migrate/zookeeper/decompress.h"
#include "migrate/zookeeper/ensemble.h"
#include "migrate/zookeeper/survey.h"
#include "migrate/zookeeper/writer.h"
#include "world/file_map.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <sys/stat.h>

#define DECOMPRESSED_BYTES_MAX ((size_t)min_u64(UINT64_C(16) << 30, SIZE_MAX / 2))

struct files {
    struct graft *graft;
    const char *directory;
    struct keyspace *snapshots; /* from the zxid in a file's name, and its suffix, to its path */
    struct keyspace *logs;
    struct image image;
    struct buffer decompressed; /* a struct buffer for each file that was loaded */
    uint32_t grace_ms;
    struct survey *survey; /* set while the nodes are visited for the checks */
};

static void list(struct keyspace *found, const char *directory, const char *inside,
                 const char *prefix)
{
    char path[PATH_MAX];
    struct text text = text_of(path, sizeof path);
    text_print(&text, "%s%s", directory, inside);
    size_t size = text.size;
    DIR *entries = opendir(path);
    if (entries == NULL)
        return;
    for (const struct dirent *entry; (entry = readdir(entries)) != NULL;) {
        struct bytes name = bytes_text(entry->d_name);
        struct reader r = reader_of(bytes_from(name, strlen(prefix)));
        uint8_t key[sizeof(uint64_t) + NAME_MAX];
        store_be64(key, read_digits(&r, 16, INT64_MAX));
        struct bytes suffix = bytes_copy(key + sizeof(uint64_t), read_bytes(&r, reader_left(&r)));
        text_cut(&text, size);
        text_bytes(&text, name);
        if (bytes_begin(name, bytes_text(prefix)) && !r.failed &&
            (suffix.size == 0 || suffix.data[0] == '.'))
            keyspace_put(found, bytes_of(key, sizeof(uint64_t) + suffix.size),
                         bytes_of(path, text.size + 1));
    }
    closedir(entries);
}

static struct keyspace *find(const char *directory, const char *prefix)
{
    struct keyspace *found = keyspace_new(session_mem());
    list(found, directory, "/", prefix);
    list(found, directory, "/version-2/", prefix);
    return found;
}

static uint64_t zxid_of(const struct row *file)
{
    return load_be64(file->key.data);
}

static const char *path_of(const struct row *file)
{
    return (const char *)file->value.data;
}

/* The image borrows from the file, which stays in memory until the import ends. */
static bool load(struct files *f, const struct row *file,
                 const char *(*parse)(struct image *image, struct bytes file))
{
    struct bytes bytes;
    struct buffer plain;
    buffer_init(&plain, session_mem(), DECOMPRESSED_BYTES_MAX);
    const char *problem =
        file_map(path_of(file), &bytes) ? decompress(&bytes, &plain) : strerror(errno);
    if (problem == NULL)
        problem = parse(&f->image, bytes);
    if (problem == NULL) {
        buffer_append(&f->decompressed, bytes_of(&plain, sizeof plain));
        return true;
    }
    print_safely(stderr, "synod import: %s: %s\n", path_of(file), problem);
    buffer_release(&plain);
    return false;
}

/* A follower that is behind receives transactions in the leader's snapshot, and never logs them.
 * So the logs replace an unreadable snapshot only if they contain the transaction in its name. */
static bool logs_cover(const struct files *f, struct row snapshot)
{
    uint64_t base = zxid_of(&snapshot);
    while (keyspace_next(&snapshot)) {
        if (zxid_of(&snapshot) == base || image_replayed(&f->image, zxid_of(&snapshot)))
            continue;
        print_safely(stderr,
                     "synod import: %s: the logs lack the transactions up to this snapshot\n",
                     path_of(&snapshot));
        return false;
    }
    return true;
}

/* Finds the first file with the zxid of the log that contains the transactions after `zxid`. */
static bool find_first_log(const struct files *f, struct bytes zxid, struct row *ret_log)
{
    if (keyspace_seek_before(f->logs, zxid, ret_log))
        zxid = bytes_of(ret_log->key.data, sizeof(uint64_t));
    return keyspace_seek(f->logs, zxid, ret_log);
}

/* A file such as log.1.bak may be outdated or damaged, so it is ignored if log.1 exists. */
static bool is_copy(const struct files *f, const struct row *log)
{
    struct bytes original;
    return log->key.size > sizeof(uint64_t) &&
           keyspace_get(f->logs, bytes_of(log->key.data, sizeof(uint64_t)), &original);
}

/* A member with --zoo-cfg leaves a plain file in place of the directory. */
static bool was_replaced(const char *directory)
{
    char path[PATH_MAX];
    struct stat found;
    snprintf(path, sizeof path, "%s/version-2", directory);
    return stat(path, &found) == 0 && S_ISREG(found.st_mode);
}

/* Returns NULL, or an error with its remedy. */
static const char *load_all(struct files *f, const char *directory)
{
    static const char missing[] =
        "transactions are missing: use another server's files, or run this ZooKeeper in its "
        "ensemble until it has written a new snapshot";
    struct row snapshot;
    struct row log;
    bool more = keyspace_seek_before(f->snapshots, bytes_text("\377"), &snapshot);
    for (; more; more = keyspace_prev(&snapshot)) {
        image_release(&f->image);
        image_init(&f->image, session_mem(), zxid_of(&snapshot));
        if (load(f, &snapshot, image_snapshot))
            break;
    }
    if (!more && was_replaced(directory))
        return "Synod has replaced this ZooKeeper, so its files are outdated. To import them "
               "anyway, "
               "append /version-2.before-synod to SOURCE and to --log-dir; the file version-2 has "
               "the exact command";
    if (!more)
        return "no intact snapshot.ZXID file found: SOURCE must be ZooKeeper's dataDir";
    struct bytes zxid = bytes_of(snapshot.key.data, sizeof(uint64_t));
    bool logs = find_first_log(f, zxid, &log);
    if (!logs && strcmp(options_string(f->graft->import->options, "log-dir"), "none") != 0)
        return "no log.ZXID file found: set --log-dir to ZooKeeper's dataLogDir, or to \"none\" to "
               "import only the snapshot";
    for (more = logs; more; more = keyspace_next(&log)) {
        if (!is_copy(f, &log) && !load(f, &log, image_log))
            return missing;
    }
    if (!logs_cover(f, snapshot))
        return missing;
    if (f->image.newest_in_snapshot <= f->image.zxid)
        return NULL;
    print_safely(
        stderr,
        "synod import: %s: this snapshot contains only part of the transactions up to 0x%" PRIx64
        ", and no log has the rest\n",
        path_of(&snapshot), f->image.newest_in_snapshot);
    return logs ? missing : NULL;
}

static void check_stopped(const struct files *f)
{
    struct row log;
    bool more = keyspace_seek_before(f->logs, bytes_text("\377"), &log);
    while (more && is_copy(f, &log))
        more = keyspace_prev(&log);
    long process = more ? find_writing_process(path_of(&log)) : 0;
    if (process != 0)
        check_risk(f->graft->import, RISK_SOURCE_RUNNING,
                   "process %ld still has %s open, so ZooKeeper's later writes would stay "
                   "behind: stop all of its servers first, or import from HOST:PORT",
                   process, path_of(&log));
}

static void on_node(void *owner, const struct znode_op *op)
{
    struct files *f = owner;
    if (!graft_wants(f->graft, op->path))
        return;
    if (f->survey != NULL)
        survey_node(f->survey, op);
    else if (op->mode != ZNODE_EPHEMERAL || f->grace_ms > 0)
        graft_node(f->graft, op);
}

/* A client that reconnects negotiates its timeout again. */
static void on_session(void *owner, const struct znode_session *session)
{
    struct files *f = owner;
    struct znode_session patient = *session;
    if (patient.timeout_ms < f->grace_ms)
        patient.timeout_ms = f->grace_ms;
    if (f->grace_ms > 0 && f->survey == NULL)
        graft_session(f->graft, &patient);
}

static void walk(void *owner, struct survey *survey)
{
    struct files *f = owner;
    f->survey = survey;
    image_visit(&f->image, f, on_node, on_session);
    f->survey = NULL;
}

static void find_nodes(void *owner, const struct bytes *paths, size_t count,
                       struct survey_stat *ret_stats)
{
    const struct files *f = owner;
    for (size_t i = 0; i < count; i++) {
        ret_stats[i].unreadable = false;
        ret_stats[i].found = image_stat(&f->image, paths[i], &ret_stats[i].stat);
    }
}

/* With --log-dir none, the operator has asked for an older state. */
static void check_complete(void *owner)
{
    const struct files *f = owner;
    struct import *import = f->graft->import;
    const char *log_dir = options_string(import->options, "log-dir");
    uint64_t zxid = f->image.zxid;
    if (strcmp(log_dir, "none") == 0)
        check_finding(import, FINDING_WARNING, "stays_behind",
                      "with --log-dir none, all writes after the snapshot at zxid 0x%" PRIx64
                      " stay behind%s. To keep them, set --log-dir to ZooKeeper's dataLogDir",
                      zxid, zxid == 0 ? ", and that snapshot is of an empty tree" : "");
    else
        ensemble_check(import, &f->image, f->directory,
                       options_given(import->options, "log-dir") ? log_dir : nullptr);
}

void graft_from_files(struct graft *g, const char *directory)
{
    struct import *import = g->import;
    const struct options *options = import->options;
    bool apart = options_given(options, "log-dir");
    struct files f = {
        .graft = g,
        .directory = directory,
        .snapshots = find(directory, "snapshot."),
        .logs = find(apart ? options_string(options, "log-dir") : directory, "log."),
        .grace_ms = (uint32_t)((uint64_t)options_duration_ns(options, "grace") / MILLISECOND)};
    struct znode_key key;
    struct bytes node;
    image_init(&f.image, session_mem(), 0);
    buffer_init(&f.decompressed, session_mem(), SIZE_MAX / 2);
    check_stopped(&f);
    const char *remedy = load_all(&f, directory);
    if (remedy != NULL)
        import_fail(import, EXIT_CODE_FAILED, "%s: %s", directory, remedy);
    else if (!keyspace_get(f.image.rows, znode_key_node(&key, g->path), &node))
        import_fail(import, EXIT_CODE_NOTHING, "%s has no node %s", directory,
                    (const char *)g->path.data);
    g->zxid = f.image.zxid;
    const struct survey_source source = {
        &f, walk, find_nodes, .check = check_complete, .files = true, .sessions = f.grace_ms > 0};
    if (survey_tree(g, &source))
        image_visit(&f.image, &f, on_node, on_session);
    graft_flush(g);
    image_release(&f.image);
    for (size_t at = 0; at < f.decompressed.size; at += sizeof(struct buffer))
        buffer_release((struct buffer *)(void *)(f.decompressed.data + at));
    buffer_release(&f.decompressed);
    keyspace_free(f.logs);
    keyspace_free(f.snapshots);
}
