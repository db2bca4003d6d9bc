/* The access in a backup (users_file.h). */
#include "deploy/apply/users_file.h"

#include "archive/replay/access.h"
#include "backup/backup.h"
#include "base/unicode.h"
#include "compress/compress.h"
#include "machine/auth/replace.h"
#include "service/consul/tokens.h"
#include "world/file_sync.h"
#include "world/real.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

/* As in a restore, so that this machine needs no more memory than a member. */
static constexpr uint64_t COMPRESSED_FROM_BYTES = UINT64_C(256) * 1024 * 1024;

static struct machine *empty_machine(void)
{
    static const struct era any = {.number = 1, .cluster_version = 1};
    return machine_new(mem_system(), &any);
}

struct machine *users_file_access(const struct database *database, const struct users *users,
                                  struct text *error)
{
    struct machine *loaded = empty_machine();
    struct machine *access = nullptr;
    if (database_extras(database, loaded, error) == STATUS_OK) {
        access = empty_machine();
        machine_replace_users(access, users);
        if (!database_users_changed(database))
            consul_replace_tokens(access, loaded);
        consul_remove_ownerless_tokens(access);
    }
    machine_free(loaded);
    return access;
}

/* --- Differences ------------------------------------------------------------------------------ */

struct comparison {
    void *owner;
    void (*on_line)(void *owner, const char *line);
    size_t count;
};

static void describe(void *owner, enum access_change change, struct bytes name)
{
    static const char *const labels[ACCESS_CHANGES] = {
        [ACCESS_ENABLED] = "with authentication enabled",
        [ACCESS_DISABLED] = "with authentication disabled, until apply enables it",
        [ACCESS_USER_DELETED] = "without user ",
        [ACCESS_USER_ADDED] = "with user ",
        [ACCESS_USER_PASSWORD] = "with another password for user ",
        [ACCESS_USER_ROLES] = "with other roles for user ",
        [ACCESS_ROLE_DELETED] = "without role ",
        [ACCESS_ROLE_ADDED] = "with role ",
        [ACCESS_ROLE_PERMISSIONS] = "with other permissions for role ",
        [ACCESS_TOKEN_DELETED] = "without Consul token ",
        [ACCESS_TOKEN_ADDED] = "with Consul token ",
    };
    struct comparison *comparison = owner;
    char buffer[200];
    struct text line = text_of(buffer, sizeof buffer);
    text_add(&line, labels[change]);
    text_escaped(&line, name);
    comparison->on_line(comparison->owner, buffer);
    comparison->count++;
}

size_t users_file_compare(const struct machine *before, const struct machine *after, void *owner,
                          void (*on_line)(void *owner, const char *line))
{
    struct comparison comparison = {owner, on_line, 0};
    access_compare(before, after, (struct access_listener){&comparison, describe});
    return comparison.count;
}

/* --- Writing ---------------------------------------------------------------------------------- */

static bool load_data(const struct database *database, struct machine *machine, struct text *error)
{
    const struct database_change unchanged = {.lease_checkpoints = true};
    store_use_compressor(machine_store(machine),
                         &(struct store_compressor){.algorithm = compressor_system()});
    if (database_history_bytes(database) >= COMPRESSED_FROM_BYTES)
        machine_enable_compression(machine);
    return database_restore(database, &unchanged, machine_store(machine), error) == STATUS_OK &&
           database_extras(database, machine, error) == STATUS_OK;
}

/* Returns the cause of a failure, or NULL. */
static const char *write_pieces(struct backup *backup, int file)
{
    uint8_t sum[DATABASE_SUM_SIZE];
    struct buffer piece;
    enum backup_state state = BACKUP_MORE;
    bool written = true;
    buffer_init(&piece, mem_system(), INT32_MAX);
    while (written && state == BACKUP_MORE) {
        state = backup_next(backup, &piece);
        written = write_fully(file, buffer_bytes(&piece));
    }
    if (written && state == BACKUP_WHOLE) {
        backup_sum(backup, sum);
        written = write_fully(file, bytes_of(sum, sizeof sum)) && fsync(file) == 0;
    }
    const char *failure = written ? nullptr : strerror(errno);
    buffer_release(&piece);
    return written && state != BACKUP_WHOLE ? "the data is too large for a snapshot" : failure;
}

static bool write_machine(const char *path, struct machine *machine, uint64_t term,
                          struct text *error)
{
    char draft[PATH_MAX + 8];
    snprintf(draft, sizeof draft, "%s.part", path);
    int file = open(draft, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (file < 0)
        return text_fail(error, "cannot write %s: %s", draft, strerror(errno));
    struct backup *backup = backup_begin(machine, term, 0, mem_system());
    const char *failure = backup != nullptr ? write_pieces(backup, file) : "OpenSSL has no SHA-256";
    backup_end(backup);
    close(file);
    if (failure == nullptr && (rename(draft, path) != 0 || !sync_parent(path)))
        failure = strerror(errno);
    if (failure == nullptr)
        return true;
    (void)unlink(draft);
    return text_fail(error, "cannot write %s: %s", path, failure);
}

bool users_file_write(const char *path, const struct database *database,
                      const struct machine *access, struct text *error)
{
    struct machine *machine = empty_machine();
    bool good = database == nullptr || load_data(database, machine, error);
    if (good) {
        access_replace(machine, access);
        good =
            write_machine(path, machine, database != nullptr ? database_term(database) : 0, error);
    }
    machine_free(machine);
    return good;
}
