/* Opens an archive, and compresses and encrypts its objects (doc/formats/archive.md).
 *
 * Each object has its own key, derived from the archive's key and a random salt, so the nonce can
 * be constant. Its name and its history's ID are authenticated with it, so it is valid nowhere
 * else. */
#include "archive/internal.h"

#include "world/real.h"

#include <assert.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <openssl/sha.h>
#include <string.h>
#include <zstd.h>

#define MARKER_NAME "synod-archive"
#define MARKER_MAGIC "synod archive "
#define MAGIC "SYNODARC"
#define MAGIC_SIZE 8U
#define HEADER_SIZE (MAGIC_SIZE + ARCHIVE_SALT_SIZE)
#define TAG_SIZE 16U
#define ZSTD_LEVEL 1

static bool open_may_retry; /* of the last archive_open */
static bool open_was_down;  /* likewise */

struct object_name object_name(const char *format, ...)
{
    struct object_name name;
    struct text text = text_of(name.text, sizeof name.text);
    va_list values;
    va_start(values, format);
    text_vprint(&text, format, values);
    va_end(values);
    ensure(!text.truncated);
    return name;
}

uint64_t object_number(const char *name, const char *folder)
{
    struct reader in = reader_of(bytes_text(name));
    uint64_t number = read_if(&in, folder) ? read_digits(&in, 10, INT64_MAX) : 0;
    return !in.failed && (reader_left(&in) == 0 || read_if(&in, "-")) ? number : 0;
}

bool object_damaged(struct archive *archive, const char *name, const char *how, struct text *error)
{
    archive->may_retry = false;
    return text_fail(error, "the object %s %s; restore it from a copy of the archive", name, how);
}

bool bucket_failed(struct archive *archive)
{
    archive->may_retry = true;
    archive->missing = bucket_path_missing(archive->bucket);
    return false;
}

bool archive_may_retry(const struct archive *archive)
{
    return archive != NULL ? archive->may_retry : open_may_retry;
}

bool archive_is_down(const struct archive *archive)
{
    return archive != NULL ? archive->may_retry && !bucket_refused(archive->bucket) : open_was_down;
}

bool archive_is_missing(const struct archive *archive)
{
    return archive != NULL && archive->missing;
}

void archive_hash(struct bytes bytes, uint8_t ret_hash[ARCHIVE_HASH_SIZE])
{
    (void)SHA256(bytes.data, bytes.size, ret_hash);
}

static void derive(const struct archive *archive, struct bytes from, uint8_t ret[ARCHIVE_KEY_SIZE])
{
    bool derived =
        HMAC(EVP_sha256(), archive->key, ARCHIVE_KEY_SIZE, from.data, from.size, ret, NULL) != NULL;
    ensure(derived);
}

/* Encrypts or decrypts archive->stored in place, and writes or checks its tag. */
static bool apply_cipher(struct archive *archive, const char *name, const uint8_t *id, bool encrypt)
{
    static const uint8_t nonce[12];
    uint8_t key[ARCHIVE_KEY_SIZE];
    uint8_t *data = archive->stored.data + HEADER_SIZE;
    int size = (int)(archive->stored.size - HEADER_SIZE - TAG_SIZE);
    int done;
    derive(archive, bytes_of(archive->stored.data, HEADER_SIZE), key);
    EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
    bool good =
        cipher != NULL &&
        EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), NULL, key, nonce, encrypt) == 1 &&
        EVP_CipherUpdate(cipher, NULL, &done, (const uint8_t *)name, (int)strlen(name) + 1) == 1 &&
        (id == NULL || EVP_CipherUpdate(cipher, NULL, &done, id, ARCHIVE_ID_SIZE) == 1) &&
        EVP_CipherUpdate(cipher, data, &done, data, size) == 1 &&
        (encrypt ||
         EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_SET_TAG, TAG_SIZE, data + size) == 1) &&
        EVP_CipherFinal_ex(cipher, data + size, &done) == 1 &&
        (!encrypt || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, TAG_SIZE, data + size) == 1);
    EVP_CIPHER_CTX_free(cipher);
    OPENSSL_cleanse(key, sizeof key);
    return good;
}

