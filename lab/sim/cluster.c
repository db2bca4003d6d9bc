/*
 * The simulator's event loop and virtual time, the accessors of sim.h, and the reporting of
 * violations.
 *
 * Invariant: all product code is called from this loop, through a member. A simulated crash can
 * therefore return to the loop with one longjmp, and nothing else on the stack is lost.
 */
#include "replica/internal.h"
#include "sim/internal.h"

#include <stdarg.h>
#include <stdio.h>

/* More than a correct run needs. A member that keeps waking at one instant is livelocked. */
#define EVENTS_PER_INSTANT_MAX 200000u
#define EVENTS_MAX UINT64_C(20000000)

/* --- The queue ------------------------------------------------------------------------------- */

static bool earlier(const struct event_key *a, const struct event_key *b)
{
    return a->time < b->time || (a->time == b->time && a->sequence < b->sequence);
}

static void events_grow(struct sim *sim)
{
    struct events *q = &sim->events;
    struct mem *mem = &sim->pool.mem;
    uint32_t capacity = q->capacity == 0 ? 512 : 2 * q->capacity;
    q->heap =
        mem_resize(mem, q->heap, q->capacity * sizeof q->heap[0], capacity * sizeof q->heap[0]);
    q->items =
        mem_resize(mem, q->items, q->capacity * sizeof q->items[0], capacity * sizeof q->items[0]);
    q->unused = mem_resize(mem, q->unused, q->capacity * sizeof q->unused[0],
                           capacity * sizeof q->unused[0]);
    for (uint32_t i = capacity; i > q->capacity; i--)
        q->unused[q->unused_count++] = i - 1;
    q->capacity = capacity;
}

