/* Read-only queries on streams, consumer groups, consumers and pending entries, for both the
 * commands and the front ends. Counts come from the ranks of rows, so no query scans a stream. */
#include "service/stream/read.h"

#include "service/stream/letter.h"
#include "service/stream/rows.h"

/* The key that directly follows the entry's. */
#define AFTER_ENTRY(stream, id)                                                                    \
    KEY((stream)->number, ROW_ENTRY, (stream)->run, (id).ms, (id).seq, 0)

static bool name_after(const struct keyspace *keys, struct bytes prefix, const struct bytes *after,
                       struct bytes *ret_name, struct bytes *ret_value)
{
    uint8_t buffer[KEY_NAMED_SIZE];
    struct found found;
    struct bytes from = after == NULL ? prefix : key_with_name(buffer, prefix, *after);
    if (!keyspace_seek(keys, from, &found.row) ||
        (after != NULL && bytes_equal(found.row.key, from) && !keyspace_next(&found.row)) ||
        !rows_under(prefix, &found))
        return false;
    *ret_value = found.row.value;
    *ret_name = read_rest(&found.rest);
    return ret_name->size <= STREAM_NAME_MAX;
}

static struct stream_walk walk_of(const struct keyspace *keys, struct bytes stem, struct bytes from,
                                  struct bytes end)
{
    struct stream_walk walk = {.left = rows_count(keys, from, end), .stem = stem.size};
    (void)keyspace_seek(keys, from, &walk.row);
    return walk;
}

static bool walk_next(struct stream_walk *walk, struct found *ret_found)
{
    if (walk->left == 0)
        return false;
    *ret_found = (struct found){walk->row, reader_of(bytes_from(walk->row.key, walk->stem))};
    if (--walk->left > 0)
        (void)keyspace_next(&walk->row);
    return true;
}

/* --- Streams and entries --------------------------------------------------------------------- */

struct stream_walk streams_names(const struct keyspace *keys, struct bytes prefix,
                                 const struct bytes *after)
{
    uint8_t end[KEY_NAMED_SIZE];
    struct bytes stem = KEY(0, ROW_STREAM);
    struct bytes first = NAMED(stem, prefix);
    bool resumes = after != NULL && bytes_compare(*after, prefix) >= 0;
    return walk_of(keys, stem, resumes ? NAMED(NAMED(stem, *after), bytes_of("", 1)) : first,
                   bytes_of(end, prefix_end(first.data, first.size, end)));
}

bool streams_names_next(struct stream_walk *walk, struct bytes *ret_name)
{
    struct found found;
    if (!walk_next(walk, &found))
        return false;
    *ret_name = read_rest(&found.rest);
    return ret_name->size <= STREAM_NAME_MAX;
}

bool streams_find(const struct keyspace *keys, struct bytes name, struct stream_info *ret_stream)
{
    struct bytes value;
    *ret_stream = (struct stream_info){.name = name};
    if (!keyspace_get(keys, NAMED(KEY(0, ROW_STREAM), name), &value))
        return false;
    code_stream(READING(value), ret_stream);
    return true;
}

bool streams_next(const struct keyspace *keys, const struct bytes *after,
                  struct stream_info *ret_stream)
{
    struct bytes name;
    struct bytes value;
    if (!name_after(keys, KEY(0, ROW_STREAM), after, &name, &value))
        return false;
    *ret_stream = (struct stream_info){.name = name};
    code_stream(READING(value), ret_stream);
    return true;
}

/* A dead-letter stream is a topic, but its entries are jobs. No row marks it, so its oldest entry
 * has to tell. */
static bool holds_dead_letters(const struct keyspace *keys, const struct stream_info *stream)
{
    struct stream_entry oldest;
    struct letter letter;
    return streams_entry(keys, stream, stream->first, &oldest) &&
           letter_read(oldest.fields, true, &letter);
}

enum refusal streams_type_refusal(const struct keyspace *keys, const struct command *command)
{
    const struct stream_command *asked = STREAM_COMMAND(command);
    struct stream_info stream;
    if (asked->meant_for == STREAM_TYPE_ANY || !streams_find(keys, asked->name, &stream))
        return REFUSAL_NONE;
    if (asked->meant_for == STREAM_TYPE_TOPIC)
        return stream.settings.queue ? REFUSAL_IS_QUEUE : REFUSAL_NONE;
    /* A purge of dead letters must also succeed when none is left. */
    bool removes_nothing = stream_base_kind(command->kind) == COMMAND_STREAM_CUT &&
                           stream.length + stream.delayed == 0;
    bool accepted = stream.settings.queue || removes_nothing || holds_dead_letters(keys, &stream);
    return accepted ? REFUSAL_NONE : REFUSAL_IS_TOPIC;
}

