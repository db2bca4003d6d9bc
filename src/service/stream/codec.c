/* Encodes and decodes the commands and rows of streams (doc/formats/streams.md). */
#include "service/stream/apply.h"
#include "service/stream/command.h"

/* Plus one, so that -1 and STREAM_NEVER take one byte. */
static void code_time(struct codec *c, uint64_t *value)
{
    uint64_t more = *value + 1;
    code_varint(c, &more);
    if (codec_reads(c))
        *value = more - 1;
}

void code_id(struct codec *c, struct stream_id *id)
{
    code_varint(c, &id->ms);
    code_varint(c, &id->seq);
}

void code_fields(struct codec *c, struct stream_fields *fields)
{
    code_sized(c, &fields->encoded);
    code_varint32(c, &fields->pairs, (uint32_t)fields->encoded.size);
}

static void code_settings(struct codec *c, struct stream_settings *settings)
{
    code_bool(c, &settings->queue);
    code_varint(c, &settings->max_length);
    code_varint(c, &settings->max_bytes);
    code_varint(c, &settings->max_age_ms);
    code_varint(c, &settings->repeat_window_ms);
}

static void code_group_settings(struct codec *c, struct group_settings *settings)
{
    code_varint(c, &settings->hold_ms);
    code_varint32(c, &settings->max_deliveries, UINT32_MAX);
    code_varint32(c, &settings->max_pending, UINT32_MAX);
    code_sized(c, &settings->dead);
}

/* --- Rows ------------------------------------------------------------------------------------ */

void code_stream(struct codec *c, struct stream_info *stream)
{
    code_varint(c, &stream->number);
    code_varint(c, &stream->run);
    code_settings(c, &stream->settings);
    code_id(c, &stream->first);
    code_id(c, &stream->last);
    code_id(c, &stream->max_deleted);
    code_id(c, &stream->trimmed);
    code_varint(c, &stream->length);
    code_varint(c, &stream->delayed);
    code_varint(c, &stream->bytes);
    code_varint(c, &stream->added);
    code_varint(c, &stream->groups);
    if (code_more(c, stream->expires_ms != 0 || stream->forgotten_ms != 0))
        code_varint(c, &stream->expires_ms);
    if (code_more(c, stream->forgotten_ms != 0))
        code_varint(c, &stream->forgotten_ms);
}

void code_entry(struct codec *c, struct stream_entry *entry)
{
    code_varint(c, &entry->added_ms);
    code_fields(c, &entry->fields);
    if (code_more(c, entry->only_for.data != NULL))
        code_sized(c, &entry->only_for);
}

void code_group(struct codec *c, struct group_info *group)
{
    code_varint(c, &group->number);
    code_group_settings(c, &group->settings);
    code_id(c, &group->last_id);
    code_time(c, (uint64_t *)&group->entries_read);
    code_varint(c, &group->consumers);
    code_varint(c, &group->pending);
    code_varint(c, &group->dead);
    code_varint(c, &group->redeliveries);
}

void code_consumer(struct codec *c, struct consumer_info *consumer)
{
    code_varint(c, &consumer->number);
    code_varint(c, &consumer->seen_ms);
    code_time(c, &consumer->active_ms);
}

void code_pending(struct codec *c, struct pending_info *pending)
{
    code_varint(c, &pending->consumer);
    code_time(c, (uint64_t *)&pending->given_ms);
    code_time(c, &pending->due_ms);
    code_varint(c, &pending->deliveries);
    code_varint(c, &pending->token);
    code_bool(c, &pending->dead);
    if (code_more(c, pending->error.size > 0))
        code_sized(c, &pending->error);
}

/* --- Commands -------------------------------------------------------------------------------- */

static void code_ids(struct codec *c, const struct stream_id **list, uint32_t *count)
{
    struct stream_id *ids = code_list(c, list, count, sizeof *ids, 2);
    for (uint32_t i = 0; i < *count; i++)
        code_id(c, &ids[i]);
}

static void code_trim(struct codec *c, struct stream_trim *trim)
{
    code_varint32(c, &trim->by, TRIM_LEAST_ID);
    code_varint32(c, &trim->references, REFERENCES_ACKED);
    if (trim->by == TRIM_NONE)
        return;
    code_varint(c, &trim->length);
    code_id(c, &trim->least);
    code_varint(c, &trim->limit);
    code_varint32(c, &trim->block, UINT32_MAX);
}

