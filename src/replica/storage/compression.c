/* Decides when the store compresses its values.
 *
 * A busy member leaves the newest values as they are, up to a limit: bursts then run at full speed,
 * and a value that is soon overwritten is compressed only once. Beyond the limit, applying an entry
 * also pays for compressing as much. The rest is done when the member is idle. */
#include "replica/storage/storage.h"

#define IDLE_NS (5 * MILLISECOND)
#define SLICE_BYTES (UINT64_C(256) * 1024) /* per background step; takes under a millisecond */
#define SLICE_PAUSE_NS MILLISECOND
#define LOGGED_KEY_MAX 160U

struct compression_pace {
    uint64_t next_ns; /* no slice runs before */
    bool damaged;     /* on_fatal has been called for a damaged value */
};

void compression_init(struct replica *r)
{
    r->compression = arena_zero(&r->parts, sizeof *r->compression);
}

static void on_damage(void *owner, int64_t revision)
{
    struct replica *r = owner;
    char line[384];
    if (r->compression->damaged)
        return;
    struct text text = text_of(line, sizeof line);
    if (revision != 0)
        text_print(&text, "the compressed value of revision %" PRId64, revision);
    else
        text_add(&text, "a stored value");
    text_add(&text,
             " does not match its checksum: check "
             "this machine's memory and restart the member; if this recurs, move its data "
             "directory away and restart it with an empty one, or restore a backup if it has no "
             "peers");
    /* Not replica_fail: it ignores a member whose loop has ended (replica_retire), for example
     * after divergence. Such a member still serves backups, so it must stop too. */
    r->compression->damaged = r->failed = true;
    replica_log(r, LOG_ERROR, line);
    r->config.on_fatal(r->config.owner, line);
}

/* The value was already damaged in the snapshot that the store was loaded from. This only logs the
 * remedy; a read of the value calls on_damage next. */
static void on_old_damage(void *owner, struct bytes key, int64_t revision)
{
    char line[1024];
    struct text text = text_of(line, sizeof line);
    text_print(&text, "revision %" PRId64 " of the key ", revision);
    text_quote(&text, key, LOGGED_KEY_MAX);
    text_add(&text, " is damaged in this member's snapshot, so reading it or taking a backup stops "
                    "the member, and a restart does not repair it: overwrite or delete the key, "
                    "and then run `synod compact` with the current revision");
    replica_log(owner, LOG_ERROR, line);
}

void compression_attach(struct replica *r, struct store *store)
{
    store_use_compressor(
        store, &(struct store_compressor){r->config.compressor, r, on_damage, on_old_damage});
    if (r->config.compression == COMPRESSION_ON)
        store_recompress_puts(store);
}

bool compression_active(const struct replica *r)
{
    return r->config.compression != COMPRESSION_OFF;
}

struct compressor *compression_for_log(const struct replica *r)
{
    bool fast = compression_active(r) && r->config.compression != COMPRESSION_ON;
    return fast ? r->config.compressor : NULL;
}

uint64_t compression_backlog(const struct replica *r)
{
    return compression_active(r) ? store_compression_backlog(machine_store(r->machine)) : 0;
}

/* The limit falls to 0 as the store fills, so uncompressed values never exhaust the quota. */
static bool is_overdue(const struct replica *r)
{
    uint64_t limit = r->config.compression_backlog_bytes;
    uint64_t quota = r->config.quota_bytes;
    if (limit == 0)
        limit = replica_backlog_max(r);
    if (quota != 0)
        limit = min_u64(limit, (quota - min_u64(quota_used(r), quota)) / 2);
    return compression_backlog(r) > limit;
}

void compression_on_applied(struct replica *r, size_t size)
{
    struct store *store = machine_store(r->machine);
    if (!compression_active(r))
        return;
    machine_compress_values(r->machine, compression_for_log(r) != NULL);
    /* One step usually suffices. Compression pauses during a compaction, and the further steps
     * work off the backlog from such a pause. */
    for (unsigned i = 0; i < 4 && is_overdue(r); i++)
        (void)store_compress(store, size / 2 + 1);
}

uint64_t compression_wake(const struct replica *r)
{
    if (compression_backlog(r) == 0)
        return TIME_NEVER;
    uint64_t idle_ns = is_overdue(r) ? 0 : r->apply_began_ns + IDLE_NS;
    return max_u64(r->compression->next_ns, idle_ns);
}

void compression_tick(struct replica *r)
{
    uint64_t limit = r->config.compression_backlog_bytes;
    if (replica_now(r) < compression_wake(r))
        return;
    (void)store_compress(machine_store(r->machine),
                         limit != 0 ? min_u64(limit, SLICE_BYTES) : SLICE_BYTES);
    r->compression->next_ns = replica_now(r) + SLICE_PAUSE_NS;
}
