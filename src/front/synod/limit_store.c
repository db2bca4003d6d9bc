/* Validates, saves and loads a member's limits (limit_store.h). Format: doc/formats/limits.md. */
#include "front/synod/limit_store.h"

#include "front/server/rates.h"
#include "front/server/space_limits.h"
#include "monitor/monitor.h"
#include "replica/small_file.h"

#include <stdlib.h>

#define FILE_NAME "limits"
#define FILE_MAGIC "synod-limits-1\n"
#define NAME_SIZE_MAX 512U
#define AMOUNT_MAX (UINT64_C(1) << 40)
#define FILE_SIZE_MAX ((size_t)LIMIT_STORE_MAX * (NAME_SIZE_MAX + 32))

/* --- Validation ------------------------------------------------------------------------------- */

static bool host_check(struct bytes *name, struct arena *arena, struct text *error)
{
    char host[64];
    struct in6_addr address = {0};
    struct bytes bare = *name;
    if (bytes_is(bare, NET_PEER_LOCAL) || bytes_is(bare, "unix")) {
        *name = bytes_text(NET_PEER_LOCAL);
        return true;
    }
    if (bare.size > 2 && bare.data[0] == '[' && bare.data[bare.size - 1] == ']')
        bare = bytes_of(bare.data + 1, bare.size - 2);
    bool fits = bytes_to_string(bare, host, sizeof host);
    int family = strchr(host, ':') != NULL ? AF_INET6 : AF_INET;
    if (!fits || uv_inet_pton(family, host, &address) != 0 || IN6_IS_ADDR_UNSPECIFIED(&address))
        return text_fail(error, "a host must be one client's IP address without a port, as `synod "
                                "top` shows it, or \"unix\" for the clients of Unix sockets");
    if (IN6_IS_ADDR_V4MAPPED(&address))
        (void)uv_inet_ntop(AF_INET, &address.s6_addr[12], host, sizeof host);
    else
        (void)uv_inet_ntop(family, &address, host, sizeof host);
    *name = bytes_text(arena_string(arena, bytes_text(host)));
    return true;
}

bool limit_name_check(struct client_limit *limit, struct arena *arena, struct text *error)
{
    if ((unsigned)limit->subject > SUBJECT_PREFIX)
        return text_fail(error, "the subject of a limit must be USER, HOST or PREFIX");
    if (limit->name.size == 0 || limit->name.size > NAME_SIZE_MAX)
        return text_fail(error, "the user, host or prefix of a limit must have 1 to %u bytes",
                         NAME_SIZE_MAX);
    return limit->subject != SUBJECT_HOST || host_check(&limit->name, arena, error);
}

static bool amounts_check(const struct client_limit *limit, struct text *error)
{
    uint64_t rate = max_u64(limit->writes, max_u64(limit->write_bytes, limit->read_bytes));
    if (limit->subject == SUBJECT_PREFIX && (limit->space == 0 || rate != 0))
        return text_fail(error, "a limit on a prefix needs a space, and takes no rates");
    if (limit->subject != SUBJECT_PREFIX && (rate == 0 || limit->space != 0))
        return text_fail(error, "a limit on a user or host needs a rate, and takes no space");
    return max_u64(rate, limit->space) <= AMOUNT_MAX ||
           text_fail(error, "the amounts of a limit must be at most %" PRIu64, AMOUNT_MAX);
}

int limit_compare(const void *a, const void *b)
{
    const struct client_limit *x = a;
    const struct client_limit *y = b;
    return x->subject != y->subject ? (int)x->subject - (int)y->subject
                                    : bytes_compare(x->name, y->name);
}

/* Long names are shortened, so that the remedy fits into an error message. */
static void quote(struct text *text, struct bytes name)
{
    text_json(text, bytes_of(name.data, min_u64(name.size, 64)));
}

bool limits_check(struct client_limit *limits, uint32_t count, struct text *error)
{
    static const char *const subjects[] = {"users", "hosts", "prefixes"};
    uint32_t counts[COUNT_OF(subjects)] = {0};
    qsort(limits, count, sizeof *limits, limit_compare);
    for (uint32_t i = 0; i < count; i++) {
        const struct client_limit *limit = &limits[i];
        if (!amounts_check(limit, error))
            return false;
        if (++counts[limit->subject] > CLIENT_LIMITS_MAX)
            return text_fail(error, "at most %u %s can have a limit: remove one first",
                             CLIENT_LIMITS_MAX, subjects[limit->subject]);
        if (counts[limit->subject] == 1)
            continue;
        struct bytes before = limits[i - 1].name;
        if (bytes_equal(before, limit->name)) {
            quote(error, before);
            return text_fail(error, " is listed twice");
        }
        /* In this order, a prefix directly precedes the prefixes that extend it. */
        if (limit->subject == SUBJECT_PREFIX && bytes_begin(limit->name, before)) {
            text_add(error, "prefixes with a limit must not overlap, so remove the existing limit "
                            "first: ");
            quote(error, before);
            text_add(error, " contains ");
            quote(error, limit->name);
            return false;
        }
    }
    return true;
}

/* --- The file --------------------------------------------------------------------------------- */

static void encode(struct buffer *out, const struct client_limit *limits, uint32_t count)
{
    buffer_text(out, FILE_MAGIC);
    for (const struct client_limit *limit = limits; limit < limits + count; limit++) {
        buffer_u8(out, (uint8_t)limit->subject);
        buffer_sized(out, limit->name);
        buffer_varint(out, limit->writes);
        buffer_varint(out, limit->write_bytes);
        buffer_varint(out, limit->read_bytes);
        buffer_varint(out, limit->space);
        buffer_u8(out, limit->warn_only);
    }
    buffer_u32(out, crc32c(0, buffer_bytes(out)));
    ensure(!out->failed);
}

