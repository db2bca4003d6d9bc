/* Imports from the directories of a ZooKeeper that has stopped: the newest snapshot that is whole,
 * and the logs behind it. All is read and checked before anything is written. */
#include "cli/cli.h"
#include "cli/import/image.h"
#include "cli/import/import.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>

struct files {
    struct import *import;
    struct keyspace *snapshots; /* from the zxid in a file's name to its path */
    struct keyspace *logs;
    struct image image;
    uint32_t grace_ms;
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
        uint8_t zxid[sizeof(uint64_t)];
        store_be64(zxid, read_digits(&r, 16, INT64_MAX));
        text_cut(&text, size);
        text_bytes(&text, name);
        if (bytes_begin(name, bytes_text(prefix)) && reader_done(&r))
            keyspace_put(found, bytes_of(zxid, sizeof zxid), bytes_of(path, text.size + 1));
    }
    closedir(entries);
}

static struct keyspace *find(const char *directory, const char *prefix)
{
    struct keyspace *found = keyspace_new(cli_mem());
    list(found, directory, "/", prefix);
    list(found, directory, "/version-2/", prefix);
    return found;
}

/* The image borrows from the file, which stays mapped until the program ends. */
static bool load(struct files *f, const struct row *file,
                 const char *(*parse)(struct image *image, struct bytes file))
{
    const char *path = (const char *)file->value.data;
    struct bytes bytes;
    const char *problem = file_map(path, &bytes) ? parse(&f->image, bytes) : strerror(errno);
    if (problem != NULL)
        fprintf(stderr, "synod import: %s: %s\n", path, problem);
    return problem == NULL;
}

/* Returns NULL, or what to do. */
static const char *load_all(struct files *f)
{
    struct row snapshot;
    struct row log;
    bool more = keyspace_seek_before(f->snapshots, bytes_text("\377"), &snapshot);
    uint64_t newest = more ? load_be64(snapshot.key.data) : 0;
    for (; more; more = keyspace_prev(&snapshot)) {
        image_release(&f->image);
        image_init(&f->image, cli_mem(), load_be64(snapshot.key.data));
        if (load(f, &snapshot, image_snapshot))
            break;
    }
    if (!more)
        return "no whole file snapshot.ZXID: name ZooKeeper's dataDir, and unpack a compressed one";
    more = keyspace_seek_before(f->logs, snapshot.key, &log) ||
           keyspace_seek(f->logs, snapshot.key, &log);
    if (!more && strcmp(options_string(f->import->options, "log-dir"), "none") != 0)
        return "no file log.ZXID: name ZooKeeper's dataLogDir with --log-dir (or \"none\", "
               "if the snapshot is all that there is)";
    while (more && load(f, &log, image_log))
        more = keyspace_next(&log);
    bool short_of_snapshot = f->image.zxid < newest && (uint32_t)newest != 0;
    return more || short_of_snapshot ? "transactions are missing: take another server's files"
                                     : NULL;
}

static void on_node(void *owner, const struct znode_op *op)
{
    struct files *f = owner;
    if (import_wants(f->import, op->path) && (op->mode != ZNODE_EPHEMERAL || f->grace_ms > 0))
        import_node(f->import, op);
}

/* A client that returns says again which timeout it wants. */
static void on_session(void *owner, const struct znode_session *session)
{
    struct files *f = owner;
    struct znode_session patient = *session;
    if (patient.timeout_ms < f->grace_ms)
        patient.timeout_ms = f->grace_ms;
    if (f->grace_ms > 0)
        import_session(f->import, &patient);
}

void import_files(struct import *import, const char *directory)
{
    const struct options *options = import->options;
    bool apart = options_given(options, "log-dir");
    struct files f = {
        .import = import,
        .snapshots = find(directory, "snapshot."),
        .logs = find(apart ? options_string(options, "log-dir") : directory, "log."),
        .grace_ms = (uint32_t)((uint64_t)options_duration_ns(options, "grace") / MILLISECOND)};
    struct znode_key key;
    struct bytes node;
    image_init(&f.image, cli_mem(), 0);
    const char *remedy = load_all(&f);
    if (remedy != NULL)
        import_fail(import, EXIT_CODE_FAILED, "%s: %s", directory, remedy);
    else if (!keyspace_get(f.image.rows, znode_key_node(&key, import->path), &node))
        import_fail(import, EXIT_CODE_NOTHING, "%s has no node %s", directory,
                    (const char *)import->path.data);
    import->zxid = f.image.zxid;
    import_prepare(import);
    if (import->code == EXIT_CODE_OK)
        image_visit(&f.image, &f, on_node, on_session);
    import_flush(import);
    image_release(&f.image);
    keyspace_free(f.logs);
    keyspace_free(f.snapshots);
}
