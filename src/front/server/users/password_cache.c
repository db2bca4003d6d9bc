/* The cache of passwords (password_cache.h). A use does not extend an entry's life, so a digest is
 * in memory for a bounded time after its bcrypt comparison. */
#include "front/server/users/password_cache.h"

#include "front/server/call.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

struct entry {
    struct list link;
    uint64_t user;
    bool accepted; /* `right` is set */
    bool suspended;
    struct password_id right;
    struct password_id tried;
    struct password_job *job; /* that compares `tried`; may be NULL */
    uint64_t until_ms;
};

struct password_cache {
    struct front *front;
    struct map by_user;
    struct list entries; /* the oldest first */
    struct timer expiry;
    uint8_t key[32];
};

static void entry_remove(struct password_cache *cache, struct entry *entry)
{
    (void)map_take(&cache->by_user, entry->user);
    list_remove(&entry->link);
    OPENSSL_cleanse(entry, sizeof *entry);
    mem_free(cache->front->mem, entry, sizeof *entry);
}

static void expire(struct password_cache *cache, uint64_t now)
{
    struct timers *timers = front_timers(cache->front);
    struct entry *oldest;
    while ((oldest = list_first(&cache->entries, struct entry, link)) != NULL &&
           (oldest->until_ms <= now || cache->by_user.count > PASSWORD_CACHE_MAX))
        entry_remove(cache, oldest);
    if (oldest != NULL)
        timer_set(timers, &cache->expiry, oldest->until_ms - now);
    else
        timer_clear(timers, &cache->expiry);
}

static void on_expiry(struct timer *timer)
{
    struct password_cache *cache = container_of(timer, struct password_cache, expiry);
    expire(cache, uv_now(cache->front->loop));
}

struct password_cache *password_cache_new(struct front *front)
{
    if (front->config.password_cache_ms == 0)
        return NULL;
    struct password_cache *cache = mem_zero(front->mem, sizeof *cache);
    cache->front = front;
    map_init(&cache->by_user, front->mem);
    list_init(&cache->entries);
    timer_init(&cache->expiry, on_expiry);
    if (RAND_bytes(cache->key, sizeof cache->key) != 1)
        panic("the system provides no random numbers");
    return cache;
}

void password_cache_free(struct password_cache *cache)
{
    if (cache == NULL)
        return;
    struct mem *mem = cache->front->mem;
    expire(cache, UINT64_MAX);
    map_release(&cache->by_user);
    OPENSSL_cleanse(cache, sizeof *cache);
    mem_free(mem, cache, sizeof *cache);
}

static void keyed_digest(const uint8_t key[32], struct bytes data, uint8_t ret_digest[32])
{
    if (HMAC(EVP_sha256(), key, 32, data.data, data.size, ret_digest, NULL) == NULL)
        panic("out of memory");
}

/* Each digest is the key of the next, so no two different logins have the same input. */
struct password_id password_cache_id(const struct password_cache *cache, struct bytes name,
                                     struct bytes hash, const char *password)
{
    struct password_id id;
    uint8_t keys[2][32];
    keyed_digest(cache->key, name, keys[0]);
    keyed_digest(keys[0], hash, keys[1]);
    keyed_digest(keys[1], bytes_text(password), id.digest);
    id.user = load_u64(keys[0]);
    OPENSSL_cleanse(keys, sizeof keys);
    return id;
}

static bool same(const struct password_id *a, const struct password_id *b)
{
    return CRYPTO_memcmp(a->digest, b->digest, sizeof a->digest) == 0;
}

bool password_cache_find(struct password_cache *cache, const struct password_id *id,
                         struct password_job **ret_job)
{
    struct entry *entry = map_get(&cache->by_user, id->user);
    *ret_job = NULL;
    if (entry == NULL)
        return false;
    if (entry->accepted && !entry->suspended && same(&entry->right, id))
        return true;
    if (entry->job != NULL && same(&entry->tried, id)) {
        *ret_job = entry->job;
        return true;
    }
    entry->suspended = true;
    entry->job = NULL;
    return false;
}

/* The user's entry. A new one gets a full time to live, and so does an old one if `renew`. */
static struct entry *entry_of(struct password_cache *cache, uint64_t user, bool renew)
{
    struct front *front = cache->front;
    struct entry *entry = map_get(&cache->by_user, user);
    if (entry != NULL && !renew)
        return entry;
    if (entry == NULL) {
        entry = mem_zero(front->mem, sizeof *entry);
        entry->user = user;
        list_init(&entry->link);
        map_put(&cache->by_user, user, entry);
    }
    uint64_t now = uv_now(front->loop);
    entry->until_ms = now + front->config.password_cache_ms;
    list_move(&cache->entries, &entry->link);
    expire(cache, now);
    return entry;
}

void password_cache_begin_job(struct password_cache *cache, const struct password_id *id,
                              struct password_job *job)
{
    struct entry *entry = entry_of(cache, id->user, false);
    entry->tried = *id;
    entry->job = job;
}

void password_cache_end_job(struct password_cache *cache, const struct password_id *id,
                            const struct password_job *job, enum password_outcome outcome)
{
    bool accepted = outcome == PASSWORD_ACCEPTED;
    struct entry *entry =
        accepted ? entry_of(cache, id->user, true) : map_get(&cache->by_user, id->user);
    if (entry == NULL)
        return;
    if (accepted)
        entry->right = *id;
    entry->accepted |= accepted;
    entry->suspended &= outcome == PASSWORD_UNCHECKED;
    if (entry->job == job)
        entry->job = NULL;
    if (!entry->accepted && entry->job == NULL)
        entry_remove(cache, entry);
}
