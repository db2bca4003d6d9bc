/* What etcd has in its buckets, from what Synod has in its state.
 *
 * The small ones are written first, into memory; then what etcd does not have, whose size is known;
 * then the keys. Invariant: the second walk writes exactly the pages that the first one counted. */
#include "front/etcd/backup.h"
#include "bolt/bolt.h"
#include "front/etcd/database_users.h"
#include "front/etcd/message.h"
#include "front/server/call.h"

#include <stdio.h>
#include <stdlib.h>

#define PIECE_BYTES ((size_t)128 * 1024)
#define PIECE_CHANGES 4096u
#define EXTRAS_PIECE (16 * BOLT_PAGE - 64) /* with its heads and its key it fills these pages */
#define EXTRAS_KEY_SIZE 8u
/* A revision as a key: u64, '_', u64, both big-endian; 't' behind them says that it is a deletion.
 */
#define REVISION_SIZE 17u

enum phase {
    PHASE_COUNTING,
    PHASE_EXTRAS,
    PHASE_WRITING,
};

struct backup {
    struct front *front;
    struct store_saver *saver;
    enum phase phase;
    struct buffer small; /* the pages of all buckets but that of the keys */
    struct bolt_bucket buckets[16];
    uint32_t buckets_count;
    uint64_t next; /* page behind them */
    struct bolt_size keys;
    struct bolt_tree tree;
    int64_t last;                 /* revision with a change, of this walk */
    struct machine_saver *extras; /* NULL: there are none */
    uint64_t extras_size;
    uint64_t extras_written;
    uint64_t extras_page;    /* their first */
    struct buffer unwritten; /* of them: less than a piece */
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

static void pairs_init(struct pairs *pairs, struct arena *arena, size_t max)
{
    *pairs = (struct pairs){.arena = arena, .all = arena_alloc(arena, max * sizeof *pairs->all)};
}

static struct bytes keep(struct pairs *pairs, struct bytes bytes)
{
    uint8_t *copy = arena_alloc(pairs->arena, bytes.size);
    if (bytes.size > 0)
        memcpy(copy, bytes.data, bytes.size);
    return bytes_of(copy, bytes.size);
}

static void pairs_add(struct pairs *pairs, struct bytes key, struct bytes value)
{
    struct pair *pair = &pairs->all[pairs->count++];
    pair->key = keep(pairs, key);
    pair->value = keep(pairs, value);
}

static void alarm_pairs(struct backup *backup, struct pairs *pairs)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(replica_machine(backup->front->replica), &count);
    pairs_init(pairs, &backup->front->reply, count);
    for (uint32_t i = 0; i < count; i++) {
        uint8_t room[32];
        Etcdserverpb__AlarmMember alarm = ETCDSERVERPB__ALARM_MEMBER__INIT;
        alarm.memberid = alarms[i].member;
        alarm.alarm = (Etcdserverpb__AlarmType)alarms[i].kind;
        size_t size = protobuf_c_message_pack(&alarm.base, room);
        pairs_add(pairs, bytes_of(room, size), BYTES_EMPTY);
    }
}

/* leasepb.Lease: the id, and the time to live that it was granted. */
static void lease_pairs(struct backup *backup, struct pairs *pairs)
{
    uint64_t count;
    const struct lease_info *leases = store_save_leases(backup->saver, &count);
    pairs_init(pairs, &backup->front->reply, (size_t)count);
    for (uint64_t i = 0; i < count; i++) {
        uint8_t id[8];
        uint8_t room[2 * (1 + VARINT_SIZE_MAX)];
        struct writer w = writer_of(room, sizeof room);
        store_be64(id, (uint64_t)leases[i].id);
        write_u8(&w, 1 << 3);
        write_varint(&w, (uint64_t)leases[i].id);
        write_u8(&w, 2 << 3);
        write_varint(&w, (uint64_t)leases[i].ttl);
        pairs_add(pairs, bytes_of(id, sizeof id), writer_bytes(&w));
    }
}

static void json_urls(struct buffer *out, const char *name, const struct bytes *urls,
                      uint32_t count)
{
    buffer_append(out, bytes_text(name));
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0)
            buffer_u8(out, ',');
        json_quoted(out, urls[i]);
    }
    buffer_u8(out, ']');
}

static void member_pairs(struct backup *backup, struct pairs *pairs)
{
    uint32_t count;
    const struct command_member *members =
        machine_members(replica_machine(backup->front->replica), &count);
    struct buffer json;
    pairs_init(pairs, &backup->front->reply, count);
    buffer_init(&json, backup->front->mem, INT32_MAX);
    for (uint32_t i = 0; i < count; i++) {
        char id[17];
        char head[48];
        snprintf(id, sizeof id, "%" PRIx64, members[i].id);
        snprintf(head, sizeof head, "{\"id\":%" PRIu64, members[i].id);
        buffer_clear(&json);
        buffer_append(&json, bytes_text(head));
        json_urls(&json, ",\"peerURLs\":[", members[i].peer_urls, members[i].peer_urls_count);
        buffer_append(&json, bytes_text(",\"name\":"));
        json_quoted(&json, members[i].name);
        json_urls(&json, ",\"clientURLs\":[", members[i].client_urls, members[i].client_urls_count);
        buffer_u8(&json, '}');
        pairs_add(pairs, bytes_text(id), buffer_bytes(&json));
    }
    buffer_release(&json);
}

