/* Reports that list sessions and watches. They are built on the core thread, so their size is
 * bounded: a longer list is cut short, and the report gets the field "truncated". */
#include "front/zookeeper/admin/admin.h"

#define LISTED_BYTES_MAX ((size_t)384 * 1024)
#define LISTED_COST 64u /* of an item, in addition to its path */

struct listing {
    json_t *report;
    json_t *paths; /* paths by session, or with `by_path` sessions by path */
    bool by_path;
    size_t bytes;
};

static struct listing listing_of(const char *name, bool by_path)
{
    json_t *paths = json_object();
    return (struct listing){json_pack("{so}", name, paths), paths, by_path, 0};
}

/* Appends the item to the list under `key`, a number or a string, and releases both. False: the
 * report is full. */
static bool list_under(struct listing *listing, json_t *lists, json_t *key, json_t *item)
{
    char digits[24];
    snprintf(digits, sizeof digits, "%lld", json_integer_value(key));
    const char *name = json_is_string(key) ? json_string_value(key) : digits;
    listing->bytes += LISTED_COST + json_string_length(key) + json_string_length(item);
    if (listing->bytes > LISTED_BYTES_MAX) {
        json_object_set_new(listing->report, "truncated", json_true());
    } else if (key != NULL) { /* a path that is watched need not be UTF-8 */
        if (json_object_get(lists, name) == NULL)
            json_object_set_new(lists, name, json_array());
        json_array_append(json_object_get(lists, name), item);
    }
    json_decref(key);
    json_decref(item);
    return listing->bytes <= LISTED_BYTES_MAX;
}

static bool list_path(void *context, uint64_t session, struct bytes path)
{
    struct listing *listing = context;
    json_t *pair[] = {json_integer(LONG(session)),
                      json_stringn((const char *)path.data, path.size)};
    return list_under(listing, listing->paths, pair[listing->by_path], pair[!listing->by_path]);
}

/* Rounds a Unix time in ms up to a second, so that expiries form sets as in ZooKeeper. */
static json_t *expiry_at(uint64_t ms)
{
    return json_integer(LONG((ms + 999) / 1000 * 1000));
}

/* It has its own bound, so that many ephemeral nodes do not hide their owners' addresses. */
static void list_connections(struct zk_front *front, json_t *report, uint64_t clock_zero_ms)
{
    struct listing listing = {report, json_object(), false, 0};
    uint32_t count = 0;
    json_object_set_new(report, "expiry_time_to_connections", listing.paths);
    list_each (at, &front->clients) {
        const struct zk_client *client = container_of(at, struct zk_client, link);
        if (count++ == ZK_LISTED_CONNECTIONS_MAX) {
            json_object_set_new(report, "truncated", json_true());
            break;
        }
        uint64_t session = client->znode.session.id;
        uint64_t due = znode_session_due(zk_machine(front), session);
        /* A read-only or pending session has no timer in the log. */
        uint64_t ms = due != 0 ? clock_zero_ms + due
                      : client->state == ZK_NEW
                          ? zk_wall_ms(front, client->since_ms) + ZK_CONNECT_MS
                          : zk_wall_ms(front, uv_now(front->carrier->loop)) +
                                client->znode.session.timeout_ms;
        json_t *address = zk_address_of(client);
        (void)list_under(
            &listing, listing.paths, expiry_at(ms),
            json_sprintf("ip: /%s sessionId: 0x%" PRIx64, json_string_value(address), session));
        json_decref(address);
    }
}

json_t *zk_report_dump(struct zk_front *front)
{
    const struct machine *machine = zk_machine(front);
    struct listing listing = listing_of("session_id_to_ephemeral_paths", false);
    json_t *expiries = json_object();
    uint64_t clock_zero_ms =
        zk_wall_ms(front, uv_now(front->carrier->loop)) - replica_log_time(front->carrier->replica);
    bool fits = true;
    json_object_set_new(listing.report, "expiry_time_to_session_ids", expiries);
    for (struct znode_session session = {0}; fits && znode_session_next(machine, &session);) {
        struct znode_names paths = znode_ephemerals(machine, session.id, BYTES_EMPTY);
        listing.bytes += (size_t)2 * LISTED_COST; /* for these searches */
        fits = list_under(&listing, expiries,
                          expiry_at(clock_zero_ms + znode_session_due(machine, session.id)),
                          json_integer(LONG(session.id)));
        for (struct bytes path; fits && znode_names_next(&paths, &path);)
            fits = list_path(&listing, session.id, path);
    }
    list_connections(front, listing.report, clock_zero_ms);
    return listing.report;
}

json_t *zk_report_watches(struct zk_front *front)
{
    struct listing listing = listing_of("session_id_to_watched_paths", false);
    znode_watches_visit(front->carrier->replica, false, list_path, &listing);
    return listing.report;
}

json_t *zk_report_watches_by_path(struct zk_front *front)
{
    struct listing listing = listing_of("path_to_session_ids", true);
    znode_watches_visit(front->carrier->replica, true, list_path, &listing);
    return listing.report;
}

json_t *zk_report_watch_summary(struct zk_front *front)
{
    const struct znode_watch_totals totals = znode_watch_totals(front->carrier->replica);
    return json_pack("{sI sI sI}", "num_connections", LONG(totals.connections), "num_paths",
                     LONG(totals.paths), "num_total_watches", LONG(totals.watches));
}
