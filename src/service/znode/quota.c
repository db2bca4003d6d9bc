/* ZooKeeper's quotas. The limits of /a/b are the data of the ordinary node
 * /zookeeper/quota/a/b/zookeeper_limits. The usage is kept in its sibling zookeeper_stats, whose
 * versions do not change when it is updated. A node counts towards the nearest limits above it. */
#include "service/znode/edit.h"

#define LIMITS "/zookeeper_limits"
#define STATS "/zookeeper_stats"
#define TEXT_MAX 256u         /* only this much of their data is parsed */
#define EFFORT_OF_COUNTING 64 /* for each node */

static struct bytes quota_path(struct znode_key *buffer, struct bytes limited, const char *name)
{
    buffer->size = 0;
    (void)znode_key_add(buffer, bytes_text(ZNODE_QUOTA_PATH));
    (void)znode_key_add(buffer, limited);
    return znode_key_add(buffer, bytes_text(name));
}

/* Returns the path that has the limits; empty if none has, or its stats are missing. */
static struct bytes find_quota(struct edit *e, struct bytes path, struct znode *ret_limits,
                               struct znode *ret_stats)
{
    const struct machine *machine = e->machine;
    struct znode_key buffer;
    struct bytes limited = BYTES_EMPTY;
    for (size_t size = 2; znode_cache(machine)->quotas && size <= path.size; size++) {
        struct bytes above = bytes_of(path.data, size);
        if (size < path.size && path.data[size] != '/')
            continue;
        if (!znode_get(machine, quota_path(&buffer, above, ""), ret_stats))
            break;
        /* not earlier, because `quotas` may differ between members */
        e->effort.spent += (int64_t)(2 * size);
        if (znode_get(machine, quota_path(&buffer, above, LIMITS), ret_limits))
            limited = above;
    }
    bool found =
        limited.size > 0 && znode_get(machine, quota_path(&buffer, limited, STATS), ret_stats);
    return found ? limited : BYTES_EMPTY;
}

/* Parses a field of a text like "count=5,bytes=-1=;countHardLimit=9"; -1 if it is missing. */
static int64_t field(const struct znode *node, const char *name)
{
    struct bytes text = node->data;
    text.size = text.size < TEXT_MAX ? text.size : TEXT_MAX;
    for (size_t at = 0; at < text.size; at++) {
        if (!bytes_begin(bytes_from(text, at), bytes_text(name)))
            continue;
        struct reader r = reader_of(bytes_from(text, at + bytes_text(name).size));
        uint64_t value = read_digits(&r, 10, INT64_MAX / 2);
        return r.failed ? -1 : (int64_t)value;
    }
    return -1;
}

static bool within(int64_t used, int64_t more, int64_t soft, int64_t hard, bool *over)
{
    *over |= more != 0 && hard < 0 && soft >= 0 && used + more > soft;
    return more == 0 || hard < 0 || used + more <= hard;
}

bool znode_quota_admits(struct edit *e, struct bytes path, struct znode_usage more, bool *over)
{
    struct znode limits;
    struct znode stats;
    if (find_quota(e, path, &limits, &stats).size == 0)
        return true;
    return within(field(&stats, "count="), more.count, field(&limits, "count="),
                  field(&limits, "countHardLimit="), over) &&
           within(field(&stats, "bytes="), more.bytes, field(&limits, "bytes="),
                  field(&limits, "byteHardLimit="), over);
}

static void store_stats(struct edit *e, struct bytes limited, struct znode stats,
                        struct znode_usage used)
{
    struct znode_key buffer;
    char line[TEXT_MAX];
    struct text text = text_of(line, sizeof line);
    text_add(&text, "count=");
    text_i64(&text, used.count);
    text_add(&text, ",bytes=");
    text_i64(&text, used.bytes);
    stats.data = bytes_text(line);
    stats.null = false;
    edit_store(e, quota_path(&buffer, limited, STATS), &stats);
}

/* Handles a new node under /zookeeper/quota. A stats node starts with the subtree's current
 * usage. */
static void begin_counting(struct edit *e, struct bytes path)
{
    struct bytes parent = znode_parent(path);
    struct bytes limited = bytes_from(parent, sizeof ZNODE_QUOTA_PATH - 1);
    struct znode_usage used = {0, 0};
    struct znode node;
    uint64_t bytes;
    znode_cache(e->machine)->quotas = true;
    if (!bytes_is(bytes_from(path, parent.size), STATS))
        return;
    if (znode_get(e->machine, limited, &node)) {
        used.count = 1 + (int64_t)znode_descendants(e->machine, limited, &bytes);
        used.bytes = (int64_t)(node.data.size + bytes);
        e->effort.spent += EFFORT_OF_COUNTING * used.count;
    }
    if (znode_get(e->machine, path, &node))
        store_stats(e, limited, node, used);
}

void znode_quota_count(struct edit *e, struct bytes path, struct znode_usage more)
{
    struct znode limits;
    struct znode stats;
    if ((more.count > 0 || e->imports) && bytes_begin(path, bytes_text(ZNODE_QUOTA_PATH "/")))
        begin_counting(e, path);
    if (more.count == 0 && more.bytes == 0)
        return;
    struct bytes limited = find_quota(e, path, &limits, &stats);
    if (limited.size == 0)
        return;
    more.count += field(&stats, "count=");
    more.bytes += field(&stats, "bytes=");
    store_stats(e, limited, stats, more);
}
