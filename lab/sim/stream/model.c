/*
 * The reference model of streams (model.h). Each command updates the arrays and folds its answer
 * into a hash: first each id, outcome or delivery, then the count.
 */
#include "sim/stream/model.h"

#include <stdio.h>

#define JOB_HEAD "$3\r\njob\r\n$4\r\n"
#define JOB_FORMAT JOB_HEAD "%04" PRIu64 "\r\n"
#define TIMED_OUT 'v' /* the first letter of that error; clients report only a to j */

struct bytes model_name(uint64_t index)
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyz";
    ensure(index < sizeof letters - 1);
    return bytes_of(letters + index, 1);
}

static uint32_t index_of(struct bytes name)
{
    return name.size == 0 ? 0 : (uint32_t)(name.data[0] - 'a');
}

struct stream_fields job_fields(struct arena *arena, uint64_t job)
{
    char storage[64];
    snprintf(storage, sizeof storage, JOB_FORMAT, job);
    return (struct stream_fields){1, arena_copy(arena, bytes_text(storage))};
}

uint64_t job_of(const struct stream_fields *fields)
{
    uint64_t job = 0;
    for (size_t i = strlen(JOB_HEAD); i < fields->encoded.size && fields->encoded.data[i] != '\r';
         i++)
        job = 10 * job + (uint64_t)(fields->encoded.data[i] - '0');
    return job;
}

struct content content_of(const struct stream_fields *fields, uint64_t added)
{
    if (fields->pairs == 0)
        return (struct content){0};
    return (struct content){job_of(fields), hash_bytes(fields->pairs, fields->encoded),
                            fields->encoded.size, added};
}

uint64_t fact_get(const struct stream_model *m, uint64_t fact)
{
    return (uintptr_t)map_get(&m->facts, fact);
}

uint64_t fact_set(struct stream_model *m, uint64_t fact, uint64_t value)
{
    uint64_t before = fact_get(m, fact);
    if (before == 0 && value != 0)
        map_put(&m->facts, fact, (void *)(uintptr_t)value);
    return before;
}

struct stream_state *stream_state_new(struct mem *mem)
{
    return memset(mem_alloc(mem, sizeof(struct stream_state)), 0,
                  offsetof(struct stream_state, items));
}

struct stream_model *stream_model_new(struct truth *truth)
{
    struct stream_model *m = mem_zero(truth->mem, sizeof *m);
    m->truth = truth;
    map_init(&m->facts, truth->mem);
    for (uint32_t i = 0; i < STREAMS; i++)
        m->streams[i] = stream_state_new(truth->mem);
    return m;
}

struct item *item_find(struct stream_state *s, struct stream_id id)
{
    for (struct item *item = s->items; item < s->items + s->count; item++) {
        if (item->id.ms == id.ms && item->id.seq == id.seq)
            return item;
    }
    return NULL;
}

bool item_open(const struct stream_state *s, const struct item *item, uint32_t group)
{
    return item != NULL && item->content.job != 0 && (s->groups >> group & 1) != 0 &&
           (item->assignments[group].state != ASSIGNMENT_NONE ||
            stream_id_compare(item->id, s->positions[group]) > 0);
}

static void answer(struct stream_model *m, uint64_t part)
{
    m->answer = hash_fold(m->answer, part);
}

/* --- Adding and removing entries ------------------------------------------------------------- */

static struct stream_id append(struct stream_model *m, uint32_t stream, struct stream_fields fields)
{
    struct stream_state *s = m->streams[stream];
    ensure(s->count < ITEMS_MAX);
    if (m->truth->wall_ms > s->last.ms)
        s->last = (struct stream_id){m->truth->wall_ms, 0};
    else
        s->last.seq++;
    s->items[s->count++] =
        (struct item){.id = s->last, .content = content_of(&fields, m->clock.now)};
    s->length++;
    s->bytes += fields.encoded.size;
    return s->last;
}

