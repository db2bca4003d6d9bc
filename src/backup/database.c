/* Reads an etcd database file, for restores and `snapshot status`. The file is untrusted and is
 * validated twice: src/bolt checks the pages, and the store rejects any history that it could not
 * have produced itself. */
#include "backup/database.h"
#include "backup/legacy_backup.h"
#include "protobuf/fields.h"
#include "protobuf/records.h"
#include "service/users/command.h"

#include <openssl/evp.h>

/* Added to the auth revision by a restore. It exceeds the number of changes to users that a cluster
 * makes after its backup. */
#define REVISION_BUMP UINT64_C(1000000000)
#define COMPACTION_SLICE 65536u

static enum status convert_kv(struct bytes message, struct kv *ret_kv)
{
    static const struct field fields[] = {
        [1] = {KIND_BYTES, offsetof(struct kv, key)},
        [2] = {KIND_I64, offsetof(struct kv, create_revision)},
        [3] = {KIND_I64, offsetof(struct kv, mod_revision)},
        [4] = {KIND_I64, offsetof(struct kv, version)},
        [5] = {KIND_BYTES, offsetof(struct kv, value)},
        [6] = {KIND_I64, offsetof(struct kv, lease)},
    };
    *ret_kv = (struct kv){.lease = 0};
    return fields_read(message, fields, COUNT_OF(fields), ret_kv);
}

static enum status convert_lease(struct bytes message, struct lease_info *ret_lease)
{
    static const struct field fields[] = {
        [1] = {KIND_I64, offsetof(struct lease_info, id)},
        [2] = {KIND_I64, offsetof(struct lease_info, ttl)},
        [3] = {KIND_I64, offsetof(struct lease_info, remaining)},
    };
    *ret_lease = (struct lease_info){.id = 0};
    return fields_read(message, fields, COUNT_OF(fields), ret_lease);
}

/* A backup is a whole number of pages, followed by their 32-byte SHA-256. */
static bool sum_matches(struct bytes bytes, struct database *database)
{
    database->summed = bytes.size % 512 == DATABASE_SUM_SIZE;
    size_t body = database->summed ? bytes.size - DATABASE_SUM_SIZE : bytes.size;
    return EVP_Digest(bytes.data, body, database->sum, NULL, EVP_sha256(), NULL) == 1 &&
           body % 512 == 0 && memcmp(database->sum, bytes.data + body, bytes.size - body) == 0;
}

enum status database_open(struct bytes bytes, bool unchecked, struct text *error,
                          struct database *ret_database)
{
    *ret_database = (struct database){.summed = false};
    enum status status = bolt_open(bytes, &ret_database->file);
    bool legacy = status != STATUS_OK && legacy_backup_recognise(bytes);
    bool intact = (legacy || status == STATUS_OK) && sum_matches(bytes, ret_database);
    if (legacy)
        status = legacy_backup_open(bytes, ret_database, error);
    else if (status == STATUS_INVALID)
        text_add(error, "is not a backup: it has no etcd database header");
    else if (status == STATUS_UNSUPPORTED)
        text_add(error, "has an unsupported format version");
    else if (status != STATUS_OK)
        text_add(error, "is damaged: its metadata pages are invalid");
    if (status == STATUS_OK && !intact && !unchecked) {
        text_add(error, "is damaged or truncated: its checksum does not match");
        status = STATUS_CORRUPT;
    }
    return status;
}

static bool is_legacy(const struct database *database)
{
    return database->legacy.size > 0;
}

static enum status damaged(struct text *error, const char *bucket)
{
    text_print(error, "is damaged in its bucket %s", bucket);
    return STATUS_CORRUPT;
}

static bool sum_add(EVP_MD_CTX *context, struct bytes bytes)
{
    uint8_t size[8];
    store_u64(size, bytes.size);
    return EVP_DigestUpdate(context, size, sizeof size) == 1 &&
           EVP_DigestUpdate(context, bytes.data, bytes.size) == 1;
}

static bool sum_bucket(EVP_MD_CTX *context, const struct database *database, const char *name)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    bool good = sum_add(context, bytes_text(name));
    bool found = bolt_bucket(&database->file, name, &pairs);
    while (good && found && bolt_next(&pairs, &key, &value)) {
        if (strcmp(name, "meta") != 0 || bytes_is(key, "scheduledCompactRev") ||
            bytes_is(key, "finishedCompactRev"))
            good = sum_add(context, key) && sum_add(context, value);
    }
    return good && !pairs.failed;
}

