/*
 * The reference model of the lock, election and barrier commands (lock.h). For independence, it
 * scans every key where the product keeps counts. It assumes that names are text.
 */
#include "sim/lock/lock.h"

#include <stdio.h>

static bool begins(struct bytes key, const char *prefix)
{
    return key.size >= strlen(prefix) && memcmp(key.data, prefix, strlen(prefix)) == 0;
}

const struct truth_version *model_key(const struct truth *t, struct bytes key, int64_t revision)
{
    const struct truth_key *found = truth_key(t, key);
    return found == NULL ? NULL : truth_version_at(found, revision);
}

struct older model_older(const struct truth *t, struct bytes name, int64_t token, int64_t revision)
{
    char prefix[64];
    struct older older = {0};
    snprintf(prefix, sizeof prefix, "%.*s/", (int)name.size, name.data);
    for (uint32_t i = truth_find(t, bytes_text(prefix));
         i < t->keys_count && begins(t->keys[i]->key, prefix); i++) {
        const struct truth_version *v = truth_version_at(t->keys[i], revision);
        if (v == NULL || v->create >= token)
            continue;
        older.count++;
        older.exclusive |= v->key->key.data[name.size + 1] != '~';
        if (older.first == NULL || v->create < older.first->create)
            older.first = v;
        if (older.last == NULL || v->create > older.last->create)
            older.last = v;
    }
    return older;
}

bool model_holds(struct older older, uint32_t shared_by)
{
    return older.count == 0 || (!older.exclusive && older.count < shared_by);
}

uint64_t model_phase(const struct truth_version *barrier)
{
    uint64_t phase = 0;
    if (barrier == NULL || barrier->deleted)
        return 1;
    for (size_t i = strlen("phase "); i < barrier->value.size; i++)
        phase = 10 * phase + (uint64_t)(barrier->value.data[i] - '0');
    return phase;
}

/* A simulated client keeps its mode. */
static void join_queue(struct truth *t, const struct command_lock *lock)
{
    char key[64];
    int size = snprintf(key, sizeof key, "%.*s/%s%llx", (int)lock->name.size, lock->name.data,
                        lock->shared_by != 0 ? "~" : "", (unsigned long long)lock->lease);
    if (lock->shared_by != 0)
        snprintf(key + size, sizeof key - (size_t)size, ".%u", lock->shared_by);
    struct put put = {bytes_text(key), lock->value, lock->lease, .ignore_value = !lock->has_value};
    bool stays = !lock->try_only || model_key(t, put.key, t->revision) != NULL ||
                 model_holds(model_older(t, lock->name, INT64_MAX, t->revision), lock->shared_by);
    if (stays && truth_lease_lives(t, lock->lease))
        truth_put(t, &put);
}

static void arrive_in_phase(struct truth *t, const struct command_arrive *arrive)
{
    char phase[48];
    char key[96];
    char value[32];
    snprintf(phase, sizeof phase, "%.*s/%llu/", (int)arrive->name.size, arrive->name.data,
             (unsigned long long)arrive->phase);
    snprintf(key, sizeof key, "%s%.*s", phase, (int)arrive->party.size, arrive->party.data);
    snprintf(value, sizeof value, "%u", arrive->parties);
    const struct truth_version *barrier = model_key(t, arrive->name, t->revision);
    int64_t since = barrier == NULL ? INT64_MAX : barrier->mod;
    uint32_t first = truth_find(t, bytes_text(phase));
    uint32_t end = first;
    uint32_t arrived = 1;
    if (arrive->phase != model_phase(barrier) ||
        (arrive->lease != 0 && !truth_lease_lives(t, arrive->lease)))
        return;
    for (; end < t->keys_count && begins(t->keys[end]->key, phase); end++) {
        const struct truth_version *v = truth_version_at(t->keys[end], t->revision);
        if (v == NULL || v->mod < since)
            continue;
        if (!bytes_equal(v->value, bytes_text(value)))
            return;
        arrived += !bytes_equal(v->key->key, bytes_text(key));
    }
    bool opens = arrived >= arrive->parties;
    for (uint32_t i = first; i < end; i++) {
        const struct truth_version *v = truth_version_at(t->keys[i], t->revision);
        if (v != NULL && (opens || (v->mod < since && !bytes_equal(v->key->key, bytes_text(key)))))
            truth_delete(t, &(struct key_range){.key = v->key->key});
    }
    if (!opens)
        truth_put(t, &(struct put){bytes_text(key), bytes_text(value), .lease = arrive->lease});
    snprintf(value, sizeof value, "phase %llu", (unsigned long long)arrive->phase + opens);
    if (opens || barrier == NULL)
        truth_put(t, &(struct put){.key = arrive->name, .value = bytes_text(value)});
}

static void leave_queue(struct truth *t, const struct command_withdraw *withdraw)
{
    const struct truth_version *v = model_key(t, withdraw->key, t->revision);
    if (v != NULL && v->mod == withdraw->token)
        truth_delete(t, &(struct key_range){.key = withdraw->key});
}

void model_lock(struct truth *t, const struct command *command)
{
    if (command->kind == COMMAND_LOCK)
        join_queue(t, LOCK_COMMAND(command));
    else if (command->kind == COMMAND_WITHDRAW)
        leave_queue(t, WITHDRAW_COMMAND(command));
    else
        arrive_in_phase(t, ARRIVE_COMMAND(command));
}
