/* Writes the whole state as an etcd database file (src/bolt/README.md), in pieces.
 *
 * The file is written sequentially, without seeking. The small buckets come first, and are built in
 * memory. Then come the "extras", Synod's own data, whose size is known. The history is last, and
 * is walked twice: to count its pages, and to write exactly those. */
#include "backup/backup.h"

#include "base/json.h"
#include "protobuf/etcd_version.h"
#include "protobuf/records.h"
#include "service/users/command.h"

#include <openssl/evp.h>
#include <stdlib.h>

#define PIECE_BYTES ((size_t)128 * 1024)
#define PIECE_CHANGES 4096u
#define EXTRAS_PIECE (16 * BOLT_PAGE - 64) /* with its headers and key, fills 16 pages */
#define EXTRAS_KEY_SIZE 8u

enum phase {
    PHASE_COUNTING,
    PHASE_EXTRAS,
    PHASE_WRITING,
};

struct backup {
    struct mem *mem;
    struct machine *machine; /* only during backup_begin */
    uint64_t term;
    uint64_t lineage;
    EVP_MD_CTX *sum;
    uint64_t size; /* of the file without its checksum, once it is counted */
    struct store_saver *saver;
    enum phase phase;
    struct buffer small; /* the pages of all buckets but that of the keys */
    struct bolt_bucket buckets[16];
    uint32_t buckets_count;
    uint64_t next; /* the page after them */
    struct bolt_size keys;
    struct bolt_tree tree;
    int64_t last;                 /* the last revision with a change in this walk */
    struct machine_saver *extras; /* NULL: there are none */
    uint64_t extras_size;
    uint64_t extras_written;
    uint64_t extras_page;    /* their first page */
    struct buffer unwritten; /* extras that do not fill a piece yet */
};

struct pair {
    struct bytes key;
    struct bytes value;
};

struct pairs {
    struct arena *arena;
    struct pair *all;
    size_t count;
};

/* --- Small buckets ----------------------------------------------------------------------------*/

static void revision_key(uint8_t *at, int64_t main, uint32_t sub)
{
    store_be64(at, (uint64_t)main);
    at[8] = '_';
    store_be64(at + 9, sub);
}

static void pairs_add(struct pairs *pairs, struct bytes key, struct bytes value)
{
    pairs->all = arena_more(pairs->arena, pairs->all, pairs->count, sizeof *pairs->all);
    struct pair *pair = &pairs->all[pairs->count++];
    pair->key = arena_copy(pairs->arena, key);
    pair->value = arena_copy(pairs->arena, value);
}

static void alarm_pairs(struct backup *backup, struct pairs *pairs)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(backup->machine, &count);
    for (uint32_t i = 0; i < count; i++) {
        Etcdserverpb__AlarmMember alarm = ETCDSERVERPB__ALARM_MEMBER__INIT;
        alarm.memberid = alarms[i].member;
        alarm.alarm = (Etcdserverpb__AlarmType)alarms[i].kind;
        pairs_add(pairs, message_pack(pairs->arena, &alarm.base), BYTES_EMPTY);
    }
}

/* leasepb.Lease: ID, TTL, and RemainingTTL if the lease has a checkpoint. */
static void lease_pairs(struct backup *backup, struct pairs *pairs)
{
    uint64_t count;
    const struct lease_info *leases = store_save_leases(backup->saver, &count);
    for (uint64_t i = 0; i < count; i++) {
        uint8_t id[8];
        uint8_t buffer[3 * (1 + VARINT_SIZE_MAX)];
        struct writer w = writer_of(buffer, sizeof buffer);
        store_be64(id, (uint64_t)leases[i].id);
        write_u8(&w, 1 << 3);
        write_varint(&w, (uint64_t)leases[i].id);
        write_u8(&w, 2 << 3);
        write_varint(&w, (uint64_t)leases[i].ttl);
        if (leases[i].remaining != 0) {
            write_u8(&w, 3 << 3);
            write_varint(&w, (uint64_t)leases[i].remaining);
        }
        pairs_add(pairs, bytes_of(id, sizeof id), writer_bytes(&w));
    }
}

static void json_urls(struct json *out, const char *key, const struct bytes *urls, uint32_t count)
{
    json_array_begin(out, key);
    for (uint32_t i = 0; i < count; i++)
        json_str(out, NULL, urls[i]);
    json_array_end(out);
}