enum refusal streams_expire_refusal(const struct keyspace *keys,
                                    const struct stream_command *command, uint64_t now_ms)
{
    const struct stream_expire *expire = &command->expire;
    struct stream_info stream;
    if (!streams_find(keys, command->name, &stream))
        return REFUSAL_NO_STREAM;
    uint64_t old = stream.expires_ms != 0 ? stream.expires_ms : STREAM_NEVER;
    uint64_t due =
        expire->ms != STREAM_NEVER ? now_ms + min_u64(expire->ms, CLOCK_MAX) : STREAM_NEVER;
    uint32_t holding = old == STREAM_NEVER ? EXPIRE_IF_UNSET : EXPIRE_IF_SET;
    if (due != old)
        holding |= due > old ? EXPIRE_IF_LATER : EXPIRE_IF_EARLIER;
    return (expire->conditions & ~holding) == 0 ? REFUSAL_NONE : REFUSAL_GUARD;
}

/* Skips the rows before the first entry, which a trim has not cleaned up yet. */
static struct stream_id visible(const struct stream_info *stream, struct stream_id least)
{
    return stream_id_compare(least, stream->first) < 0 ? stream->first : least;
}

uint32_t streams_range(const struct keyspace *keys, const struct stream_info *stream,
                       struct stream_id least, struct stream_id greatest, bool reverse,
                       struct stream_entry *ret_entries, uint32_t capacity)
{
    struct bytes prefix = KEY(stream->number, ROW_ENTRY, stream->run);
    struct found found;
    uint32_t count = 0;
    least = visible(stream, least);
    bool more = reverse ? keyspace_seek_before(keys, AFTER_ENTRY(stream, greatest), &found.row)
                        : keyspace_seek(keys, ENTRY_KEY(stream, least), &found.row);
    while (more && count < capacity && rows_under(prefix, &found)) {
        struct stream_entry entry = {.id = found_id(&found)};
        if (stream_id_compare(entry.id, least) < 0 || stream_id_compare(entry.id, greatest) > 0)
            break;
        code_entry(READING(found.row.value), &entry);
        ret_entries[count++] = entry;
        more =
            count < capacity && (reverse ? keyspace_prev(&found.row) : keyspace_next(&found.row));
    }
    return count;
}

bool streams_entry(const struct keyspace *keys, const struct stream_info *stream,
                   struct stream_id id, struct stream_entry *ret_entry)
{
    *ret_entry = (struct stream_entry){.id = id};
    return streams_range(keys, stream, id, id, false, ret_entry, 1) == 1;
}

bool streams_entry_after(const struct keyspace *keys, const struct stream_info *stream,
                         struct stream_id after, struct stream_entry *ret_entry)
{
    return stream_id_compare(after, stream->last) < 0 && stream_id_next(&after) &&
           streams_range(keys, stream, after, STREAM_ID_MAX, false, ret_entry, 1) == 1;
}

uint64_t streams_count(const struct keyspace *keys, const struct stream_info *stream,
                       struct stream_id least, struct stream_id greatest)
{
    least = visible(stream, least);
    return rows_count(keys, ENTRY_KEY(stream, least), AFTER_ENTRY(stream, greatest));
}

/* --- Groups ---------------------------------------------------------------------------------- */

bool streams_group(const struct keyspace *keys, const struct stream_info *stream, struct bytes name,
                   struct group_info *ret_group)
{
    struct bytes value;
    *ret_group = (struct group_info){.name = name, .stream = stream->number};
    if (!keyspace_get(keys, NAMED(KEY(stream->number, ROW_GROUP), name), &value))
        return false;
    code_group(READING(value), ret_group);
    return true;
}

