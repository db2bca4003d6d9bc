/* The users of a restored cluster (restored_users.h). */
#include "deploy/apply/restored_users.h"

#include "backup/access_notice.h"
#include "deploy/apply/checkout.h"
#include "deploy/apply/remote.h"
#include "deploy/apply/users_file.h"
#include "deploy/init.h"
#include "world/file_map.h"
#include "world/real.h"

#include <unistd.h>

/* In SECRETS, which is private, and which Git ignores. */
#define COPY_NAME ".restore-copy.db"
#define SAVED_PREFIX ".restore-users-"

static constexpr size_t DIFFERENCES_SHOWN_MAX = 40;

static const char *secrets_path(struct apply *apply, const char *name)
{
    return arena_print(&apply->arena, "%s/" SECRETS "/%s", apply->directory, name);
}

/* Only a repetition with the same snapshot finds this file. */
static const char *saved_path(const struct restored_users *plan)
{
    struct arena *arena = &plan->apply->arena;
    const char *sum = arena_hex(arena, bytes_of(plan->snapshot->sum, 8));
    return secrets_path(plan->apply, arena_print(arena, SAVED_PREFIX "%s", sum));
}

/* --- The running cluster ---------------------------------------------------------------------- */

static bool add_piece(struct buffer *file, struct bytes message)
{
    Etcdserverpb__SnapshotResponse *piece =
        etcdserverpb__snapshot_response__unpack(nullptr, message.size, message.data);
    if (piece == nullptr)
        return false;
    buffer_append(file, bytes_pb(piece->blob));
    etcdserverpb__snapshot_response__free_unpacked(piece, nullptr);
    return !file->failed;
}

/* No other call gives the hashes of passwords and tokens. */
static bool download(struct apply *apply, struct buffer *file, struct database *ret_database)
{
    struct session *session = &apply->session;
    if (link_open(apply, apply->link_index) != ROUND_OK)
        return false;
    struct synod_task *task = synod_call(session->synod, rpc_snapshot_path, synod_text(""),
                                         SYNOD_CALL_READS | SYNOD_CALL_STREAMS);
    const struct synod_reply *reply = session_wait(session, task);
    while (reply->status == SYNOD_OK && add_piece(file, bytes_synod(reply->bytes)))
        reply = session_wait(session, task);
    bool good = session_note(session, reply) == EXIT_CODE_OK ||
                text_fail(&apply->why, "%s", session->rpc.status.message);
    synod_end(task);
    link_close(apply);
    return good &&
           database_open(buffer_bytes(file), false, &apply->why, ret_database) == STATUS_OK &&
           (ret_database->summed || text_fail(&apply->why, "its snapshot is incomplete"));
}

static bool shares_a_password(const struct users *a, const struct users *b)
{
    for (uint32_t i = 0; i < a->users_count; i++) {
        const struct user *other = users_find(b, a->users[i].name);
        if (other != nullptr && other->password.size > 0 &&
            bytes_equal(other->password, a->users[i].password))
            return true;
    }
    return false;
}

/* A cluster that has begun empty to receive this snapshot has taken nothing away, and lacks the
 * users that were made by hand. Hashes are salted, so it shares none with the snapshot. */
static bool continues_snapshot(const struct restored_users *plan, const struct database *cluster,
                               const struct users *current, const struct users *old)
{
    uint64_t lineage = database_lineage(cluster);
    bool has_same_lineage = lineage != 0 && lineage == database_lineage(plan->snapshot);
    bool is_ahead =
        plan->cluster_revision > plan->snapshot_revision && current->revision >= old->revision;
    return has_same_lineage || is_ahead || shares_a_password(old, current);
}

/* --- What apply has taken away ---------------------------------------------------------------- */

static const struct described_user *listed_user(const struct apply *apply, const char *name)
{
    for (size_t i = 0; i < apply->description.users_count; i++) {
        if (strcmp(apply->description.users[i].name, name) == 0)
            return &apply->description.users[i];
    }
    return nullptr;
}