static void code_guards(struct codec *c, const struct compare **guards, uint32_t *count)
{
    bool guarded = *count > 0;
    code_bool(c, &guarded);
    if (!guarded)
        return;
    struct txn txn = {.compares = *guards, .compares_count = *count};
    code_txn(c, &txn, 0);
    code_check(c, txn.compares_count > 0 && txn_size(&txn) == 0);
    if (codec_reads(c)) {
        *guards = txn.compares;
        *count = txn.compares_count;
    }
}

static void code_arrival(struct codec *c, const struct stream_arrival **optional)
{
    bool present = *optional != NULL;
    code_bool(c, &present);
    if (!present)
        return;
    if (codec_reads(c))
        *optional = arena_zero(c->arena, sizeof **optional);
    struct stream_arrival *arrival = (struct stream_arrival *)*optional;
    code_varint(c, &arrival->applied_ms);
    code_varint(c, &arrival->epoch);
    code_varint(c, &arrival->since_ms);
}

static void code_add(struct codec *c, struct stream_add *add, bool extended)
{
    struct stream_new_entry *entries = CODE_LIST(c, add->entries, 1);
    for (uint32_t i = 0; i < add->entries_count; i++) {
        code_varint32(c, &entries[i].choice, ID_GIVEN);
        if (entries[i].choice != ID_AUTO)
            code_id(c, &entries[i].id);
        code_fields(c, &entries[i].fields);
        code_sized(c, &entries[i].repeat_id);
    }
    code_bool(c, &add->no_create);
    code_trim(c, &add->trim);
    code_sized(c, &add->producer);
    code_varint(c, &add->delay_ms);
    code_guards(c, &add->guards, &add->guards_count);
    if (!extended)
        return;
    code_bool(c, &add->queue);
    code_bool(c, &add->if_last);
    if (add->if_last)
        code_id(c, &add->last);
    code_arrival(c, &add->arrival);
}

static void code_take(struct codec *c, struct stream_take *take)
{
    struct stream_source *sources = CODE_LIST(c, take->sources, 1);
    for (uint32_t i = 0; i < take->sources_count; i++) {
        code_sized(c, &sources[i].name);
        code_bool(c, &sources[i].history);
        if (sources[i].history)
            code_id(c, &sources[i].after);
    }
    struct stream_taker *takers = CODE_LIST(c, take->takers, 1);
    for (uint32_t i = 0; i < take->takers_count; i++) {
        code_sized(c, &takers[i].consumer);
        code_varint32(c, &takers[i].count, UINT32_MAX);
        code_varint32(c, &takers[i].total, UINT32_MAX);
        code_varint(c, &takers[i].bytes);
    }
    code_bool(c, &take->claim);
    code_varint(c, &take->idle_ms);
    code_bool(c, &take->no_ack);
    code_bool(c, &take->first_only);
    code_bool(c, &take->make_group);
}

static void code_settle(struct codec *c, struct stream_settle *settle, enum command_kind kind)
{
    struct stream_settlement *items = CODE_LIST(c, settle->items, 1);
    for (uint32_t i = 0; i < settle->items_count; i++) {
        code_id(c, &items[i].id);
        code_varint(c, &items[i].token);
        code_varint32(c, &items[i].outcome, OUTCOME_RETURN);
        code_varint(c, &items[i].ms);
        if (kind != COMMAND_STREAM_SETTLE)
            code_sized(c, &items[i].error);
    }
    code_bool(c, &settle->remove);
    code_varint32(c, &settle->references, REFERENCES_ACKED);
    code_bool(c, &settle->force);
    code_bool(c, &settle->set_deliveries);
    code_varint(c, &settle->deliveries);
    bool has_txn = settle->txn != NULL;
    code_bool(c, &has_txn);
    if (has_txn && codec_reads(c))
        settle->txn = arena_zero(c->arena, sizeof *settle->txn);
    if (has_txn)
        code_txn(c, (struct txn *)settle->txn, 0);
    if (kind != COMMAND_STREAM_HAND_ON)
        return;
    struct stream_next *next = CODE_LIST(c, settle->next, 8);
    for (uint32_t i = 0; i < settle->next_count; i++) {
        code_sized(c, &next[i].name);
        code_add(c, &next[i].add, true);
    }
}