static bool erase(struct stream_state *s, struct item *item)
{
    if (item == NULL || item->content.job == 0)
        return false;
    s->length--;
    s->bytes -= item->content.size;
    item->content = (struct content){0};
    return true;
}

static uint64_t trim(struct stream_state *s, const struct stream_trim *how)
{
    uint64_t count = 0;
    for (struct item *item = s->items; item < s->items + s->count; item++) {
        if ((how->by == TRIM_LENGTH && s->length > how->length) ||
            (how->by == TRIM_LEAST_ID && stream_id_compare(item->id, how->least) < 0))
            count += erase(s, item);
    }
    return count;
}

static bool exceeds(uint64_t value, uint64_t limit)
{
    return limit != 0 && value > limit;
}

static void retain(struct stream_state *s, const struct stream_settings *limits, uint64_t now)
{
    for (struct item *item = s->items; item < s->items + s->count; item++) {
        if (exceeds(s->length, limits->max_length) ||
            (s->length > 1 && exceeds(s->bytes, limits->max_bytes)) ||
            exceeds(now - item->content.added, limits->max_age_ms))
            erase(s, item);
    }
}

/* After each command: a queue keeps only what a group still needs. */
static void sweep(struct stream_state *s, bool queue)
{
    uint64_t kept = 0;
    for (struct item *item = s->items; item < s->items + s->count; item++) {
        if (queue && s->groups != 0 && !item_open(s, item, 0) && !item_open(s, item, 1))
            erase(s, item);
        if (item->content.job != 0 || item->assignments[0].state != ASSIGNMENT_NONE ||
            item->assignments[1].state != ASSIGNMENT_NONE)
            s->items[kept++] = *item;
    }
    s->count = kept;
}

static uint64_t arrived(const struct stream_model *m, const struct stream_add *what)
{
    const struct stream_arrival *at = what->arrival;
    if (at == NULL)
        return m->clock.now;
    return min_u64(m->clock.now, at->applied_ms + (at->epoch == m->clock.epoch ? at->since_ms : 0));
}

static bool is_repeat(const struct stream_model *m, uint32_t stream, const struct stream_add *what,
                      const struct stream_new_entry *entry)
{
    const struct repeat_note *note = &m->repeats[job_of(&entry->fields)];
    return entry->repeat_id.size > 0 && note->known &&
           arrived(m, what) < note->at + m->settings[stream].repeat_window_ms;
}

static bool guard_fails(struct stream_model *m, const struct compare *guards, uint32_t count)
{
    return count > 0 && truth_living(truth_key(m->truth, guards[0].range.key)) == NULL;
}

static enum refusal add_refusal(struct stream_model *m, enum command_kind kind, uint32_t stream,
                                const struct stream_add *what)
{
    struct stream_state *s = m->streams[stream];
    const struct stream_settings *limits = &m->settings[stream];
    uint64_t count = 0;
    for (uint32_t i = 0; i < what->entries_count; i++)
        count += !is_repeat(m, stream, what, &what->entries[i]);
    if (arrived(m, what) < s->forgotten)
        return REFUSAL_LATE;
    if (count == 0 && kind != COMMAND_STREAM_ADD)
        return REFUSAL_NONE;
    if (guard_fails(m, what->guards, what->guards_count))
        return REFUSAL_GUARD;
    if (what->if_last && (what->last.ms != s->last.ms || what->last.seq != s->last.seq))
        return REFUSAL_NOT_LAST;
    if (!s->exists)
        return REFUSAL_NO_STREAM; /* where streams expire, clients set `no_create` */
    if (limits->queue && count > 0 &&
        (exceeds(s->length + s->delayed + count, limits->max_length) ||
         exceeds(s->bytes + count * what->entries[0].fields.encoded.size, limits->max_bytes)))
        return REFUSAL_STREAM_FULL;
    return REFUSAL_NONE;
}

