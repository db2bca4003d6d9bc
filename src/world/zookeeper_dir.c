/* Reads the names of ZooKeeper's files, its epoch, and the headers in its newest log. */
#include "world/zookeeper_dir.h"

#include "world/file_map.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>

static constexpr size_t LOG_HEADER_SIZE = 16;
static constexpr size_t CHECKSUM_SIZE = 8;
static constexpr size_t ZXID_OFFSET = 12; /* in a record, after the session and the client's xid */

struct newest {
    bool found;
    uint64_t zxid; /* in its name */
    char path[PATH_MAX + NAME_MAX + 1];
};

/* Finds the file PREFIX.ZXID with the highest zxid below `limit`. A compressed snapshot has a
 * suffix. A log with one is somebody's copy. */
static struct newest find_newest(const char *directory, const char *prefix, uint64_t limit)
{
    struct newest newest = {};
    bool allows_suffix = strcmp(prefix, "log.") != 0;
    DIR *entries = opendir(directory);
    if (entries == nullptr)
        return newest;
    for (const struct dirent *entry; (entry = readdir(entries)) != nullptr;) {
        struct bytes name = bytes_text(entry->d_name);
        if (!bytes_begin(name, bytes_text(prefix)))
            continue;
        struct reader r = reader_of(bytes_from(name, strlen(prefix)));
        uint64_t zxid = read_digits(&r, 16, INT64_MAX);
        bool well_named = reader_done(&r) || (allows_suffix && read_u8(&r) == '.');
        if (r.failed || !well_named || zxid >= limit || (newest.found && zxid < newest.zxid))
            continue;
        newest.found = true;
        newest.zxid = zxid;
        snprintf(newest.path, sizeof newest.path, "%s/%s", directory, entry->d_name);
    }
    closedir(entries);
    return newest;
}

/* The zxid of the last whole record, each of which ends with 'B'; 0 if there is none. */
static uint64_t last_logged(struct bytes file)
{
    struct reader r = reader_of(file);
    uint64_t zxid = 0;
    (void)read_bytes(&r, LOG_HEADER_SIZE);
    for (;;) {
        (void)read_bytes(&r, CHECKSUM_SIZE);
        struct bytes record = read_bytes(&r, __builtin_bswap32(read_u32(&r)));
        if (read_u8(&r) != 'B' || record.size < ZXID_OFFSET + sizeof zxid)
            return zxid;
        zxid = load_be64(record.data + ZXID_OFFSET);
    }
}

/* A crash can leave the newest log without a record. */
static void read_logs(const char *directory, struct zookeeper_dir *dir)
{
    struct newest log = {.zxid = UINT64_MAX};
    uint64_t zxid = 0;
    while (zxid == 0 && (log = find_newest(directory, "log.", log.zxid)).found) {
        struct bytes file;
        dir->has_log = true;
        dir->unreadable |= !file_map(log.path, &file);
        zxid = last_logged(file);
        file_unmap(file);
    }
    dir->zxid = max_u64(dir->zxid, zxid);
}

static void read_epoch(const char *directory, struct zookeeper_dir *dir)
{
    char path[PATH_MAX + NAME_MAX + 1];
    struct bytes file;
    snprintf(path, sizeof path, "%s/currentEpoch", directory);
    if (!file_map(path, &file)) {
        dir->unreadable |= errno != ENOENT && errno != ENOTDIR;
        return;
    }
    struct reader r = reader_of(file);
    uint64_t epoch = read_digits(&r, 10, INT32_MAX);
    dir->in_ensemble = true;
    dir->unreadable |= r.failed;
    dir->zxid = max_u64(dir->zxid, r.failed ? 0 : epoch << 32);
    file_unmap(file);
}

struct zookeeper_dir zookeeper_dir_read(const char *data_dir, const char *log_dir)
{
    static const char *const insides[] = {"", "/version-2"};
    struct zookeeper_dir dir = {};
    char directory[PATH_MAX];
    for (size_t i = 0; i < COUNT_OF(insides); i++) {
        snprintf(directory, sizeof directory, "%s%s", data_dir, insides[i]);
        struct newest snapshot = find_newest(directory, "snapshot.", UINT64_MAX);
        dir.has_snapshot |= snapshot.found;
        dir.zxid = max_u64(dir.zxid, snapshot.zxid);
        read_epoch(directory, &dir);
        snprintf(directory, sizeof directory, "%s%s", log_dir != nullptr ? log_dir : data_dir,
                 insides[i]);
        read_logs(directory, &dir);
    }
    return dir;
}
