/* synod import zookeeper SOURCE [PATH]: the source's table. */
#include "migrate/copy/guard.h"
#include "migrate/copy/record.h"
#include "migrate/migrate.h"
#include "migrate/zookeeper/graft.h"

#include <unistd.h>

bool migrate_source_is_files(const char *source)
{
    return strchr(source, ':') == NULL || access(source, F_OK) == 0;
}

/* The end of HOST:PORT,.../CHROOT; empty if there is none. */
static const char *chroot_of(const char *source)
{
    bool socket = strncmp(source, "unix", 4) == 0 && strstr(source, "://") != NULL;
    const char *slash = socket || migrate_source_is_files(source) ? NULL : strchr(source, '/');
    while (slash != NULL && slash > source && strncmp(slash - 1, "://", 3) == 0)
        slash = strchr(slash + 2, '/');
    return slash != NULL ? slash : "";
}

/* A chroot is the default of PATH. */
static struct bytes path_of(const struct options *options)
{
    const char *path = options->arguments_count > 2 ? options->arguments[2] : "/";
    const char *chroot = chroot_of(options->arguments[1]);
    return bytes_text(strcmp(path, "/") == 0 && chroot[0] != '\0' ? chroot : path);
}

static enum exit_code check_usage(const struct options *options)
{
    static const char *const of_files[] = {"replace", "overwrite",    "log-dir",
                                           "grace",   "compare-with", NULL};
    static const char *const of_servers[] = {"once",       "source-cacert", "source-cert",
                                             "source-key", "replace",       "overwrite",
                                             "digest",     "lock-timeout",  NULL};
    const char *chroot = chroot_of(options->arguments[1]);
    enum exit_code code = migrate_source_is_files(options->arguments[1])
                              ? import_check_flags(options, "ZooKeeper's files", of_files)
                              : import_check_flags(options, "a running ZooKeeper", of_servers);
    if (code != EXIT_CODE_OK)
        return code;
    if (strlen(chroot) > 1 && !path_within(path_of(options), bytes_text(chroot)))
        return usage_error(options, "PATH is outside the chroot %s: give the full path only once",
                           chroot);
    if (!znode_path_valid(path_of(options)))
        return usage_error(
            options, "PATH must be an absolute path without a trailing slash, such as /kafka");
    return EXIT_CODE_OK;
}

static enum exit_code run(struct import *import)
{
    const char *source = import->options->arguments[1];
    struct graft g = {.import = import, .path = path_of(import->options)};
    import->owner = &g;
    import->scope = bytes_is(g.path, "/") ? BYTES_EMPTY : g.path;
    if (migrate_source_is_files(source))
        graft_from_files(&g, source);
    else
        graft_from_servers(&g, bytes_of(source, strlen(source) - strlen(chroot_of(source))));
    record_success(import, 0);
    return import_finish(import);
}

static void report(const struct import *import, struct json *json)
{
    const struct graft *g = import->owner;
    if (json != NULL) {
        json_u64(json, "sessions", g->sessions_written);
        json_u64(json, "source_zxid", g->zxid);
    } else if (strcmp(import->state, "checking") == 0) {
        printf("%" PRIu64 " node%s read", import->read, import->read == 1 ? "" : "s");
    } else {
        printf("%" PRIu64 " node%s written, %" PRIu64 " deleted, %" PRIu64
               " session%s; source at zxid 0x%" PRIx64,
               import->written, import->written == 1 ? "" : "s", import->deleted,
               g->sessions_written, g->sessions_written == 1 ? "" : "s", g->zxid);
    }
}

static void refuse_filled(struct import *import)
{
    check_finding(import, FINDING_PROBLEM, "not_empty",
                  "this cluster already has nodes at %s%s: add --check to compare them with "
                  "the source's, or --replace to delete them first",
                  (const char *)path_of(import->options).data,
                  import->earlier.finished ? ", and an import has finished" : "");
}

struct clients {
    bool answered;
    bool found;
};

static void take_clients(void *owner, const Synod__V1__ImportClientsResponse *response)
{
    struct clients *clients = owner;
    clients->answered = true;
    clients->found |= response->has_zookeeper_clients;
}

static bool has_clients(struct import *import, struct check_name *ret_silent)
{
    const Synod__V1__ImportClientsRequest request = SYNOD__V1__IMPORT_CLIENTS_REQUEST__INIT;
    struct clients clients = {0};
    struct check_name silent = guard_ask_members(import->session, &request, take_clients, &clients);
    if (!clients.answered) /* any member knows all sessions */
        *ret_silent = silent;
    return clients.found;
}

const struct import_source zookeeper_source = {
    .word = "zookeeper",
    .arguments_min = 2,
    .arguments_max = 3,
    .product = "ZooKeeper",
    .entry_name = "node",
    .scope_name = "path",
    .check_usage = check_usage,
    .run = run,
    .report = report,
    .refuse_filled = refuse_filled,
    .has_clients = has_clients,
    .unfinished_record = IMPORT_ZOOKEEPER_UNFINISHED,
    .finished_slot = FINISHED_ZOOKEEPER,
    .same_cluster_code = EXIT_CODE_FAILED,
    .quota_quarters = 3,
    .quota_note = ", but znodes may fill only 75%",
};
