/* One member in the model checker: an engine, and a minimal host that honours the contract of
 * engine.h. internal.h explains how states are represented.
 *
 * Effects are executed in order. A SEND waits until every record persisted before it is durable,
 * and a SEND_EARLY leaves at once. A crash keeps a prefix of the log that includes all durable
 * records, and loses held messages. As in production, the host does catch-up: it serves entries
 * from the part of the log that it applied, and otherwise its snapshot.
 *
 * Invariant: a step is a pure function of the member's image and the action. */
#include "explore/internal.h"

#include <stdarg.h>
#include <stdlib.h>

#define HEARTBEAT_NS UINT64_C(100000000)
#define ELECTION_NS UINT64_C(1000000000)
#define INCARNATION_NS (UINT64_C(1) << 44) /* each incarnation gets its own range of time */
#define REFERENCES (1u << 30) /* values are never freed: counts are reset before each step */
#define WAKES_MAX 3
#define AGAIN_MAX 64

static struct explore *catcher; /* the explorer whose step may panic */

static noreturn void host_panic(const char *file, int line, const char *what)
{
    struct explore *x = catcher;
    if (x == NULL || !x->may_panic) {
        fprintf(stderr, "%s:%d: %s\n", file, line, what);
        abort();
    }
    x->may_panic = false;
    const char *name = strrchr(file, '/');
    explore_violate(x, "member %u panicked at %s:%d: %s", x->index + 1,
                    name == NULL ? file : name + 1, line, what);
    longjmp(x->panic, 1);
}

void explore_violate(struct explore *x, const char *format, ...)
{
    if (x->violation[0] != '\0')
        return; /* the first one counts */
    va_list list;
    va_start(list, format);
    vsnprintf(x->violation, sizeof x->violation, format, list);
    va_end(list);
}

void explore_narrate(struct explore *x, const char *format, ...)
{
    if (x->narration == NULL)
        return;
    va_list list;
    va_start(list, format);
    fprintf(x->narration, "        %u ", x->index + 1);
    vfprintf(x->narration, format, list);
    fprintf(x->narration, "\n");
    va_end(list);
}

/* --- Effects ---------------------------------------------------------------------------------- */

static void host_item(struct explore *x, enum explore_item_kind kind, uint32_t argument)
{
    if (x->items_count == EXPLORE_ITEMS_MAX - 1)
        kind = ITEM_CUT;
    if (x->items_count < EXPLORE_ITEMS_MAX)
        x->items[x->items_count++] = item_of(kind, argument);
}

static uint8_t host_value(const struct explore *x, const struct blob *entry)
{
    if (entry == NULL)
        return 0;
    ensure(entry->size == 1 && entry->data[0] < VALUES);
    ensure(x->values[entry->data[0]] == entry);
    return entry->data[0];
}

/* Interns a message from the current member. */
static uint32_t host_message(struct explore *x, enum explore_message_kind kind, uint32_t to,
                             uint64_t slot, struct bytes header, uint8_t value)
{
    char buffer[256];
    struct text words = text_of(buffer, sizeof buffer);
    struct explore_message message;
    memset(&message, 0, sizeof message);
    ensure(header.size <= EXPLORE_HEADER_MAX);
    message.kind = (uint8_t)kind;
    message.from = (uint8_t)x->index;
    message.to = (uint8_t)to;
    message.start = x->image->voter_status.start;
    message.era = kind == CARRIES_SNAPSHOT ? x->image->snapshot_era : x->image->era;
    message.era_slot = kind == CARRIES_SNAPSHOT ? x->image->snapshot_era_slot : 0;
    message.value = value;
    message.slot = (uint8_t)slot;
    message.header_size = (uint8_t)header.size;
    if (header.size > 0)
        memcpy(message.header, header.data, header.size);
    if (kind == CARRIES_ENGINE)
        header_describe(x->options.engine->messages, header, &words);
    else
        text_bytes(&words, header);
    message.heartbeat =
        kind == CARRIES_ERA ||
        (kind == CARRIES_ENGINE && header_is_heartbeat(x->options.engine->messages, header));
    uint64_t hash = hash_u64((uint64_t)kind << 32 | x->index << 24 | to << 16 |
                             (uint64_t)message.start << 8 | value);
    hash = hash_fold(hash_bytes(hash, bytes_of(words.data, words.size)), slot);
    hash = hash_fold(hash, (uint64_t)message.era << 8 | message.era_slot);
    message.fingerprint = hash_u64(hash);
    return explore_name_message(x, &message);
}

