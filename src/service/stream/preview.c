/* Visits the entries that take.c would deliver, in the same order, and changes nothing. */
#include "service/stream/preview.h"

#include "service/stream/apply.h"

#define DELIVERY_OVERHEAD 64U /* an entry's ID and framing in a reply */

static bool wants_more(const struct stream_preview *p)
{
    return p->count < p->count_end && p->bytes < p->bytes_end;
}

/* A `limit` of 0 means none. */
static uint64_t at_most(uint64_t limit, uint64_t most)
{
    return limit != 0 ? min_u64(limit, most) : most;
}

static void add_entry(struct stream_preview *p, const struct stream_info *stream,
                      struct stream_id id)
{
    struct stream_entry entry;
    p->count++;
    if (streams_entry(p->keys, stream, id, &entry))
        p->bytes += entry.fields.encoded.size;
}

static uint64_t reply_size(const struct stream_preview *p)
{
    return p->bytes + p->count * DELIVERY_OVERHEAD;
}

static void add_returned(struct stream_preview *p, const struct stream_info *stream,
                         const struct group_info *group, enum row_kind index, uint64_t until,
                         struct preview_position *at)
{
    struct found found;
    while (wants_more(p) && group->pending > 0 &&
           rows_from(p->keys, GROUP_KEY(group, index),
                     GROUP_KEY(group, index, at->time, at->id.ms, at->id.seq, 0), &found)) {
        uint64_t time = found_number(&found);
        if (time > until)
            return;
        *at = (struct preview_position){time, found_id(&found)};
        add_entry(p, stream, at->id);
    }
}

static void add_history(struct stream_preview *p, const struct stream_info *stream,
                        const struct group_info *group, struct bytes name, struct stream_id after)
{
    struct consumer_info consumer;
    struct pending_info pending = {.id = after};
    if (!streams_consumer(p->keys, group, name, &consumer))
        return;
    while (wants_more(p) && stream_id_next(&pending.id) &&
           streams_pending_from(p->keys, group, consumer.number, pending.id, &pending))
        add_entry(p, stream, pending.id);
}

static void add_source(struct stream_preview *p, uint32_t index, struct bytes consumer)
{
    const struct stream_take *take = &p->command->take;
    const struct stream_source *source = &take->sources[index];
    struct preview_source *at = &p->sources[index];
    struct stream_info stream;
    struct group_info group;
    struct stream_entry entry;
    if (!wants_more(p) || !streams_find(p->keys, source->name, &stream))
        return;
    if (!streams_group(p->keys, &stream, p->command->group, &group)) {
        if (!take->make_group)
            return;
        group = (struct group_info){0};
    }
    if (source->history) {
        add_history(p, &stream, &group, consumer, source->after);
        return;
    }
    uint64_t idle = streams_idle_needed(&group, take);
    add_returned(p, &stream, &group, ROW_DUE, p->now_ms, &at->due);
    if (idle != STREAM_NEVER)
        add_returned(p, &stream, &group, ROW_IDLE, p->now_ms + GIVEN_OFFSET - idle, &at->idle);
    if (stream_id_is_zero(at->last))
        at->last = group.last_id;
    for (uint64_t left = streams_capacity(&group);
         left > 0 && wants_more(p) && streams_entry_after(p->keys, &stream, at->last, &entry);
         left--) {
        at->last = entry.id;
        p->count++;
        p->bytes += entry.fields.encoded.size;
    }
}

void stream_preview_begin(struct stream_preview *preview, const struct keyspace *keys,
                          const struct command *command, uint64_t now_ms)
{
    preview->keys = keys;
    preview->command = STREAM_COMMAND(command);
    preview->now_ms = now_ms;
    preview->count = preview->bytes = 0;
    size_t count = command->kind == COMMAND_STREAM_TAKE ? preview->command->take.sources_count : 0;
    ensure(count <= STREAM_SOURCES_MAX);
    memset(preview->sources, 0, count * sizeof *preview->sources);
}

uint64_t stream_preview_taker(struct stream_preview *preview, const struct stream_taker *taker)
{
    const struct stream_take *take = &preview->command->take;
    uint64_t before = reply_size(preview);
    uint64_t end = preview->count + at_most(taker->total, STREAM_WORK_MAX);
    preview->bytes_end = preview->bytes + at_most(taker->bytes, STREAM_WORK_BYTES);
    for (uint32_t i = 0; i < take->sources_count; i++) {
        preview->count_end = preview->count + at_most(taker->count, end - preview->count);
        add_source(preview, i, taker->consumer);
        if (take->first_only && reply_size(preview) > before)
            break;
    }
    return reply_size(preview) - before;
}

static void add_claimed(struct stream_preview *p)
{
    const struct stream_claim *claim = &p->command->claim;
    struct stream_info stream;
    struct group_info group;
    struct pending_info pending;
    if (!streams_find(p->keys, p->command->name, &stream) ||
        !streams_group(p->keys, &stream, p->command->group, &group))
        return;
    p->bytes_end = claim->just_id ? UINT64_MAX : STREAM_WORK_BYTES;
    p->count_end = claim->scan ? at_most(claim->count, STREAM_WORK_MAX) : claim->ids_count;
    if (!claim->scan) {
        for (uint32_t i = 0; wants_more(p); i++)
            add_entry(p, &stream, claim->ids[i]);
        return;
    }
    struct stream_walk walk = streams_pendings(p->keys, &group, 0, claim->start, STREAM_ID_MAX);
    for (uint64_t left = min_u64(p->count_end * SCAN_FACTOR, STREAM_ITEMS_MAX);
         left > 0 && wants_more(p) && streams_pendings_next(p->keys, &group, &walk, &pending);
         left--) {
        if (!pending.dead && streams_idle(&pending, p->now_ms) >= claim->idle_ms)
            add_entry(p, &stream, pending.id);
    }
}

uint64_t stream_preview_reply(const struct keyspace *keys, const struct command *command,
                              uint64_t now_ms)
{
    struct stream_preview preview;
    stream_preview_begin(&preview, keys, command, now_ms);
    if (command->kind == COMMAND_STREAM_TAKE)
        return stream_preview_taker(&preview, preview.command->take.takers);
    add_claimed(&preview);
    return reply_size(&preview) - (preview.command->claim.just_id ? preview.bytes : 0);
}
