/* Fuzzes what imports and restores read from other programs. The first byte selects the parser:
 *
 *   'c'    Consul's responses, each a status code and a body, separated by '|'
 *   'g'    the contents of a gzip file, whose checksum is then correct
 *   other  a ZooKeeper snapshot in gzip or snappy, or a file of `consul snapshot save` */
#include "backup/unwrap.h"
#include "migrate/consul/source.h"
#include "migrate/zookeeper/decompress.h"

#include "memory_file.h"

#include <zlib.h>

#define DECOMPRESSED_MAX ((size_t)256 * 1024)

static struct bytes responses;
static struct http_reply reply;

/* The linker substitutes these (test/CMakeLists.txt), so nothing is sent, printed or waited for. */
__typeof__(http_client_fetch) fake_fetch __asm__("__wrap_http_client_fetch");
__typeof__(import_fail) fake_fail __asm__("__wrap_import_fail")
    __attribute__((format(printf, 3, 4)));
__typeof__(uv_sleep) fake_sleep __asm__("__wrap_uv_sleep");

const struct http_reply *fake_fetch(struct http_client *client,
                                    const struct http_client_request *request, uint64_t timeout_ms)
{
    (void)client;
    (void)request;
    (void)timeout_ms;
    char storage[128];
    struct text header = text_of(storage, sizeof storage);
    struct bytes body = bytes_cut(&responses, '|');
    text_add(&header, "HTTP/1.1 ");
    text_bytes(&header, bytes_take(&body, 3));
    text_print(&header, " \r\nX-Consul-Index: 7\r\nContent-Length: %zu\r\n\r\n", body.size);
    http_reply_release(&reply);
    http_reply_init(&reply, session_mem(), (struct http_reply_options){.body_max = 2048});
    if (!http_reply_feed(&reply, bytes_of(storage, header.size)) && !http_reply_feed(&reply, body))
        reply.outcome = HTTP_OUTCOME_TRUNCATED;
    return &reply;
}

void fake_fail(struct import *import, enum exit_code code, const char *format, ...)
{
    char message[1024];
    va_list arguments;
    va_start(arguments, format);
    ensure(vsnprintf(message, sizeof message, format, arguments) > 0);
    va_end(arguments);
    import->code = code;
}

void fake_sleep(unsigned msec)
{
    (void)msec;
}

static void read_consul(struct bytes input)
{
    static const struct option flags[] = {{.name = "datacenter", .kind = OPTION_STRING}, {0}};
    static const struct options_spec spec = {.command = "import", .tables = {flags}};
    static struct session session;
    const struct bytes keys[] = {bytes_text("a"), bytes_text("b"), bytes_text("c")};
    struct consul_entry entries[COUNT_OF(keys)];
    struct options options;
    struct import import = {.session = &session, .options = &options};
    struct source source = {.import = &import, .batch_max = SOURCE_BATCH_MAX};
    struct keyspace *names = keyspace_new(session_mem());
    options_init(&options, &spec);
    arena_init(&import.arena, session_mem());
    responses = input;
    (void)source_list(&source, names);
    size_t count = source_read(&source, keys, COUNT_OF(keys), &import.arena, entries);
    ensure((count > 0) == (import.code == EXIT_CODE_OK));
    for (size_t i = 0; i < count; i++)
        ensure(arena_copy(&import.arena, entries[i].value).size < input.size);
    (void)source_shows_all(&source);
    arena_release(&import.arena);
    options_release(&options);
    keyspace_free(names);
}

/* `contents`, unless NULL, is what the file must decompress to. */
static void read_compressed(struct bytes file, const struct bytes *contents)
{
    struct buffer out;
    struct bytes snapshot = file;
    buffer_init(&out, session_mem(), DECOMPRESSED_MAX);
    bool decompressed = decompress(&snapshot, &out) == NULL;
    ensure(contents == NULL || (decompressed && bytes_equal(snapshot, *contents)));
    void *memory = NULL;
    if (unwrap_backup(memory_file(file), &file, &memory) == NULL && memory != NULL &&
        contents != NULL)
        ensure(memmem(contents->data, contents->size, file.data, file.size) != NULL);
    free(memory);
    buffer_release(&out);
}

/* A gzip file with one stored block. */
static void read_as_gzip(struct bytes contents)
{
    static const uint8_t header[] = {0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3, 1};
    struct buffer file;
    buffer_init(&file, session_mem(), INT32_MAX);
    buffer_append(&file, bytes_of(header, sizeof header));
    buffer_u16(&file, (uint16_t)contents.size);
    buffer_u16(&file, (uint16_t)~contents.size);
    buffer_append(&file, contents);
    buffer_u32(&file, (uint32_t)crc32_z(0, contents.data, contents.size));
    buffer_u32(&file, (uint32_t)contents.size);
    read_compressed(buffer_bytes(&file), &contents);
    buffer_release(&file);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, size);
    struct bytes kind = bytes_take(&input, 1);
    if (bytes_is(kind, "c"))
        read_consul(input);
    else if (bytes_is(kind, "g"))
        read_as_gzip(bytes_take(&input, UINT16_MAX));
    else
        read_compressed(input, NULL);
    return 0;
}