/* Returns how many entries were new. */
static uint64_t add(struct stream_model *m, uint32_t stream, const struct stream_add *what)
{
    struct stream_state *s = m->streams[stream];
    const struct stream_settings *limits = &m->settings[stream];
    uint64_t count = 0;
    for (const struct stream_new_entry *e = what->entries; e < what->entries + what->entries_count;
         e++) {
        uint64_t job = job_of(&e->fields);
        struct repeat_note *note = &m->repeats[job];
        bool fresh = !is_repeat(m, stream, what, e);
        count += fresh;
        if (fresh && what->delay_ms == 0) {
            *note =
                (struct repeat_note){true, stream, m->clock.now, 0, append(m, stream, e->fields)};
        } else if (fresh) {
            *note = (struct repeat_note){true, stream, m->clock.now, ++m->tokens, STREAM_ID_ZERO};
            m->delays[m->delays_count++] =
                (struct delay_note){stream, note->at + what->delay_ms, note->token, job};
            s->delayed++;
            s->bytes += e->fields.encoded.size;
        }
        answer(m, hash_fold(note->id.ms, note->id.seq));
    }
    if (m->truth->cluster_version >= CLUSTER_VERSION_JOBS &&
        arrived(m, what) > s->forgotten + STREAM_LATE_MS)
        s->forgotten = arrived(m, what) - STREAM_LATE_MS;
    if (!limits->queue && count > 0) {
        trim(s, &what->trim);
        retain(s, limits, m->clock.now);
    }
    return count;
}

static enum refusal publish(struct stream_model *m, enum command_kind kind, uint32_t stream,
                            const struct stream_add *what)
{
    enum refusal refusal = add_refusal(m, kind, stream, what);
    if (refusal == REFUSAL_NONE)
        answer(m, add(m, stream, what));
    return refusal;
}

/* Returns how many there were. */
static uint64_t drop_delays(struct stream_model *m, uint32_t stream)
{
    struct stream_state *s = m->streams[stream];
    uint64_t count = s->delayed;
    for (uint32_t i = m->delays_count; i-- > 0;) {
        if (m->delays[i].stream != stream)
            continue;
        s->bytes -= job_fields(&m->truth->scratch, m->delays[i].job).encoded.size;
        m->delays[i] = m->delays[--m->delays_count];
    }
    s->delayed = 0;
    return count;
}

static void end_delays(struct stream_model *m)
{
    while (m->delays_count > 0) {
        struct delay_note *first = m->delays;
        for (struct delay_note *d = m->delays; d < m->delays + m->delays_count; d++) {
            if (d->due < first->due || (d->due == first->due && d->token < first->token))
                first = d;
        }
        if (first->due > m->clock.now)
            return;
        struct stream_fields fields = job_fields(&m->truth->scratch, first->job);
        struct stream_id id = append(m, first->stream, fields);
        if (m->repeats[first->job].token == first->token)
            m->repeats[first->job].id = id;
        m->streams[first->stream]->delayed--;
        m->streams[first->stream]->bytes -= fields.encoded.size;
        if (!m->settings[first->stream].queue) {
            retain(m->streams[first->stream], &m->settings[first->stream], m->clock.now);
            sweep(m->streams[first->stream], false);
        }
        *first = m->delays[--m->delays_count];
    }
}

/* Deletes the stream with its groups, delayed entries and repeat ids. */
static void expire(struct stream_model *m, uint32_t stream)
{
    drop_delays(m, stream);
    memset(m->streams[stream], 0, offsetof(struct stream_state, items));
    for (uint32_t job = 0; job <= ITEMS_MAX; job++) {
        if (m->repeats[job].stream == stream)
            m->repeats[job] = (struct repeat_note){0};
    }
    fact_set(m, FACT(FACT_EXPIRED, m->slot, stream), m->ttl_ms[stream] + 1);
}