static bool seal(struct archive *archive, const char *name, const uint8_t *id, struct bytes content)
{
    size_t bound = ZSTD_compressBound(content.size);
    buffer_clear(&archive->stored);
    uint8_t *at = buffer_extend(&archive->stored, HEADER_SIZE + bound + TAG_SIZE);
    if (at == NULL || RAND_bytes(at + MAGIC_SIZE, ARCHIVE_SALT_SIZE) != 1)
        return false;
    (void)bytes_copy(at, bytes_text(MAGIC));
    size_t size = ZSTD_compress(at + HEADER_SIZE, bound, content.data, content.size, ZSTD_LEVEL);
    if (ZSTD_isError(size))
        return false;
    archive->stored.size = HEADER_SIZE + size + TAG_SIZE;
    return apply_cipher(archive, name, id, true);
}

enum archive_result object_write(struct archive *archive, const char *name, const uint8_t *id,
                                 struct bytes content, struct text *error)
{
    archive->may_retry = true;
    if (!seal(archive, name, id, content)) {
        (void)text_fail(error, "cannot compress and encrypt the object %s; check the free memory",
                        name);
        return ARCHIVE_FAILED;
    }
    enum bucket_result result =
        bucket_create(archive->bucket, name, buffer_bytes(&archive->stored), error);
    archive->missing = result == BUCKET_FAILED && bucket_path_missing(archive->bucket);
    return result == BUCKET_OK       ? ARCHIVE_OK
           : result == BUCKET_EXISTS ? ARCHIVE_LOST
                                     : ARCHIVE_FAILED;
}

bool archive_is_present(struct archive *archive, struct text *error)
{
    enum bucket_result result = bucket_get(archive->bucket, MARKER_NAME, &archive->marker, error);
    if (result != BUCKET_MISSING)
        return result == BUCKET_OK || bucket_failed(archive);
    archive->may_retry = archive->missing = true;
    return text_fail(error,
                     "the archive has disappeared: check that its disk is mounted; if it was "
                     "deleted, stop the archiver, run `synod archive retire`, and start it again");
}

static bool was_read(struct archive *archive, const char *name, enum bucket_result result,
                     struct text *error)
{
    if (result == BUCKET_MISSING)
        return archive_is_present(archive, error) &&
               object_damaged(archive, name, "is missing", error);
    return result == BUCKET_OK || bucket_failed(archive);
}

void object_salt(const struct archive *archive, uint8_t ret_salt[ARCHIVE_SALT_SIZE])
{
    ensure(archive->stored.size >= HEADER_SIZE);
    memcpy(ret_salt, archive->stored.data + MAGIC_SIZE, ARCHIVE_SALT_SIZE);
}

bool object_check(struct archive *archive, const char *name, const uint8_t salt[ARCHIVE_SALT_SIZE],
                  struct text *error)
{
    static_assert(HEADER_SIZE <= BUCKET_PEEK_SIZE, "a peek must include the salt");
    if (!was_read(archive, name, bucket_peek(archive->bucket, name, &archive->stored, error),
                  error))
        return false;
    return bytes_begin(bytes_from(buffer_bytes(&archive->stored), MAGIC_SIZE),
                       bytes_of(salt, ARCHIVE_SALT_SIZE)) ||
           object_damaged(archive, name, "is damaged, or was replaced", error);
}

enum archive_result object_confirm(struct archive *archive, const char *name,
                                   const uint8_t hash[ARCHIVE_HASH_SIZE], struct text *error)
{
    uint8_t found[ARCHIVE_HASH_SIZE];
    enum bucket_result result = bucket_get(archive->bucket, name, &archive->stored, error);
    if (result == BUCKET_MISSING)
        text_print(error,
                   "the object %s was accepted, but is not there: check the storage, and any "
                   "gateway in front of it",
                   name);
    if (result != BUCKET_OK) {
        (void)bucket_failed(archive);
        return ARCHIVE_FAILED;
    }
    archive_hash(buffer_bytes(&archive->stored), found);
    return memcmp(found, hash, sizeof found) == 0 ? ARCHIVE_OK : ARCHIVE_LOST;
}

