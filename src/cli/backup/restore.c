/* The state of a backup as a member's directory: an identity, an empty log, and a snapshot of the
 * slot behind which the first era begins. So a member that is started on it is new, and has its
 * state all the same; founding the cluster goes as always.
 *
 * Invariant: the directory gets its name when all of it is on the disk. */
#include "cli/backup/restore.h"

#include "front/etcd/database.h"
#include "journal/journal.h"
#include "service/service.h"
#include "world/real.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <unistd.h>

#define FIRST_SLOT 1u

struct writing {
    uv_loop_t loop;
    struct mem *mem;
    struct machine_saver *saver;
    struct world_events events;
    enum status status;
};

static bool fail(struct text *error, const char *what, const char *why)
{
    text_add(error, what);
    text_add(error, ": ");
    text_add(error, why);
    return false;
}

/* What is there is never written over. */
static bool is_free(const char *directory, struct text *error)
{
    DIR *found = opendir(directory);
    if (found == NULL)
        return errno == ENOENT || fail(error, directory, strerror(errno));
    int entries = 0;
    while (readdir(found) != NULL)
        entries++;
    closedir(found);
    return entries <= 2 ||
           fail(error, directory, "is not empty: remove it, or choose another --data-dir");
}

/* Of the slot behind which the era begins. */
static struct machine *machine_of(const struct database *database,
                                  const struct database_change *change, const struct era *era,
                                  struct text *error)
{
    struct machine *machine = machine_new(mem_system(), era);
    struct users users;
    users_init(&users, mem_system());
    bool good = database_restore(database, change, machine_store(machine), error) == STATUS_OK &&
                database_extras(database, machine, error) == STATUS_OK &&
                database_users(database, &users, error) == STATUS_OK;
    if (good && machine_take_users(machine, &users) != STATUS_OK)
        good = fail(error, "users and roles", "there are too many");
    users_release(&users);
    if (good) {
        machine_apply(machine, FIRST_SLOT, BYTES_EMPTY);
        return machine;
    }
    machine_free(machine);
    return NULL;
}

static bool produce(void *owner, struct buffer *slice)
{
    struct writing *writing = owner;
    return machine_save_next(writing->saver, slice);
}

static void on_written(void *owner, enum status status, uint64_t size)
{
    struct writing *writing = owner;
    (void)size;
    writing->status = status;
    uv_stop(&writing->loop);
}

static bool write_snapshot(struct writing *writing, struct world *world, struct machine *machine,
                           const struct identity *identity, struct text *error)
{
    struct snapshot_config config = {
        .world = world, .mem = writing->mem, .cluster = identity->cluster};
    struct snapshot_header header = {.slot = FIRST_SLOT, .era = identity->era};
    writing->saver = machine_save(machine);
    if (snapshot_write(&config, &header, writing, produce, on_written) != NULL)
        uv_run(&writing->loop, UV_RUN_DEFAULT);
    machine_save_end(writing->saver);
    return writing->status == STATUS_OK ||
           fail(error, "the state cannot be written", status_text(writing->status));
}

static bool write_member(const char *directory, struct machine *machine, struct identity *identity,
                         struct text *error)
{
    struct writing writing = {.mem = mem_system(), .status = STATUS_IO};
    struct real_world *real = NULL;
    struct identity made;
    uv_loop_init(&writing.loop);
    struct real_world_config config = {.loop = &writing.loop,
                                       .mem = writing.mem,
                                       .root = directory,
                                       .events = &writing.events,
                                       .log_level = LOG_ERROR,
                                       .log_format = LOG_CONSOLE};
    bool good = real_world_open(&config, error, &real) == STATUS_OK;
    if (good) {
        struct world *world = real_world_world(real);
        identity->disk = world->ops->random(world) | 1;
        good = write_snapshot(&writing, world, machine, identity, error) &&
               identity_open(world, writing.mem, identity, 0, error, &made) == STATUS_OK;
        real_world_close(real, NULL, NULL, NULL);
    }
    while (uv_run(&writing.loop, UV_RUN_DEFAULT) != 0)
        continue;
    uv_loop_close(&writing.loop);
    return good;
}

/* Gives the directory its name, and makes that durable. */
static bool publish(const char *beside, const char *directory, struct text *error)
{
    char copy[4096];
    snprintf(copy, sizeof copy, "%s", directory);
    if (rename(beside, directory) != 0)
        return fail(error, directory, strerror(errno));
    int parent = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool durable = parent >= 0 && fsync(parent) == 0;
    if (!durable)
        (void)fail(error, directory, strerror(errno));
    if (parent >= 0)
        close(parent);
    return durable;
}

static struct restored describe(struct machine *machine)
{
    const struct store *store = machine_store(machine);
    return (struct restored){store_revision(store), store_keys(store), store_leases(store),
                             machine_users(machine)->users_count};
}

bool restore_try(const struct database *database, struct text *error, struct restored *ret_found)
{
    static const struct database_change none = {.bump = 0};
    static const struct era any = {.number = 1, .level = 1};
    struct machine *machine = machine_of(database, &none, &any, error);
    if (machine == NULL)
        return false;
    *ret_found = describe(machine);
    machine_free(machine);
    return true;
}

bool restore_directory(struct restore *restore, struct text *error, struct restored *ret_restored)
{
    char beside[4096];
    size_t size = strlen(restore->directory);
    while (size > 1 && restore->directory[size - 1] == '/')
        size--;
    if ((size_t)snprintf(beside, sizeof beside, "%.*s.part", (int)size, restore->directory) >=
        sizeof beside)
        return fail(error, restore->directory, "is too long a name");
    if (!is_free(restore->directory, error) || !is_free(beside, error))
        return false;
    uint64_t generation = hash_bytes((uint64_t)restore->change.bump,
                                     bytes_of(restore->database->sum, DATABASE_SUM_SIZE));
    restore->identity.generation = hash_fold(generation, restore->change.mark_compacted) | 1;
    struct era era = identity_era(&restore->identity);
    era.slot = FIRST_SLOT;
    era.round = 1; /* of that slot: in Raft each slot has a term */
    struct machine *machine = machine_of(restore->database, &restore->change, &era, error);
    if (machine == NULL)
        return false;
    *ret_restored = describe(machine);
    bool good = write_member(beside, machine, &restore->identity, error) &&
                publish(beside, restore->directory, error);
    machine_free(machine);
    return good;
}