static void narrate_message(struct explore *x, const char *verb, uint32_t name)
{
    if (x->narration == NULL)
        return;
    char buffer[256];
    struct text words = text_of(buffer, sizeof buffer);
    const struct explore_message *message = explore_message_at(x, name);
    explore_describe_message(x, message, &words);
    explore_narrate(x, "%s to %u: %s", verb, message->to + 1, buffer);
}

static void host_send(struct explore *x, uint32_t name)
{
    narrate_message(x, "sends", name);
    host_item(x, ITEM_SEND, name);
}

static uint64_t image_last(const struct explore_image *image)
{
    return image->lsn_first + image->records_count - 1;
}

/* The engine numbers its records itself, and its lsn must match the host's. */
static void host_append(struct explore *x, const struct explore_record *record, struct lsn lsn)
{
    struct explore_image *image = x->image;
    x->persisted++;
    if (image->records_count == EXPLORE_RECORDS_MAX) {
        host_item(x, ITEM_CUT, 0);
        return;
    }
    image->records[image->records_count++] = explore_name_record(x, record);
    ensure(lsn.value == image_last(image));
}

uint64_t explore_host_note(struct explore *x, uint8_t type, uint8_t slot)
{
    struct explore_record own;
    memset(&own, 0, sizeof own);
    own.type = type;
    own.era = x->image->era;
    own.slot = slot;
    host_append(x, &own, (struct lsn){image_last(x->image) + 1});
    return image_last(x->image);
}

static void host_persist(struct explore *x, const struct effect *effect)
{
    struct explore_record record;
    memset(&record, 0, sizeof record);
    ensure(effect->header.size <= EXPLORE_HEADER_MAX);
    record.type = effect->type;
    record.era = x->image->era;
    record.slot = (uint8_t)effect->slot;
    record.value = host_value(x, effect->entry);
    record.header_size = (uint8_t)effect->header.size;
    memcpy(record.header, effect->header.data, effect->header.size);
    host_append(x, &record, effect->lsn);
    static const char *const types[] = {"?", "ENTRY", "HARD", "ACCEPT"};
    char buffer[24];
    explore_narrate(x, "writes record %llu: %s slot %u%s%s", (unsigned long long)effect->lsn.value,
                    types[record.type < 4 ? record.type : 0], record.slot,
                    record.type == RECORD_ENTRY ? ", " : "",
                    record.type == RECORD_ENTRY ? explore_value(record.value, buffer) : "");
}

static void host_gate(struct explore *x, const struct effect *effect)
{
    struct explore_image *image = x->image;
    int to = configuration_index(&x->eras[0], effect->to);
    ensure(to >= 0);
    uint32_t name = host_message(x, CARRIES_ENGINE, (uint32_t)to, 0, effect->header,
                                 host_value(x, effect->entry));
    uint64_t lsn = image_last(image);
    if (effect->kind == EFFECT_SEND_EARLY || (image->held_count == 0 && lsn <= image->durable)) {
        host_send(x, name);
        return;
    }
    if (image->held_count == EXPLORE_HELD_MAX) {
        host_item(x, ITEM_CUT, 0);
        return;
    }
    narrate_message(x, "holds", name);
    image->held[image->held_count] = name;
    image->held_lsn[image->held_count++] = lsn;
}