static void member_pairs(struct backup *backup, struct pairs *pairs)
{
    uint32_t count;
    const struct command_member *members = machine_members(backup->machine, &count);
    char lineage[17];
    snprintf(lineage, sizeof lineage, "%016" PRIx64, backup->lineage);
    struct buffer json;
    buffer_init(&json, backup->mem, INT32_MAX);
    for (uint32_t i = 0; i < count; i++) {
        char id[17];
        snprintf(id, sizeof id, "%" PRIx64, members[i].id);
        buffer_clear(&json);
        struct json out = json_into(&json);
        json_object_begin(&out, NULL);
        json_u64(&out, "id", members[i].id);
        json_urls(&out, "peerURLs", members[i].peer_urls, members[i].peer_urls_count);
        json_str(&out, "name", members[i].name);
        json_urls(&out, "clientURLs", members[i].client_urls, members[i].client_urls_count);
        if (backup->lineage != 0)
            json_str(&out, DATABASE_LINEAGE, bytes_text(lineage));
        json_object_end(&out);
        pairs_add(pairs, bytes_text(id), buffer_bytes(&json));
    }
    buffer_release(&json);
}

/* The log position, the storage version and the compacted revision. */
static void meta_pairs(struct backup *backup, struct pairs *pairs)
{
    uint8_t number[8];
    uint8_t revision[REVISION_SIZE];
    int64_t compacted;
    (void)store_save_revision(backup->saver, &compacted);
    pairs_add(pairs, bytes_text("confState"), bytes_text("{\"auto_leave\":false}"));
    store_be64(number, machine_slot(backup->machine));
    pairs_add(pairs, bytes_text("consistent_index"), bytes_of(number, sizeof number));
    store_be64(number, backup->term);
    pairs_add(pairs, bytes_text("term"), bytes_of(number, sizeof number));
    pairs_add(pairs, bytes_text("storageVersion"), bytes_text(ETCD_API_VERSION));
    if (compacted == 0)
        return;
    revision_key(revision, compacted, 0);
    pairs_add(pairs, bytes_text("finishedCompactRev"), bytes_of(revision, sizeof revision));
    pairs_add(pairs, bytes_text("scheduledCompactRev"), bytes_of(revision, sizeof revision));
}

static void auth_pairs(struct backup *backup, struct pairs *pairs)
{
    const struct users *users = machine_stored_users(backup->machine);
    uint8_t revision[8];
    store_be64(revision, users->revision);
    pairs_add(pairs, bytes_text("authEnabled"), bytes_of(users->enabled ? "\1" : "\0", 1));
    pairs_add(pairs, bytes_text("authRevision"), bytes_of(revision, sizeof revision));
    if (users->users_count > 0)
        pairs_add(pairs, bytes_text(DATABASE_AUTH_REVISION), bytes_of(revision, sizeof revision));
}

static void user_pairs(struct backup *backup, struct pairs *pairs)
{
    const struct users *users = machine_stored_users(backup->machine);
    for (uint32_t i = 0; i < users->users_count; i++) {
        const struct user *user = &users->users[i];
        Authpb__User message = AUTHPB__USER__INIT;
        message.name = message_data(user->name);
        message.password = message_data(user->password);
        message.options = message_new(pairs->arena, &authpb__user_add_options__descriptor);
        message.options->no_password = user->passwordless;
        message.n_roles = user->roles_count;
        message.roles = message_texts(pairs->arena, user->roles, user->roles_count);
        pairs_add(pairs, user->name, message_pack(pairs->arena, &message.base));
    }
}

static void role_pairs(struct backup *backup, struct pairs *pairs)
{
    const struct users *users = machine_stored_users(backup->machine);
    for (uint32_t i = 0; i < users->roles_count; i++) {
        const struct user_role *role = &users->roles[i];
        if (bytes_equal(role->name, setup_marker()))
            continue;
        Authpb__Role message = AUTHPB__ROLE__INIT;
        message.name = message_data(role->name);
        message.n_keypermission = role->permissions_count;
        message.keypermission =
            message_permissions(pairs->arena, role->permissions, role->permissions_count);
        pairs_add(pairs, role->name, message_pack(pairs->arena, &message.base));
    }
}

static const struct {
    const char *name;
    /* NULL: an empty bucket that etcd needs */
    void (*pairs)(struct backup *backup, struct pairs *pairs);
} buckets[] = {
    {"alarm", alarm_pairs},    {"auth", auth_pairs},      {"authRoles", role_pairs},
    {"authUsers", user_pairs}, {"cluster", NULL},         {"key", NULL},
    {"lease", lease_pairs},    {"members", member_pairs}, {"members_removed", NULL},
    {"meta", meta_pairs},
};

static int compare_pairs(const void *a, const void *b)
{
    const struct pair *x = a;
    const struct pair *y = b;
    return bytes_compare(x->key, y->key);
}

