#include "archive/bucket/sigv4.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>

#define DIGEST_SIZE 32

static void to_hex(const uint8_t digest[static DIGEST_SIZE], char hex[static SIGV4_HASH_SIZE])
{
    struct text text = text_of(hex, SIGV4_HASH_SIZE);
    text_hex_bytes(&text, bytes_of(digest, DIGEST_SIZE));
}

void sigv4_hash(struct bytes bytes, char ret_hash[static SIGV4_HASH_SIZE])
{
    uint8_t digest[DIGEST_SIZE];
    if (EVP_Digest(bytes.data, bytes.size, digest, NULL, EVP_sha256(), NULL) != 1)
        panic("OpenSSL cannot compute SHA-256");
    to_hex(digest, ret_hash);
}

void sigv4_escape(struct text *out, const char *text, bool path)
{
    text_percent_encode(out, bytes_text(text), path ? "-._~/" : "-._~");
}

/* Replaces the key by the HMAC of the message. */
static void derive(uint8_t *key, size_t key_size, struct bytes message)
{
    uint8_t digest[DIGEST_SIZE];
    if (HMAC(EVP_sha256(), key, (int)key_size, message.data, message.size, digest, NULL) == NULL)
        panic("OpenSSL cannot compute HMAC-SHA256");
    memcpy(key, digest, sizeof digest);
}

void sigv4_sign(const struct sigv4_request *request, const char *key_id, const char *secret,
                struct text *out)
{
    char storage[64 * 1024], names_storage[256], scope[128], hash[SIGV4_HASH_SIZE];
    struct text text = text_of(storage, sizeof storage);
    struct text names = text_of(names_storage, sizeof names_storage);
    text_print(&text, "%s\n%s\n%s\n", request->method, request->path, request->query);
    for (size_t i = 0; i < request->fields_count; i++) {
        text_print(&text, "%s:%s\n", request->fields[i].name, request->fields[i].value);
        text_print(&names, "%s%s", i == 0 ? "" : ";", request->fields[i].name);
    }
    text_print(&text, "\n%s\n%s", names.data, request->payload_hash);
    ensure(!text.truncated && !names.truncated);
    sigv4_hash(bytes_text(storage), hash);
    snprintf(scope, sizeof scope, "%.8s/%s/s3/aws4_request", request->time, request->region);
    text_cut(&text, 0);
    text_print(&text, "AWS4-HMAC-SHA256\n%s\n%s\n%s", request->time, scope, hash);

    uint8_t key[SIGV4_SECRET_MAX + 4];
    snprintf((char *)key, sizeof key, "AWS4%s", secret);
    size_t key_size = strlen((char *)key);
    for (struct bytes rest = bytes_text(scope); rest.size > 0; key_size = DIGEST_SIZE)
        derive(key, key_size, bytes_cut(&rest, '/'));
    derive(key, key_size, bytes_text(storage));
    to_hex(key, hash);
    text_print(out, "AWS4-HMAC-SHA256 Credential=%s/%s,SignedHeaders=%s,Signature=%s", key_id,
               scope, names.data, hash);
}