static void host_open_gate(struct explore *x)
{
    struct explore_image *image = x->image;
    uint16_t gone = 0;
    while (gone < image->held_count && image->held_lsn[gone] <= image->durable)
        host_send(x, image->held[gone++]);
    image->held_count = (uint16_t)(image->held_count - gone);
    for (uint16_t i = 0; i < EXPLORE_HELD_MAX; i++) {
        bool left = i < image->held_count;
        image->held[i] = left ? image->held[i + gone] : 0;
        image->held_lsn[i] = left ? image->held_lsn[i + gone] : 0;
    }
}

static void host_deliver(struct explore *x, const struct effect *effect)
{
    struct explore_image *image = x->image;
    char buffer[24];
    uint8_t value = host_value(x, effect->entry);
    explore_narrate(x, "delivers slot %llu: %s", (unsigned long long)effect->slot,
                    explore_value(value, buffer));
    if (effect->slot != (uint64_t)image->applied + 1)
        explore_violate(x, "member %u delivered slot %llu after slot %u", x->index + 1,
                        (unsigned long long)effect->slot, image->applied);
    if (effect->slot > EXPLORE_SLOTS_MAX) {
        host_item(x, ITEM_CUT, 0);
        return;
    }
    image->applied = (uint8_t)effect->slot;
    memset(image->mark, 0, sizeof image->mark);
    image->mark_size = (uint8_t)effect->header.size;
    memcpy(image->mark, effect->header.data, effect->header.size);
    host_item(x, ITEM_DELIVER, (uint32_t)effect->slot << 8 | value);
    x->over = value == VALUE_END + image->era;
}

static void host_role(struct explore *x, const struct effect *effect)
{
    static const char *const roles[] = {"follower", "candidate", "leader"};
    explore_narrate(x, "is %s in ballot %llu.%u; the leader that it knows: %u (0: none)",
                    roles[effect->role], (unsigned long long)effect->ballot.round,
                    effect->ballot.node, effect->to);
    if (effect->role != ROLE_LEADER)
        return;
    /* Where a ballot names its owner, several members may lead in the same round. */
    uint32_t owner = x->options.engine->electors_meet ? 0 : effect->ballot.node;
    if (effect->ballot.round >= 1u << 16)
        host_item(x, ITEM_CUT, 0);
    else
        host_item(x, ITEM_LEADER,
                  (uint32_t)x->image->era << 24 | (uint32_t)effect->ballot.round << 8 | owner);
}

void explore_host_ask(struct explore *x, enum explore_message_kind kind, uint32_t to, uint64_t slot)
{
    host_send(x, host_message(x, kind, to, slot, (struct bytes){0}, 0));
}

static void host_fetch(struct explore *x, uint64_t slot)
{
    struct engine_status status;
    x->options.engine->status(x->image->engine, &status);
    int to = configuration_index(&x->eras[0], engine_source(&status, NODE_NONE));
    ensure(to >= 0);
    explore_host_ask(x, CARRIES_FETCH, (uint32_t)to, slot);
}

static void host_execute(struct explore *x, const struct effect *effect)
{
    switch (effect->kind) {
    case EFFECT_PERSIST:
        host_persist(x, effect);
        break;
    case EFFECT_SEND:
    case EFFECT_SEND_EARLY:
        host_gate(x, effect);
        break;
    case EFFECT_DELIVER:
        host_deliver(x, effect);
        break;
    case EFFECT_READ_OK:
        explore_narrate(x, "may serve read %llu at slot %llu", (unsigned long long)effect->token,
                        (unsigned long long)effect->slot);
        host_item(x, ITEM_READ_OK, (uint32_t)effect->token << 8 | (uint32_t)effect->slot);
        break;
    case EFFECT_READ_FAIL:
        explore_narrate(x, "gives up read %llu", (unsigned long long)effect->token);
        host_item(x, ITEM_READ_FAIL, (uint32_t)effect->token);
        break;
    case EFFECT_REJECT:
        explore_violate(x, "member %u rejected a proposal that it had room for", x->index + 1);
        break;
    case EFFECT_FETCH:
        if (!x->image->voter_status.lost) /* otherwise cluster.c serves what it needs */
            host_fetch(x, effect->slot);
        break;
    case EFFECT_CONFLICT:
        explore_violate(x, "member %u has something else at slot %llu, which is settled",
                        x->index + 1, (unsigned long long)effect->slot);
        break;
    case EFFECT_ROLE:
        host_role(x, effect);
        break;
    }
}