enum status database_sum_content(struct database *database, struct text *error)
{
    static const char *const buckets[] = {"key",       "meta",      "lease",        "auth",
                                          "authRoles", "authUsers", DATABASE_EXTRAS};
    if (is_legacy(database))
        return STATUS_OK;
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool good = context != NULL && EVP_DigestInit_ex(context, EVP_sha256(), NULL) == 1;
    for (size_t i = 0; good && i < COUNT_OF(buckets); i++)
        good = sum_bucket(context, database, buckets[i]);
    good = good && EVP_DigestFinal_ex(context, database->sum, NULL) == 1;
    EVP_MD_CTX_free(context);
    return good ? STATUS_OK : damaged(error, "tree");
}

/* --- History ---------------------------------------------------------------------------------- */

/* Decodes a pair of the bucket "key". Its key is the revision, and its value the change. */
static bool read_change(struct bytes key, struct bytes value, struct store_change *ret_change)
{
    bool deletion = key.size == REVISION_SIZE + 1 && key.data[REVISION_SIZE] == 't';
    if ((!deletion && key.size != REVISION_SIZE) || key.data[8] != '_')
        return false;
    *ret_change = (struct store_change){.deletion = deletion};
    enum status status = convert_kv(value, &ret_change->kv);
    uint64_t sub = load_be64(key.data + 9);
    ret_change->kv.mod_revision = (int64_t)load_be64(key.data);
    ret_change->sub = (uint32_t)sub;
    return status == STATUS_OK && sub < UINT32_MAX;
}

/* Finds the last revision that has a change, and the compacted revision. */
static enum status read_begin(const struct database *database, struct text *error,
                              struct store_begin *begin)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    int64_t finished = 0;
    *begin = (struct store_begin){.revision = 1, .digest = load_u64(database->sum)};
    if (!bolt_bucket(&database->file, "key", &pairs))
        return damaged(error, "key");
    while (bolt_next(&pairs, &key, &value)) {
        if (key.size >= REVISION_SIZE)
            begin->revision = (int64_t)load_be64(key.data);
    }
    if (pairs.failed || !bolt_bucket(&database->file, "meta", &pairs))
        return damaged(error, pairs.failed ? "key" : "meta");
    while (bolt_next(&pairs, &key, &value)) {
        if (value.size == REVISION_SIZE && bytes_is(key, "scheduledCompactRev"))
            begin->compacted = (int64_t)load_be64(value.data);
        if (value.size == REVISION_SIZE && bytes_is(key, "finishedCompactRev"))
            finished = (int64_t)load_be64(value.data);
    }
    if (pairs.failed)
        return damaged(error, "meta");
    if (begin->compacted < finished)
        begin->compacted = finished;
    /* The last change may have been compacted away. */
    if (begin->revision < begin->compacted)
        begin->revision = begin->compacted;
    return STATUS_OK;
}

/* Called once to count them and once to load them. */
static bool each_lease(const struct database *database, const struct database_change *change,
                       struct store_loader *loader, uint64_t *ret_count)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    *ret_count = 0;
    if (!bolt_bucket(&database->file, "lease", &pairs))
        return !pairs.failed;
    while (bolt_next(&pairs, &key, &value)) {
        struct lease_info lease;
        if (convert_lease(value, &lease) != STATUS_OK ||
            (loader != NULL && !store_load_lease(loader, lease.id, lease.ttl)))
            return false;
        if (loader != NULL && change->lease_checkpoints)
            store_load_checkpoint(loader, lease.id, lease.remaining);
        ++*ret_count;
    }
    return !pairs.failed;
}

uint64_t database_history_bytes(const struct database *database)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    uint64_t size = database->legacy.size;
    if (is_legacy(database) || !bolt_bucket(&database->file, "key", &pairs))
        return size;
    while (bolt_next(&pairs, &key, &value))
        size += value.size;
    return size;
}

uint64_t database_term(const struct database *database)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    bool found = !is_legacy(database) && bolt_bucket(&database->file, "meta", &pairs);
    while (found && bolt_next(&pairs, &key, &value)) {
        if (bytes_is(key, "term") && value.size == sizeof(uint64_t))
            return load_be64(value.data);
    }
    return 0;
}

uint64_t database_lineage(const struct database *database)
{
    static const char field[] = "\"" DATABASE_LINEAGE "\":\"";
    struct bolt_cursor members;
    struct bytes key;
    struct bytes value;
    if (is_legacy(database) || !bolt_bucket(&database->file, "members", &members) ||
        !bolt_next(&members, &key, &value))
        return 0;
    const uint8_t *found = memmem(value.data, value.size, field, strlen(field));
    if (found == nullptr)
        return 0;
    struct reader r = reader_of(bytes_from(value, (size_t)(found - value.data) + strlen(field)));
    uint64_t lineage = read_digits(&r, 16, UINT64_MAX);
    return r.failed ? 0 : lineage;
}