/* In these two functions, `role` is NULL for the user itself. */
static bool is_described(const struct apply *apply, const char *name, const char *role)
{
    const struct described_user *user = listed_user(apply, name);
    bool is_archiver = apply->description.archive.text != NULL && strcmp(name, ARCHIVER_NAME) == 0;
    if (is_archiver || strcmp(name, ROOT) == 0)
        return role == nullptr || strcmp(role, ROOT) == 0;
    return user != nullptr && (role == nullptr || strcmp(role, name) == 0 ||
                               is_listed(role, user->roles, user->roles_count));
}

/* DIR/bootstrapped outlives the hosts, and the record has the runs of pipelines. A fact of unknown
 * origin also ends when the operator chooses to keep that user. */
static bool was_taken_away(struct apply *apply, const struct lines *revoked, const char *name,
                           const char *role)
{
    const char *text = fact_of_user(name, role, &apply->round);
    const struct fact *fact = facts_find(&apply->copies.history.facts, FACT_USER, text);
    bool has_ended = fact != nullptr && fact->until != 0 && !fact->is_doubtful;
    return (has_ended || lines_have(revoked, text)) && !is_described(apply, name, role);
}

static void change(struct users *users, struct users_change wanted)
{
    enum refusal refusal = users_apply(users, &wanted);
    ensure(refusal == REFUSAL_NONE);
}

static bool is_role_needed(const struct apply *apply, const struct users *users, const char *role)
{
    bool needed = false;
    for (uint32_t i = 0; i < users->users_count; i++)
        needed |= user_has_role(&users->users[i], bytes_text(role));
    for (size_t i = 0; i < apply->description.users_count; i++)
        needed |= is_described(apply, apply->description.users[i].name, role);
    return needed;
}

/* The loops run backwards, because a removal moves the later elements. */
static void remove_taken(struct apply *apply, struct users *users)
{
    const struct lines revoked = record_lines(apply, REVOKED_LINE);
    struct lines deleted = {0};
    for (uint32_t i = users->users_count; i-- > 0;) {
        const char *name = arena_string(&apply->round, users->users[i].name);
        if (was_taken_away(apply, &revoked, name, nullptr)) {
            change(users, (struct users_change){USERS_DELETE, .name = bytes_text(name)});
            lines_add(&apply->round, &deleted, name);
            continue;
        }
        for (uint32_t k = users->users[i].roles_count; k-- > 0;) {
            const char *role = arena_string(&apply->round, users->users[i].roles[k]);
            if (was_taken_away(apply, &revoked, name, role))
                change(users, (struct users_change){USERS_REVOKE, .name = bytes_text(name),
                                                    .value = bytes_text(role)});
        }
    }
    for (size_t i = 0; i < deleted.count; i++) {
        struct bytes own_role = bytes_text(deleted.of[i]);
        if (users_role(users, own_role) != nullptr && !is_role_needed(apply, users, deleted.of[i]))
            change(users, (struct users_change){ROLES_DELETE, .name = own_role});
    }
}

static const struct described_grant *
grant_of(struct arena *arena, const struct described_user *user, const struct key_range *range)
{
    for (size_t i = 0; i < user->grants_count; i++) {
        struct bytes prefix = bytes_text(user->grants[i].prefix);
        uint8_t *end = arena_alloc(arena, prefix.size + 1);
        size_t end_size = prefix_end(prefix.data, prefix.size, end);
        if (bytes_equal(range->key, prefix.size > 0 ? prefix : bytes_of("", 1)) &&
            bytes_equal(range->end, bytes_of(end, end_size)))
            return &user->grants[i];
    }
    return nullptr;
}

/* The record has no permissions, but a listed user's own role may have only the listed ones. The
 * rounds add those that it lacks. */