/* --- Steps of the engine ---------------------------------------------------------------------- */

/* After the end of an era, only records and messages still take effect. */
static bool host_outlives(const struct effect *effect)
{
    return effect->kind == EFFECT_PERSIST || effect->kind == EFFECT_SEND ||
           effect->kind == EFFECT_SEND_EARLY;
}

void explore_host_input_once(struct explore *x, struct input input)
{
    for (uint32_t i = 1; i < VALUES; i++)
        x->values[i]->references = REFERENCES;
    input.now = x->image->now;
    effects_clear(x->fx);
    effects_init(x->fx, (struct lsn){image_last(x->image)});
    engine_step(x->options.engine, x->image->engine, &input, x->fx);
    x->options.engine->check(x->image->engine);
    x->engine_steps++;
    for (uint32_t i = 0; i < x->fx->count; i++)
        if (!x->over || host_outlives(&x->fx->items[i]))
            host_execute(x, &x->fx->items[i]);
    if (x->over)
        explore_era_end(x);
}

void explore_host_input(struct explore *x, struct input input)
{
    explore_host_input_once(x, input);
    for (uint32_t i = 0; i < AGAIN_MAX; i++) {
        if (x->options.engine->wake(x->image->engine) != x->image->now)
            return;
        explore_host_input_once(x, (struct input){.kind = INPUT_TIME});
    }
    explore_violate(x, "member %u is busy without time passing", x->index + 1);
}

static bool host_only_heartbeats(const struct explore *x)
{
    for (uint32_t i = 0; i < x->items_count; i++)
        if (x->items[i] >> 28 != ITEM_SEND ||
            !explore_message_at(x, x->items[i] & 0xfffffff)->heartbeat)
            return false;
    return true;
}

/* Advances the clock until the member does more than send heartbeats, for at most WAKES_MAX
 * deadlines. Only the last round of heartbeats is sent; the others count as lost. */
static void host_timeout(struct explore *x)
{
    for (uint32_t i = 0; i < WAKES_MAX && x->persisted == 0 && host_only_heartbeats(x); i++) {
        uint64_t wake = x->options.engine->wake(x->image->engine);
        if (wake == TIME_NEVER)
            return;
        if (wake > x->image->now)
            x->image->now = wake;
        x->items_count = 0;
        explore_host_input(x, (struct input){.kind = INPUT_TIME});
    }
}

/* Trims the log before the rewritten hard state, as far as the snapshot covers it. */
static void host_trim_log(struct explore *x)
{
    struct explore_image *image = x->image;
    uint16_t gone = 0;
    if (image->trim_lsn == 0 || image->trim_lsn > image->durable)
        return;
    while (image->lsn_first + gone < image->trim_lsn) {
        const struct explore_record *record = explore_array_at(&x->records, image->records[gone]);
        if (record->slot > image->snapshot)
            break;
        gone++;
    }
    image->trim_lsn = 0;
    if (gone == 0)
        return;
    image->lsn_first += gone;
    explore_narrate(x, "drops the records before %llu", (unsigned long long)image->lsn_first);
    image->records_count = (uint16_t)(image->records_count - gone);
    for (uint16_t i = 0; i < EXPLORE_RECORDS_MAX; i++)
        image->records[i] = i < image->records_count ? image->records[i + gone] : 0;
}