bool object_read(struct archive *archive, const char *name, const uint8_t *id, struct buffer *into,
                 struct text *error)
{
    if (!was_read(archive, name, bucket_get(archive->bucket, name, &archive->stored, error), error))
        return false;
    if (archive->stored.size <= HEADER_SIZE + TAG_SIZE || !apply_cipher(archive, name, id, false))
        return object_damaged(archive, name, "is damaged, or is not the one that was written there",
                              error);
    struct bytes frame =
        bytes_of(archive->stored.data + HEADER_SIZE, archive->stored.size - HEADER_SIZE - TAG_SIZE);
    unsigned long long size = ZSTD_getFrameContentSize(frame.data, frame.size);
    buffer_clear(into);
    uint8_t *at = size <= OBJECT_SIZE_MAX ? buffer_extend(into, (size_t)size) : NULL;
    if (at == NULL || ZSTD_decompress(at, (size_t)size, frame.data, frame.size) != size)
        return object_damaged(archive, name, "cannot be decompressed", error);
    return true;
}

/* --- The marker ------------------------------------------------------------------------------- */

/* The marker identifies the key, so a wrong key can be told from damage. */
static struct object_name marker_of(const struct archive *archive, bool encrypted)
{
    uint8_t check[ARCHIVE_KEY_SIZE];
    derive(archive, bytes_text(MARKER_NAME), check);
    return encrypted ? object_name(MARKER_MAGIC "%u\nkey %016" PRIx64 "\n", ARCHIVE_VERSION,
                                   load_u64(check))
                     : object_name(MARKER_MAGIC "%u\nkey none\n", ARCHIVE_VERSION);
}

static bool check_marker(struct archive *archive, bool encrypted, struct text *error)
{
    struct bytes found = buffer_bytes(&archive->stored);
    if (bytes_is(found, marker_of(archive, encrypted).text))
        return true;
    if (bytes_is(found, marker_of(archive, false).text))
        return text_fail(error, "this archive is not encrypted: use it without --key-file, or "
                                "begin an encrypted one in another location");
    struct reader in = reader_of(found);
    uint64_t version = read_if(&in, MARKER_MAGIC) ? read_digits(&in, 10, UINT32_MAX) : 0;
    if (version > ARCHIVE_VERSION)
        return text_fail(
            error, "this archive has format version %" PRIu64 ": use a newer release of Synod",
            version);
    if (version == 0 || !read_if(&in, "\nkey ") || reader_left(&in) != sizeof "0123456789abcdef")
        return object_damaged(archive, MARKER_NAME, "is damaged", error);
    return text_fail(error, encrypted ? "wrong key: this archive was encrypted with another one; "
                                        "pass that file to --key-file"
                                      : "this archive is encrypted: pass its key with --key-file");
}

enum marker_state marker_check(struct archive *archive, struct text *error)
{
    enum bucket_result result = bucket_get(archive->bucket, MARKER_NAME, &archive->stored, error);
    if (result == BUCKET_MISSING)
        return MARKER_MISSING;
    if (result != BUCKET_OK) {
        (void)bucket_failed(archive);
        return MARKER_UNREADABLE;
    }
    if (bytes_is(buffer_bytes(&archive->stored), marker_of(archive, archive->encrypted).text))
        return MARKER_INTACT;
    return MARKER_DIFFERENT;
}

bool marker_restore(struct archive *archive, enum marker_state state, struct text *error)
{
    struct object_name marker = marker_of(archive, archive->encrypted);
    if (state == MARKER_DIFFERENT && !bucket_remove(archive->bucket, MARKER_NAME, error))
        return false;
    return bucket_create(archive->bucket, MARKER_NAME, bytes_text(marker.text), error) !=
           BUCKET_FAILED;
}

static bool note_any(void *owner, const char *name)
{
    (void)name;
    *(bool *)owner = true;
    return false;
}

