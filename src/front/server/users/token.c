/* Signs and verifies simple tokens (token.h). A simple token is the
 * base64url encoding of: the time of issue (u64), the auth revision (u64), the user name, and the
 * HMAC-SHA256 of these under the user's key, or during the setup under root's hash. */
#include "front/server/users/token.h"

#include "net/base64.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>

#define SUM_SIZE ((size_t)32)
#define CLAIMS_SIZE ((size_t)16)

static void sum(struct bytes secret, struct bytes content, uint8_t into[SUM_SIZE])
{
    (void)HMAC(EVP_sha256(), secret.data, (int)secret.size, content.data, content.size, into, NULL);
}

struct bytes token_key(struct bytes secret, struct bytes hash, uint8_t space[TOKEN_SECRET_SIZE])
{
    _Static_assert(TOKEN_SECRET_SIZE == SUM_SIZE, "a key is a sum");
    sum(secret, hash, space);
    return bytes_of(space, TOKEN_SECRET_SIZE);
}

void token_sign(struct bytes secret, const struct token_claims *claims, struct buffer *text)
{
    struct buffer content;
    uint8_t signature[SUM_SIZE];
    buffer_init(&content, text->mem, INT32_MAX);
    buffer_u64(&content, claims->issued_s);
    buffer_u64(&content, claims->who.revision);
    buffer_append(&content, claims->who.name);
    sum(secret, buffer_bytes(&content), signature);
    buffer_append(&content, bytes_of(signature, SUM_SIZE));
    base64_append(buffer_bytes(&content), BASE64_URL, text);
    buffer_release(&content);
}

bool token_peek(struct bytes text, struct buffer *buffer, struct token_claims *ret_claims)
{
    buffer_clear(buffer);
    if (!base64_decode(text, BASE64_URL, buffer) || buffer->size < CLAIMS_SIZE + SUM_SIZE)
        return false;
    ret_claims->issued_s = load_u64(buffer->data);
    ret_claims->who.revision = load_u64(buffer->data + 8);
    ret_claims->who.name =
        bytes_of(buffer->data + CLAIMS_SIZE, buffer->size - SUM_SIZE - CLAIMS_SIZE);
    return true;
}

bool token_verify(struct bytes secret, struct bytes text, struct buffer *buffer,
                  struct token_claims *ret_claims)
{
    uint8_t signature[SUM_SIZE];
    if (secret.size == 0 || !token_peek(text, buffer, ret_claims))
        return false;
    size_t size = buffer->size - SUM_SIZE;
    sum(secret, bytes_of(buffer->data, size), signature);
    return CRYPTO_memcmp(signature, buffer->data + size, SUM_SIZE) == 0;
}