static void host_sync(struct explore *x)
{
    struct explore_image *image = x->image;
    image->durable++;
    explore_narrate(x, "has record %llu on disk", (unsigned long long)image->durable);
    explore_voter_status_durable(&image->voter_status, image->durable);
    host_open_gate(x);
    explore_host_input(x, (struct input){.kind = INPUT_DURABLE, .lsn = {image->durable}});
    host_trim_log(x);
}

void explore_host_engine(struct explore *x)
{
    struct explore_image *image = x->image;
    const struct configuration *configuration = &x->eras[image->era];
    uint32_t first = (uint32_t)__builtin_ctzll(configuration_voters(configuration));
    struct engine_config config = {
        .self = configuration->members[x->index].node,
        .begin_slot = image->era_slot,
        .begin_round = image->era,
        .first = x->booting ? NODE_NONE : configuration->members[first].node,
        .alive_ns = image->era > 0 ? image->boots * INCARNATION_NS : 0,
        .configuration = configuration,
        .heartbeat_ns = HEARTBEAT_NS,
        .election_ns = ELECTION_NS,
        .window_slots = x->options.window_slots,
        .window_bytes = 4096,
        .tail_slots = x->options.tail_slots,
        .tail_bytes = 4096,
        .seed = (uint64_t)image->era << 16 | (uint64_t)image->boots << 8 | x->index,
    };
    memset(image->engine, 0, x->image_size - sizeof *image);
    x->options.engine->init(image->engine, &config);
}

void explore_host_begin(struct explore *x)
{
    member_set voters = configuration_voters(&x->eras[x->image->era]);
    if (x->image->voter_status.lost || (voters >> x->index & 1) == 0)
        explore_host_input_once(x, (struct input){.kind = INPUT_FORGET});
    explore_host_input(x, (struct input){.kind = INPUT_START});
}

void explore_host_start(struct explore *x)
{
    struct explore_image *image = x->image;
    x->booting = true;
    image->now = image->boots * INCARNATION_NS;
    image->era = image->snapshot_era;
    image->era_slot = image->snapshot_era_slot;
    explore_host_engine(x);
    image->applied = image->snapshot;
    image->log_from = (uint8_t)(image->snapshot + 1);
    image->mark_size = image->snapshot_mark_size;
    memcpy(image->mark, image->snapshot_mark, sizeof image->mark);
    if (image->snapshot > 0)
        explore_host_input_once(
            x, (struct input){.kind = INPUT_SNAPSHOT,
                              .slot = image->snapshot,
                              .header = bytes_of(image->snapshot_mark, image->snapshot_mark_size)});
    for (uint16_t i = 0; i < image->records_count; i++) {
        const struct explore_record *record = explore_array_at(&x->records, image->records[i]);
        if (!explore_era_replay(x, record))
            continue;
        explore_host_input_once(
            x, (struct input){.kind = INPUT_RECORD,
                              .type = record->type,
                              .lsn = {image->lsn_first + i},
                              .slot = record->slot,
                              .header = bytes_of(record->header, record->header_size),
                              .entry = x->values[record->value]});
    }
    x->booting = false;
    explore_host_begin(x);
}

static void host_crash(struct explore *x, uint32_t kept)
{
    struct explore_image *image = x->image;
    uint64_t last = image->durable + kept;
    ensure(last <= image_last(image));
    image->records_count = (uint16_t)(last + 1 - image->lsn_first);
    for (uint16_t i = image->records_count; i < EXPLORE_RECORDS_MAX; i++)
        image->records[i] = 0;
    image->durable = last;
    image->held_count = 0;
    memset(image->held, 0, sizeof image->held);
    memset(image->held_lsn, 0, sizeof image->held_lsn);
    image->trim_lsn = 0;
    image->boots++;
    explore_voter_status_restart(&image->voter_status, last);
    explore_host_start(x);
}

