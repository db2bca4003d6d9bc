/* Streams a backup as the file state.bin in a gzipped tar archive, between meta.json and
 * SHA256SUMS. That is all that `consul snapshot save` verifies. backup/unwrap.c reads it.
 *
 * The gzip stream has only stored blocks. So the response's size is known in advance, and the event
 * loop spends no time on compression. */
#include "front/consul/snapshot.h"

#include "front/etcd/download.h"
#include "service/stream/command.h"
#include "service/znode/command.h"

#include <openssl/evp.h>
#include <openssl/sha.h>
#include <zlib.h>

#define TAR_BLOCK ((size_t)512)
#define TAR_OVERHEAD (7 * TAR_BLOCK) /* 3 headers, 2 small files, and 2 blocks at the end */
#define STORED_MAX 65535U
#define STORED_HEADER_SIZE 5U
#define GZIP_TRAILER_SIZE 8U
/* Consul knows 0 and 1. With any other, a Consul server refuses the file before it drops its state.
 */
#define META_VERSION 1000

static const char no_restore[] =
    "Synod does not restore a snapshot into a running cluster. Stop the members, run `synod "
    "snapshot restore FILE` for each, and start them on the new data directories. For a Consul "
    "server's data, use `synod import consul`.";
static const uint8_t gzip_header[] = {0x1f, 0x8b, Z_DEFLATED, 0, 0, 0, 0, 0, 0, 0xff};
static const uint8_t zeros[2 * TAR_BLOCK];

struct consul_snapshot {
    struct backup_stream download;
    struct call *call;
    uint64_t index;
    uint64_t term;
    uint64_t tar_size; /* 0 until the response begins */
    uint64_t tar_sent;
    uint32_t crc;
    bool for_root; /* the request has a root token */
    EVP_MD_CTX *state_sum;
    uint8_t meta_sum[SHA256_DIGEST_LENGTH];
};

static struct consul_snapshot *snapshot_of(const struct call *call)
{
    return ((const struct query *)call->state)->snapshot;
}

static void send_tar(struct consul_snapshot *s, struct bytes bytes)
{
    while (bytes.size > 0) {
        if (s->tar_sent % STORED_MAX == 0) {
            uint64_t size = min_u64(s->tar_size - s->tar_sent, STORED_MAX);
            uint8_t header[STORED_HEADER_SIZE] = {s->tar_sent + size == s->tar_size};
            store_u32(header + 1, (uint32_t)(size | ~size << 16));
            call_write(s->call, bytes_of(header, sizeof header));
        }
        struct bytes part = bytes_take(&bytes, STORED_MAX - s->tar_sent % STORED_MAX);
        s->crc = (uint32_t)crc32(s->crc, part.data, (uInt)part.size);
        s->tar_sent += part.size;
        call_write(s->call, part);
    }
}

static size_t padding_after(uint64_t size)
{
    return (TAR_BLOCK - size % TAR_BLOCK) % TAR_BLOCK;
}

/* GNU's format, with the size in binary because the octal field ends at 8 GiB. */
static void send_file_header(struct consul_snapshot *s, const char *name, uint64_t size)
{
    enum {
        MODE = 100,
        SIZE = 124,
        SIZE_END = 136,
        CHECKSUM = 148,
        TYPE = 156,
        MAGIC = 257
    };
    uint8_t header[TAR_BLOCK] = {[SIZE] = 0x80, [TYPE] = '0'};
    unsigned checksum = 0;
    (void)bytes_copy(header, bytes_text(name));
    (void)bytes_copy(header + MODE, bytes_text("0000600"));
    (void)bytes_copy(header + MAGIC, bytes_text("ustar  "));
    for (size_t i = SIZE_END; size > 0; size >>= 8)
        header[--i] = (uint8_t)size;
    memset(header + CHECKSUM, ' ', TYPE - CHECKSUM);
    for (size_t i = 0; i < sizeof header; i++)
        checksum += header[i];
    snprintf((char *)header + CHECKSUM, TYPE - CHECKSUM, "%06o", checksum & 0777777);
    send_tar(s, bytes_of(header, sizeof header));
}

static void send_small_file(struct consul_snapshot *s, const char *name, struct bytes content)
{
    send_file_header(s, name, content.size);
    send_tar(s, content);
    send_tar(s, bytes_of(zeros, padding_after(content.size)));
}

static void send_start(struct consul_snapshot *s, uint64_t size)
{
    char meta[TAR_BLOCK];
    char index[24];
    char contact[24];
    const struct query *query = s->call->state;
    const struct http_header headers[] = {
        {"X-Consul-Index", index},
        {"X-Consul-KnownLeader", query_knows_leader(query) ? "true" : "false"},
        {"X-Consul-LastContact", contact},
        {s->for_root ? CONSUL_SNAPSHOT_ROOT_HEADER : NULL, "true"},
        {0}};
    snprintf(index, sizeof index, "%" PRIu64, s->index);
    snprintf(contact, sizeof contact, "%" PRIu64, query_last_contact_ms(query));
    snprintf(meta, sizeof meta,
             "{\"ID\":\"synod-%s\",\"Size\":%" PRIu64 ",\"Index\":%s,\"Term\":%" PRIu64
             ",\"Version\":%d}\n",
             index, size, index, s->term, META_VERSION);
    (void)SHA256((const uint8_t *)meta, strlen(meta), s->meta_sum);
    s->tar_size = TAR_OVERHEAD + size + padding_after(size);
    uint64_t blocks = (s->tar_size + STORED_MAX - 1) / STORED_MAX;
    struct http_response response = {
        .status = 200, .type = CONSUL_SNAPSHOT_TYPE, .headers = headers};
    response.body.size =
        sizeof gzip_header + blocks * STORED_HEADER_SIZE + s->tar_size + GZIP_TRAILER_SIZE;
    http_respond_header(s->call, &response);
    call_write(s->call, bytes_of(gzip_header, sizeof gzip_header));
    send_small_file(s, "meta.json", bytes_text(meta));
    send_file_header(s, "state.bin", size);
}

