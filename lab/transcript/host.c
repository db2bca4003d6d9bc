/* The cluster that a transcript drives (host.h). engine_host.c executes the engines' effects; this
 * file prints them, and checks them for safety violations. */
#include "transcript/host.h"

#include <stdarg.h>
#include <stdlib.h>

void host_say(struct host *h, const char *format, ...)
{
    if (h->quiet || ftell(h->stage->out) > HOST_SAID_MAX)
        return;
    va_list arguments;
    va_start(arguments, format);
    vfprintf(h->stage->out, format, arguments);
    va_end(arguments);
    fputc('\n', h->stage->out);
}

void host_tell(struct host *h, enum story_kind kind, uint16_t node, const char *format, ...)
{
    char words[HOST_WORDS_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(words, sizeof words, format, arguments);
    va_end(arguments);
    if (node == 0)
        host_say(h, "%s", words);
    else
        host_say(h, "%u %s", node, words);
    host_draw(h, kind, node, 0, "%s", words);
}

void host_violation(struct host *h, enum host_property property, const char *format, ...)
{
    static const char *const names[] = {"agreement", "order", "linearizability", "progress"};
    struct stage *stage = h->stage;
    const char *announced = stage->step->violates;
    const char **first = announced != NULL && strcmp(announced, names[property]) == 0
                             ? &stage->violated
                             : &stage->surprise;
    h->unsafe |= property != HOST_PROGRESS;
    if (*first != NULL)
        return;
    char how[HOST_WORDS_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(how, sizeof how, format, arguments);
    va_end(arguments);
    *first = story_text(stage->story, "VIOLATION of %s: %s", names[property], how);
    fprintf(stage->out, "%s\n", *first);
    host_draw(h, STORY_VIOLATION, 0, 0, "%s", *first);
}

const char *host_applied(const struct host *h, uint16_t node, uint64_t slot)
{
    ensure(slot < HOST_SLOTS_MAX);
    const char *own = h->members[node].values[slot];
    return own[0] != '\0' ? own : h->values[slot]; /* it came in a snapshot */
}

const char *host_value(const struct blob *entry, char into[HOST_VALUE_MAX])
{
    if (entry == NULL)
        return "no-op";
    snprintf(into, HOST_VALUE_MAX, "'%.*s'", (int)entry->size, (const char *)entry->data);
    return into;
}

void host_record_words(const struct engine_ops *ops, const struct host_record *record, char *into,
                       size_t size)
{
    static const char *const types[] = {
        [RECORD_ENTRY] = "entry", [RECORD_HARD] = "hard", [RECORD_ACCEPT] = "accept"};
    char value[HOST_VALUE_MAX];
    struct text text = text_of(into, size);
    text_add(&text, types[record->type]);
    if (record->slot != 0) {
        text_add(&text, " slot=");
        text_u64(&text, record->slot);
    }
    if (ops->records != NULL)
        header_describe(ops->records, bytes_of(record->header, record->header_size), &text);
    if (record->type == RECORD_ENTRY) {
        text_add(&text, " ");
        text_add(&text, host_value(record->entry, value));
    }
}

static void do_persist(struct host *h, const struct engine_host *m)
{
    const struct host_record *record = &m->log[m->log_count - 1];
    char words[HOST_WORDS_MAX];
    host_record_words(m->ops, record, words, sizeof words);
    host_say(h, "%u writes #%llu: %s", m->node, (unsigned long long)record->lsn, words);
    host_draw(h, STORY_DISK, m->node, 0, "stores%s%s",
              record->type == RECORD_HARD ? " its promise:" : "", words + strcspn(words, " "));
}

static void do_deliver(struct host *h, const struct engine_host *m, const struct effect *effect)
{
    uint64_t slot = effect->slot;
    char value[HOST_VALUE_MAX];
    const char *words = host_value(effect->entry, value);
    struct host_member *member = &h->members[m->node];
    if (member->era == 0 && member->era_end != 0 && !h->broken.eras) {
        host_tell(h, STORY_NOTE, m->node, "discards %s in slot %llu: void", words,
                  (unsigned long long)slot);
        return;
    }
    if (member->era_end == 0 && h->eras[1] != NULL && strcmp(words, "'" HOST_ERA_END "'") == 0)
        member->era_end = slot;
    host_say(h, "%u delivers %llu: %s", m->node, (unsigned long long)slot, words);
    host_draw(h, STORY_COMMIT, m->node, 0, "commits %s in slot %llu", words,
              (unsigned long long)slot);
    if (slot != m->applied.slot + 1 || slot >= HOST_SLOTS_MAX) {
        host_violation(h, HOST_ORDER, "%u delivers %llu after %llu", m->node,
                       (unsigned long long)slot, (unsigned long long)m->applied.slot);
        return;
    }
    snprintf(member->values[slot], HOST_VALUE_MAX, "%s", words);
    if (h->chosen[slot] == 0) {
        h->chosen[slot] = m->node;
        snprintf(h->values[slot], HOST_VALUE_MAX, "%s", words);
    } else if (strcmp(h->values[slot], words) != 0) {
        host_violation(h, HOST_AGREEMENT,
                       "in slot %llu, member %u committed %s and member %u commits %s",
                       (unsigned long long)slot, h->chosen[slot], h->values[slot], m->node, words);
    }
    if (slot > h->chosen_max)
        h->chosen_max = slot;
}

static void do_role(struct host *h, uint16_t node, const struct effect *effect)
{
    static const char *const roles[] = {"follows", "runs", "leads"};
    char ballot[48] = "";
    if (h->eras[0]->records != NULL) /* the naive engines have none */
        snprintf(ballot, sizeof ballot, ", ballot %llu.%u",
                 (unsigned long long)effect->ballot.round, effect->ballot.node);
    if (effect->role == ROLE_FOLLOWER && effect->to == NODE_NONE)
        host_tell(h, STORY_NOTE, node, "follows nobody");
    else if (effect->role == ROLE_FOLLOWER)
        host_tell(h, STORY_NOTE, node, "follows %u%s", effect->to, ballot);
    else
        host_tell(h, STORY_NOTE, node, "%s%s", roles[effect->role], ballot);
}

/* The state is a register: it holds the last value up to that slot. */
static const char *state_at(const struct host *h, uint64_t slot)
{
    for (; slot > 0; slot--)
        if (slot < HOST_SLOTS_MAX && h->values[slot][0] == '\'')
            return h->values[slot];
    return "nothing";
}

void host_read(struct host *h, uint16_t node, uint64_t token, uint64_t slot)
{
    ensure(token < HOST_READS_MAX);
    unsigned long long at = slot;
    unsigned long long floor = h->read_floor[token];
    host_say(h, "%u may read %llu at slot %llu", node, (unsigned long long)token, at);
    if (slot <= h->members[node].host.applied.slot)
        host_draw(h, STORY_CLIENT, node, 0, "answers the read: %s", state_at(h, slot));
    else
        host_draw(h, STORY_CLIENT, node, 0, "will answer once it has slot %llu", at);
    if (slot < floor)
        host_violation(
            h, HOST_LINEARIZABILITY,
            "a stale read: member %u answers %s (slot %llu), but %s (slot %llu) was committed "
            "before it was asked",
            node, state_at(h, slot), at, state_at(h, floor), floor);
}

static void do_effect(struct engine_host *m, const struct effect *effect)
{
    struct host *h = m->owner;
    unsigned long long token = effect->token;
    switch (effect->kind) {
    case EFFECT_PERSIST:
        do_persist(h, m);
        break;
    case EFFECT_DELIVER:
        do_deliver(h, m, effect);
        break;
    case EFFECT_READ_OK:
        h->members[m->node].lease_until = effect->until == TIME_NEVER ? 0 : effect->until;
        host_read(h, m->node, token, effect->slot);
        break;
    case EFFECT_READ_FAIL:
        host_tell(h, STORY_NOTE, m->node, "cannot confirm read %llu", token);
        break;
    case EFFECT_REJECT:
        host_say(h, "%u rejects the proposal, leader %u", m->node, effect->to);
        host_draw(h, STORY_CLIENT, m->node, 0, "refuses the write");
        break;
    case EFFECT_FETCH:
        host_tell(h, STORY_NOTE, m->node, "fetches from slot %llu",
                  (unsigned long long)effect->slot);
        break;
    case EFFECT_CONFLICT:
        host_tell(h, STORY_NOTE, m->node, "has another entry at slot %llu",
                  (unsigned long long)effect->slot);
        break;
    case EFFECT_ROLE:
        do_role(h, m->node, effect);
        break;
    case EFFECT_SEND:
    case EFFECT_SEND_EARLY:
        break;
    }
}

/* --- Members --------------------------------------------------------------------------------- */

struct host *host_new(const struct engine_ops *ops, uint16_t count, struct stage *stage)
{
    static const struct host_user user = {host_send, host_hold, do_effect};
    struct host *h = calloc(1, sizeof *h);
    ensure(h != NULL);
    h->mem = story_heap();
    h->eras[0] = ops;
    h->count = count;
    h->now = 1000 * MS;
    h->stage = stage;
    h->configuration.count = count;
    for (uint32_t i = 0; i < count; i++)
        h->configuration.members[i] = (struct member){.id = i + 1, .node = (uint16_t)(i + 1)};
    h->configuration.quorums = quorum_majority(count);
    h->config = (struct engine_config){
        .configuration = &h->configuration,
        .heartbeat_ns = 100 * MS,
        .election_ns = 1000 * MS,
        .window_slots = 8,
        .window_bytes = 1 << 20,
        .tail_slots = 8,
        .tail_bytes = 1 << 20,
        .lease_drift = 10000,
        .seed = 1,
    };
    for (uint16_t node = 1; node <= count; node++)
        engine_host_init(&h->members[node].host, ops, node, &user, h);
    return h;
}

void host_free(struct host *h)
{
    for (uint32_t node = 1; node <= h->count; node++)
        engine_host_free(&h->members[node].host);
    while (h->network != NULL)
        host_drop(h, &h->network);
    if (h->mem.used != 0)
        abort(); /* an entry was leaked */
    free(h);
}

bool host_up(const struct host *h, uint16_t node)
{
    return h->members[node].host.engine != NULL;
}

uint64_t host_clock(const struct host *h, uint16_t node)
{
    const struct host_member *m = &h->members[node];
    return m->stopped != 0 ? m->stopped : h->now + m->ahead;
}

uint64_t host_wake(const struct host *h, uint16_t node)
{
    const struct host_member *m = &h->members[node];
    uint64_t wake = host_up(h, node) ? m->host.ops->wake(m->host.engine) : TIME_NEVER;
    if (wake == TIME_NEVER || (m->stopped != 0 && wake > m->stopped))
        return TIME_NEVER;
    return wake > m->ahead ? wake - m->ahead : 0;
}

void host_fire(struct host *h, uint16_t node)
{
    for (uint32_t i = 0; i < 64 && host_wake(h, node) <= h->now; i++)
        host_step(h, node, (struct input){.kind = INPUT_TIME});
}

struct engine_status host_status(const struct host *h, uint16_t node)
{
    const struct engine_host *m = &h->members[node].host;
    struct engine_status status;
    m->ops->status(m->engine, &status);
    return status;
}

/* As in src/replica/loop/engine.c: discards the old engine, and starts a new one after the era's
 * last slot. */
static void enter_era(struct host *h, uint16_t node)
{
    struct host_member *m = &h->members[node];
    engine_host_crash(&m->host, 0);
    m->host.snapshots_count = 0;
    m->host.ops = h->eras[++m->era];
    host_tell(h, STORY_NOTE, node, "begins era 2, with %s", m->host.ops->name);
    host_start(h, node);
}

void host_sync(struct host *h, uint16_t node, uint64_t lsn)
{
    struct engine_host *m = &h->members[node].host;
    if (lsn > m->written)
        lsn = m->written;
    if (lsn > m->durable)
        engine_host_durable(m, lsn, host_clock(h, node));
}

void host_settle(struct host *h, uint16_t node)
{
    struct host_member *m = &h->members[node];
    while (!m->manual && m->host.durable < m->host.written)
        host_sync(h, node, m->host.written);
    m->next_slot = host_status(h, node).next_slot;
    if (m->era == 0 && m->era_end != 0)
        enter_era(h, node);
}

void host_step(struct host *h, uint16_t node, struct input input)
{
    engine_host_step(&h->members[node].host, input, host_clock(h, node));
    host_settle(h, node);
}

void host_start(struct host *h, uint16_t node)
{
    struct host_member *m = &h->members[node];
    struct engine_config config = h->config;
    config.self = node;
    config.seed = h->config.seed * 1000 + node;
    if (m->era > 0) {
        config.begin_slot = m->era_end;
        config.begin_round = h->era_round;
        config.first = h->era_first;
    }
    m->lease_until = 0;
    engine_host_boot(&m->host, &config, host_clock(h, node));
    if (m->lost)
        engine_host_step(&m->host, (struct input){.kind = INPUT_FORGET}, host_clock(h, node));
    host_step(h, node, (struct input){.kind = INPUT_START});
}

void host_wipe(struct host *h, uint16_t node)
{
    struct host_member *m = &h->members[node];
    engine_host_crash(&m->host, 0);
    m->host.snapshots_count = 0;
    m->lost = true;
    host_tell(h, STORY_FAULT, node, "has lost its disk");
}

void host_crash(struct host *h, uint16_t node, uint64_t keep)
{
    struct engine_host *m = &h->members[node].host;
    if (h->members[node].lies)
        keep = h->members[node].truly_durable;
    host_draw(h, STORY_FAULT, node, 0, "goes down");
    engine_host_crash(m, keep < m->written ? keep : m->written);
    host_say(h, "%u is down, its log ends at #%llu", node, (unsigned long long)m->durable);
}