/* --- Snapshots and catch-up ------------------------------------------------------------------- */

static void host_snapshot(struct explore *x, uint8_t slot, struct bytes mark)
{
    struct explore_image *image = x->image;
    image->snapshot = slot;
    image->snapshot_era = image->era;
    image->snapshot_era_slot = image->era_slot;
    image->snapshot_mark_size = (uint8_t)mark.size;
    uint8_t copy[MARK_MAX] = {0};
    memcpy(copy, mark.data, mark.size);
    memcpy(image->snapshot_mark, copy, sizeof copy);
    if (slot > image->applied) {
        explore_narrate(x, "installs a snapshot of slot %u", slot);
        image->applied = slot;
        image->log_from = (uint8_t)(slot + 1);
        image->mark_size = image->snapshot_mark_size;
        memcpy(image->mark, copy, sizeof copy);
        host_item(x, ITEM_INSTALL, slot);
    }
    explore_host_input(x, (struct input){.kind = INPUT_SNAPSHOT,
                                         .slot = slot,
                                         .header = bytes_of(image->snapshot_mark, mark.size)});
    /* The host records its own state too. Once that is durable, everything before it may be
     * trimmed. */
    image->trim_lsn = explore_host_note(x, RECORD_HOST, 0);
    host_trim_log(x);
}

/* The slot's last ENTRY record; NULL if that is not durable yet. An earlier record may hold a value
 * that was not chosen. */
static const struct explore_record *host_find_entry(const struct explore *x, uint8_t slot)
{
    const struct explore_image *image = x->image;
    for (uint16_t i = image->records_count; i > 0; i--) {
        const struct explore_record *record = explore_array_at(&x->records, image->records[i - 1]);
        if (record->type == RECORD_ENTRY && record->slot == slot)
            return image->lsn_first + i - 1 <= image->durable ? record : NULL;
    }
    return NULL;
}

void explore_host_serve(struct explore *x, uint32_t to, uint8_t slot)
{
    const struct explore_image *image = x->image;
    if (slot > image->applied)
        return;
    const struct explore_record *record = slot >= image->log_from ? host_find_entry(x, slot) : NULL;
    if (record != NULL)
        host_send(x, host_message(x, CARRIES_CHOSEN, to, slot,
                                  bytes_of(record->header, record->header_size), record->value));
    else if (image->snapshot >= slot)
        host_send(x, host_message(x, CARRIES_SNAPSHOT, to, image->snapshot,
                                  bytes_of(image->snapshot_mark, image->snapshot_mark_size), 0));
}

static void host_receive(struct explore *x, uint32_t name)
{
    struct explore_message message = *explore_message_at(x, name); /* the table may move */
    struct input input = {
        .from = x->eras[0].members[message.from].node,
        .slot = message.slot,
        .header = bytes_of(message.header, message.header_size),
        .entry = x->values[message.value],
    };
    if (message.start != x->image->voter_status.met[message.from])
        return; /* it is from another incarnation than the one accepted here */
    switch ((enum explore_message_kind)message.kind) {
    case CARRIES_ENGINE:
        input.kind = INPUT_MESSAGE;
        if (message.era == x->image->era)
            explore_host_input(x, input);
        else
            explore_era_compare(x, &message);
        break;
    case CARRIES_ERA:
        explore_era_compare(x, &message);
        break;
    case CARRIES_FETCH:
        explore_host_serve(x, message.from, message.slot);
        break;
    case CARRIES_CHOSEN:
        input.kind = INPUT_CHOSEN;
        if (message.slot == x->image->applied + 1)
            explore_host_input(x, input);
        explore_era_compare(x, &message);
        break;
    case CARRIES_SNAPSHOT:
        if (message.slot <= x->image->applied)
            break;
        if (message.era != x->image->era)
            explore_era_jump(x, message.era, message.era_slot);
        host_snapshot(x, message.slot, input.header);
        break;
    }
}

