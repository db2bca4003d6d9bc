/* The shared answers of blocking queries (answers.h). */
#include "front/consul/answers.h"

#define KEPT_MS 1000U
#define KEPT_BYTES_MAX ((size_t)16 * 1024 * 1024)

struct kept {
    struct list link;
    struct answer answer;
    uint64_t slot; /* of the state that it shows */
    uint64_t until_ms;
    uint64_t hash;
    size_t key_size;
    uint8_t key[];
};

struct answers {
    struct mem *mem;
    struct front *front; /* NULL: nothing is kept */
    struct map by_hash;
    struct list all; /* the oldest first */
    size_t bytes;
    struct timer expiry;
};

void answer_release(struct answer *answer)
{
    buffer_release(&answer->body);
    buffer_release(&answer->compressed);
}

static size_t kept_size(const struct answer *answer, size_t key_size)
{
    return sizeof(struct kept) + key_size + answer->body.capacity + answer->compressed.capacity;
}

static void kept_remove(struct answers *answers, struct kept *kept)
{
    answers->bytes -= kept_size(&kept->answer, kept->key_size);
    (void)map_take(&answers->by_hash, kept->hash);
    list_remove(&kept->link);
    answer_release(&kept->answer);
    mem_free(answers->mem, kept, sizeof *kept + kept->key_size);
}

static void expire(struct answers *answers, uint64_t now)
{
    struct timers *timers = front_timers(answers->front);
    struct kept *oldest;
    while ((oldest = list_first(&answers->all, struct kept, link)) != NULL &&
           (oldest->until_ms <= now || answers->bytes > KEPT_BYTES_MAX))
        kept_remove(answers, oldest);
    if (oldest != NULL)
        timer_set(timers, &answers->expiry, oldest->until_ms - now);
    else
        timer_clear(timers, &answers->expiry);
}

static void on_expiry(struct timer *timer)
{
    struct answers *answers = container_of(timer, struct answers, expiry);
    expire(answers, uv_now(answers->front->loop));
}

struct answers *answers_new(struct mem *mem)
{
    struct answers *answers = mem_zero(mem, sizeof *answers);
    answers->mem = mem;
    map_init(&answers->by_hash, mem);
    list_init(&answers->all);
    timer_init(&answers->expiry, on_expiry);
    return answers;
}

void answers_attach(struct answers *answers, struct front *front)
{
    if (answers->front != NULL)
        expire(answers, UINT64_MAX);
    answers->front = front;
}

void answers_free(struct answers *answers)
{
    list_each (at, &answers->all)
        kept_remove(answers, container_of(at, struct kept, link));
    map_release(&answers->by_hash);
    mem_free(answers->mem, answers, sizeof *answers);
}

/* At one auth revision, users with the same roles have the same permissions. But a user also sees
 * the sessions that it owns. */
static void write_permissions(struct buffer *key, const struct query *query)
{
    const struct users *users = front_users(query->call->front);
    const struct user *user = users->enabled ? users_find(users, query->call->who.name) : NULL;
    buffer_u64(key, users->revision);
    buffer_u8(key, users->enabled);
    if (user == NULL)
        return;
    buffer_sized(key, query->endpoint->topic == CONSUL_TOPIC_SESSION ? user->name : BYTES_EMPTY);
    buffer_u32(key, user->roles_count);
    for (uint32_t i = 0; i < user->roles_count; i++)
        buffer_sized(key, user->roles[i]);
}

struct bytes answer_key(const struct query *query, uint64_t index)
{
    /* An endpoint with a content hash answers for the caller's own node. */
    if (index == 0 || query->wait.index == 0 || query->hashed)
        return BYTES_EMPTY;
    struct buffer key = query_buffer(query);
    buffer_u64(&key, (uintptr_t)query->endpoint);
    buffer_u64(&key, index);
    buffer_u8(&key, query->accepts_gzip);
    buffer_sized(&key, query->name);
    buffer_sized(&key, query->tags);
    buffer_sized(&key, query->node_meta);
    write_permissions(&key, query);
    for (struct bytes rest = query->parameters; rest.size > 0;) {
        struct bytes parameter = bytes_cut(&rest, '&');
        struct bytes value = parameter;
        struct bytes name = bytes_cut(&value, '=');
        if (!bytes_is(name, "index") && !bytes_is(name, "wait") && !bytes_is(name, "token"))
            buffer_sized(&key, parameter);
    }
    struct bytes copy =
        key.failed ? BYTES_EMPTY : arena_copy(query_arena(query), buffer_bytes(&key));
    buffer_release(&key);
    return copy;
}

const struct answer *answers_find(const struct query *query, struct bytes key)
{
    const struct kept *kept =
        key.size > 0 ? map_get(&query->api->answers->by_hash, hash_bytes(0, key)) : NULL;
    bool fits = kept != NULL && kept->slot >= query->fresh_slot &&
                bytes_equal(bytes_of(kept->key, kept->key_size), key);
    return fits ? &kept->answer : NULL;
}

void answers_keep(const struct query *query, struct bytes key, struct answer *answer)
{
    struct answers *answers = query->api->answers;
    if (key.size == 0 || answers->front == NULL || kept_size(answer, key.size) > KEPT_BYTES_MAX) {
        answer_release(answer);
        return;
    }
    uint64_t now = uv_now(answers->front->loop);
    uint64_t hash = hash_bytes(0, key);
    struct kept *kept = map_get(&answers->by_hash, hash);
    if (kept != NULL)
        kept_remove(answers, kept);
    kept = mem_alloc(answers->mem, sizeof *kept + key.size);
    *kept = (struct kept){.answer = *answer,
                          .slot = machine_slot(query_machine(query)),
                          .until_ms = now + KEPT_MS,
                          .hash = hash,
                          .key_size = key.size};
    (void)bytes_copy(kept->key, key);
    answers->bytes += kept_size(answer, key.size);
    list_push(&answers->all, &kept->link);
    map_put(&answers->by_hash, hash, kept);
    expire(answers, now);
}