static bool each_change(const struct database *database, struct store_loader *loader)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    bool sound = bolt_bucket(&database->file, "key", &pairs);
    while (sound && bolt_next(&pairs, &key, &value)) {
        struct store_change change;
        sound = read_change(key, value, &change);
        /* A tool that bumps the revision leaves a change without a key. */
        if (sound && change.kv.key.size > 0)
            sound = store_load_change(loader, &change);
    }
    return sound && !pairs.failed;
}

static enum status finish_restore(struct store *store, struct store_loader *loader, bool sound,
                                  struct text *error)
{
    if (store_load_end(loader) == STATUS_OK && sound) {
        while (store_work(store, COMPACTION_SLICE))
            continue;
        (void)store_compress(store, UINT64_MAX);
        return STATUS_OK;
    }
    text_add(error, "is damaged: its revision history is inconsistent");
    return STATUS_CORRUPT;
}

enum status database_restore(const struct database *database, const struct database_change *change,
                             struct store *store, struct text *error)
{
    if (is_legacy(database)) {
        struct store_loader *loader = store_load(store);
        return finish_restore(store, loader, legacy_backup_load(database, change, loader), error);
    }
    struct store_begin begin;
    uint64_t leases;
    enum status status = read_begin(database, error, &begin);
    if (status != STATUS_OK)
        return status;
    if (!each_lease(database, change, NULL, &begin.leases))
        return damaged(error, "lease");
    if (__builtin_add_overflow(begin.revision, change->bump, &begin.revision))
        return damaged(error, "key");
    if (change->mark_compacted)
        begin.compacted = begin.revision;
    struct store_loader *loader = store_load(store);
    bool sound = store_load_begin(loader, &begin) &&
                 each_lease(database, change, loader, &leases) && each_change(database, loader) &&
                 store_load_complete(loader);
    return finish_restore(store, loader, sound, error);
}

enum status database_extras(const struct database *database, struct machine *machine,
                            struct text *error)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    if (is_legacy(database))
        return STATUS_OK;
    if (!bolt_bucket(&database->file, DATABASE_EXTRAS, &pairs))
        return pairs.failed ? damaged(error, DATABASE_EXTRAS) : STATUS_OK;
    struct machine_loader *loader = machine_load_extras(machine);
    while (bolt_next(&pairs, &key, &value) && machine_load_piece(loader, value) == STATUS_OK)
        continue;
    enum status status = machine_load_end(loader);
    if (status == STATUS_UNSUPPORTED)
        text_add(error, "was written by a newer version of synod: restore it with that version");
    else if (status != STATUS_OK || pairs.failed)
        status = damaged(error, DATABASE_EXTRAS);
    return status;
}

/* --- Users ------------------------------------------------------------------------------------ */

/* Users and roles are rebuilt with ordinary changes, so the result is always a valid state. */
static bool apply(struct users *users, struct users_change change)
{
    return users_change_check(&change) == REFUSAL_NONE &&
           users_apply(users, &change) == REFUSAL_NONE;
}

/* etcd can hold several permissions for one range, and allows what any of them allows. Here a role
 * has one for each range, and a grant replaces it. So the grant must include the earlier ones. */
static uint32_t combined_kind(const struct user_role *role, const struct permission *permission)
{
    for (uint32_t i = 0; i < role->permissions_count; i++) {
        const struct permission *held = &role->permissions[i];
        if (!bytes_equal(held->range.key, permission->range.key) ||
            !bytes_equal(held->range.end, permission->range.end) || held->kind > PERMISSION_BOTH)
            continue;
        bool adds = permission->kind <= PERMISSION_BOTH && permission->kind != held->kind;
        return adds ? PERMISSION_BOTH : held->kind;
    }
    return permission->kind;
}

static bool read_role(struct users *users, struct arena *arena, struct bytes value)
{
    const Authpb__Role *role = message_unpack(arena, &authpb__role__descriptor, value);
    if (role != NULL && bytes_equal(message_bytes(role->name), setup_marker()))
        return true; /* earlier releases write it into their backups */
    if (role == NULL ||
        !apply(users, (struct users_change){.verb = ROLES_ADD, .name = message_bytes(role->name)}))
        return false;
    for (size_t i = 0; i < role->n_keypermission; i++) {
        struct permission permission = convert_permission(role->keypermission[i]);
        permission.kind = combined_kind(users_role(users, message_bytes(role->name)), &permission);
        /* etcd 3.4 keeps permissions for empty ranges, which allow nothing. */
        if (!range_is_empty(&permission.range) &&
            !apply(users, (struct users_change){.verb = ROLES_GRANT,
                                                .name = message_bytes(role->name),
                                                .permission = permission}))
            return false;
    }
    return true;
}