static void code_cut(struct codec *c, struct stream_cut *cut, bool extended)
{
    code_trim(c, &cut->trim);
    code_ids(c, &cut->ids, &cut->ids_count);
    if (!extended)
        return;
    code_guards(c, &cut->guards, &cut->guards_count);
    code_bool(c, &cut->delayed);
}

static void code_sweep(struct codec *c, struct stream_sweep *sweep)
{
    code_ids(c, &sweep->ids, &sweep->ids_count);
    struct bytes *consumers = CODE_LIST(c, sweep->consumers, 1);
    for (uint32_t i = 0; i < sweep->consumers_count; i++)
        code_sized(c, &consumers[i]);
}

static void code_claim(struct codec *c, struct stream_claim *claim)
{
    code_sized(c, &claim->consumer);
    code_varint(c, &claim->idle_ms);
    code_ids(c, &claim->ids, &claim->ids_count);
    code_bool(c, &claim->scan);
    code_id(c, &claim->start);
    code_varint32(c, &claim->count, UINT32_MAX);
    code_bool(c, &claim->force);
    code_bool(c, &claim->just_id);
    code_bool(c, &claim->set_deliveries);
    code_varint(c, &claim->deliveries);
    code_bool(c, &claim->given_by_wall);
    code_varint(c, &claim->given_ms);
    code_id(c, &claim->last_id);
}

static void code_group_change(struct codec *c, struct stream_group *change)
{
    code_varint32(c, &change->verb, GROUP_REVIVE);
    code_bool(c, &change->make_stream);
    code_bool(c, &change->at_end);
    code_id(c, &change->last_id);
    code_time(c, (uint64_t *)&change->entries_read);
    code_sized(c, &change->consumer);
    code_varint32(c, &change->changes, SETTING_ALL);
    code_group_settings(c, &change->settings);
    code_ids(c, &change->ids, &change->ids_count);
}

static void code_change(struct codec *c, struct stream_change *change)
{
    code_varint32(c, &change->verb, STREAM_DELETE_ALL);
    code_bool(c, &change->no_create);
    code_varint32(c, &change->changes, SETTING_ALL);
    code_settings(c, &change->settings);
    code_id(c, &change->last);
    code_id(c, &change->max_deleted);
    code_time(c, (uint64_t *)&change->added);
    struct bytes *also = CODE_LIST(c, change->also, 1);
    for (uint32_t i = 0; i < change->also_count; i++)
        code_sized(c, &also[i]);
}

void code_stream_command(struct codec *c, struct command *whole)
{
    enum command_kind kind = stream_base_kind(whole->kind);
    struct stream_command *command = STREAM_COMMAND(whole);
    code_sized(c, &command->name);
    code_sized(c, &command->group);
    if (whole->kind == COMMAND_STREAM_TYPED_REMOVE || whole->kind == COMMAND_STREAM_TYPED_CHANGE)
        code_varint32(c, &command->meant_for, STREAM_TYPE_TOPIC);
    if (kind == COMMAND_STREAM_ADD) {
        code_add(c, &command->add, whole->kind != kind);
    } else if (kind == COMMAND_STREAM_TAKE) {
        code_take(c, &command->take);
    } else if (kind == COMMAND_STREAM_SETTLE) {
        code_settle(c, &command->settle, whole->kind);
    } else if (kind == COMMAND_STREAM_CLAIM) {
        code_claim(c, &command->claim);
    } else if (kind == COMMAND_STREAM_CUT) {
        code_cut(c, &command->cut, whole->kind != kind);
    } else if (kind == COMMAND_STREAM_SWEEP) {
        code_sweep(c, &command->sweep);
    } else if (kind == COMMAND_STREAM_GROUP) {
        code_group_change(c, &command->group_change);
    } else if (kind == COMMAND_STREAM_CHANGE) {
        code_change(c, &command->change);
    } else if (kind == COMMAND_STREAM_EXPIRE) {
        code_varint32(c, &command->expire.conditions, EXPIRE_IF_ALL);
        code_time(c, &command->expire.ms);
    } else {
        ensure(kind == COMMAND_STREAM_BROADCAST);
        code_sized(c, &command->payload);
    }
    if (command_type(whole->kind)->capped)
        code_varint(c, &whole->ceiling);
}