static enum refusal set_expiry(struct stream_model *m, uint32_t stream,
                               const struct stream_expire *what)
{
    struct stream_state *s = m->streams[stream];
    uint64_t left = s->expires == 0 ? STREAM_NEVER : s->expires - m->clock.now;
    if (((what->conditions & EXPIRE_IF_UNSET) && s->expires != 0) ||
        ((what->conditions & EXPIRE_IF_SET) && s->expires == 0) ||
        ((what->conditions & EXPIRE_IF_LATER) && what->ms <= left) ||
        ((what->conditions & EXPIRE_IF_EARLIER) && what->ms >= left))
        return REFUSAL_GUARD;
    m->ttl_ms[stream] = what->ms;
    s->expires = what->ms == STREAM_NEVER ? 0 : m->clock.now + what->ms;
    if (what->ms == 0)
        expire(m, stream);
    answer(m, 1);
    return REFUSAL_NONE;
}

static void tick(struct stream_model *m, const struct stamp *stamp)
{
    if (stamp->owner == 0)
        return;
    m->counted = stamp->owner == m->clock.owner && stamp->epoch == m->clock.epoch;
    if (stamp->owner != m->clock.owner)
        m->idle_takes = 0;
    m->clock = m->truth->clock;
    end_delays(m);
    for (uint32_t i = 0; i < STREAMS; i++) {
        if (m->streams[i]->expires != 0 && m->streams[i]->expires <= m->clock.now)
            expire(m, i);
    }
}

static void cut(struct stream_model *m, uint32_t stream, const struct stream_cut *what)
{
    struct stream_state *s = m->streams[stream];
    uint64_t count = what->delayed ? drop_delays(m, stream) : trim(s, &what->trim);
    for (uint32_t i = 0; i < what->ids_count; i++) {
        bool erased = erase(s, item_find(s, what->ids[i]));
        answer(m, erased ? FATE_DONE : FATE_MISSING);
        count += erased;
    }
    answer(m, count);
}

/* --- Groups ---------------------------------------------------------------------------------- */

struct group {
    struct stream_model *m;
    struct stream_state *s;
    uint32_t index;
    struct group_settings *settings;
    uint64_t now;
};

static struct group group_of(struct stream_model *m, struct bytes stream, struct bytes name)
{
    uint32_t at = index_of(stream);
    return (struct group){m, m->streams[at], index_of(name), &m->group_settings[at][index_of(name)],
                          m->clock.now};
}

static bool exists(const struct group *g)
{
    return (g->s->groups >> g->index & 1) != 0;
}

static void unassign(struct assignment *assignment, enum assignment_state state, uint64_t due)
{
    *assignment = (struct assignment){
        state, 0, 0, assignment->given, due, assignment->deliveries, assignment->error};
}

static void dead_letter(const struct group *g, struct item *item)
{
    struct assignment *assignment = &item->assignments[g->index];
    if (item->content.job != 0 && g->settings->dead.size == 0) {
        unassign(assignment, ASSIGNMENT_DEAD, STREAM_NEVER);
        return;
    }
    char id[48];
    char count[24];
    char counted[64];
    char reason[48] = {(char)assignment->error};
    char error[96];
    char letter[400];
    snprintf(id, sizeof id, "%" PRIu64 "-%" PRIu64, item->id.ms, item->id.seq);
    snprintf(count, sizeof count, "%" PRIu64, assignment->deliveries);
    snprintf(counted, sizeof counted, "$16\r\nsynod-deliveries\r\n$%zu\r\n%s\r\n", strlen(count),
             count);
    if (assignment->error == TIMED_OUT)
        snprintf(reason, sizeof reason, "visibility timeout expired at consumer %c",
                 (char)assignment->owner);
    snprintf(error, sizeof error, "$11\r\nsynod-error\r\n$%zu\r\n%s\r\n", strlen(reason), reason);
    bool failed = assignment->error != 0;
    snprintf(letter, sizeof letter,
             JOB_FORMAT "%s$12\r\nsynod-stream\r\n$1\r\na\r\n$11\r\nsynod-group\r\n$1\r\na\r\n"
                        "$8\r\nsynod-id\r\n$%zu\r\n%s\r\n%s",
             item->content.job, failed ? counted : "", strlen(id), id, failed ? error : counted);
    if (item->content.job != 0)
        append(g->m, DEAD_LETTERS, (struct stream_fields){5 + failed, bytes_text(letter)});
    *assignment = (struct assignment){0};
}