static uint64_t write_small(struct backup *backup, const struct pairs *pairs)
{
    struct bolt_tree tree;
    uint64_t root = 0;
    bolt_tree_begin(&tree, backup->mem, &backup->small, backup->next, 0);
    for (size_t i = 0; i < pairs->count; i++)
        bolt_tree_put(&tree, pairs->all[i].key, pairs->all[i].value);
    if (!bolt_tree_end(&tree, &root))
        backup->small.failed = true;
    backup->next = tree.next;
    bolt_tree_release(&tree);
    return root;
}

static void write_buckets(struct backup *backup)
{
    struct arena arena;
    arena_init(&arena, backup->mem);
    backup->next = BOLT_HEADER_PAGES;
    backup->buckets_count = COUNT_OF(buckets);
    for (uint32_t i = 0; i < backup->buckets_count; i++) {
        struct pairs pairs = {.arena = &arena};
        backup->buckets[i].name = buckets[i].name;
        if (strcmp(buckets[i].name, "key") == 0)
            continue;
        arena_reset(&arena);
        if (buckets[i].pairs != NULL)
            buckets[i].pairs(backup, &pairs);
        if (pairs.count > 1)
            qsort(pairs.all, pairs.count, sizeof *pairs.all, compare_pairs);
        backup->buckets[i].root = write_small(backup, &pairs);
    }
    arena_release(&arena);
}

/* --- Keys -------------------------------------------------------------------------------------*/

/* Counts it in the first walk, and writes it in the second. */
static void add_change(struct backup *backup, const struct store_change *change)
{
    uint8_t key[REVISION_SIZE + 1] = {[REVISION_SIZE] = 't'};
    Mvccpb__KeyValue message;
    message_kv(&message, &change->kv);
    if (change->deletion || change->kv.key.size == 0)
        message.mod_revision = 0; /* etcd stores only the key of a deletion */
    size_t size = protobuf_c_message_get_packed_size(&message.base);
    backup->last = change->kv.mod_revision;
    if (backup->phase == PHASE_COUNTING) {
        bolt_count(&backup->keys, REVISION_SIZE + change->deletion, size);
        return;
    }
    revision_key(key, change->kv.mod_revision, change->sub);
    uint8_t *at =
        bolt_tree_add(&backup->tree, bytes_of(key, REVISION_SIZE + change->deletion), size);
    if (at != NULL)
        protobuf_c_message_pack(&message.base, at);
}

/* A revision that was bumped has no change. etcd takes its revision from the last change in the
 * file, so an empty change is written for it. */
static void end_walk(struct backup *backup)
{
    int64_t compacted;
    int64_t revision = store_save_revision(backup->saver, &compacted);
    if (revision > compacted && revision > backup->last && revision > 1)
        add_change(backup, &(struct store_change){.kv.mod_revision = revision});
    backup->last = 0;
}

static void begin_keys(struct backup *backup, struct buffer *out)
{
    bolt_tree_begin(&backup->tree, backup->mem, out, backup->next, REVISION_SIZE);
    store_save_again(backup->saver);
    backup->phase = PHASE_WRITING;
}

static void counted(struct backup *backup, struct buffer *out)
{
    end_walk(backup);
    uint64_t pages = backup->next + bolt_pages(&backup->keys, REVISION_SIZE);
    for (uint32_t i = 0; i < backup->buckets_count; i++) {
        if (backup->buckets[i].root == 0)
            backup->buckets[i].root = backup->next + bolt_root(&backup->keys, REVISION_SIZE);
    }
    backup->size = pages * BOLT_PAGE;
    bolt_header(out, backup->mem, backup->buckets, backup->buckets_count, pages);
    buffer_append(out, buffer_bytes(&backup->small));
    buffer_release(&backup->small);
    backup->phase = PHASE_EXTRAS;
    if (backup->extras != NULL)
        bolt_tree_begin(&backup->tree, backup->mem, out, backup->extras_page, EXTRAS_KEY_SIZE);
    else
        begin_keys(backup, out);
}

static enum backup_state written(struct backup *backup)
{
    uint64_t root;
    end_walk(backup);
    if (!bolt_tree_end(&backup->tree, &root))
        return BACKUP_LOST;
    ensure(root == backup->next + bolt_root(&backup->keys, REVISION_SIZE));
    return BACKUP_WHOLE;
}

/* --- Extras: Synod's own data ----------------------------------------------------------------- */

/* The machine's records are cut into pieces of one size, each keyed by its offset. Their pages are
 * thus known without a first walk, which would require keeping every old row. */
static size_t piece_at(const struct backup *backup, uint64_t offset)
{
    return (size_t)min_u64(backup->extras_size - offset, EXTRAS_PIECE);
}

