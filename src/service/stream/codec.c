#include "service/stream/codec.h"

#include "service/kv/operation.h"
#include "service/service.h"

/* Writes `value` and returns it; or returns what is read, which may be `max` at most. */
static uint64_t code(struct codec *c, uint64_t value, uint64_t max)
{
    if (c->out != NULL) {
        buffer_varint(c->out, value);
        return value;
    }
    value = read_varint(&c->in.r);
    c->in.r.failed |= value > max;
    return value > max ? 0 : value;
}

void code_v64(struct codec *c, uint64_t *value)
{
    *value = code(c, *value, UINT64_MAX);
}

static void code_u32(struct codec *c, uint32_t *value)
{
    *value = (uint32_t)code(c, *value, UINT32_MAX);
}

static void code_bool(struct codec *c, bool *value)
{
    *value = code(c, *value, 1) != 0;
}

/* Plus one, so that -1 and STREAM_NEVER take one byte. */
static void code_time(struct codec *c, uint64_t *value)
{
    *value = code(c, *value + 1, UINT64_MAX) - 1;
}

static void code_i64(struct codec *c, int64_t *value)
{
    code_time(c, (uint64_t *)value);
}

void code_bytes(struct codec *c, struct bytes *value)
{
    if (c->out != NULL)
        buffer_sized(c->out, *value);
    else
        *value = read_sized(&c->in.r);
}

void code_id(struct codec *c, struct stream_id *id)
{
    code_v64(c, &id->ms);
    code_v64(c, &id->seq);
}

void code_fields(struct codec *c, struct stream_fields *fields)
{
    code_bytes(c, &fields->encoded);
    fields->pairs = (uint32_t)code(c, fields->pairs, fields->encoded.size);
}

static void code_settings(struct codec *c, struct stream_settings *settings)
{
    code_bool(c, &settings->queue);
    code_v64(c, &settings->max_length);
    code_v64(c, &settings->max_bytes);
    code_v64(c, &settings->max_age_ms);
    code_v64(c, &settings->repeat_window_ms);
}

static void code_group_settings(struct codec *c, struct group_settings *settings)
{
    code_v64(c, &settings->hold_ms);
    code_u32(c, &settings->max_deliveries);
    code_u32(c, &settings->max_pending);
    code_bytes(c, &settings->dead);
}

/* --- Rows ------------------------------------------------------------------------------------ */

void code_stream(struct codec *c, struct stream_info *stream)
{
    code_v64(c, &stream->number);
    code_v64(c, &stream->run);
    code_settings(c, &stream->settings);
    code_id(c, &stream->first);
    code_id(c, &stream->last);
    code_id(c, &stream->max_deleted);
    code_id(c, &stream->trimmed);
    code_v64(c, &stream->length);
    code_v64(c, &stream->delayed);
    code_v64(c, &stream->bytes);
    code_v64(c, &stream->added);
    code_v64(c, &stream->groups);
}

void code_entry(struct codec *c, struct stream_entry *entry)
{
    code_v64(c, &entry->added_ms);
    code_fields(c, &entry->fields);
    if (c->out != NULL ? entry->only_for.data != NULL : reader_left(&c->in.r) > 0)
        code_bytes(c, &entry->only_for);
}

void code_group(struct codec *c, struct group_info *group)
{
    code_v64(c, &group->number);
    code_group_settings(c, &group->settings);
    code_id(c, &group->place);
    code_i64(c, &group->entries_read);
    code_v64(c, &group->consumers);
    code_v64(c, &group->pending);
    code_v64(c, &group->dead);
    code_v64(c, &group->redeliveries);
}

void code_consumer(struct codec *c, struct consumer_info *consumer)
{
    code_v64(c, &consumer->number);
    code_v64(c, &consumer->seen_ms);
    code_time(c, &consumer->active_ms);
}

void code_pending(struct codec *c, struct pending_info *pending)
{
    code_v64(c, &pending->consumer);
    code_i64(c, &pending->given_ms);
    code_time(c, &pending->due_ms);
    code_v64(c, &pending->deliveries);
    code_v64(c, &pending->token);
    code_bool(c, &pending->dead);
}

/* --- Lists ----------------------------------------------------------------------------------- */

union item {
    struct bytes name;
    struct stream_id id;
    struct stream_new_entry entry;
    struct stream_source source;
    struct stream_taker taker;
    struct stream_settlement settlement;
};