/* The names borrow from `file`. */
static bool decode(struct bytes file, struct client_limit ret_limits[LIMIT_STORE_MAX],
                   uint32_t *ret_count)
{
    struct bytes body = bytes_take(&file, file.size - min_u64(file.size, 4));
    if (file.size != 4 || crc32c(0, body) != load_u32(file.data))
        return false;
    struct reader r = reader_of(body);
    r.failed = !read_if(&r, FILE_MAGIC);
    for (*ret_count = 0; !r.failed && reader_left(&r) > 0 && *ret_count < LIMIT_STORE_MAX;) {
        struct client_limit *limit = &ret_limits[(*ret_count)++];
        limit->subject = (enum limit_subject)read_u8(&r);
        limit->name = read_sized(&r);
        limit->writes = read_varint(&r);
        limit->write_bytes = read_varint(&r);
        limit->read_bytes = read_varint(&r);
        limit->space = read_varint(&r);
        limit->warn_only = read_u8(&r) != 0;
    }
    return reader_done(&r);
}

/* `message` is for the log; `what` and the cause are also shown by `synod limit`. */
static void file_failed(struct limit_store *store, const char *message, const char *what,
                        enum status status)
{
    char line[256];
    struct text fields = text_of(line, sizeof line);
    (void)snprintf(store->file_error, sizeof store->file_error,
                   "cannot %s the file \"" FILE_NAME "\" in its data directory: %s", what,
                   status == STATUS_CORRUPT ? "it is damaged or was edited" : status_text(status));
    describe_text(&fields, "error", bytes_text(store->file_error));
    store->world->ops->log(store->world, LOG_WARN, message, line);
}

static void limit_store_free(struct limit_store *store)
{
    buffer_release(&store->encoded);
    mem_free(store->mem, store, sizeof *store);
}

static void save(struct limit_store *store);

static void on_saved(void *owner, enum status status)
{
    struct limit_store *store = owner;
    store->saving = false;
    store->file_error[0] = '\0';
    if (status != STATUS_OK)
        file_failed(store,
                    "cannot save the limits, so a restart undoes the change; repair the disk or "
                    "free space on it, and repeat the `synod limit` command",
                    "write", status);
    list_each (at, &store->waiters) {
        struct limit_waiter *waiter = container_of(at, struct limit_waiter, link);
        if (waiter->in_write) {
            list_remove(at);
            call_wake(waiter->call);
        }
    }
    if (store->stale)
        save(store);
    else if (store->front == NULL)
        limit_store_free(store);
}

static void save(struct limit_store *store)
{
    store->stale = store->saving;
    if (store->saving)
        return;
    store->saving = true;
    list_each (at, &store->waiters)
        container_of(at, struct limit_waiter, link)->in_write = true;
    small_file_write_later(
        store->world, store->mem,
        &(struct small_file){.name = FILE_NAME, .contents = buffer_bytes(&store->encoded)},
        on_saved, store);
}

/* --- The store -------------------------------------------------------------------------------- */

static void enforce(struct limit_store *store, const struct client_limit *limits, uint32_t count)
{
    struct front *front = store->front;
    struct buffer encoded;
    buffer_init(&encoded, store->mem, FILE_SIZE_MAX);
    encode(&encoded, limits, count);
    bool decoded = decode(buffer_bytes(&encoded), store->limits, &store->count);
    ensure(decoded);
    buffer_release(&store->encoded);
    store->encoded = encoded;
    rates_set(front, store->limits, store->count);
    space_limits_set(front, store->limits, store->count);
    monitor_set_limits(front->config.monitor, count, load_u32(encoded.data + encoded.size - 4));
}

void limit_store_replace(struct limit_store *store, const struct client_limit *limits,
                         uint32_t count)
{
    enforce(store, limits, count);
    save(store);
}

static enum status load(struct limit_store *store, struct arena *arena)
{
    struct text unread = text_of((char[1]){0}, 1);
    struct bytes file;
    uint32_t count;
    enum status status = small_file_read(store->world, FILE_NAME, arena_alloc(arena, FILE_SIZE_MAX),
                                         FILE_SIZE_MAX, &file, NULL);
    if (status != STATUS_OK)
        return status;
    bool good = decode(file, store->limits, &count);
    for (uint32_t i = 0; good && i < count; i++)
        good = limit_name_check(&store->limits[i], arena, &unread);
    if (!good || !limits_check(store->limits, count, &unread))
        return STATUS_CORRUPT;
    store->count = count;
    return STATUS_OK;
}

void limit_store_open(struct front *front, struct world *world)
{
    struct limit_store *store = front->limit_store = mem_zero(front->mem, sizeof *store);
    struct arena arena;
    store->front = front;
    store->world = world;
    store->mem = front->mem;
    buffer_init(&store->encoded, store->mem, FILE_SIZE_MAX);
    list_init(&store->waiters);
    arena_init(&arena, store->mem);
    enum status status = load(store, &arena);
    enforce(store, store->limits, store->count);
    arena_release(&arena);
    if (status != STATUS_OK && status != STATUS_NOT_FOUND)
        file_failed(store,
                    "starting without limits; copy another member's with `synod limit sync --from "
                    "NAME`, or set them again with `synod limit set`",
                    "read", status);
    if (store->count > 0) {
        char line[32];
        struct text fields = text_of(line, sizeof line);
        describe_number(&fields, "limits", store->count);
        front_log(front, LOG_INFO, "loaded the saved limits; `synod limit list` shows them", line);
    }
}

void limit_store_close(struct front *front)
{
    struct limit_store *store = front->limit_store;
    if (store == NULL)
        return;
    store->front = NULL;
    if (!store->saving)
        limit_store_free(store);
}
