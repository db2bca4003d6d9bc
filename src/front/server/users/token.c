/* Signs and verifies simple tokens (token.h), and implements base64url. A simple token is the
 * base64url encoding of: the time of issue (u64), the auth revision (u64), the user name, and the
 * HMAC-SHA256 of these under the cluster's secret. */
#include "front/server/users/token.h"

#include <ctype.h>
#include <openssl/crypto.h>
#include <openssl/hmac.h>

#define SUM_SIZE ((size_t)32)
#define CLAIMS_SIZE ((size_t)16)

/* --- Base64 -----------------------------------------------------------------------------------*/

void base64url_encode(struct bytes bytes, struct buffer *text)
{
    size_t size = (bytes.size + 2) / 3 * 4;
    uint8_t *at = buffer_extend(text, size + 1); /* and a terminator */
    if (at == NULL)
        return;
    (void)EVP_EncodeBlock(at, bytes.data, (int)bytes.size);
    for (size_t i = 0; i < size; i++)
        at[i] = at[i] == '+' ? '-' : at[i] == '/' ? '_' : at[i];
    text->size -= 1 + (3 - bytes.size % 3) % 3;
}

bool base64url_decode(struct bytes text, struct buffer *bytes)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '+' || text.data[i] == '/')
            return false;
    }
    return base64_decode(text, bytes);
}

bool base64_decode(struct bytes text, struct buffer *bytes)
{
    size_t padding = (4 - text.size % 4) % 4;
    size_t begin = bytes->size;
    if (text.size == 0 || padding == 3 || text.size > INT32_MAX / 2)
        return text.size == 0;
    uint8_t *at = buffer_extend(bytes, text.size + padding);
    if (at == NULL)
        return false;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t letter = text.data[i];
        if (!isalnum(letter) && (letter == 0 || strchr("-_+/", letter) == NULL))
            return false;
        at[i] = letter == '-' ? '+' : letter == '_' ? '/' : letter;
    }
    memset(at + text.size, '=', padding);
    int size = EVP_DecodeBlock(at, at, (int)(text.size + padding));
    bytes->size = begin + (size < 0 ? 0 : (size_t)size - padding);
    return size >= 0;
}

/* --- Simple tokens ----------------------------------------------------------------------------*/

static void sum(struct bytes secret, struct bytes content, uint8_t into[SUM_SIZE])
{
    (void)HMAC(EVP_sha256(), secret.data, (int)secret.size, content.data, content.size, into, NULL);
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
    base64url_encode(buffer_bytes(&content), text);
    buffer_release(&content);
}

bool token_verify(struct bytes secret, struct bytes text, struct buffer *buffer,
                  struct token_claims *ret_claims)
{
    uint8_t signature[SUM_SIZE];
    buffer_clear(buffer);
    if (secret.size == 0 || !base64url_decode(text, buffer) ||
        buffer->size < CLAIMS_SIZE + SUM_SIZE)
        return false;
    size_t size = buffer->size - SUM_SIZE;
    sum(secret, bytes_of(buffer->data, size), signature);
    if (CRYPTO_memcmp(signature, buffer->data + size, SUM_SIZE) != 0)
        return false;
    ret_claims->issued_s = load_u64(buffer->data);
    ret_claims->who.revision = load_u64(buffer->data + 8);
    ret_claims->who.name = bytes_of(buffer->data + CLAIMS_SIZE, size - CLAIMS_SIZE);
    return true;
}
