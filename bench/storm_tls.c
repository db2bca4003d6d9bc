/* RFC 8446 with X25519 and TLS_AES_128_GCM_SHA256. */
#include "storm_tls.h"

#include <err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <string.h>

#define HASH_SIZE 32
#define TAG_SIZE 16
#define RECORD_HEADER 5
#define MESSAGE_HEADER 4
#define EXTENSION_KEY_SHARE 51
#define MESSAGE_FINISHED 20

enum record {
    RECORD_ALERT = 21,
    RECORD_HANDSHAKE = 22,
    RECORD_DATA = 23
};

static const uint8_t zeros[HASH_SIZE];
static struct storm_buffer hello;
static EVP_PKEY_CTX *exchange;
static EVP_CIPHER_CTX *cipher;

static void require(bool holds, const char *what)
{
    if (!holds)
        errx(1, "TLS: %s", what);
}

void storm_append(struct storm_buffer *buffer, const void *data, size_t size)
{
    require(size <= sizeof buffer->data - buffer->size, "a message is too large");
    memcpy(buffer->data + buffer->size, data, size);
    buffer->size += size;
}

void storm_consume(struct storm_buffer *buffer, size_t size)
{
    buffer->size -= size;
    memmove(buffer->data, buffer->data + size, buffer->size);
}

static size_t read_u16(const uint8_t *at)
{
    return (size_t)at[0] << 8 | at[1];
}

static void hmac(const uint8_t *key, const uint8_t *data, size_t size, uint8_t *ret_hash)
{
    require(HMAC(EVP_sha256(), key, HASH_SIZE, data, size, ret_hash, NULL) != NULL, "HMAC failed");
}

/* HKDF-Expand-Label. The context is a hash, or NULL. */
static void expand(const uint8_t *secret, const char *label, const uint8_t *context, uint8_t *ret,
                   size_t size)
{
    uint8_t info[64], hash[HASH_SIZE];
    size_t context_size = context != NULL ? HASH_SIZE : 0;
    size_t at = 3 + (size_t)snprintf((char *)info + 3, sizeof info - 3, "tls13 %s", label);
    info[0] = 0;
    info[1] = (uint8_t)size;
    info[2] = (uint8_t)(at - 3);
    info[at++] = (uint8_t)context_size;
    memcpy(info + at, context != NULL ? context : zeros, context_size);
    info[at + context_size] = 1;
    hmac(secret, info, at + context_size + 1, hash);
    memcpy(ret, hash, size);
}

/* One step down the key schedule. */
static void next_secret(const uint8_t *secret, const uint8_t *input, uint8_t *ret_secret)
{
    uint8_t empty[HASH_SIZE], salt[HASH_SIZE];
    expand(secret, "derived", SHA256(zeros, 0, empty), salt, sizeof salt);
    hmac(salt, input, HASH_SIZE, ret_secret);
}

static void set_keys(struct storm_keys *keys, const uint8_t *secret, const char *label,
                     const uint8_t *transcript_hash)
{
    expand(secret, label, transcript_hash, keys->secret, sizeof keys->secret);
    expand(keys->secret, "key", NULL, keys->key, sizeof keys->key);
    expand(keys->secret, "iv", NULL, keys->iv, sizeof keys->iv);
    keys->sequence = 0;
}

/* Encrypts or decrypts a record in place. `size` excludes its header and its tag. */
static void crypt_record(struct storm_keys *keys, uint8_t *record, size_t size, bool encrypt)
{
    uint8_t nonce[sizeof keys->iv], *body = record + RECORD_HEADER, *tag = body + size;
    int done;
    memcpy(nonce, keys->iv, sizeof nonce);
    for (size_t i = 0; i < 8; i++)
        nonce[sizeof nonce - 1 - i] ^= (uint8_t)(keys->sequence >> 8 * i);
    keys->sequence++;
    require(EVP_CipherInit_ex(cipher, NULL, NULL, keys->key, nonce, encrypt) &&
                EVP_CipherUpdate(cipher, NULL, &done, record, RECORD_HEADER) &&
                EVP_CipherUpdate(cipher, body, &done, body, (int)size) &&
                (encrypt || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_SET_TAG, TAG_SIZE, tag)) &&
                EVP_CipherFinal_ex(cipher, tag, &done) &&
                (!encrypt || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, TAG_SIZE, tag)),
            "a record fails authentication");
}

static void write_record(struct storm_tls *tls, enum record type, const void *data, size_t size)
{
    size_t length = size + 1 + TAG_SIZE;
    uint8_t *record = tls->output.data + tls->output.size;
    storm_append(&tls->output,
                 (uint8_t[]){RECORD_DATA, 3, 3, (uint8_t)(length >> 8), (uint8_t)length},
                 RECORD_HEADER);
    storm_append(&tls->output, data, size);
    storm_append(&tls->output, (uint8_t[1 + TAG_SIZE]){(uint8_t)type}, 1 + TAG_SIZE);
    crypt_record(&tls->writing, record, size + 1, true);
}

void storm_tls_write(struct storm_tls *tls, const void *data, size_t size)
{
    write_record(tls, RECORD_DATA, data, size);
}

