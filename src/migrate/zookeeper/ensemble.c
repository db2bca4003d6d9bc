/* Compares the files of an import with those of the ensemble's other servers (ensemble.h). */
#include "migrate/zookeeper/ensemble.h"

#include "world/zookeeper_dir.h"

#include <sys/stat.h>

static constexpr uint32_t USUAL_VOTERS = 3; /* before 3.5, ZooKeeper's files do not list them */
static constexpr json_int_t ETCD_PORT_CLOSED = 1; /* monitor/report.h */
static constexpr uint32_t REPORT_WAITS = 20;
static constexpr uint32_t REPORT_WAIT_MS = 250;

/* Some servers of the ensemble. */
struct servers {
    uint32_t voters; /* of the whole ensemble; 0: unknown */
    uint32_t known;  /* voters whose files were seen */
    uint64_t newest_zxid;
    struct check_name newest;
};

static void note_files(struct servers *servers, const char *name, uint64_t zxid, bool votes)
{
    servers->known += votes;
    if (zxid <= servers->newest_zxid)
        return;
    servers->newest_zxid = zxid;
    servers->newest = check_name(bytes_text(name));
}

static uint32_t listed_voters(const struct image *image)
{
    static const char observer[] = ":observer";
    uint32_t count = 0;
    for (struct bytes rest = image_data(image, bytes_text(ZNODE_CONFIG_PATH)); rest.size > 0;) {
        struct bytes line = bytes_cut(&rest, '\n');
        count += bytes_begin(line, bytes_text("server.")) &&
                 memmem(line.data, line.size, observer, strlen(observer)) == nullptr;
    }
    return count;
}

/* --- A migration in place --------------------------------------------------------------------- */

/* A member fills in these figures once it is ready, and reports them within a second. */
static bool lacks_report(const json_t *document)
{
    const json_t *member;
    for (size_t i = 0; (member = status_member_at(document, i)) != nullptr; i++) {
        bool known = field_number(json_object_get(member, "report"), "etcd_port") != 0;
        if (!known && json_is_true(json_object_get(member, "alive")))
            return true;
    }
    return false;
}

json_t *ensemble_status(struct import *import)
{
    json_t *document = check_target_status(import);
    for (uint32_t i = 0; i < REPORT_WAITS && lacks_report(document); i++) {
        json_decref(document);
        uv_sleep(REPORT_WAIT_MS);
        document = check_target_status(import);
    }
    return document;
}

bool ensemble_may_serve_etcd(const json_t *member)
{
    const json_t *report = json_object_get(member, "report");
    return report != nullptr && field_number(report, "etcd_port") != ETCD_PORT_CLOSED;
}

bool ensemble_is_in_place(const json_t *member)
{
    return field_number(json_object_get(member, "report"), "zookeeper_files") != 0;
}

static struct servers ask_members(struct import *import)
{
    struct servers servers = {};
    json_t *document = ensemble_status(import);
    const json_t *member;
    for (size_t i = 0; (member = status_member_at(document, i)) != nullptr; i++) {
        const json_t *report = json_object_get(member, "report");
        bool votes = report == nullptr || field_number(report, "votes") != 0;
        uint64_t zxid = (uint64_t)field_number(report, "zookeeper_epoch") << 32 |
                        (uint64_t)field_number(report, "zookeeper_counter");
        servers.voters += votes;
        if (ensemble_is_in_place(member))
            note_files(&servers, field_text(member, "name"), zxid, votes);
    }
    json_decref(document);
    return servers.known > 0 ? servers : (struct servers){};
}

/* --- --compare-with --------------------------------------------------------------------------- */

static bool is_same_directory(const char *one, const char *other)
{
    struct stat a, b;
    return stat(one, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

static struct servers read_copies(struct import *import, const char *data_dir)
{
    struct servers servers = {.known = 1};
    size_t count;
    const char *const *paths = options_list(import->options, "compare-with", &count);
    for (size_t i = 0; i < count; i++) {
        struct zookeeper_dir dir = zookeeper_dir_read(paths[i], nullptr);
        bool repeated = is_same_directory(paths[i], data_dir);
        for (size_t k = 0; k < i; k++)
            repeated |= is_same_directory(paths[i], paths[k]);
        if (dir.has_snapshot && dir.has_log && !dir.unreadable)
            note_files(&servers, paths[i], dir.zxid, !repeated);
        else
            import_fail(import, EXIT_CODE_FAILED,
                        "--compare-with: %s must have a server's snapshots and logs, all readable: "
                        "copy version-2 from its dataDir and its dataLogDir into that directory",
                        paths[i]);
    }
    return servers;
}

/* --- The verdict ------------------------------------------------------------------------------ */

void ensemble_check(struct import *import, const struct image *image, const char *data_dir,
                    const char *log_dir)
{
    struct zookeeper_dir own = zookeeper_dir_read(data_dir, log_dir);
    struct servers members = ask_members(import);
    struct servers copies = read_copies(import, data_dir);
    uint64_t zxid = max_u64(own.zxid, image->zxid);
    uint32_t voters = listed_voters(image);
    if (voters == 0)
        voters = members.voters;
    if (voters == 0)
        voters = own.in_ensemble ? USUAL_VOTERS : 1;
    /* Both sets may include the same servers, so they do not add up. */
    uint32_t known = (uint32_t)max_u64(members.known, copies.known);
    bool on_host = members.newest_zxid >= copies.newest_zxid;
    const struct servers *ahead = on_host ? &members : &copies;
    if (ahead->newest_zxid > zxid)
        check_risk(import, RISK_OLDER_FILES,
                   "these files end at zxid 0x%" PRIx64 ", and another server's at 0x%" PRIx64
                   ", so acknowledged writes may be missing: %s %s",
                   zxid, ahead->newest_zxid,
                   on_host ? "run the import on the host of" : "import the files in",
                   ahead->newest.text);
    else if (known <= voters / 2)
        check_risk(import, RISK_UNVERIFIED_FILES,
                   "one server of an ensemble can lack acknowledged writes, so the files of %u "
                   "servers must be compared, and only %u could be: copy the other servers' files "
                   "to this host, and name each copy with --compare-with DIR",
                   voters / 2 + 1, known);
}