void event_push(struct sim *sim, uint64_t time, const struct sim_event *event)
{
    struct events *q = &sim->events;
    if (q->count == q->capacity)
        events_grow(sim);
    struct event_key key = {time, sim->sequence++, q->unused[--q->unused_count]};
    q->items[key.slot] = *event;
    uint32_t at = q->count++;
    while (at > 0 && earlier(&key, &q->heap[(at - 1) / 2])) {
        q->heap[at] = q->heap[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    q->heap[at] = key;
}

static struct sim_event event_pop(struct sim *sim)
{
    struct events *q = &sim->events;
    uint32_t slot = q->heap[0].slot;
    struct sim_event event = q->items[slot];
    q->unused[q->unused_count++] = slot;
    struct event_key last = q->heap[--q->count];
    uint32_t at = 0;
    for (;;) {
        uint32_t child = 2 * at + 1;
        if (child >= q->count)
            break;
        if (child + 1 < q->count && earlier(&q->heap[child + 1], &q->heap[child]))
            child++;
        if (!earlier(&q->heap[child], &last))
            break;
        q->heap[at] = q->heap[child];
        at = child;
    }
    q->heap[at] = last;
    return event;
}

/* --- The loop -------------------------------------------------------------------------------- */

/* Holds back the packets and disk completions of a paused process until it resumes. */
static bool defer_if_paused(struct sim *sim, const struct sim_event *event)
{
    if (event->kind != EVENT_PACKET && event->kind != EVENT_DISK)
        return false;
    struct sim_member *m = &sim->members[event->index];
    if (!m->paused)
        return false;
    if (m->waiting_count == m->waiting_capacity) {
        uint32_t capacity = m->waiting_capacity == 0 ? 64 : 2 * m->waiting_capacity;
        m->waiting =
            mem_resize(&sim->pool.mem, m->waiting, m->waiting_capacity * sizeof m->waiting[0],
                       capacity * sizeof m->waiting[0]);
        m->waiting_capacity = capacity;
    }
    m->waiting[m->waiting_count++] = *event;
    return true;
}

static void dispatch(struct sim *sim, const struct sim_event *event)
{
    struct sim_member *m = &sim->members[event->index];
    if (defer_if_paused(sim, event))
        return;
    switch (event->kind) {
    case EVENT_CALL:
        event->fn(event->at, event->argument);
        break;
    case EVENT_PACKET:
        network_deliver(sim, event->at);
        break;
    case EVENT_DISK:
        member_disk_done(m, event->argument);
        break;
    case EVENT_BOOT:
        if (m->boot_at == sim->now && m->incarnation == event->argument)
            member_boot(m);
        break;
    case EVENT_LINK:
        network_link_due(sim, event->index, (uint32_t)event->argument);
        break;
    }
}

static bool due_earlier(const struct due *due, const struct event_key *key)
{
    return due->at < key->time || (due->at == key->time && due->sequence < key->sequence);
}

/* Timers and loop iterations are kept outside the heap, because they are rescheduled so often. */
static struct sim_member *next_of_members(struct sim *sim, struct event_key *key,
                                          bool *ret_iteration)
{
    struct sim_member *next = NULL;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (sim->paused >> i & 1)
            continue;
        if (due_earlier(&sim->timers[i], key)) {
            *key = (struct event_key){sim->timers[i].at, sim->timers[i].sequence, 0};
            *ret_iteration = false;
            next = &sim->members[i];
        }
        if (due_earlier(&sim->iterations[i], key)) {
            *key = (struct event_key){sim->iterations[i].at, sim->iterations[i].sequence, 0};
            *ret_iteration = true;
            next = &sim->members[i];
        }
    }
    return next;
}

/* `time` may be in the past, for the timer of a process that was paused. */
static void advance_time(struct sim *sim, uint64_t time)
{
    if (time > sim->now) {
        sim->now = time;
        sim->instant_events = 0;
    }
    sim->events_done++;
    if (++sim->instant_events > EVENTS_PER_INSTANT_MAX || sim->events_done > EVENTS_MAX) {
        sim_violation(sim, "livelock", "there is no end of work at %llu ns",
                      (unsigned long long)sim->now);
        sim->over = true;
    }
}

static struct event_key first_event(const struct sim *sim)
{
    return sim->events.count > 0 ? sim->events.heap[0]
                                 : (struct event_key){TIME_NEVER, UINT64_MAX, 0};
}

static void run_one(struct sim *sim)
{
    struct event_key key = first_event(sim);
    bool iteration = false;
    struct sim_member *m = next_of_members(sim, &key, &iteration);
    if (m == NULL && sim->events.count == 0) {
        sim_violation(sim, "livelock", "nothing will ever happen any more");
        sim->over = true;
        return;
    }
    advance_time(sim, key.time);
    if (m == NULL) {
        struct sim_event event = event_pop(sim);
        dispatch(sim, &event);
    } else if (iteration) {
        member_iteration(m);
    } else {
        member_timer(m);
    }
}

static void on_crash(struct sim *sim)
{
    struct sim_member *m = sim->running;
    sim->running = NULL;
    member_die(m, sim->crash_as);
    member_boot_later(m, draw_exponential(&sim->streams[STREAM_PROCESS], sim->options.down_ns));
}

void loop_run(struct sim *sim)
{
    if (setjmp(sim->crash) != 0)
        on_crash(sim);
    while (!sim->over && !sim->violated)
        run_one(sim);
}

static uint64_t next_time(struct sim *sim)
{
    struct event_key key = first_event(sim);
    (void)next_of_members(sim, &key, &(bool){false});
    return sim->over ? TIME_NEVER : key.time;
}

/* Either cluster's event may schedule one in the other, so both clocks advance first. */
static void run_earlier(struct sim *a, struct sim *b)
{
    uint64_t at_a = next_time(a);
    uint64_t at_b = next_time(b);
    uint64_t time = min_u64(at_a, at_b);
    if (time > a->now) {
        a->now = b->now = time;
        a->instant_events = b->instant_events = 0;
    }
    run_one(at_a <= at_b ? a : b);
}

static bool gave_up(const struct sim *sim)
{
    return sim->violated || (sim->over && !sim->judged);
}

void loop_run_both(struct sim *a, struct sim *b)
{
    if (setjmp(a->crash) != 0)
        on_crash(a);
    if (setjmp(b->crash) != 0)
        on_crash(b);
    while (!(a->over && b->over) && !gave_up(a) && !gave_up(b))
        run_earlier(a, b);
}

void loop_init(struct sim *sim)
{
    for (uint32_t i = 0; i < STREAM_COUNT; i++)
        sim->streams[i] = draw_stream(sim->options.seed, i);
    for (uint32_t i = 0; i < sim->options.members; i++)
        member_init(sim, i);
    churn_init(sim);
}

uint32_t machines_intact(const struct sim *sim)
{
    uint32_t whole = 0;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        whole |= (uint32_t)((m->voted || !members_bootstrapped(sim)) && !member_lost(m)) << i;
    }
    return whole;
}