static void count_extras(struct backup *backup)
{
    struct bolt_size size = {0};
    for (uint64_t at = 0; at < backup->extras_size; at += EXTRAS_PIECE)
        bolt_count(&size, EXTRAS_KEY_SIZE, piece_at(backup, at));
    backup->extras_page = backup->next;
    backup->next += bolt_pages(&size, EXTRAS_KEY_SIZE);
    backup->buckets[backup->buckets_count++] = (struct bolt_bucket){
        DATABASE_EXTRAS, backup->extras_page + bolt_root(&size, EXTRAS_KEY_SIZE)};
}

static enum backup_state write_extras(struct backup *backup, struct buffer *out)
{
    struct buffer *unwritten = &backup->unwritten;
    bool more = machine_save_next(backup->extras, unwritten);
    size_t used = 0;
    size_t size;
    uint64_t root;
    while ((size = piece_at(backup, backup->extras_written)) > 0 &&
           size <= unwritten->size - used) {
        uint8_t key[EXTRAS_KEY_SIZE];
        store_be64(key, backup->extras_written);
        bolt_tree_put(&backup->tree, bytes_of(key, sizeof key),
                      bytes_of(unwritten->data + used, size));
        backup->extras_written += size;
        used += size;
    }
    buffer_consume(unwritten, used);
    if (more)
        return BACKUP_MORE;
    if (!bolt_tree_end(&backup->tree, &root))
        return BACKUP_LOST;
    ensure(size == 0 && unwritten->size == 0 && backup->tree.next == backup->next);
    bolt_tree_release(&backup->tree);
    begin_keys(backup, out);
    return BACKUP_MORE;
}

/* --- The whole file --------------------------------------------------------------------------- */

static enum backup_state build_piece(struct backup *backup, struct buffer *out)
{
    struct store_change change;
    size_t size = out->size;
    if (store_save_lost(backup->saver) || backup->small.failed)
        return BACKUP_LOST;
    if (!store_save_ready(backup->saver))
        return BACKUP_MORE;
    for (uint32_t i = 0; i < PIECE_CHANGES && out->size - size < PIECE_BYTES; i++) {
        if (backup->phase == PHASE_EXTRAS)
            return write_extras(backup, out);
        if (store_save_change(backup->saver, &change))
            add_change(backup, &change);
        else if (backup->phase == PHASE_COUNTING)
            counted(backup, out);
        else
            return written(backup);
    }
    return BACKUP_MORE;
}

struct backup *backup_begin(struct machine *machine, uint64_t term, uint64_t lineage,
                            struct mem *mem)
{
    EVP_MD_CTX *sum = EVP_MD_CTX_new();
    if (sum == NULL || EVP_DigestInit_ex(sum, EVP_sha256(), NULL) != 1) {
        EVP_MD_CTX_free(sum);
        return NULL;
    }
    struct backup *backup = mem_alloc(mem, sizeof *backup);
    *backup = (struct backup){
        .mem = mem, .machine = machine, .term = term, .lineage = lineage, .sum = sum};
    backup->saver = store_save_backup(machine_store(machine));
    buffer_init(&backup->small, mem, UINT32_MAX);
    buffer_init(&backup->unwritten, mem, UINT32_MAX);
    write_buckets(backup);
    backup->extras = machine_save_extras(machine, &backup->extras_size);
    if (backup->extras != NULL)
        count_extras(backup);
    backup->machine = NULL;
    return backup;
}

enum backup_state backup_next(struct backup *backup, struct buffer *piece)
{
    buffer_clear(piece);
    enum backup_state state = build_piece(backup, piece);
    if (store_save_cancelled(backup->saver))
        return BACKUP_CANCELLED;
    (void)EVP_DigestUpdate(backup->sum, piece->data, piece->size);
    return piece->failed ? BACKUP_LOST : state;
}

uint64_t backup_size(const struct backup *backup)
{
    return backup->size;
}

void backup_sum(struct backup *backup, uint8_t ret_sum[DATABASE_SUM_SIZE])
{
    (void)EVP_DigestFinal_ex(backup->sum, ret_sum, NULL);
}

void backup_end(struct backup *backup)
{
    if (backup == NULL)
        return;
    EVP_MD_CTX_free(backup->sum);
    store_save_end(backup->saver);
    buffer_release(&backup->small);
    buffer_release(&backup->unwritten);
    if (backup->extras != NULL)
        machine_save_end(backup->extras);
    if (backup->phase != PHASE_COUNTING)
        bolt_tree_release(&backup->tree);
    mem_free(backup->mem, backup, sizeof *backup);
}
