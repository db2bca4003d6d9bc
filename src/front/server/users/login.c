/* A cache of verified tokens ("logins"), so that a signature is checked once and not for every
 * call. It evicts the least recently used. This file also issues tokens. */
#include "front/server/call.h"

#include <openssl/crypto.h>
#include <time.h>

#define LOGINS_MAX 65536U
#define MS_PER_SECOND 1000U
#define TTL_MAX_S (UINT64_C(1) << 40)

void logins_init(struct logins *logins, struct mem *mem)
{
    logins->mem = mem;
    map_init(&logins->known, mem);
    list_init(&logins->used);
    buffer_init(&logins->buffer, mem, INT32_MAX);
}

static size_t login_size(const struct login *login)
{
    return sizeof *login + login->token_size + login->who.name.size;
}

void login_drop(struct logins *logins, struct login *login)
{
    ensure(login->holds > 0);
    if (--login->holds > 0)
        return;
    OPENSSL_cleanse(login->bytes, login->token_size);
    mem_free(logins->mem, login, login_size(login));
}

static void login_forget(struct logins *logins, struct login *login)
{
    (void)map_take(&logins->known, login->key);
    list_remove(&login->used);
    login_drop(logins, login);
}

static struct login *login_oldest(struct logins *logins)
{
    return container_of(logins->used.next, struct login, used);
}

void logins_release(struct logins *logins)
{
    while (!list_empty(&logins->used))
        login_forget(logins, login_oldest(logins));
    map_release(&logins->known);
    buffer_release(&logins->buffer);
}

static struct login *login_add(struct logins *logins, uint64_t key, struct bytes token,
                               const struct principal *who)
{
    struct login *login = mem_alloc(logins->mem, sizeof *login + token.size + who->name.size);
    *login = (struct login){.key = key, .holds = 1, .token_size = token.size};
    memcpy(login->bytes, token.data, token.size);
    login->who =
        (struct principal){bytes_copy(login->bytes + token.size, who->name), who->revision};
    map_put(&logins->known, key, login);
    list_push(&logins->used, &login->used);
    return login;
}

/* During the setup, the cluster has no secret yet. Root's hash is one that all members share. */
static struct bytes secret_of(const struct front *front)
{
    return front_in_setup(front) ? bytes_text(front->config.root_hash) : front_users(front)->secret;
}

/* The setup uses simple tokens, so that the JWTs of an earlier cluster are not valid in it. */
static bool uses_jwt(const struct front *front)
{
    return front->config.jwt != NULL && !front_in_setup(front);
}

/* Empty if the user cannot log in with a password. */
static struct bytes key_of(const struct front *front, struct bytes name,
                           uint8_t space[TOKEN_SECRET_SIZE])
{
    const struct user *user = users_find(front_users(front), name);
    return user != NULL && user->password.size > 0 && secret_of(front).size > 0
               ? token_key(secret_of(front), user->password, space)
               : BYTES_EMPTY;
}

/* During the setup, the user's key is tried too, because the issuer may be ahead. */
static bool simple_token_read(struct front *front, struct bytes token,
                              struct token_claims *ret_claims)
{
    struct buffer *buffer = &front->logins.buffer;
    uint8_t space[TOKEN_SECRET_SIZE];
    if (!token_peek(token, buffer, ret_claims))
        return false;
    if (!token_verify(key_of(front, ret_claims->who.name, space), token, buffer, ret_claims))
        return front_in_setup(front) && token_verify(secret_of(front), token, buffer, ret_claims);
    /* Otherwise a token that claims a later revision would outlive the password that it proves. */
    ret_claims->who.revision = min_u64(ret_claims->who.revision, front_users(front)->revision);
    return true;
}

/* Verifies a token that is not in the cache. */
static bool token_read(struct front *front, struct bytes token, struct principal *ret_who,
                       uint64_t *ret_left_s)
{
    struct buffer *buffer = &front->logins.buffer;
    uint64_t now = (uint64_t)time(NULL);
    if (uses_jwt(front)) {
        struct jwt_claims claims = {0};
        bool good = jwt_verify(front->config.jwt, token, now, buffer, &claims);
        *ret_who = claims.who;
        *ret_left_s = good ? claims.expires_s - now : 0;
        return good;
    }
    struct token_claims claims = {0};
    bool good = simple_token_read(front, token, &claims);
    *ret_who = claims.who;
    *ret_left_s = front->config.token_ttl_s;
    return good && claims.issued_s + front->config.token_ttl_s > now;
}

static struct login *login_check(struct front *front, uint64_t key, struct bytes token)
{
    struct logins *logins = &front->logins;
    struct principal who = {BYTES_EMPTY, 0};
    uint64_t left_s = 0;
    uint64_t now = uv_now(front->loop);
    if (!token_read(front, token, &who, &left_s))
        return NULL;
    while (!list_empty(&logins->used) &&
           (logins->known.count >= LOGINS_MAX || login_oldest(logins)->until_ms <= now))
        login_forget(logins, login_oldest(logins));
    struct login *login = login_add(logins, key, token, &who);
    login->until_ms = left_s > TTL_MAX_S ? UINT64_MAX : now + left_s * MS_PER_SECOND;
    return login;
}

struct login *login_open(struct front *front, struct bytes token)
{
    struct logins *logins = &front->logins;
    uint64_t now = uv_now(front->loop);
    uint64_t key = hash_bytes((uint64_t)(uintptr_t)front, token);
    struct login *login = map_get(&logins->known, key);
    bool same = login != NULL && login->token_size == token.size &&
                CRYPTO_memcmp(login->bytes, token.data, token.size) == 0;
    if (login != NULL && (!same || login->until_ms <= now)) {
        login_forget(logins, login);
        login = NULL;
    }
    if (login == NULL)
        login = login_check(front, key, token);
    if (login == NULL)
        return NULL;
    if (!uses_jwt(front))
        login->until_ms = now + front->config.token_ttl_s * MS_PER_SECOND;
    list_move(&logins->used, &login->used);
    login->holds++;
    return login;
}

bool login_needs_secret(const struct front *front)
{
    return !uses_jwt(front) && secret_of(front).size == 0;
}

bool login_is_ahead(struct front *front, struct bytes token)
{
    struct token_claims claims;
    return login_needs_secret(front) ||
           (!uses_jwt(front) && token_peek(token, &front->logins.buffer, &claims) &&
            claims.who.revision > front_users(front)->revision);
}

bool login_issue(struct front *front, const struct principal *who, struct buffer *text)
{
    struct token_claims claims = {*who, (uint64_t)time(NULL)};
    if (uses_jwt(front))
        return jwt_sign(front->config.jwt, who, claims.issued_s, text);
    uint8_t space[TOKEN_SECRET_SIZE];
    token_sign(front_in_setup(front) ? secret_of(front) : key_of(front, who->name, space), &claims,
               text);
    return true;
}