static void give_up(const struct group *g, struct item *item)
{
    struct assignment *assignment = &item->assignments[g->index];
    if (g->m->truth->cluster_version >= CLUSTER_VERSION_JOBS && assignment->owner != 0 &&
        assignment->due <= g->now)
        assignment->error = TIMED_OUT;
    dead_letter(g, item);
}

static uint64_t delivery_fact(struct stream_id id, uint64_t content,
                              const struct assignment *assignment)
{
    return FACT(FACT_DELIVERY, id.ms, id.seq, content, assignment->owner, assignment->token,
                assignment->due, assignment->deliveries);
}

static bool note_delivery(const struct group *g, const struct item *item)
{
    const struct assignment *assignment = &item->assignments[g->index];
    fact_set(g->m, delivery_fact(item->id, item->content.hash, assignment), 1);
    answer(g->m, assignment->token);
    g->m->idle_takes = 0;
    return true;
}

/* Delivers the entry. False if it is deleted, or has reached its delivery limit. */
static bool deliver(const struct group *g, struct item *item, uint64_t owner)
{
    struct assignment *assignment = &item->assignments[g->index];
    uint64_t due = g->settings->hold_ms == 0 ? STREAM_NEVER : g->now + g->settings->hold_ms;
    if (item->content.job == 0 ||
        exceeds(assignment->deliveries + 1, g->settings->max_deliveries)) {
        fact_set(g->m, FACT(FACT_SPENT, g->m->slot, g->index, item->id.ms, item->id.seq),
                 assignment->owner == owner);
        give_up(g, item);
        return false;
    }
    *assignment = (struct assignment){
        ASSIGNMENT_PENDING, owner, ++g->m->tokens, g->now, due, assignment->deliveries + 1,
        assignment->error};
    return note_delivery(g, item);
}

/* The entry that a TAKE delivers next, or NULL. */
static struct item *next_of(const struct group *g, const struct stream_take *what)
{
    struct item *due = NULL;
    struct item *idle = NULL;
    struct item *fresh = NULL;
    uint64_t pending = 0;
    for (struct item *item = g->s->items; item < g->s->items + g->s->count; item++) {
        const struct assignment *assignment = &item->assignments[g->index];
        if (assignment->state == ASSIGNMENT_NONE && fresh == NULL &&
            item_open(g->s, item, g->index))
            fresh = item;
        if (assignment->state != ASSIGNMENT_PENDING)
            continue;
        pending++;
        if (assignment->due <= g->now &&
            (due == NULL || assignment->due < due->assignments[g->index].due))
            due = item;
        if (what->claim && assignment->due == STREAM_NEVER &&
            g->now - assignment->given >= what->idle_ms &&
            (idle == NULL || assignment->given < idle->assignments[g->index].given))
            idle = item;
    }
    if (due != NULL || idle != NULL)
        return due != NULL ? due : idle;
    if (fresh == NULL || exceeds(pending + 1, g->settings->max_pending))
        return NULL;
    g->s->positions[g->index] = fresh->id;
    return fresh;
}

static uint32_t take_from(const struct group *g, const struct stream_take *what, uint64_t owner,
                          uint32_t most)
{
    uint32_t count = 0;
    struct item *item;
    if (!what->sources[0].history) {
        while (count < most && (item = next_of(g, what)) != NULL)
            count += deliver(g, item, owner);
        return count;
    }
    for (item = g->s->items; item < g->s->items + g->s->count && count < most; item++) {
        if (item->assignments[g->index].owner == owner)
            count += item->content.job == 0 ? note_delivery(g, item) : deliver(g, item, owner);
    }
    return count;
}

static void take(struct stream_model *m, struct bytes name, const struct stream_take *what)
{
    struct group groups[STREAMS];
    m->idle_takes++;
    for (uint32_t i = 0; i < what->sources_count; i++) {
        groups[i] = group_of(m, what->sources[i].name, name);
        if (!exists(&groups[i]))
            return;
    }
    for (const struct stream_taker *t = what->takers; t < what->takers + what->takers_count; t++) {
        uint32_t left = t->total;
        for (uint32_t i = 0; i < what->sources_count && (left == t->total || !what->first_only);
             i++)
            left -=
                take_from(&groups[i], what, t->consumer.data[0], t->count < left ? t->count : left);
    }
}