/* --- Steps of the host ------------------------------------------------------------------------ */

static void host_drop_heartbeats(struct explore *x)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < x->items_count; i++)
        if (x->items[i] >> 28 != ITEM_SEND ||
            !explore_message_at(x, x->items[i] & 0xfffffff)->heartbeat)
            x->items[count++] = x->items[i];
    x->items_count = count;
}

static void host_propose(struct explore *x, uint32_t value)
{
    explore_host_input(
        x, (struct input){.kind = INPUT_PROPOSE, .token = value, .entry = x->values[value]});
}

static void host_act(struct explore *x, enum explore_action kind, uint32_t argument)
{
    struct explore_image *image = x->image;
    switch (kind) {
    case ACTION_DELIVER:
    case ACTION_DUPLICATE:
        host_receive(x, argument);
        break;
    case ACTION_TIMEOUT:
        host_timeout(x);
        break;
    case ACTION_TIMEOUT_UNHEARD:
        host_timeout(x);
        host_drop_heartbeats(x);
        break;
    case ACTION_SYNC:
        host_sync(x);
        break;
    case ACTION_CRASH:
        host_crash(x, argument);
        break;
    case ACTION_PROPOSE:
        host_propose(x, argument);
        break;
    case ACTION_END:
        host_propose(x, VALUE_END + image->era);
        break;
    case ACTION_READ:
        explore_host_input(x, (struct input){.kind = INPUT_READ, .token = argument});
        break;
    case ACTION_SNAPSHOT:
        host_snapshot(x, image->applied, bytes_of(image->mark, image->mark_size));
        break;
    case ACTION_TRANSFER:
        explore_host_input(
            x, (struct input){.kind = INPUT_TRANSFER, .node = x->eras[0].members[argument].node});
        break;
    case ACTION_BREAK:
        explore_host_input(
            x, (struct input){.kind = INPUT_PEER, .from = x->eras[0].members[argument].node});
        break;
    case ACTION_PAUSE:
        image->now += 2 * ELECTION_NS + 1;
        break;
    case ACTION_LOSE:
        explore_lose(x);
        break;
    case ACTION_MEET:
        explore_meet(x, argument);
        break;
    case ACTION_TELL:
        explore_be_told(x, argument);
        break;
    case STEP_SERVE:
        explore_host_serve(x, argument & 7, (uint8_t)(argument >> 3));
        break;
    case STEP_RECOVER:
        explore_recover(x, argument);
        break;
    case STEP_CONNECT:
        explore_host_input(x, (struct input){.kind = INPUT_PEER,
                                             .from = x->eras[0].members[argument].node,
                                             .up = true});
        break;
    case ACTION_DROP:
        break;
    }
}

static uint64_t fold_record(const struct explore *x, uint64_t hash, uint32_t name)
{
    return hash_fold(hash, *(const uint64_t *)explore_array_at(&x->record_names.hashes, name));
}

/* Hashes everything that affects the member's behaviour, except clocks and absolute lsns. */
static uint64_t host_fingerprint(const struct explore *x)
{
    const struct explore_image *image = x->image;
    uint64_t hash = x->options.engine->fingerprint(image->engine);
    hash = hash_fold(hash, x->index);
    for (uint16_t i = 0; i < image->records_count; i++)
        hash = fold_record(x, hash, image->records[i]);
    hash = hash_fold(hash, image_last(image) - image->durable);
    for (uint16_t i = 0; i < image->held_count; i++) {
        hash = hash_fold(hash, explore_message_at(x, image->held[i])->fingerprint);
        hash = hash_fold(hash, image->held_lsn[i] - image->durable);
    }
    hash =
        hash_fold(hash, (uint64_t)image->applied | (uint64_t)image->snapshot << 8 |
                            (uint64_t)image->log_from << 16 | (uint64_t)image->era << 24 |
                            (uint64_t)image->era_slot << 32 | (uint64_t)image->snapshot_era << 40 |
                            (uint64_t)image->snapshot_era_slot << 48);
    hash = hash_fold(hash, image->trim_lsn != 0 ? image->trim_lsn - image->durable : 0);
    hash = explore_voter_status_fold(image, hash);
    hash = hash_bytes(hash, bytes_of(image->mark, image->mark_size));
    return hash_bytes(hash, bytes_of(image->snapshot_mark, image->snapshot_mark_size));
}

