/* By looking at every key, where the product counts. Names are text here. */
#include "sim/lock/lock.h"

#include <stdio.h>
#include <string.h>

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
static void join_line(struct truth *t, const struct command_lock *lock)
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
    snprintf(phase, sizeof phase, "%.*s/%llu", (int)arrive->name.size, arrive->name.data,
             (unsigned long long)arrive->phase);
    snprintf(key, sizeof key, "%s/%.*s", phase, (int)arrive->party.size, arrive->party.data);
    snprintf(value, sizeof value, "%u", arrive->parties);
    struct older there = model_older(t, bytes_text(phase), INT64_MAX, t->revision);
    if (arrive->phase != model_phase(model_key(t, arrive->name, t->revision)) ||
        (there.count > 0 && !bytes_equal(there.first->value, bytes_text(value))) ||
        (arrive->lease != 0 && !truth_lease_lives(t, arrive->lease)))
        return;
    if (there.count + (model_key(t, bytes_text(key), t->revision) == NULL) < arrive->parties) {
        truth_put(t, &(struct put){bytes_text(key), bytes_text(value), .lease = arrive->lease});
        return;
    }
    snprintf(key, sizeof key, "%s0", phase);
    truth_delete(t, &(struct key_range){bytes_text(phase), bytes_text(key)});
    snprintf(value, sizeof value, "phase %llu", (unsigned long long)arrive->phase + 1);
    truth_put(t, &(struct put){.key = arrive->name, .value = bytes_text(value)});
}

void model_lock(struct truth *t, const struct command *command)
{
    if (command->kind == COMMAND_LOCK)
        join_line(t, &command->lock);
    else
        arrive_in_phase(t, &command->arrive);
}