/* Where the log stood, and how far the history is compacted. */
static void meta_pairs(struct backup *backup, struct pairs *pairs)
{
    struct replica_status status;
    uint8_t number[8];
    uint8_t revision[REVISION_SIZE];
    int64_t compacted;
    replica_status(backup->front->replica, &status);
    (void)store_save_revision(backup->saver, &compacted);
    pairs_init(pairs, &backup->front->reply, 5);
    pairs_add(pairs, bytes_text("confState"), bytes_text("{\"auto_leave\":false}"));
    store_be64(number, machine_slot(replica_machine(backup->front->replica)));
    pairs_add(pairs, bytes_text("consistent_index"), bytes_of(number, sizeof number));
    store_be64(number, status.term);
    pairs_add(pairs, bytes_text("term"), bytes_of(number, sizeof number));
    if (compacted == 0)
        return;
    revision_key(revision, compacted, 0);
    pairs_add(pairs, bytes_text("finishedCompactRev"), bytes_of(revision, sizeof revision));
    pairs_add(pairs, bytes_text("scheduledCompactRev"), bytes_of(revision, sizeof revision));
}

static void auth_pairs(struct backup *backup, struct pairs *pairs)
{
    const struct users *users = machine_users(replica_machine(backup->front->replica));
    uint8_t revision[8];
    store_be64(revision, users->revision);
    pairs_init(pairs, &backup->front->reply, 2);
    pairs_add(pairs, bytes_text("authEnabled"), bytes_of(users->enabled ? "\1" : "\0", 1));
    pairs_add(pairs, bytes_text("authRevision"), bytes_of(revision, sizeof revision));
}

static void user_pairs(struct backup *backup, struct pairs *pairs)
{
    const struct users *users = machine_users(replica_machine(backup->front->replica));
    pairs_init(pairs, &backup->front->reply, users->users_count);
    for (uint32_t i = 0; i < users->users_count; i++)
        pairs_add(pairs, users->users[i].name,
                  database_user(&backup->front->reply, &users->users[i]));
}

static void role_pairs(struct backup *backup, struct pairs *pairs)
{
    const struct users *users = machine_users(replica_machine(backup->front->replica));
    pairs_init(pairs, &backup->front->reply, users->roles_count);
    for (uint32_t i = 0; i < users->roles_count; i++)
        pairs_add(pairs, users->roles[i].name,
                  database_role(&backup->front->reply, &users->roles[i]));
}

static const struct {
    const char *name;
    void (*pairs)(struct backup *backup, struct pairs *pairs); /* NULL: etcd wants it, and empty */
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
    bolt_tree_begin(&tree, backup->front->mem, &backup->small, backup->next, 0);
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
    backup->next = BOLT_HEAD_PAGES;
    backup->buckets_count = sizeof buckets / sizeof *buckets;
    for (uint32_t i = 0; i < backup->buckets_count; i++) {
        struct pairs pairs = {0};
        backup->buckets[i].name = buckets[i].name;
        if (strcmp(buckets[i].name, "key") == 0)
            continue;
        arena_reset(&backup->front->reply);
        if (buckets[i].pairs != NULL)
            buckets[i].pairs(backup, &pairs);
        if (pairs.count > 1)
            qsort(pairs.all, pairs.count, sizeof *pairs.all, compare_pairs);
        backup->buckets[i].root = write_small(backup, &pairs);
    }
    arena_reset(&backup->front->reply);
}

/* --- Keys -------------------------------------------------------------------------------------*/

static size_t change_key(const struct store_change *change, uint8_t at[REVISION_SIZE + 1])
{
    revision_key(at, change->kv.mod_revision, change->sub);
    at[REVISION_SIZE] = 't';
    return REVISION_SIZE + change->deletion;
}

/* A revision that was raised by hand has no change. In etcd's database one of nothing stands for
 * it, for there the last one is the revision. */
static bool lacks_change(const struct backup *backup, int64_t *ret_revision)
{
    int64_t compacted;
    *ret_revision = store_save_revision(backup->saver, &compacted);
    return *ret_revision > compacted && *ret_revision > backup->last && *ret_revision > 1;
}

static void count_change(struct backup *backup, const struct store_change *change)
{
    Mvccpb__KeyValue message;
    message_kv(&message, &change->kv);
    if (change->deletion)
        message.mod_revision = 0; /* etcd has only the key of what is gone */
    bolt_count(&backup->keys, REVISION_SIZE + change->deletion,
               protobuf_c_message_get_packed_size(&message.base));
}

static void write_change(struct backup *backup, const struct store_change *change)
{
    uint8_t key[REVISION_SIZE + 1];
    Mvccpb__KeyValue message;
    message_kv(&message, &change->kv);
    if (change->deletion)
        message.mod_revision = 0;
    uint8_t *at = bolt_tree_add(&backup->tree, bytes_of(key, change_key(change, key)),
                                protobuf_c_message_get_packed_size(&message.base));
    if (at != NULL)
        protobuf_c_message_pack(&message.base, at);
}