/* Simulated clients claim one id at a time. */
static void claim(const struct group *g, const struct stream_claim *what)
{
    struct item *item = item_find(g->s, what->ids[0]);
    const struct assignment *assignment =
        item == NULL ? &(struct assignment){0} : &item->assignments[g->index];
    uint64_t owner = what->consumer.data[0];
    bool others =
        assignment->owner != owner && assignment->due > g->now && assignment->due != STREAM_NEVER;
    bool gone = assignment->state != ASSIGNMENT_NONE && item->content.job == 0;
    if (gone)
        answer(g->m, hash_fold(item->id.ms, item->id.seq));
    if (gone || (assignment->state == ASSIGNMENT_PENDING && !others &&
                 g->now - assignment->given >= what->idle_ms))
        deliver(g, item, owner);
    answer(g->m, 0);
}

static bool may_settle(const struct group *g, const struct stream_settlement *what)
{
    const struct item *item = item_find(g->s, what->id);
    return item != NULL && item->assignments[g->index].state != ASSIGNMENT_NONE &&
           (what->token == 0 || what->token == item->assignments[g->index].token);
}

static bool settle_one(const struct group *g, enum command_kind kind,
                       const struct stream_settlement *what)
{
    struct item *item = item_find(g->s, what->id);
    if (!may_settle(g, what))
        return false;
    struct assignment *assignment = &item->assignments[g->index];
    bool last = kind != COMMAND_STREAM_SETTLE && what->outcome == OUTCOME_RETRY &&
                exceeds(assignment->deliveries + 1, g->settings->max_deliveries);
    if (what->error.size > 0)
        assignment->error = what->error.data[0];
    if (what->outcome == OUTCOME_DONE) {
        *assignment = (struct assignment){0};
    } else if (what->outcome == OUTCOME_DEAD || last) {
        dead_letter(g, item);
    } else if (what->outcome != OUTCOME_EXTEND) {
        assignment->deliveries -= what->outcome == OUTCOME_RETURN;
        unassign(assignment, ASSIGNMENT_PENDING, g->now + what->ms);
    } else if (g->settings->hold_ms == 0) {
        assignment->given = g->now;
    } else if (assignment->due < g->now + what->ms) {
        assignment->due = g->now + what->ms;
    }
    return true;
}

/* With a transaction or a next job, clients name one entry and one stream. */
static enum refusal settle(const struct group *g, enum command_kind kind,
                           const struct stream_settle *what)
{
    uint64_t count = 0;
    if (what->next_count > 0) {
        uint32_t stream = index_of(what->next->name);
        if (!may_settle(g, what->items))
            return REFUSAL_TOKEN_OLD;
        uint64_t size = item_find(g->s, what->items->id)->content.size;
        bool leaves = stream == JOBS && g->s == g->m->streams[JOBS] && g->s->groups != 3 &&
                      what->items->outcome == OUTCOME_DONE && size > 0;
        g->s->length -= leaves; /* the settled job makes room for the next */
        g->s->bytes -= leaves * size;
        enum refusal refusal = add_refusal(g->m, kind, stream, &what->next->add);
        g->s->length += leaves;
        g->s->bytes += leaves * size;
        if (refusal != REFUSAL_NONE)
            return refusal;
        add(g->m, stream, &what->next->add);
    }
    for (uint32_t i = 0; i < what->items_count; i++) {
        bool settled = settle_one(g, kind, &what->items[i]);
        fact_set(g->m, FACT(FACT_RELEASED, what->items[i].token),
                 what->items[i].outcome != OUTCOME_EXTEND);
        answer(g->m, settled ? FATE_DONE : FATE_MISSING);
        count += settled;
    }
    if (what->txn != NULL && count == 0)
        return REFUSAL_TOKEN_OLD;
    if (what->txn != NULL)
        truth_txn(g->m->truth, what->txn);
    answer(g->m, count);
    return REFUSAL_NONE;
}

