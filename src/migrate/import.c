/* Chooses the kind of source from the arguments of `synod import`, and runs the import. */
#include "migrate/copy/check.h"
#include "migrate/copy/record.h"
#include "migrate/migrate.h"
#include "migrate/shard/shard.h"
#include "migrate/zookeeper/graft.h"

#include <unistd.h>

/* A flag that does not apply to this kind of source, or NULL. Environment variables are ignored,
 * because they may be meant for other commands. */
static const char *misplaced_flag(const struct options *options, bool etcd, bool consul, bool files)
{
    const struct {
        const char *name;
        bool fits;
    } uses[] = {{"once", !files},
                {"source-cacert", !files},
                {"source-cert", !files},
                {"source-key", !files},
                {"source-user", etcd},
                {"source-password", etcd},
                {"resume", etcd},
                {"live", etcd},
                {"abort", etcd},
                {"overwrite", !etcd},
                {"prefix", consul},
                {"datacenter", consul},
                {"source-token-file", consul},
                {"source-server-name", consul},
                {"digest", !etcd && !consul && !files},
                {"log-dir", files},
                {"grace", files}};
    for (size_t i = 0; i < COUNT_OF(uses); i++) {
        if (!uses[i].fits && options_source(options, uses[i].name) == OPTION_FROM_FLAG)
            return uses[i].name;
    }
    return NULL;
}

/* Returns the size of the servers in HOST:PORT,.../CHROOT. */
static size_t servers_size(const char *source)
{
    if (strncmp(source, "unix", 4) == 0 && strstr(source, "://") != NULL)
        return strlen(source);
    const char *slash = strchr(source, '/');
    while (slash != NULL && slash > source && strncmp(slash - 1, "://", 3) == 0)
        slash = strchr(slash + 2, '/');
    return slash != NULL ? (size_t)(slash - source) : strlen(source);
}

/* A chroot is the default of PATH. False: PATH lies outside it. */
static bool apply_chroot(struct import *import, const char *chroot)
{
    struct bytes root = bytes_text(chroot);
    if (root.size <= 1)
        return true;
    if (bytes_is(import->path, "/"))
        import->path = root;
    return bytes_begin(import->path, root) &&
           (import->path.size == root.size || import->path.data[root.size] == '/');
}

bool migrate_source_is_files(const char *source)
{
    return strchr(source, ':') == NULL || access(source, F_OK) == 0;
}

enum exit_code migrate_import(struct session *session, const struct options *options)
{
    const char *source = options->arguments[options->arguments_count > 1];
    bool consul = strcmp(options->arguments[0], "consul") == 0 && options->arguments_count < 3;
    struct import import = {
        .session = session,
        .options = options,
        .path = bytes_text(options->arguments_count > 2 ? options->arguments[2] : "/"),
        .etcd = strcmp(options->arguments[0], "zookeeper") != 0 && !consul,
        .consul = consul,
        .check = {.only = options_bool(options, "check"), .force = options_bool(options, "force")},
        .state = "copying",
        .reported_ns = uv_hrtime()};
    if (!consul && import.etcd != (options->arguments_count == 1))
        return usage_error(options, "expected etcd's comma-separated endpoints, or \"zookeeper "
                                    "SOURCE\", or \"consul URL\"");
    if (import.etcd && options_given(options, "replace"))
        return usage_error(options,
                           "--replace applies only to ZooKeeper and Consul: revisions cannot "
                           "decrease, so import into a new cluster");
    bool files = !import.etcd && !consul && migrate_source_is_files(source);
    const char *misplaced = misplaced_flag(options, import.etcd, consul, files);
    if (misplaced != NULL)
        return usage_error(
            options, "--%s does not apply to %s: remove the flag, or use another source", misplaced,
            import.etcd ? "etcd"
            : consul    ? "Consul"
            : files     ? "ZooKeeper's files"
                        : "a running ZooKeeper");
    size_t servers = import.etcd || consul || files ? strlen(source) : servers_size(source);
    if (!apply_chroot(&import, source + servers))
        return usage_error(options, "PATH is outside the chroot %s: give the full path only once",
                           source + servers);
    if (!znode_path_valid(import.path))
        return usage_error(
            options, "PATH must be an absolute path without a trailing slash, such as /kafka");
    if (options_given(options, "source-cert") != options_given(options, "source-key"))
        return usage_error(options, "--source-cert and --source-key must be set together");
    if (options_bool(options, "live") || options_bool(options, "abort"))
        return shard_import_live(session, options);
    arena_init(&import.arena, session_mem());
    import_tick(&import, NULL);
    session->synod->leaves_full = true;
    if (import.etcd)
        import_etcd(&import);
    else if (consul)
        import_consul(&import, options->arguments[1]);
    else if (files)
        import_files(&import, source);
    else
        import_live(&import, bytes_of(source, servers));
    if (import.check.only) {
        check_report(&import);
    } else {
        record_finish(&import);
        import_report(&import, "done", "Clients can connect to this cluster now.\n");
    }
    import_release(&import);
    return import.code;
}