static void begin_keys(struct backup *backup, struct buffer *out)
{
    bolt_tree_begin(&backup->tree, backup->front->mem, out, backup->next, REVISION_SIZE);
    store_save_again(backup->saver);
    backup->phase = PHASE_WRITING;
}

static void counted(struct backup *backup, struct buffer *out)
{
    int64_t revision;
    if (lacks_change(backup, &revision))
        bolt_count(&backup->keys, REVISION_SIZE, 0);
    backup->last = 0;
    uint64_t pages = backup->next + bolt_pages(&backup->keys, REVISION_SIZE);
    for (uint32_t i = 0; i < backup->buckets_count; i++) {
        if (backup->buckets[i].root == 0)
            backup->buckets[i].root = backup->next + bolt_root(&backup->keys, REVISION_SIZE);
    }
    bolt_head(out, backup->front->mem, backup->buckets, backup->buckets_count, pages);
    buffer_append(out, buffer_bytes(&backup->small));
    buffer_release(&backup->small);
    backup->phase = PHASE_EXTRAS;
    if (backup->extras != NULL)
        bolt_tree_begin(&backup->tree, backup->front->mem, out, backup->extras_page,
                        EXTRAS_KEY_SIZE);
    else
        begin_keys(backup, out);
}

static enum backup_state written(struct backup *backup)
{
    uint64_t root;
    int64_t revision;
    uint8_t key[REVISION_SIZE];
    if (lacks_change(backup, &revision)) {
        revision_key(key, revision, 0);
        bolt_tree_put(&backup->tree, bytes_of(key, sizeof key), BYTES_EMPTY);
    }
    if (!bolt_tree_end(&backup->tree, &root))
        return BACKUP_LOST;
    ensure(root == backup->next + bolt_root(&backup->keys, REVISION_SIZE));
    return BACKUP_WHOLE;
}

/* --- What etcd does not have ------------------------------------------------------------------*/

/* The machine's records are cut into pieces of one size, each under its offset: so their pages are
 * known without a first walk, for which every old row would have to be kept. */
static size_t piece_at(const struct backup *backup, uint64_t offset)
{
    uint64_t left = backup->extras_size - offset;
    return left < EXTRAS_PIECE ? (size_t)left : EXTRAS_PIECE;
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
        return BACKUP_GOES_ON;
    if (!bolt_tree_end(&backup->tree, &root))
        return BACKUP_LOST;
    ensure(size == 0 && unwritten->size == 0 && backup->tree.next == backup->next);
    bolt_tree_release(&backup->tree);
    begin_keys(backup, out);
    return BACKUP_GOES_ON;
}

/* --- The whole --------------------------------------------------------------------------------*/

struct backup *backup_begin(struct front *front)
{
    struct backup *backup = mem_zero(front->mem, sizeof *backup);
    backup->front = front;
    backup->saver = store_save(front_store(front));
    buffer_init(&backup->small, front->mem, UINT32_MAX);
    buffer_init(&backup->unwritten, front->mem, UINT32_MAX);
    write_buckets(backup);
    backup->extras = machine_save_extras(replica_machine(front->replica), &backup->extras_size);
    if (backup->extras != NULL)
        count_extras(backup);
    return backup;
}

enum backup_state backup_next(struct backup *backup, struct buffer *out)
{
    struct store_change change;
    size_t size = out->size;
    if (store_save_lost(backup->saver) || backup->small.failed || out->failed)
        return BACKUP_LOST;
    if (!store_save_ready(backup->saver))
        return BACKUP_GOES_ON;
    for (uint32_t i = 0; i < PIECE_CHANGES && out->size - size < PIECE_BYTES; i++) {
        if (backup->phase == PHASE_EXTRAS)
            return write_extras(backup, out);
        bool more = store_save_change(backup->saver, &change);
        backup->last = more ? change.kv.mod_revision : backup->last;
        if (!more && backup->phase == PHASE_WRITING)
            return written(backup);
        if (!more)
            counted(backup, out);
        else if (backup->phase == PHASE_COUNTING)
            count_change(backup, &change);
        else
            write_change(backup, &change);
    }
    return BACKUP_GOES_ON;
}

uint64_t backup_size(const struct backup *backup)
{
    uint64_t pages = backup->next + bolt_pages(&backup->keys, REVISION_SIZE);
    return backup->phase != PHASE_COUNTING ? pages * BOLT_PAGE : 0;
}

void backup_end(struct backup *backup)
{
    struct mem *mem = backup->front->mem;
    store_save_end(backup->saver);
    buffer_release(&backup->small);
    buffer_release(&backup->unwritten);
    if (backup->extras != NULL)
        machine_save_end(backup->extras);
    if (backup->phase != PHASE_COUNTING)
        bolt_tree_release(&backup->tree);
    mem_free(mem, backup, sizeof *backup);
}
