/* Writes the Consul service's rows for one command or timer (a mutation). Maintains the Consul
 * index, the undo log of transactions, events for blocking queries, and timers. */
#include "service/consul/mutation.h"

#define INDEX_FIRST 2u /* clients get index 1 for a state that has never changed */

struct undo {
    struct undo *older;
    struct bytes key;
    struct bytes value;
    bool existed;
};

struct mutation mutation_begin(struct machine *machine)
{
    struct consul_cache *cache = consul_cache(machine);
    uint64_t last = max_u64(cache->indexes.latest, cache->indexes.bump);
    return (struct mutation){.machine = machine,
                             .indexes = &cache->indexes,
                             .index = max_u64(last + 1, INDEX_FIRST),
                             .before = *cache};
}

void mutation_end(struct mutation *m)
{
    struct row_key key;
    if (!m->changed)
        return;
    m->undoable = false;
    for (const struct undo *undo = m->undo; undo != NULL; undo = undo->older) {
        if (undo->key.data[0] == ROW_ENTRY)
            mutation_announce(m, NULL, CONSUL_TOPIC_KEY, bytes_from(undo->key, 1));
    }
    tombstones_trim(m);
    m->indexes->latest = m->index;
    struct codec c = mutation_encoder(m);
    code_consul_cache(&c, consul_cache(m->machine));
    mutation_put_encoded(m, key_begin(&key, ROW_INDEXES));
}

void mutation_undo(struct mutation *m)
{
    ensure(m->undoable);
    for (; m->undo != NULL; m->undo = m->undo->older) {
        if (m->undo->existed)
            keyspace_put(consul_rows(m->machine), m->undo->key, m->undo->value);
        else
            (void)keyspace_delete(consul_rows(m->machine), m->undo->key);
    }
    *consul_cache(m->machine) = m->before;
    m->changed = false;
}

struct bytes mutation_keep(const struct mutation *m, struct bytes bytes)
{
    return arena_copy(&m->machine->scratch, bytes);
}

static void remember(struct mutation *m, struct bytes key)
{
    m->work++;
    if (!m->undoable)
        return;
    struct undo *undo = arena_alloc(&m->machine->scratch, sizeof *undo);
    undo->existed = keyspace_get(consul_rows(m->machine), key, &undo->value);
    undo->key = mutation_keep(m, key);
    undo->value = mutation_keep(m, undo->value);
    undo->older = m->undo;
    m->undo = undo;
}

struct codec mutation_encoder(const struct mutation *m)
{
    buffer_clear(&m->machine->row);
    return (struct codec){.out = &m->machine->row};
}

void mutation_put(struct mutation *m, struct bytes key, struct bytes value)
{
    ensure(key.size <= ROW_KEY_MAX);
    remember(m, key);
    keyspace_put(consul_rows(m->machine), key, value);
}

void mutation_put_number(struct mutation *m, struct bytes key, uint64_t number)
{
    uint8_t value[sizeof number];
    store_u64(value, number);
    mutation_put(m, key, bytes_of(value, sizeof value));
}

void mutation_put_encoded(struct mutation *m, struct bytes key)
{
    ensure(!m->machine->row.failed);
    mutation_put(m, key, buffer_bytes(&m->machine->row));
}

bool mutation_matches(const struct mutation *m, struct bytes key)
{
    struct bytes value;
    return keyspace_get(consul_rows(m->machine), key, &value) &&
           bytes_equal(value, buffer_bytes(&m->machine->row));
}

void mutation_delete(struct mutation *m, struct bytes key)
{
    remember(m, key);
    (void)keyspace_delete(consul_rows(m->machine), key);
}

void mutation_announce(struct mutation *m, uint64_t *latest, enum consul_topic topic,
                       struct bytes name)
{
    m->changed = true;
    if (latest != NULL)
        *latest = m->index;
    if (!m->undoable)
        machine_emit(m->machine, SERVICE_CONSUL,
                     &(struct consul_event){.topic = topic, .name = name, .index = m->index});
}

struct authority mutation_authority(const struct mutation *m)
{
    return (struct authority){
        .users = &m->machine->users, .store = m->machine->store, .arena = &m->machine->scratch};
}

/* --- Timers ----------------------------------------------------------------------------------- */

static struct bytes timer_key(struct row_key *key, uint64_t due, struct bytes subject)
{
    (void)key_begin(key, ROW_TIMER);
    (void)key_number(key, due);
    return key_raw(key, subject);
}

/* The extra millisecond covers the rounding of the log clock, and keeps `due` above 0. */
void mutation_timer(struct mutation *m, struct bytes subject, uint64_t ms)
{
    struct row_key due_key;
    struct row_key key;
    struct bytes due_row = key_of(&due_key, ROW_DUE, subject);
    uint64_t due = row_number(m->machine, due_row);
    if (due != 0)
        mutation_delete(m, timer_key(&key, due, subject));
    if (ms == CLOCK_NEVER) {
        mutation_delete(m, due_row);
        return;
    }
    due = m->machine->clock.now + ms + 1;
    mutation_put_number(m, due_row, due);
    mutation_put(m, timer_key(&key, due, subject), BYTES_EMPTY);
}

bool timer_running(const struct machine *machine, struct bytes subject)
{
    struct row_key key;
    return row_exists(machine, key_of(&key, ROW_DUE, subject));
}

bool timer_extend(struct mutation *m, struct bytes subject, uint64_t ms)
{
    uint64_t led_ms = m->machine->clock.now - m->machine->clock.base;
    if (led_ms < ms)
        mutation_timer(m, subject, ms - led_ms);
    return led_ms < ms;
}
