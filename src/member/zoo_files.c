/* After a migration in place, renames ZooKeeper's directories "version-2", and leaves a plain file
 * under that name. ZooKeeper then neither serves its outdated tree nor starts with an empty one.
 *
 * Invariant: ZooKeeper's files are never changed or removed. They are renamed only while this
 * member has the record of a finished import and listens at ZooKeeper's address. If they come back
 * afterwards, ZooKeeper may have the newer data, and the member does not start. */
#include "member/internal.h"

#include "front/zookeeper/front.h"
#include "member/offline/target.h"
#include "monitor/monitor.h"
#include "world/file_sync.h"
#include "world/zookeeper_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/stat.h>

#define THEIRS "version-2"
#define SET_ASIDE THEIRS ".before-synod"
#define DRAFT THEIRS ".note"
#define RECORD "replaced-zookeeper" /* in the member's data directory */
#define AWAITS "awaits-import"      /* likewise: the member was created beside ZooKeeper's files */
#define NAME_SIZE (sizeof SET_ASIDE + 16)
#define TICK_MS 200

#define NOTE                                                                                       \
    "Synod has replaced ZooKeeper here. ZooKeeper's files no longer change, and are now in\n"      \
    "%s. This file keeps ZooKeeper from starting without them.\n"                                  \
    "To back up the current data, use `synod snapshot save` or `synod backup`.\n"                  \
    "\n"                                                                                           \
    "To go back to ZooKeeper, which loses every write since the migration:\n"                      \
    "1. Stop the clients, and Synod on all servers.\n"                                             \
    "2. On each server, run this in dataDir and in dataLogDir:\n"                                  \
    "       rm -f " THEIRS " && mv %s " THEIRS "\n"                                                \
    "3. Start ZooKeeper, and then the clients.\n"                                                  \
    "\n"                                                                                           \
    "To import the old files again, run this, with --log-dir only if there is a dataLogDir:\n"     \
    "    synod import zookeeper DATA_DIR/%s --log-dir DATA_LOG_DIR/%s\n"                           \
    "Add --check to compare them with Synod's tree, or --replace to delete that tree first.\n"

struct path {
    char text[PATH_MAX + NAME_SIZE];
};

static struct path path_in(const char *directory, const char *name)
{
    struct path path;
    snprintf(path.text, sizeof path.text, "%s/%s", directory, name);
    return path;
}

static bool has_their_directory(const char *directory)
{
    struct stat found;
    return stat(path_in(directory, THEIRS).text, &found) == 0 && S_ISDIR(found.st_mode);
}

/* A data directory without this mark may be of an earlier release, which let clients fill the tree
 * instead of an import. */
static bool note_need_of_import(struct local_member *m)
{
    const char *own = m->config.directory;
    const char *data_dir = m->config.zoo_directories[0];
    if (data_dir == NULL)
        return true;
    if (!target_has(own, "identity") && has_their_directory(data_dir) &&
        !target_write(own, AWAITS, "", &m->error))
        return false;
    if (target_has(own, AWAITS))
        zookeeper_front_require_import(m->zookeeper);
    return true;
}

bool zoo_files_check(struct local_member *m)
{
    for (size_t i = 0; i < COUNT_OF(m->config.zoo_directories); i++) {
        const char *directory = m->config.zoo_directories[i];
        if (directory == NULL || !has_their_directory(directory) ||
            !target_has(m->config.directory, RECORD))
            continue;
        /* A provisioning tool may have created an empty one. */
        if (rmdir(path_in(directory, THEIRS).text) != 0)
            return text_fail(
                &m->error,
                "%s/" THEIRS " has come back after Synod replaced ZooKeeper, so either may have "
                "the newer data. To keep Synod's, move it away. To migrate ZooKeeper's again, move "
                "%s away on every member",
                directory, m->config.directory);
    }
    return note_need_of_import(m);
}

/* An earlier migration may have left its files too. The newest have the highest number. */
static void choose_name(const char *directory, bool unused, char ret_name[NAME_SIZE])
{
    char next[NAME_SIZE] = SET_ASIDE;
    memcpy(ret_name, next, NAME_SIZE);
    for (unsigned number = 2; target_has(directory, next); number++) {
        memcpy(ret_name, next, NAME_SIZE);
        snprintf(next, sizeof next, SET_ASIDE ".%u", number);
    }
    if (unused)
        memcpy(ret_name, next, NAME_SIZE);
}

/* The note is written first, so that a full disk changes nothing. If a crash separates the two
 * renames, the next start finds no "version-2", and completes the work. */