bool members_may_lose(const struct sim *sim, uint32_t index)
{
    return member_lost(&sim->members[index]) ||
           forms_quorum(sim, machines_intact(sim) & ~(1u << index));
}

bool members_bootstrapped(const struct sim *sim)
{
    for (uint32_t i = 0; sim->newest.number == 1 && i < sim_initial_members(sim); i++) {
        if (!sim->members[i].cluster_exists)
            return false;
    }
    return true;
}

/* --- Accessors ------------------------------------------------------------------------------- */

const struct sim_options *sim_options(const struct sim *sim)
{
    return &sim->options;
}

struct prng *sim_stream(struct sim *sim, enum sim_stream stream)
{
    return &sim->streams[stream];
}

uint64_t sim_now(const struct sim *sim)
{
    return sim->now;
}

void sim_at(struct sim *sim, uint64_t time, void (*fn)(void *owner, uint64_t argument), void *owner,
            uint64_t argument)
{
    struct sim_event event = {.kind = EVENT_CALL, .at = owner, .fn = fn, .argument = argument};
    event_push(sim, time < sim->now ? sim->now : time, &event);
}

struct mem *sim_mem(struct sim *sim)
{
    return &sim->pool.mem;
}

uint32_t sim_members(const struct sim *sim)
{
    return sim->options.members;
}

bool sim_belongs(const struct sim *sim, uint32_t index)
{
    return member_belongs(&sim->members[index]);
}

struct replica *sim_replica(struct sim *sim, uint32_t index)
{
    struct sim_member *m = &sim->members[index];
    if ((m->state != MEMBER_UP && m->state != MEMBER_STOPPING) || m->image_at != 0)
        return NULL;
    if (sim->running == NULL)
        member_want_iteration(m);
    return m->replica;
}

bool sim_star(const struct sim *sim)
{
    return sim->nemesis.star;
}

bool sim_paused(const struct sim *sim, uint32_t index)
{
    return sim->members[index].paused;
}

struct sim_prefixes sim_prefixes(const struct sim *sim, uint32_t index)
{
    const struct replica *r = sim->members[index].replica;
    if (r == NULL)
        return (struct sim_prefixes){0};
    return (struct sim_prefixes){r->config.read_prefixes, r->config.read_prefixes_count};
}

uint64_t sim_incarnation(const struct sim *sim, uint32_t index)
{
    return sim->members[index].incarnation;
}

/* --- Violations ------------------------------------------------------------------------------ */

static const char *const oracles[] = {
    "agreement", "answer",   "ballot",     "boot",   "compaction", "digest",       "durability",
    "index",     "leak",     "lease",      "links",  "livelock",   "linearizable", "liveness",
    "model",     "monotone", "panic",      "prefix", "proposal",   "stale",        "vacuous",
    "watch",     "job",      "held",       "again",  "order",      "once",         "moment",
    "holder",    "turn",     "leader",     "phase",  "tree",       "line",         "zxid",
    "event",     "session",  "divergence", "consul", "exclusion",  "blocking",     "owner",
    "rejoin",    "archive",  "rivals",     NULL,
};

const char *sim_oracle(size_t i)
{
    return i < sizeof oracles / sizeof *oracles ? oracles[i] : NULL;
}

/* An oracle that is missing from the list could not be switched off to show that it is needed. */
static bool oracle_known(const char *oracle)
{
    for (size_t i = 0; oracles[i] != NULL; i++) {
        if (strcmp(oracles[i], oracle) == 0)
            return true;
    }
    return false;
}

bool sim_oracle_on(const struct sim *sim, const char *oracle)
{
    ensure(oracle_known(oracle));
    return sim->options.without == NULL || strcmp(sim->options.without, oracle) != 0;
}

void sim_violation(struct sim *sim, const char *oracle, const char *format, ...)
{
    struct sim_result *result = sim->result;
    if (result->failed || !sim_oracle_on(sim, oracle))
        return;
    sim->violated = true;
    result->failed = true;
    snprintf(result->oracle, sizeof result->oracle, "%s", oracle);
    int size = snprintf(result->violation, sizeof result->violation,
                        "at %llu.%03llu ms: ", (unsigned long long)(sim->now / MS),
                        (unsigned long long)(sim->now % MS / US));
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(result->violation + size, sizeof result->violation - (size_t)size, format, arguments);
    va_end(arguments);
    trace_note(sim, 0, "VIOLATION", result->violation);
}

bool sim_violated(const struct sim *sim)
{
    return sim->violated;
}