static void narrow_role(struct arena *arena, struct users *users, const struct described_user *user)
{
    struct bytes name = bytes_text(user->name);
    const struct user_role *role = users_role(users, name);
    for (uint32_t i = role != nullptr ? role->permissions_count : 0; i-- > 0;) {
        struct permission held = users_role(users, name)->permissions[i];
        held.range.key = arena_copy(arena, held.range.key);
        held.range.end = arena_copy(arena, held.range.end);
        const struct described_grant *grant = grant_of(arena, user, &held.range);
        bool reads = grant != nullptr && grant->read && held.kind != PERMISSION_WRITE;
        bool writes = grant != nullptr && grant->write && held.kind != PERMISSION_READ;
        if (reads && writes)
            continue;
        held.kind = reads ? PERMISSION_READ : PERMISSION_WRITE;
        change(users, (struct users_change){reads || writes ? ROLES_GRANT : ROLES_REVOKE,
                                            .name = name, .permission = held});
    }
}

/* The install script gives root its password. */
static bool set_passwords(const struct restored_users *plan, struct users *users)
{
    struct apply *apply = plan->apply;
    for (size_t i = 0; passwords_user(apply, i) != nullptr; i++) {
        const char *name = passwords_user(apply, i);
        const struct user *user = users_find(users, bytes_text(name));
        char password[PASSWORD_MAX];
        if (user == nullptr || user->passwordless || !secret_read(apply, name, password)) {
            text_cut(&apply->why, 0); /* only a dry run can lack the file */
            continue;
        }
        const char *held = arena_string(&apply->round, user->password);
        const char *hash = secrets_hash(&apply->round, password, held);
        if (hash == nullptr)
            return text_fail(&apply->why, "this system's libcrypt does not support bcrypt");
        if (strcmp(hash, held) == 0)
            continue;
        bool is_file_outdated =
            plan->origin == USERS_OF_CLUSTER && checkout_password(apply, i) == PASSWORD_RECORDED;
        if (is_file_outdated && !apply->passwords_asked)
            return text_fail(&apply->why,
                             "the password of user %s was changed in the cluster, and the restore "
                             "would bring back the one in %s/" SECRETS "/%s.password.\nUpdate that "
                             "file. To set its password anyway, add --set-passwords.",
                             name, apply->directory, name);
        change(users, (struct users_change){USERS_PASSWORD, .name = bytes_text(name),
                                            .value = bytes_text(hash)});
    }
    return true;
}

/* --- The plan --------------------------------------------------------------------------------- */

static void note_difference(void *owner, const char *line)
{
    struct restored_users *plan = owner;
    if (plan->differences.count < DIFFERENCES_SHOWN_MAX)
        lines_add(&plan->apply->arena, &plan->differences, line);
}

/* Takes the access of `source`, which is of `plan->origin`. */
static bool adopt(struct restored_users *plan, const struct database *source)
{
    struct apply *apply = plan->apply;
    struct users users;
    users_init(&users, mem_system());
    bool good = database_users(source, &users, &apply->why) == STATUS_OK;
    if (good && plan->origin != USERS_OF_CLUSTER) {
        remove_taken(apply, &users);
        for (size_t i = 0; i < apply->description.users_count; i++)
            narrow_role(&apply->round, &users, &apply->description.users[i]);
    }
    if (good && set_passwords(plan, &users))
        plan->access = users_file_access(source, &users, &apply->why);
    users_release(&users);
    return plan->access != nullptr;
}

/* Leaves `plan->access` NULL if the cluster does not continue the snapshot. */
static bool try_cluster(struct restored_users *plan, const struct users *old)
{
    struct apply *apply = plan->apply;
    struct buffer file;
    struct database cluster;
    struct users current;
    buffer_init(&file, mem_system(), SIZE_MAX / 2);
    users_init(&current, mem_system());
    bool good = download(apply, &file, &cluster) &&
                database_users(&cluster, &current, &apply->why) == STATUS_OK;
    if (!good) {
        const char *cause = arena_print(&apply->round, "%s", apply->why.data);
        text_cut(&apply->why, 0);
        text_print(&apply->why,
                   "cannot read the running cluster's users, which the restore must keep: %s\nRun "
                   "this command again. To take the snapshot's users instead, add --old-users.",
                   cause);
    } else if (continues_snapshot(plan, &cluster, &current, old)) {
        plan->origin = USERS_OF_CLUSTER;
        good = adopt(plan, &cluster);
    }
    users_release(&current);
    buffer_release(&file);
    return good;
}