bool archive_is_absent(struct bucket *bucket)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text ignored = text_of(why, sizeof why);
    struct buffer marker;
    bool used = false;
    buffer_init(&marker, mem_system(), BUCKET_PEEK_SIZE);
    enum bucket_result result = bucket_peek(bucket, MARKER_NAME, &marker, &ignored);
    buffer_release(&marker);
    if (result == BUCKET_FAILED)
        return bucket_path_missing(bucket);
    return result == BUCKET_MISSING &&
           bucket_list(bucket, HISTORY_FOLDER, NULL, note_any, &used, &ignored) && !used;
}

/* Creates the marker if `writes`, and reads it. */
static bool create_marker(struct archive *archive, struct bytes marker, bool writes,
                          struct text *error)
{
    bool used = false;
    if (!bucket_list(archive->bucket, HISTORY_FOLDER, NULL, note_any, &used, error))
        return bucket_failed(archive);
    if (!used && !writes)
        return text_fail(
            error,
            "there is no archive: check the location, or begin one with `synod archive run`");
    if (!used && bucket_create(archive->bucket, MARKER_NAME, marker, error) == BUCKET_FAILED)
        return bucket_failed(archive);
    enum bucket_result result = bucket_get(archive->bucket, MARKER_NAME, &archive->stored, error);
    if (result == BUCKET_MISSING)
        return object_damaged(archive, MARKER_NAME, "is missing", error);
    return result == BUCKET_OK || bucket_failed(archive);
}

static bool open_marker(struct archive *archive, bool encrypted, bool writes, struct text *error)
{
    struct object_name text = marker_of(archive, encrypted);
    struct bytes marker = bytes_text(text.text);
    if (writes && !bucket_make(archive->bucket, error))
        return bucket_failed(archive);
    enum bucket_result result = bucket_get(archive->bucket, MARKER_NAME, &archive->stored, error);
    if (result == BUCKET_FAILED)
        return bucket_failed(archive);
    if ((result == BUCKET_MISSING && !create_marker(archive, marker, writes, error)) ||
        !check_marker(archive, encrypted, error))
        return false;
    result = writes ? bucket_create(archive->bucket, MARKER_NAME, marker, error) : BUCKET_EXISTS;
    if (result == BUCKET_OK)
        return text_fail(error,
                         "the server ignores If-None-Match, so two archivers could overwrite "
                         "each other's objects: upgrade it, or archive to a directory");
    return result == BUCKET_EXISTS || bucket_failed(archive);
}

struct archive *archive_open(struct bucket *bucket, const uint8_t *key, bool writes,
                             struct text *error)
{
    struct mem *mem = mem_system();
    struct archive *archive = mem_zero(mem, sizeof *archive);
    archive->bucket = bucket;
    archive->encrypted = key != NULL;
    if (key != NULL)
        (void)bytes_copy(archive->key, bytes_of(key, ARCHIVE_KEY_SIZE));
    buffer_init(&archive->stored, mem,
                HEADER_SIZE + ZSTD_compressBound(OBJECT_SIZE_MAX) + TAG_SIZE);
    buffer_init(&archive->content, mem, OBJECT_SIZE_MAX);
    buffer_init(&archive->piece, mem, ARCHIVE_PIECE_SIZE);
    buffer_init(&archive->marker, mem, sizeof(struct object_name));
    arena_init(&archive->arena, mem);
    if (open_marker(archive, key != NULL, writes, error))
        return archive;
    open_may_retry = archive->may_retry;
    open_was_down = archive_is_down(archive);
    archive_close(archive);
    return NULL;
}

void archive_close(struct archive *archive)
{
    if (archive == NULL)
        return;
    histories_release(archive);
    buffer_release(&archive->stored);
    buffer_release(&archive->content);
    buffer_release(&archive->piece);
    buffer_release(&archive->marker);
    arena_release(&archive->arena);
    OPENSSL_cleanse(archive->key, sizeof archive->key);
    mem_free(mem_system(), archive, sizeof *archive);
}