bool streams_group_next(const struct keyspace *keys, const struct stream_info *stream,
                        const struct bytes *after, struct group_info *ret_group)
{
    struct bytes name;
    struct bytes value;
    if (!name_after(keys, KEY(stream->number, ROW_GROUP), after, &name, &value))
        return false;
    *ret_group = (struct group_info){.name = name, .stream = stream->number};
    code_group(READING(value), ret_group);
    return true;
}

bool streams_has_holes(const struct stream_info *stream, struct stream_id id)
{
    return stream->length > 0 && stream_id_compare(visible(stream, id), stream->max_deleted) <= 0;
}

int64_t streams_position(const struct stream_info *stream, struct stream_id id)
{
    int to_last = stream_id_compare(id, stream->last);
    int to_first = stream_id_compare(id, stream->first);
    if (stream->added == 0 || to_last == 0 || (stream->length == 0 && to_last < 0))
        return (int64_t)stream->added;
    if (to_last > 0 || to_first > 0 || streams_has_holes(stream, STREAM_ID_ZERO))
        return -1;
    return (int64_t)(stream->added - stream->length + (to_first == 0));
}

static uint64_t unread(const struct keyspace *keys, const struct stream_info *stream,
                       const struct group_info *group)
{
    struct stream_id next = group->last_id;
    return stream_id_next(&next) ? streams_count(keys, stream, next, stream->last) : 0;
}

int64_t streams_entries_read(const struct keyspace *keys, const struct stream_info *stream,
                             const struct group_info *group)
{
    bool removed_ahead = stream_id_compare(stream->trimmed, group->last_id) > 0 ||
                         stream_id_compare(stream->max_deleted, group->last_id) > 0;
    if (group->entries_read == -1 || stream->added == stream->length || removed_ahead)
        return group->entries_read;
    return (int64_t)(stream->added - unread(keys, stream, group));
}

int64_t streams_lag(const struct keyspace *keys, const struct stream_info *stream,
                    const struct group_info *group)
{
    bool before_first = stream_id_compare(group->last_id, stream->first) < 0;
    if (stream->length == 0 || (before_first && !streams_has_holes(stream, STREAM_ID_ZERO)))
        return (int64_t)stream->length;
    int64_t read = streams_entries_read(keys, stream, group);
    if (read == -1 || streams_has_holes(stream, group->last_id))
        read = streams_position(stream, group->last_id);
    return read == -1 ? STREAM_LAG_UNKNOWN : (int64_t)(stream->added - (uint64_t)read);
}

uint64_t streams_capacity(const struct group_info *group)
{
    uint64_t max = group->settings.max_pending != 0 ? group->settings.max_pending : UINT64_MAX;
    uint64_t living = group->pending - group->dead;
    return living < max ? max - living : 0;
}

uint64_t streams_idle_needed(const struct group_info *group, const struct stream_take *take)
{
    uint64_t idle = group->settings.hold_ms != 0 ? group->settings.hold_ms : STREAM_NEVER;
    if (take->claim && take->idle_ms < idle)
        idle = take->idle_ms;
    return idle <= STREAM_MS_MAX ? idle : STREAM_NEVER;
}

/* Counts the entries of an index that are due for redelivery. The index's times are `ahead` of the
 * clock. */
static uint64_t returned_in(const struct keyspace *keys, const struct group_info *group,
                            enum row_kind index, uint64_t ahead, uint64_t now_ms, uint64_t *due_ms)
{
    struct found found;
    if (!rows_first(keys, GROUP_KEY(group, index), &found))
        return 0;
    uint64_t first = found_number(&found);
    first = first > ahead ? first - ahead : 0;
    *due_ms = first < *due_ms ? first : *due_ms;
    if (first > now_ms)
        return 0;
    return rows_count(keys, GROUP_KEY(group, index), GROUP_KEY(group, index, now_ms + ahead + 1));
}

static uint64_t returned(const struct keyspace *keys, const struct group_info *group,
                         const struct stream_take *take, uint64_t now_ms, uint64_t *due_ms)
{
    uint64_t idle = streams_idle_needed(group, take);
    uint64_t count = returned_in(keys, group, ROW_DUE, 0, now_ms, due_ms);
    if (idle != STREAM_NEVER)
        count += returned_in(keys, group, ROW_IDLE, GIVEN_OFFSET - idle, now_ms, due_ms);
    return count;
}