static bool read_user(struct users *users, struct arena *arena, struct bytes value)
{
    const Authpb__User *user = message_unpack(arena, &authpb__user__descriptor, value);
    if (user == NULL)
        return false;
    struct users_change add = {.verb = USERS_ADD,
                               .passwordless = user->options != NULL && user->options->no_password,
                               .name = message_bytes(user->name),
                               .value = message_bytes(user->password)};
    bool good = apply(users, add);
    for (size_t i = 0; good && i < user->n_roles; i++)
        good = apply(users, (struct users_change){.verb = USERS_GRANT,
                                                  .name = message_bytes(user->name),
                                                  .value = bytes_text(user->roles[i])});
    return good;
}

/* Older versions of etcd create these buckets only on first use. */
static bool each(const struct database *database, const char *bucket, struct users *users,
                 bool (*read)(struct users *users, struct arena *arena, struct bytes value))
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    struct arena arena;
    if (!bolt_bucket(&database->file, bucket, &pairs))
        return !pairs.failed;
    arena_init(&arena, users->mem);
    bool good = true;
    while (good && bolt_next(&pairs, &key, &value)) {
        good = read(users, &arena, value);
        arena_reset(&arena);
    }
    arena_release(&arena);
    return good && !pairs.failed;
}

/* Reads whether authentication is enabled, and the auth revision. */
static bool read_auth(const struct database *database, struct users *users)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    bool enabled = false;
    uint64_t revision = 0;
    if (!bolt_bucket(&database->file, "auth", &pairs))
        return !pairs.failed;
    while (bolt_next(&pairs, &key, &value)) {
        if (bytes_is(key, "authEnabled"))
            enabled = value.size != 1 || value.data[0] != 0; /* if unclear, enable it */
        if (bytes_is(key, "authRevision") && value.size == 8)
            revision = load_be64(value.data);
    }
    bool good = !enabled || apply(users, (struct users_change){.verb = USERS_ENABLE});
    if (revision > users->revision)
        users->revision = revision;
    /* The file does not record when each user last changed. So the revision is raised to invalidate
     * every token that was issued for another state of the users, earlier or later. */
    if (users->users_count > 0)
        good &= !__builtin_add_overflow(users->revision, REVISION_BUMP, &users->revision);
    for (uint32_t i = 0; i < users->users_count; i++)
        users->users[i].since = users->revision;
    return good && !pairs.failed;
}

bool database_users_changed(const struct database *database)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    struct bytes current = BYTES_EMPTY;
    bool found = !is_legacy(database) && bolt_bucket(&database->file, "auth", &pairs);
    while (found && bolt_next(&pairs, &key, &value)) {
        if (bytes_is(key, "authRevision"))
            current = value;
        if (bytes_is(key, DATABASE_AUTH_REVISION)) /* sorts after the other */
            return !bytes_equal(value, current);
    }
    return false;
}

enum status database_users(const struct database *database, struct users *users, struct text *error)
{
    if (is_legacy(database))
        return STATUS_OK;
    if (each(database, "authRoles", users, read_role) &&
        each(database, "authUsers", users, read_user) && read_auth(database, users))
        return STATUS_OK;
    text_add(error, "is damaged in its users or roles");
    return STATUS_CORRUPT;
}

/* --- Status ----------------------------------------------------------------------------------- */

enum status database_status(const struct database *database, struct text *error,
                            struct database_status *ret_status)
{
    if (is_legacy(database))
        return legacy_backup_status(database, error, ret_status);
    struct bolt_cursor buckets = bolt_buckets(&database->file);
    struct bolt_cursor pairs;
    struct bytes name;
    struct bytes key;
    struct bytes value;
    *ret_status = (struct database_status){.size = database->file.pages * database->file.page_size};
    while (bolt_next_bucket(&buckets, &name, &pairs)) {
        ret_status->hash = crc32c(ret_status->hash, name);
        while (bolt_next(&pairs, &key, &value)) {
            ret_status->hash = crc32c(crc32c(ret_status->hash, key), value);
            ret_status->pairs++;
        }
        if (pairs.failed)
            buckets.failed = true;
    }
    if (buckets.failed)
        return damaged(error, "tree");
    struct store_begin begin;
    enum status status = read_begin(database, error, &begin);
    ret_status->revision = begin.revision;
    return status;
}