static bool replace(struct local_member *m, const char *directory, struct text *why)
{
    bool moves = has_their_directory(directory);
    char name[NAME_SIZE];
    char note[sizeof NOTE + 4 * NAME_SIZE];
    if (!moves && target_has(directory, THEIRS))
        return true;
    choose_name(directory, moves, name);
    snprintf(note, sizeof note, NOTE, name, name, name, name);
    if (!target_write(directory, DRAFT, note, why))
        return false;
    struct path theirs = path_in(directory, THEIRS);
    struct path draft = path_in(directory, DRAFT);
    struct path aside = path_in(directory, name);
    (void)chmod(draft.text, 0444); /* any user may read the note */
    if ((moves && rename(theirs.text, aside.text) != 0) || rename(draft.text, theirs.text) != 0 ||
        !sync_directory(AT_FDCWD, directory)) {
        (void)text_fail(why, "cannot replace %s: %s", theirs.text, strerror(errno));
        (void)unlink(draft.text);
        return false;
    }
    char line[2 * LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "path", aside.text);
    if (moves)
        member_log(m, LOG_INFO,
                   "renamed ZooKeeper's " THEIRS ", which is outdated from now on; the file in its "
                   "place says how to go back. Back up with synod snapshot save",
                   line);
    return true;
}

static bool had_zookeeper(const struct local_member *m, const char *directory)
{
    return directory != NULL &&
           (has_their_directory(directory) || target_has(directory, SET_ASIDE) ||
            target_has(m->config.directory, RECORD));
}

static void take_over(struct local_member *m)
{
    char line[512];
    bool replaced = false;
    bool failed = false;
    for (size_t i = 0; i < COUNT_OF(m->config.zoo_directories); i++) {
        const char *directory = m->config.zoo_directories[i];
        struct text why = text_of(line, sizeof line);
        if (!had_zookeeper(m, directory))
            continue;
        replaced = true;
        if (replace(m, directory, &why))
            continue;
        failed = true;
        member_warn(m, "error", line,
                    "ZooKeeper's outdated files stay in place, and ZooKeeper could start on them; "
                    "move " THEIRS " away, and create a plain file of that name");
    }
    struct text why = text_of(line, sizeof line);
    if (replaced && !failed && !target_has(m->config.directory, RECORD) &&
        !target_write(m->config.directory, RECORD, "", &why))
        member_warn(m, "error", line,
                    "cannot record that Synod has replaced ZooKeeper; check the disk and its free "
                    "space, and restart the member");
}

static bool has_tcp_listener(struct string_list urls)
{
    for (size_t i = 0; i < urls.count; i++) {
        struct net_address address;
        if (net_address_parse_as(urls.of[i], "http", &address) != nullptr || !address.local)
            return true;
    }
    return false;
}

/* ZooKeeper cannot add to its files later, because this member has its peer port. */
static void report_for_import(struct local_member *m)
{
    const struct member_config *c = &m->config;
    bool serves_grpc = !c->status_only && has_tcp_listener(c->listen[LISTEN_CLIENT]);
    bool serves_http = !c->no_gateway && has_tcp_listener(c->listen[LISTEN_CLIENT_HTTP]);
    struct monitor_zookeeper report = {.etcd_port_closed = !serves_grpc && !serves_http};
    if (c->zoo_directories[0] != nullptr && has_their_directory(c->zoo_directories[0])) {
        struct zookeeper_dir dir = zookeeper_dir_read(c->zoo_directories[0], c->zoo_directories[1]);
        report.has_files = dir.has_snapshot && !dir.unreadable;
        report.zxid = dir.zxid;
    }
    monitor_set_zookeeper(m->monitor, &report);
}

static void on_tick(uv_timer_t *timer)
{
    struct local_member *m = timer->data;
    if (m->stopping || zookeeper_front_tree(m->zookeeper) != ZOOKEEPER_TREE_IMPORTED)
        return;
    uv_timer_stop(timer);
    take_over(m);
    report_for_import(m);
}

void zoo_files_start(struct local_member *m)
{
    const char *const *directories = m->config.zoo_directories;
    if (m->stopping)
        return;
    report_for_import(m);
    if (!m->config.takes_zoo_port)
        return;
    if (has_their_directory(directories[0]) &&
        zookeeper_front_tree(m->zookeeper) == ZOOKEEPER_TREE_UNCERTAIN)
        member_warn(m, "setting", "dataDir",
                    "the cluster has no record of a finished import, so ZooKeeper's files stay in "
                    "place. If Synod has all your data, move " THEIRS " away, and create a plain "
                    "file of that name; otherwise run `synod import zookeeper`");
    if (had_zookeeper(m, directories[0]) || had_zookeeper(m, directories[1]))
        uv_timer_start(&m->zoo_files_timer, on_tick, 0, TICK_MS);
}