void storm_tls_init(void)
{
    static const char headers[] = "\x16\3\1\0\0\1\0\0\0\3\3";     /* the lengths are set below */
    static const char offer[] = "\0"                              /* no session ID */
                                "\0\2\x13\1"                      /* TLS_AES_128_GCM_SHA256 */
                                "\1\0"                            /* no compression */
                                "\0\x4c"                          /* the extensions' length */
                                "\0\x2b\0\3\2\3\4"                /* TLS 1.3 */
                                "\0\x0a\0\4\0\2\0\x1d"            /* X25519 */
                                "\0\x0d\0\6\0\4\4\3\x08\4"        /* ECDSA P-256, RSA-PSS */
                                "\0\x10\0\5\0\3\2h2"              /* ALPN */
                                "\0\x33\0\x26\0\x24\0\x1d\0\x20"; /* the key share follows */
    uint8_t share[32];
    size_t size = sizeof share;
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "X25519");
    require(key != NULL && EVP_PKEY_get_raw_public_key(key, share, &size) == 1, "no X25519");
    exchange = EVP_PKEY_CTX_new(key, NULL);
    cipher = EVP_CIPHER_CTX_new();
    require(exchange != NULL && EVP_PKEY_derive_init(exchange) == 1 && cipher != NULL &&
                EVP_CipherInit_ex(cipher, EVP_aes_128_gcm(), NULL, NULL, NULL, 1) == 1,
            "cannot set up libcrypto");
    EVP_PKEY_free(key);
    storm_append(&hello, headers, sizeof headers - 1);
    storm_append(&hello, share, sizeof share); /* as the client's random bytes */
    storm_append(&hello, offer, sizeof offer - 1);
    storm_append(&hello, share, sizeof share);
    hello.data[RECORD_HEADER - 1] = (uint8_t)(hello.size - RECORD_HEADER);
    hello.data[RECORD_HEADER + MESSAGE_HEADER - 1] =
        (uint8_t)(hello.size - RECORD_HEADER - MESSAGE_HEADER);
}

void storm_tls_begin(struct storm_tls *tls)
{
    tls->established = false;
    tls->transcript.size = tls->input.size = tls->plain.size = tls->output.size = 0;
    storm_append(&tls->output, hello.data, hello.size);
    storm_append(&tls->transcript, hello.data + RECORD_HEADER, hello.size - RECORD_HEADER);
}

static void take_server_hello(struct storm_tls *tls, const uint8_t *message, size_t size)
{
    uint8_t shared[32], early[HASH_SIZE], hash[HASH_SIZE];
    size_t shared_size = sizeof shared;
    size_t at = 44; /* the extensions, if the session ID is empty */
    while (at + 4 <= size && read_u16(message + at) != EXTENSION_KEY_SHARE)
        at += 4 + read_u16(message + at + 2);
    require(at + 8 + sizeof shared <= size, "the server does not accept X25519");
    EVP_PKEY *peer = EVP_PKEY_new_raw_public_key(EVP_PKEY_X25519, NULL, message + at + 8, 32);
    require(peer != NULL && EVP_PKEY_derive_set_peer_ex(exchange, peer, 0) == 1 &&
                EVP_PKEY_derive(exchange, shared, &shared_size) == 1,
            "the key exchange failed");
    EVP_PKEY_free(peer);
    storm_append(&tls->transcript, message, size);
    SHA256(tls->transcript.data, tls->transcript.size, hash);
    hmac(zeros, zeros, sizeof zeros, early);
    next_secret(early, shared, tls->handshake_secret);
    set_keys(&tls->reading, tls->handshake_secret, "s hs traffic", hash);
    set_keys(&tls->writing, tls->handshake_secret, "c hs traffic", hash);
}

static bool server_has_finished(const struct storm_buffer *transcript)
{
    size_t at = 0;
    uint8_t type = 0;
    while (at + MESSAGE_HEADER <= transcript->size) {
        type = transcript->data[at];
        at += MESSAGE_HEADER + read_u16(transcript->data + at + 2);
    }
    return type == MESSAGE_FINISHED && at == transcript->size;
}

static void finish(struct storm_tls *tls)
{
    uint8_t hash[HASH_SIZE], key[HASH_SIZE], master[HASH_SIZE];
    uint8_t finished[MESSAGE_HEADER + HASH_SIZE] = {MESSAGE_FINISHED, 0, 0, HASH_SIZE};
    SHA256(tls->transcript.data, tls->transcript.size, hash);
    expand(tls->writing.secret, "finished", NULL, key, sizeof key);
    hmac(key, hash, sizeof hash, finished + MESSAGE_HEADER);
    write_record(tls, RECORD_HANDSHAKE, finished, sizeof finished);
    next_secret(tls->handshake_secret, zeros, master);
    set_keys(&tls->reading, master, "s ap traffic", hash);
    set_keys(&tls->writing, master, "c ap traffic", hash);
    tls->established = true;
}

/* Returns the record's real type. */
static uint8_t take_encrypted(struct storm_tls *tls, uint8_t *record, size_t size)
{
    const uint8_t *body = record + RECORD_HEADER;
    require(size > TAG_SIZE, "a record is too short");
    size -= TAG_SIZE;
    crypt_record(&tls->reading, record, size, false);
    do
        size--;
    while (size > 0 && body[size] == 0);
    if (body[size] == RECORD_DATA)
        storm_append(&tls->plain, body, size);
    if (body[size] == RECORD_HANDSHAKE && !tls->established) { /* later ones are session tickets */
        storm_append(&tls->transcript, body, size);
        if (server_has_finished(&tls->transcript))
            finish(tls);
    }
    return body[size];
}

bool storm_tls_read(struct storm_tls *tls)
{
    uint8_t *record = tls->input.data;
    while (tls->input.size >= RECORD_HEADER) {
        size_t size = read_u16(record + 3);
        uint8_t type = record[0];
        require(RECORD_HEADER + size <= sizeof tls->input.data, "a record is too large");
        if (tls->input.size < RECORD_HEADER + size)
            break;
        if (type == RECORD_HANDSHAKE)
            take_server_hello(tls, record + RECORD_HEADER, size);
        else if (type == RECORD_DATA)
            type = take_encrypted(tls, record, size);
        if (type == RECORD_ALERT)
            return false;
        storm_consume(&tls->input, RECORD_HEADER + size);
    }
    return true;
}