/* A count and so many items of `size` bytes; returns them, in the arena if they were read. */
static const void *code_list(struct codec *c, const void *items, uint32_t *count, size_t size,
                             void (*code_item)(struct codec *c, void *item))
{
    uint8_t *read = NULL;
    if (c->out != NULL) {
        code_u32(c, count);
    } else {
        *count = decode_count(&c->in, 1);
        items = read = arena_zero(c->in.arena, *count * size);
    }
    for (size_t i = 0; i < *count; i++) {
        union item copy; /* coding stores into it, also when it writes */
        code_item(c, read != NULL ? read + i * size
                                  : memcpy(&copy, (const uint8_t *)items + i * size, size));
    }
    return items;
}

#define CODE_LIST(c, list, code_item)                                                              \
    ((list) = code_list(c, list, &list##_count, sizeof *(list), code_item))

static void item_id(struct codec *c, void *item)
{
    code_id(c, item);
}

static void item_name(struct codec *c, void *item)
{
    code_bytes(c, item);
}

static void item_entry(struct codec *c, void *item)
{
    struct stream_new_entry *entry = item;
    entry->choice = (enum stream_id_choice)code(c, entry->choice, ID_GIVEN);
    if (entry->choice != ID_AUTO)
        code_id(c, &entry->id);
    code_fields(c, &entry->fields);
    code_bytes(c, &entry->repeat_id);
}

static void item_source(struct codec *c, void *item)
{
    struct stream_source *source = item;
    code_bytes(c, &source->name);
    code_bool(c, &source->history);
    if (source->history)
        code_id(c, &source->after);
}

static void item_taker(struct codec *c, void *item)
{
    struct stream_taker *taker = item;
    code_bytes(c, &taker->consumer);
    code_u32(c, &taker->count);
    code_u32(c, &taker->total);
    code_v64(c, &taker->bytes);
}

static void item_settlement(struct codec *c, void *item)
{
    struct stream_settlement *settlement = item;
    code_id(c, &settlement->id);
    code_v64(c, &settlement->token);
    settlement->outcome = (enum stream_outcome)code(c, settlement->outcome, OUTCOME_RETURN);
    code_v64(c, &settlement->ms);
}

/* --- Commands -------------------------------------------------------------------------------- */

static const struct txn *code_txn(struct codec *c, const struct txn *txn)
{
    if (code(c, txn != NULL, 1) == 0)
        return NULL;
    if (txn != NULL) { /* only when writing */
        operation_encode(c->out, &(struct command){.kind = COMMAND_TXN, .txn = *txn});
        return txn;
    }
    struct command *command = arena_zero(c->in.arena, sizeof *command);
    command->kind = COMMAND_TXN;
    operation_decode(&c->in, command);
    return &command->txn;
}

static void code_trim(struct codec *c, struct stream_trim *trim)
{
    trim->by = (enum stream_trim_by)code(c, trim->by, TRIM_LEAST_ID);
    trim->references = (enum stream_references)code(c, trim->references, REFERENCES_ACKED);
    if (trim->by == TRIM_NONE)
        return;
    code_v64(c, &trim->length);
    code_id(c, &trim->least);
    code_v64(c, &trim->limit);
    code_u32(c, &trim->block);
}

static void code_add(struct codec *c, struct stream_add *add)
{
    CODE_LIST(c, add->entries, item_entry);
    code_bool(c, &add->no_create);
    code_trim(c, &add->trim);
    code_bytes(c, &add->producer);
    code_v64(c, &add->delay_ms);
    const struct txn own = {.compares = add->guards, .compares_count = add->guards_count};
    const struct txn *guards = code_txn(c, add->guards_count > 0 ? &own : NULL);
    if (guards == NULL)
        return;
    add->guards = guards->compares;
    add->guards_count = guards->compares_count;
    c->in.r.failed |= add->guards_count == 0 || guards->success_count + guards->failure_count > 0;
}

static void code_take(struct codec *c, struct stream_take *take)
{
    CODE_LIST(c, take->sources, item_source);
    CODE_LIST(c, take->takers, item_taker);
    code_bool(c, &take->claim);
    code_v64(c, &take->idle_ms);
    code_bool(c, &take->no_ack);
    code_bool(c, &take->first_only);
    code_bool(c, &take->make_group);
}

static void code_settle(struct codec *c, struct stream_settle *settle)
{
    CODE_LIST(c, settle->items, item_settlement);
    code_bool(c, &settle->remove);
    settle->references = (enum stream_references)code(c, settle->references, REFERENCES_ACKED);
    code_bool(c, &settle->force);
    code_bool(c, &settle->set_deliveries);
    code_v64(c, &settle->deliveries);
    settle->txn = code_txn(c, settle->txn);
}

static void code_claim(struct codec *c, struct stream_claim *claim)
{
    code_bytes(c, &claim->consumer);
    code_v64(c, &claim->idle_ms);
    CODE_LIST(c, claim->ids, item_id);
    code_bool(c, &claim->scan);
    code_id(c, &claim->start);
    code_u32(c, &claim->count);
    code_bool(c, &claim->force);
    code_bool(c, &claim->just_id);
    code_bool(c, &claim->set_deliveries);
    code_v64(c, &claim->deliveries);
    code_bool(c, &claim->given_by_wall);
    code_v64(c, &claim->given_ms);
    code_id(c, &claim->place);
}

static void code_group_change(struct codec *c, struct stream_group *change)
{
    change->verb = (enum group_verb)code(c, change->verb, GROUP_REVIVE);
    code_bool(c, &change->make_stream);
    code_bool(c, &change->at_end);
    code_id(c, &change->place);
    code_i64(c, &change->entries_read);
    code_bytes(c, &change->consumer);
    change->changes = (uint32_t)code(c, change->changes, SETTING_ALL);
    code_group_settings(c, &change->settings);
    CODE_LIST(c, change->ids, item_id);
}

static void code_change(struct codec *c, struct stream_change *change)
{
    change->verb = (enum stream_verb)code(c, change->verb, STREAM_DELETE_ALL);
    code_bool(c, &change->no_create);
    change->changes = (uint32_t)code(c, change->changes, SETTING_ALL);
    code_settings(c, &change->settings);
    code_id(c, &change->last);
    code_id(c, &change->max_deleted);
    code_i64(c, &change->added);
    CODE_LIST(c, change->also, item_name);
}

static void code_command(struct codec *c, enum command_kind kind, struct stream_command *command)
{
    code_bytes(c, &command->name);
    code_bytes(c, &command->group);
    if (kind == COMMAND_STREAM_ADD) {
        code_add(c, &command->add);
    } else if (kind == COMMAND_STREAM_TAKE) {
        code_take(c, &command->take);
    } else if (kind == COMMAND_STREAM_SETTLE) {
        code_settle(c, &command->settle);
    } else if (kind == COMMAND_STREAM_CLAIM) {
        code_claim(c, &command->claim);
    } else if (kind == COMMAND_STREAM_CUT) {
        code_trim(c, &command->cut.trim);
        CODE_LIST(c, command->cut.ids, item_id);
    } else if (kind == COMMAND_STREAM_GROUP) {
        code_group_change(c, &command->group_change);
    } else if (kind == COMMAND_STREAM_CHANGE) {
        code_change(c, &command->change);
    } else {
        code_bytes(c, &command->payload);
    }
    if (command_type(kind)->capped)
        code_v64(c, &command->ceiling);
}

void stream_encode(struct buffer *buffer, const struct command *command)
{
    struct stream_command copy = command->stream;
    code_command(&(struct codec){.out = buffer}, command->kind, &copy);
}

void stream_decode(struct decoder *d, struct command *command)
{
    struct codec c = {.in = *d};
    memset(&command->stream, 0, sizeof command->stream);
    code_command(&c, command->kind, &command->stream);
    *d = c.in;
}

bool stream_txn(const struct command *command, struct command *ret_txn)
{
    const struct stream_command *s = &command->stream;
    struct txn txn;
    if (command->kind == COMMAND_STREAM_ADD && s->add.guards_count > 0)
        txn = (struct txn){.compares = s->add.guards, .compares_count = s->add.guards_count};
    else if (command->kind == COMMAND_STREAM_SETTLE && s->settle.txn != NULL)
        txn = *s->settle.txn;
    else
        return false;
    *ret_txn = (struct command){.kind = COMMAND_TXN, .who = command->who, .txn = txn};
    return true;
}