static void add_sum(struct text *sums, const uint8_t sum[SHA256_DIGEST_LENGTH], const char *name)
{
    text_hex_bytes(sums, bytes_of(sum, SHA256_DIGEST_LENGTH));
    text_print(sums, "  %s\n", name);
}

static void send_end(struct consul_snapshot *s)
{
    char lines[TAR_BLOCK];
    struct text sums = text_of(lines, sizeof lines);
    uint8_t sum[SHA256_DIGEST_LENGTH] = {0};
    uint8_t trailer[GZIP_TRAILER_SIZE];
    (void)EVP_DigestFinal_ex(s->state_sum, sum, NULL);
    add_sum(&sums, s->meta_sum, "meta.json");
    add_sum(&sums, sum, "state.bin");
    send_tar(s, bytes_of(zeros, padding_after(s->tar_sent)));
    send_small_file(s, "SHA256SUMS", bytes_text(lines));
    send_tar(s, bytes_of(zeros, sizeof zeros));
    store_u32(trailer, s->crc);
    store_u32(trailer + 4, (uint32_t)s->tar_size);
    call_write(s->call, bytes_of(trailer, sizeof trailer));
}

static void send_blob(struct call *call, struct bytes blob, uint64_t left)
{
    struct consul_snapshot *s = snapshot_of(call);
    if (s->tar_size == 0)
        send_start(s, blob.size + left);
    (void)EVP_DigestUpdate(s->state_sum, blob.data, blob.size);
    send_tar(s, blob);
    if (left == 0)
        send_end(s);
}

/* The other protocols' ports may be protected by a firewall or by ZooKeeper's ACLs. */
static bool has_other_data(struct machine *machine)
{
    const struct store *store = machine_store(machine);
    bool has_history = store_size(store) > store_size_in_use(store);
    return store_keys(store) > 0 || has_history ||
           keyspace_rows(machine_keyspace(machine, KEYSPACE_STREAMS)) > 0 ||
           keyspace_rows(machine_keyspace(machine, KEYSPACE_ZNODES)) > 0;
}

/* A backup has the data of all protocols, and password hashes. Without authentication, client
 * certificates may be all that protects those. */
static bool may_download(struct query *query)
{
    struct call *call = query->call;
    struct authority authority = query_authority(query);
    if (authority.users->enabled)
        return (query->has_token && authorize_root(&authority, &call->who) == REFUSAL_NONE) ||
               query_fail(query, ERROR_403,
                          "Permission denied: a snapshot needs the token of a user with the role "
                          "root (see `synod user token add`)");
    if (authority.users->users_count > 0 || has_other_data(query_machine(query)))
        return query_fail(query, ERROR_403,
                          "Permission denied: a snapshot would expose password hashes, or the data "
                          "of etcd, ZooKeeper "
                          "or Redis clients on this port. Use `synod snapshot save`, or enable "
                          "authentication and send a root token.");
    return call->front->config.tls == NULL || call->stream.session->secure ||
           query_fail(
               query, ERROR_403,
               "Permission denied: a snapshot contains data that this member serves over TLS. Use "
               "an https address from --listen-consul-urls, or `synod snapshot save`.");
}

unsigned consul_snapshot_get(struct query *query, struct json *out)
{
    (void)out;
    struct call *call = query->call;
    if (call->stream.context != &consul_snapshot_routes[0])
        return query_fail(query, ERROR_400, "Request /v1/snapshot without percent-encoding");
    char space[64];
    struct text fields = text_of(space, sizeof space);
    describe_text(&fields, "command", bytes_text("snapshot"));
    audit_fields(call, &fields);
    if (!may_download(query))
        return 0;
    struct consul_snapshot *s = query->snapshot = mem_zero(call->front->mem, sizeof *s);
    s->call = call;
    s->for_root = query_authority(query).users->enabled;
    s->index = max_u64(consul_indexes(query_machine(query))->latest, 1);
    s->term = front_status(call->front)->term;
    s->state_sum = EVP_MD_CTX_new();
    call->meter.waits = true;
    if (s->state_sum == NULL || EVP_DigestInit_ex(s->state_sum, EVP_sha256(), NULL) != 1)
        return query_fail(query, ERROR_500, "OpenSSL has no SHA-256");
    backup_stream_begin(&s->download, call, send_blob);
    return 0;
}

void consul_snapshot_put(struct query *query, struct decoder *body)
{
    (void)body;
    (void)query_fail(query, ERROR_501, no_restore);
}

static void on_woken(struct call *call)
{
    if (snapshot_of(call) != NULL && call_require_store(call))
        backup_stream_continue(&snapshot_of(call)->download);
}

static void on_over(struct call *call)
{
    struct consul_snapshot *s = snapshot_of(call);
    if (s == NULL)
        return;
    backup_stream_end(&s->download);
    EVP_MD_CTX_free(s->state_sum);
    mem_free(call->front->mem, s, sizeof *s);
}

const struct http_route consul_snapshot_routes[] = {
    {"GET", "/v1/snapshot", consul_dispatch, .waits = true, .needs_data = consul_needs_data,
     .woken = on_woken, .over = on_over},
    {"PUT", "/v1/snapshot", consul_dispatch, .body_max = 1, .needs_data = consul_needs_data,
     .too_large = no_restore, .unimplemented = true},
    {0},
};