uint64_t streams_takeable(const struct keyspace *keys, const struct stream_info *stream,
                          const struct group_info *group, const struct stream_take *take,
                          uint64_t now_ms, uint64_t *due_ms)
{
    uint64_t fresh = min_u64(unread(keys, stream, group), streams_capacity(group));
    return returned(keys, group, take, now_ms, due_ms) + fresh;
}

/* The id before the first pending entry that is not dead, or else the group's last delivered id.
 * Dead entries gather at the front, so this searches, bit by bit, for the greatest id up to which
 * all pending entries are dead. */
static struct stream_id settled_up_to(const struct keyspace *keys, const struct group_info *group)
{
    struct pending_info first;
    if (group->pending == group->dead ||
        !streams_pending_from(keys, group, 0, STREAM_ID_ZERO, &first))
        return group->last_id;
    struct stream_id id = first.dead ? STREAM_ID_ZERO : first.id;
    for (unsigned bit = 0; first.dead && bit < 128; bit++) {
        struct stream_id end = id;
        *(bit < 64 ? &end.ms : &end.seq) |= UINT64_C(1) << (63 - bit % 64);
        if (rows_count(keys, GROUP_KEY(group, ROW_PENDING),
                       GROUP_KEY(group, ROW_PENDING, end.ms, end.seq)) ==
            rows_count(keys, GROUP_KEY(group, ROW_DEAD),
                       GROUP_KEY(group, ROW_DEAD, 0, end.ms, end.seq)))
            id = end;
    }
    (void)stream_id_previous(&id);
    return id;
}

struct group_backlog streams_backlog(const struct keyspace *keys, const struct stream_info *stream,
                                     const struct group_info *group, uint64_t now_ms)
{
    uint64_t due = STREAM_NEVER;
    uint64_t again = returned(keys, group, &(struct stream_take){0}, now_ms, &due);
    struct group_backlog backlog = {.waiting = unread(keys, stream, group) + again,
                                    .held = group->pending - group->dead - again,
                                    .dead = group->dead};
    struct stream_info dead;
    if (group->settings.dead.size > 0 && streams_find(keys, group->settings.dead, &dead))
        backlog.dead += dead.length;
    struct stream_entry oldest;
    if (streams_entry_after(keys, stream, settled_up_to(keys, group), &oldest) &&
        oldest.added_ms < now_ms)
        backlog.oldest_ms = now_ms - oldest.added_ms;
    return backlog;
}

/* --- Consumers and pending entries ----------------------------------------------------------- */

bool streams_consumer(const struct keyspace *keys, const struct group_info *group,
                      struct bytes name, struct consumer_info *ret_consumer)
{
    struct bytes value;
    *ret_consumer = (struct consumer_info){.name = name};
    if (!keyspace_get(keys, NAMED(GROUP_KEY(group, ROW_CONSUMER), name), &value))
        return false;
    code_consumer(READING(value), ret_consumer);
    return true;
}

bool streams_consumer_next(const struct keyspace *keys, const struct group_info *group,
                           const struct bytes *after, struct consumer_info *ret_consumer)
{
    struct bytes name;
    struct bytes value;
    if (!name_after(keys, GROUP_KEY(group, ROW_CONSUMER), after, &name, &value))
        return false;
    *ret_consumer = (struct consumer_info){.name = name};
    code_consumer(READING(value), ret_consumer);
    return true;
}

struct bytes streams_consumer_name(const struct keyspace *keys, const struct group_info *group,
                                   uint64_t consumer)
{
    struct bytes name;
    (void)keyspace_get(keys, GROUP_KEY(group, ROW_CONSUMER_NAME, consumer), &name);
    return name;
}

uint64_t streams_consumer_pending(const struct keyspace *keys, const struct group_info *group,
                                  uint64_t consumer)
{
    return rows_count(keys, GROUP_KEY(group, ROW_OWNED, consumer),
                      GROUP_KEY(group, ROW_OWNED, consumer + 1));
}

bool streams_pending(const struct keyspace *keys, const struct group_info *group,
                     struct stream_id id, struct pending_info *ret_pending)
{
    struct bytes value;
    *ret_pending = (struct pending_info){.id = id, .due_ms = STREAM_NEVER};
    if (!keyspace_get(keys, GROUP_KEY(group, ROW_PENDING, id.ms, id.seq), &value))
        return false;
    code_pending(READING(value), ret_pending);
    return true;
}

