/* Fuzzes the reading of a whole archive: decryption, histories, bases and the replay of the log.
 *
 * The first five bytes select the slot, revision or time to replay to. Objects follow. Each has a
 * mode byte, a name and a content, both sized. With the mode 'r', the content is stored raw.
 * Otherwise it is compressed and encrypted first, so that mutations pass the authentication. */
#include "archive/bucket/backend.h"
#include "archive/internal.h"
#include "archive/options/replay.h"
#include "session/host.h"
#include "store/keyspace.h"

#include "quiet.h"

#include <openssl/sha.h>

#define HISTORIES_MAX 8U /* under ASan, loading thousands takes seconds */

static struct keyspace *objects;

/* The linker substitutes these (test/CMakeLists.txt). */
__typeof__(SHA256) fake_hash __asm__("__wrap_SHA256");
__typeof__(opened_archive_fail) fake_fail __asm__("__wrap_opened_archive_fail");

/* A mutated chunk still matches the hash in its successor. */
unsigned char *fake_hash(const unsigned char *data, size_t size, unsigned char *hash)
{
    (void)data, (void)size;
    return memset(hash, 0, SHA256_DIGEST_LENGTH);
}

enum exit_code fake_fail(const struct opened_archive *opened, const char *text)
{
    (void)opened;
    ensure(text[0] != '\0');
    return EXIT_CODE_FAILED;
}

static enum bucket_result get(struct bucket *bucket, const char *name, struct buffer *into,
                              struct text *error)
{
    (void)bucket, (void)error;
    struct bytes content;
    if (!keyspace_get(objects, bytes_text(name), &content))
        return BUCKET_MISSING;
    buffer_append(into, content);
    return BUCKET_OK;
}

static enum bucket_result create(struct bucket *bucket, const char *name, struct bytes content,
                                 struct text *error)
{
    (void)bucket, (void)error;
    if (keyspace_get(objects, bytes_text(name), &(struct bytes){0}))
        return BUCKET_EXISTS;
    keyspace_put(objects, bytes_text(name), content);
    return BUCKET_OK;
}

static bool list(struct bucket *bucket, const struct bucket_listing *listing, struct text *error)
{
    (void)bucket, (void)error;
    char name[BUCKET_NAME_MAX + 1];
    struct bytes folder = bytes_text(listing->folder);
    struct row row;
    for (bool more = keyspace_seek(objects, folder, &row); more && bytes_begin(row.key, folder);
         more = keyspace_next(&row)) {
        if (bytes_to_string(row.key, name, sizeof name) && strcmp(name, listing->after) > 0 &&
            !listing->visit(listing->owner, name))
            break;
    }
    return true;
}

/* All histories have the ID 0. */
static void store_objects(struct bucket *bucket, struct reader input, struct text *error)
{
    static const uint8_t id[ARCHIVE_ID_SIZE];
    struct archive *archive = archive_open(bucket, NULL, true, error);
    while (!input.failed) {
        char name[BUCKET_NAME_MAX + 1];
        bool raw = read_u8(&input) == 'r';
        bool named = bytes_to_string(read_sized(&input), name, sizeof name);
        struct bytes content = read_sized(&input);
        uint64_t history = named ? object_number(name, HISTORY_FOLDER) : 0;
        if (!named || !bucket_name_is_valid(name) || history > HISTORIES_MAX)
            continue;
        if (raw)
            keyspace_put(objects, bytes_text(name), content);
        else
            (void)object_write(archive, name, history != 0 ? NULL : id, content, error);
    }
    archive_close(archive);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct bucket_backend backend = {.get = get, .create = create, .list = list};
    static const struct options_spec spec = {.command = "archive", .tables = {replay_flags}};
    static const char *const flags[] = {"slot", "revision", "as-of", "as-of"};
    char message[1024];
    char value[32];
    struct text error = text_of(message, sizeof message);
    struct reader input = reader_of(bytes_of(data, size));
    struct bucket bucket = {.backend = &backend};
    struct opened_archive opened = {.command = spec.command, .bucket = &bucket};
    struct options options;
    struct replayed replayed;
    size_t kind = read_u8(&input) % COUNT_OF(flags);
    snprintf(value, sizeof value, "%s%" PRIu32, kind == 2 ? "@" : "", read_u32(&input));
    discard_output();
    options_init(&options, &spec);
    ensure(
        options_set(&options, flags[kind], kind == 3 ? "latest" : value, message, sizeof message));
    objects = keyspace_new(session_mem());
    store_objects(&bucket, input, &error);
    opened.archive = archive_open(&bucket, NULL, false, &error);
    if (opened.archive != NULL && archive_load(opened.archive, &error) &&
        replay_to_target(&opened, &options, &replayed) == EXIT_CODE_OK)
        machine_free(replayed.machine);
    archive_close(opened.archive);
    keyspace_free(objects);
    options_release(&options);
    return 0;
}