/* Consumers are not modelled, so only the jobs of a SWEEP count. */
static void bury(const struct group *g, const struct stream_sweep *what)
{
    for (uint32_t i = 0; i < what->ids_count; i++) {
        struct item *item = item_find(g->s, what->ids[i]);
        const struct assignment *is = item != NULL ? &item->assignments[g->index] : NULL;
        if (is != NULL && is->state == ASSIGNMENT_PENDING &&
            exceeds(is->deliveries + 1, g->settings->max_deliveries) &&
            (is->owner == 0 || is->due <= g->now))
            give_up(g, item);
    }
}

static enum refusal change_group(const struct group *g, const struct stream_group *what)
{
    uint64_t count = what->verb == GROUP_DESTROY;
    if (what->verb == GROUP_CREATE && exists(g))
        return REFUSAL_GROUP_EXISTS;
    if (what->verb == GROUP_CREATE || what->verb == GROUP_DESTROY) {
        *g->settings = what->settings; /* only the size of `dead` is used */
        g->s->groups ^= 1u << g->index;
        fact_set(g->m, FACT(FACT_DESTROYED, g->m->slot, g->index), count);
        g->s->positions[g->index] = STREAM_ID_ZERO;
    }
    for (struct item *item = g->s->items; item < g->s->items + g->s->count; item++) {
        struct assignment *assignment = &item->assignments[g->index];
        bool dropped =
            what->verb == GROUP_DROP_CONSUMER && assignment->owner == what->consumer.data[0];
        bool revived = what->verb == GROUP_REVIVE && assignment->state == ASSIGNMENT_DEAD;
        if (what->verb == GROUP_DESTROY || (dropped && g->settings->hold_ms == 0))
            *assignment = (struct assignment){0};
        else if (dropped)
            unassign(assignment, ASSIGNMENT_PENDING, assignment->due);
        else if (revived)
            *assignment =
                (struct assignment){.state = ASSIGNMENT_PENDING, .given = g->now, .due = g->now};
        count += dropped || revived;
    }
    answer(g->m, count);
    return REFUSAL_NONE;
}

/* --- Commands and their answers -------------------------------------------------------------- */

/* Dead letters go only to a queue here, so no topic counts as a dead-letter stream. */
static enum refusal type_refusal(const struct stream_model *m, enum command_kind kind,
                                 uint32_t stream, enum stream_type meant_for)
{
    const struct stream_state *s = m->streams[stream];
    if (!s->exists || meant_for == STREAM_TYPE_ANY)
        return REFUSAL_NONE;
    if (m->settings[stream].queue)
        return meant_for == STREAM_TYPE_TOPIC ? REFUSAL_IS_QUEUE : REFUSAL_NONE;
    bool removes_nothing = kind == COMMAND_STREAM_CUT && s->length + s->delayed == 0;
    return meant_for == STREAM_TYPE_QUEUE && !removes_nothing ? REFUSAL_IS_TOPIC : REFUSAL_NONE;
}