bool streams_owner_next(const struct keyspace *keys, const struct group_info *group,
                        uint64_t *consumer)
{
    struct found found;
    uint64_t last = *consumer;
    if (!rows_from(keys, GROUP_KEY(group, ROW_OWNED), GROUP_KEY(group, ROW_OWNED, last + 1),
                   &found))
        return false;
    *consumer = found_number(&found);
    return *consumer > last;
}

uint64_t streams_idle_most(const struct keyspace *keys, const struct group_info *group,
                           uint64_t idle_ms, uint64_t now_ms)
{
    if (idle_ms == 0)
        return group->pending;
    uint64_t recent = now_ms + GIVEN_OFFSET + 1 - min_u64(idle_ms, now_ms + GIVEN_OFFSET + 1);
    return group->pending -
           rows_count(keys, GROUP_KEY(group, ROW_IDLE, recent), GROUP_KEY(group, ROW_IDLE + 1));
}

struct stream_walk streams_pendings(const struct keyspace *keys, const struct group_info *group,
                                    uint64_t consumer, struct stream_id least,
                                    struct stream_id greatest)
{
    struct bytes stem =
        consumer == 0 ? GROUP_KEY(group, ROW_PENDING) : GROUP_KEY(group, ROW_OWNED, consumer);
    return walk_of(keys, stem, NAMED(stem, KEY(least.ms, least.seq)),
                   NAMED(stem, KEY(greatest.ms, greatest.seq, 0)));
}

/* A row of ROW_OWNED has no value. */
bool streams_pendings_next(const struct keyspace *keys, const struct group_info *group,
                           struct stream_walk *walk, struct pending_info *ret_pending)
{
    struct found found;
    if (!walk_next(walk, &found))
        return false;
    if (found.row.value.size == 0)
        return streams_pending(keys, group, found_id(&found), ret_pending);
    *ret_pending = (struct pending_info){.id = found_id(&found), .due_ms = STREAM_NEVER};
    code_pending(READING(found.row.value), ret_pending);
    return true;
}

bool streams_pending_from(const struct keyspace *keys, const struct group_info *group,
                          uint64_t consumer, struct stream_id least,
                          struct pending_info *ret_pending)
{
    struct found found;
    struct bytes prefix =
        consumer == 0 ? GROUP_KEY(group, ROW_PENDING) : GROUP_KEY(group, ROW_OWNED, consumer);
    return rows_from(keys, prefix, NAMED(prefix, KEY(least.ms, least.seq)), &found) &&
           streams_pending(keys, group, found_id(&found), ret_pending);
}

bool streams_pending_last(const struct keyspace *keys, const struct group_info *group,
                          struct pending_info *ret_pending)
{
    struct found found;
    return keyspace_seek_before(keys, GROUP_KEY(group, ROW_PENDING + 1), &found.row) &&
           rows_under(GROUP_KEY(group, ROW_PENDING), &found) &&
           streams_pending(keys, group, found_id(&found), ret_pending);
}

uint64_t streams_idle(const struct pending_info *pending, uint64_t now_ms)
{
    return pending->given_ms < (int64_t)now_ms ? now_ms - (uint64_t)pending->given_ms : 0;
}

uint64_t streams_pending_wait(const struct group_info *group, const struct pending_info *pending,
                              uint64_t now_ms)
{
    uint64_t hold = group->settings.hold_ms;
    if (pending->due_ms != STREAM_NEVER)
        return pending->due_ms - min_u64(pending->due_ms, now_ms);
    if (pending->dead || hold == 0)
        return STREAM_NEVER;
    return hold - min_u64(hold, streams_idle(pending, now_ms));
}

bool streams_pending_spent(const struct group_info *group, const struct pending_info *pending,
                           uint64_t now_ms)
{
    uint32_t max = group->settings.max_deliveries;
    return !pending->dead && max != 0 && pending->deliveries >= max &&
           (pending->consumer == 0 || streams_pending_wait(group, pending, now_ms) == 0);
}

bool streams_consumer_idle(const struct keyspace *keys, const struct group_info *group,
                           const struct consumer_info *consumer, uint64_t now_ms)
{
    return group->settings.hold_ms != 0 && consumer->seen_ms + STREAM_CONSUMER_IDLE_MS <= now_ms &&
           streams_consumer_pending(keys, group, consumer->number) == 0;
}