/* Leaves `plan->access` NULL if no earlier run has saved any users. */
static bool try_earlier_run(struct restored_users *plan)
{
    struct apply *apply = plan->apply;
    const char *path = saved_path(plan);
    struct bytes file;
    struct database saved;
    if (!file_map(path, &file))
        return true;
    plan->origin = USERS_OF_EARLIER_RUN;
    bool good = database_open(file, false, &apply->why, &saved) == STATUS_OK && adopt(plan, &saved);
    file_unmap(file);
    return good || text_fail(&apply->why,
                             "\nThe interrupted restore has saved the cluster's users in %s. To "
                             "take the snapshot's users instead, add --old-users.",
                             path);
}

static bool choose(struct restored_users *plan, const struct users *old)
{
    if (!plan->apply->old_users && plan->cluster_revision != 0 && !try_cluster(plan, old))
        return false;
    if (!plan->apply->old_users && plan->access == nullptr && !try_earlier_run(plan))
        return false;
    if (plan->access != nullptr)
        return true;
    plan->origin = USERS_OF_SNAPSHOT;
    return adopt(plan, plan->snapshot);
}

bool restored_users_plan(struct restored_users *plan)
{
    struct text *why = &plan->apply->why;
    struct users old;
    struct machine *before = nullptr;
    machine_free(plan->access);
    plan->access = nullptr;
    plan->differences = (struct lines){0};
    users_init(&old, mem_system());
    if (database_users(plan->snapshot, &old, why) == STATUS_OK && choose(plan, &old))
        before = users_file_access(plan->snapshot, &old, why);
    users_release(&old);
    if (before == nullptr)
        return false;
    plan->differences_count = users_file_compare(before, plan->access, plan, note_difference);
    machine_free(before);
    return true;
}

void restored_users_show(const struct restored_users *plan)
{
    struct apply *apply = plan->apply;
    char notice[ACCESS_NOTICE_SIZE] = "";
    if (plan->origin == USERS_OF_SNAPSHOT) {
        remote_say(apply, "The cluster gets the snapshot's users, roles and Consul tokens, without "
                          "what synod apply has taken away.");
        access_notice(plan->snapshot, mem_system(), notice);
    } else {
        remote_say(apply, "The cluster keeps its users, roles and Consul tokens. To get the "
                          "snapshot's, add --old-users.");
    }
    for (struct bytes rest = bytes_text(notice); rest.size > 0;)
        remote_say(apply, "%s", arena_string(&apply->arena, bytes_cut(&rest, '\n')));
    if (plan->differences_count > 0)
        remote_say(apply, "The snapshot is restored:");
    for (size_t i = 0; i < plan->differences.count; i++)
        remote_say(apply, "  %s", plan->differences.of[i]);
    if (plan->differences_count > plan->differences.count)
        remote_say(apply, "  with %zu more such differences",
                   plan->differences_count - plan->differences.count);
}

/* --- Files ------------------------------------------------------------------------------------ */

bool restored_users_write(const struct restored_users *plan, const char **file)
{
    struct apply *apply = plan->apply;
    if (plan->origin != USERS_OF_EARLIER_RUN)
        restored_users_forget(apply);
    if (plan->origin == USERS_OF_CLUSTER &&
        !users_file_write(saved_path(plan), nullptr, plan->access, &apply->why))
        return false;
    if (plan->differences_count == 0)
        return true;
    *file = secrets_path(apply, COPY_NAME);
    return users_file_write(*file, plan->snapshot, plan->access, &apply->why);
}

void restored_users_release(struct restored_users *plan)
{
    machine_free(plan->access);
    plan->access = nullptr;
    if (!plan->apply->dry_run)
        (void)unlink(secrets_path(plan->apply, COPY_NAME));
}

void restored_users_forget(struct apply *apply)
{
    const struct lines names = secrets_named(apply, ".restore-");
    for (size_t i = 0; i < names.count; i++)
        (void)unlink(secrets_path(apply, names.of[i]));
}