/* Runs the step and interns the resulting state. False on a violation. */
static bool host_make_step(struct explore *x, enum explore_action kind, uint32_t argument,
                           uint32_t *ret_component)
{
    catcher = x;
    if (setjmp(x->panic) != 0)
        return false;
    x->may_panic = true;
    host_act(x, kind, argument);
    *ret_component = explore_name_component(x, host_fingerprint(x));
    x->may_panic = false;
    return x->violation[0] == '\0';
}

const struct explore_outcome *explore_host_step(struct explore *x, uint32_t component,
                                                enum explore_action kind, uint32_t argument)
{
    uint64_t key = (uint64_t)component << 32 | (uint64_t)kind << 27 | argument;
    key++; /* never 0 */
    if (x->narration == NULL) {
        const struct explore_outcome *known = explore_step_find(x, key);
        if (known != NULL)
            return known;
    }
    x->items_count = 0;
    x->persisted = 0;
    explore_load_component(x, component);
    uint32_t after;
    if (!host_make_step(x, kind, argument, &after))
        return NULL;
    return explore_step_keep(x, key, after);
}

uint32_t explore_host_boot(struct explore *x, uint32_t index)
{
    x->index = index;
    x->items_count = 0;
    x->persisted = 0;
    memset(x->image, 0, x->image_size);
    x->image->lsn_first = 1;
    x->image->boots = 1;
    explore_host_start(x);
    x->bases[index] = explore_memory(NULL, x->image_size);
    memcpy(x->bases[index], x->image, x->image_size);
    return explore_name_component(x, host_fingerprint(x));
}

static void *no_memory(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    (void)mem;
    (void)at;
    (void)size_old;
    (void)size_new;
    return NULL;
}

static struct mem values_mem = {.resize = no_memory};

void explore_host_init(struct explore *x)
{
    panic_set_hook(host_panic);
    explore_eras_init(x);
    for (uint32_t i = 1; i < VALUES; i++) {
        struct blob *value = explore_memory(NULL, sizeof *value + 1);
        *value = (struct blob){.mem = &values_mem, .references = REFERENCES, .size = 1};
        value->data[0] = (uint8_t)i;
        x->values[i] = value;
    }
    struct engine_config config = {
        .self = 1,
        .configuration = &x->eras[0],
        .window_slots = x->options.window_slots,
        .tail_slots = x->options.tail_slots,
    };
    size_t engine_size = (x->options.engine->size(&config) + 7) / 8 * 8;
    x->image_size = sizeof *x->image + engine_size;
    ensure(x->image_size / 8 <= UINT16_MAX);
    x->image = explore_memory(NULL, x->image_size);
    x->delta_spare_offsets = explore_memory(NULL, x->image_size / 8 * sizeof(uint16_t));
    x->delta_spare_words = explore_memory(NULL, x->image_size / 8 * sizeof(uint64_t));
    x->fx = explore_memory(NULL, sizeof *x->fx);
    effects_init(x->fx, (struct lsn){0});
}

void explore_host_free(struct explore *x)
{
    effects_clear(x->fx);
    for (uint32_t i = 1; i < VALUES; i++)
        free(x->values[i]);
    for (uint32_t i = 0; i < x->options.members; i++)
        free(x->bases[i]);
    free(x->image);
    free(x->delta_spare_offsets);
    free(x->delta_spare_words);
    free(x->fx);
    catcher = NULL;
}