static enum refusal carry_out(struct stream_model *m, enum command_kind exact,
                              const struct stream_command *c)
{
    enum command_kind kind = stream_base_kind(exact);
    uint32_t stream = index_of(c->name);
    struct group g = group_of(m, c->name, c->group);
    bool needs_stream = kind != COMMAND_STREAM_ADD && kind != COMMAND_STREAM_TAKE &&
                        kind != COMMAND_STREAM_CHANGE && kind != COMMAND_STREAM_BROADCAST;
    enum refusal mismatch = type_refusal(m, kind, stream, c->meant_for);
    if (mismatch != REFUSAL_NONE)
        return mismatch;
    if (kind == COMMAND_STREAM_CUT && guard_fails(m, c->cut.guards, c->cut.guards_count))
        return REFUSAL_GUARD;
    if (needs_stream && !g.s->exists)
        return REFUSAL_NO_STREAM;
    switch ((unsigned)kind) {
    case COMMAND_STREAM_ADD:
        return publish(m, exact, stream, &c->add);
    case COMMAND_STREAM_TAKE:
        take(m, c->group, &c->take);
        break;
    case COMMAND_STREAM_SETTLE:
        return exists(&g) ? settle(&g, exact, &c->settle) : REFUSAL_NO_GROUP;
    case COMMAND_STREAM_CLAIM:
        claim(&g, &c->claim);
        return exists(&g) ? REFUSAL_NONE : REFUSAL_NO_GROUP;
    case COMMAND_STREAM_CUT:
        cut(m, stream, &c->cut);
        break;
    case COMMAND_STREAM_SWEEP:
        bury(&g, &c->sweep);
        break;
    case COMMAND_STREAM_GROUP:
        return exists(&g) || c->group_change.verb == GROUP_CREATE
                   ? change_group(&g, &c->group_change)
                   : REFUSAL_NO_GROUP;
    case COMMAND_STREAM_CHANGE:
        answer(m, !g.s->exists);
        g.s->exists = true;
        m->settings[stream] = c->change.settings;
        break;
    case COMMAND_STREAM_EXPIRE:
        return set_expiry(m, stream, &c->expire);
    default:
        fact_set(m, FACT(FACT_BROADCAST, hash_bytes(0, c->payload)), ++m->broadcasts);
    }
    return REFUSAL_NONE;
}

static uint64_t answer_fact(const struct stream_model *m, uint64_t slot,
                            const struct command *command, enum refusal refusal)
{
    struct buffer encoded;
    buffer_init(&encoded, m->truth->mem, UINT32_MAX);
    struct command asked = *command;
    asked.ceiling = 0; /* a member adds it, and ITEMS_MAX entries never reach it */
    command_encode(&encoded, &asked);
    uint64_t hash = hash_bytes(0, buffer_bytes(&encoded));
    buffer_release(&encoded);
    return FACT(FACT_ANSWER, slot, hash, refusal == REFUSAL_NONE ? m->answer : refusal);
}

void stream_model_apply(struct truth *truth, const struct command *command)
{
    struct stream_model *m = truth->streams;
    if (m == NULL)
        return;
    m->slot = truth->slot + 1;
    m->answer = 0;
    if (command->kind == COMMAND_TICK) {
        tick(m, &command->tick);
        return;
    }
    enum refusal refusal = carry_out(m, command->kind, STREAM_COMMAND(command));
    fact_set(m, answer_fact(m, m->slot, command, refusal), 1);
    for (uint32_t i = 0; i < STREAMS; i++)
        sweep(m->streams[i], m->settings[i].queue);
}

bool stream_model_answered(struct stream_model *m, uint64_t slot, const struct command *command,
                           const struct result *result)
{
    const struct stream_result *r = STREAM_RESULT(result);
    m->answer = 0;
    for (uint32_t i = 0; i < r->ids_count; i++)
        answer(m, hash_fold(r->ids[i].ms, r->ids[i].seq));
    for (uint32_t i = 0; i < r->fates_count; i++)
        answer(m, r->fates[i]);
    for (uint32_t i = 0; i < r->deliveries_count; i++)
        answer(m, r->deliveries[i].token);
    if (command->kind != COMMAND_STREAM_BROADCAST) /* its count depends on the member */
        answer(m, r->count);
    return fact_get(m, answer_fact(m, slot, command, result->refusal)) != 0;
}

bool stream_model_delivered(const struct stream_model *m, const struct stream_delivery *delivery,
                            uint64_t owner)
{
    const struct assignment assignment = {.owner = owner,
                                          .token = delivery->token,
                                          .due = delivery->due_ms,
                                          .deliveries = delivery->deliveries};
    return fact_get(m, delivery_fact(delivery->entry.id,
                                     content_of(&delivery->entry.fields, 0).hash, &assignment)) !=
           0;
}
