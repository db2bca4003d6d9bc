/* The simulated cluster: see support_cluster.h. Hosts are as simple as the contract of the engine
 * allows: effects in order, a SEND held until what stands before it is durable, a crash that loses
 * any part of the log that was not. */
#include "consensus/support_cluster_internal.h"
#include "libc_mem.h"
#include "test.h"

#include "base/hash.h"
#include "base/status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct cluster *cluster_running;

noreturn void cluster_fail(const struct cluster *c, const char *format, ...)
{
    va_list list;
    va_start(list, format);
    fprintf(stderr, "seed %llu, %.3f ms: ", (unsigned long long)c->options.seed,
            (double)c->now / 1e6);
    vfprintf(stderr, format, list);
    fprintf(stderr, "\n");
    va_end(list);
    abort();
}

static void cluster_panic(const char *file, int line, const char *what)
{
    fprintf(stderr, "%s:%d: %s\n", file, line, what);
    if (cluster_running != NULL)
        cluster_fail(cluster_running, "an engine panicked");
    abort();
}

uint64_t cluster_random(struct cluster *c, uint64_t from, uint64_t to)
{
    return from + prng_below(&c->prng, to - from + 1);
}

bool cluster_chance(struct cluster *c, uint32_t percent)
{
    return percent > 0 && prng_below(&c->prng, 100) < percent;
}

const void *cluster_engine(const struct cluster *c, uint32_t index)
{
    return c->members[index].host.engine;
}

struct engine_status cluster_status(const struct cluster *c, uint32_t index)
{
    struct engine_status status;
    c->options.ops->status(c->members[index].host.engine, &status);
    return status;
}

/* The host. */

/* When its sync is done is known as soon as a record is written; so is whether it is survived. */
static void host_written(struct cluster *c, uint32_t index, const struct effect *effect)
{
    struct cluster_member *m = &c->members[index];
    uint64_t time = c->now + cluster_random(c, c->options.disk_min_ns, c->options.disk_max_ns);
    time += m->disk_delay_ns;
    if (time < m->durable_time)
        time = m->durable_time;
    m->durable_time = time;
    struct cluster_event *event = cluster_event_new(c, EVENT_DURABLE, index, time);
    event->lsn = effect->lsn.value;
    cluster_event_push(c, event);
    bool hard = effect->type == RECORD_HARD;
    if (cluster_chance(c, hard ? c->options.crash_on_hard : c->options.crash_on_value))
        cluster_event_push(
            c, cluster_event_new(c, EVENT_CRASH, index, c->now + 1 + cluster_network_delay(c)));
}

/* M1, M5: one value a slot for ever, in order, without a gap. */
static void host_deliver(struct cluster *c, uint32_t index, uint64_t slot, const struct blob *entry)
{
    uint64_t applied = c->members[index].host.applied.slot;
    if (slot != applied + 1)
        cluster_fail(c, "member %u delivered slot %llu after %llu", index + 1,
                     (unsigned long long)slot, (unsigned long long)applied);
    if (slot >= CLUSTER_SLOTS)
        cluster_fail(c, "the table of slots is full");
    uint64_t value = cluster_value_of(entry);
    if (c->chosen[slot] == 0)
        c->chosen[slot] = value + 1;
    if (c->chosen[slot] != value + 1)
        cluster_fail(c, "member %u delivered %llu at slot %llu, where %llu was chosen", index + 1,
                     (unsigned long long)value, (unsigned long long)slot,
                     (unsigned long long)c->chosen[slot] - 1);
    if (slot > c->delivered_max)
        c->delivered_max = slot;
}

static void host_read_ok(struct cluster *c, uint32_t index, const struct effect *effect)
{
    struct cluster_member *m = &c->members[index];
    m->reads_ok++;
    m->read_slot_last = effect->slot;
    if (effect->slot < c->read_floor[effect->token % CLUSTER_READS])
        cluster_fail(c, "a read at member %u is stale: slot %llu, but %llu was delivered before",
                     index + 1, (unsigned long long)effect->slot,
                     (unsigned long long)c->read_floor[effect->token % CLUSTER_READS]);
}

static void host_fetch(struct cluster *c, uint32_t index, const struct effect *effect)
{
    struct cluster_member *m = &c->members[index];
    struct engine_status status = cluster_status(c, index);
    uint16_t node = engine_source(&status, m->fetched_from);
    if (node == NODE_NONE || m->fetching_until > c->now)
        return;
    uint32_t from = cluster_place(c, node);
    m->fetched_from = node;
    if (c->cut[index][from])
        return;
    m->fetching_until = c->now + 2 * c->options.delay_max_ns + 2 * MS;
    struct cluster_event *event =
        cluster_event_new(c, EVENT_FETCH, from, c->now + cluster_network_delay(c));
    event->from = m->host.node;
    event->slot = effect->slot;
    cluster_event_push(c, event);
}

/* Ballots grow with every change of leader, and the leader of a ballot is its owner. */
static void host_role(struct cluster *c, uint32_t index, const struct effect *effect)
{
    struct cluster_member *m = &c->members[index];
    if (effect->role == ROLE_LEADER) {
        if (effect->ballot.node != m->host.node)
            cluster_fail(c, "member %u leads in another's ballot", index + 1);
        if (m->role != ROLE_LEADER && ballot_compare(effect->ballot, m->ballot) < 0)
            cluster_fail(c, "member %u leads in an old ballot", index + 1);
    }
    if (c->trace)
        printf("%10.3f  %u role %u leader %u ballot %llu.%u\n", (double)c->now / 1e6, index + 1,
               effect->role, effect->to, (unsigned long long)effect->ballot.round,
               effect->ballot.node);
    m->role = effect->role;
    m->leader = effect->to;
    m->ballot = effect->ballot;
}

static void host_send(struct engine_host *host, struct host_message *message)
{
    cluster_network_send(host->owner, message);
    host_message_free(message);
}

static void host_effect(struct engine_host *host, const struct effect *effect)
{
    struct cluster *c = host->owner;
    uint32_t index = cluster_place(c, host->node);
    struct cluster_member *m = &c->members[index];
    switch (effect->kind) {
    case EFFECT_PERSIST:
        host_written(c, index, effect);
        break;
    case EFFECT_DELIVER:
        host_deliver(c, index, effect->slot, effect->entry);
        break;
    case EFFECT_READ_OK:
        host_read_ok(c, index, effect);
        break;
    case EFFECT_READ_FAIL:
        m->reads_failed++;
        break;
    case EFFECT_REJECT:
        m->rejected++;
        break;
    case EFFECT_FETCH:
        host_fetch(c, index, effect);
        break;
    case EFFECT_CONFLICT:
        fail_msg("member %u has another entry at slot %llu", index + 1,
                 (unsigned long long)effect->slot);
        break;
    case EFFECT_ROLE:
        host_role(c, index, effect);
        break;
    case EFFECT_SEND:
    case EFFECT_SEND_EARLY:
        break;
    }
}

static void host_step(struct cluster *c, uint32_t index, struct input input)
{
    c->steps++;
    engine_host_step(&c->members[index].host, input, c->now);
}

/* Catch-up: from the durable log what is in it, otherwise the snapshot. */

static void event_mark(struct cluster_event *event, const struct host_mark *mark)
{
    event->slot = mark->slot;
    event->header_size = mark->size;
    memcpy(event->header, mark->bytes, mark->size);
}

static void host_serve_fetch(struct cluster *c, const struct cluster_event *request)
{
    const struct cluster_member *m = &c->members[request->index];
    const struct engine_host *host = &m->host;
    const struct host_mark *snapshot = engine_host_newest(host);
    uint64_t applied = host->applied.slot;
    uint32_t to = cluster_place(c, request->from);
    if (!c->members[to].alive || c->cut[request->index][to])
        return;
    uint64_t time = c->now + cluster_network_delay(c);
    for (uint64_t slot = request->slot; slot < request->slot + 8 && slot <= applied; slot++) {
        const struct host_record *record =
            slot >= m->log_from ? engine_host_entry(host, slot) : NULL;
        struct cluster_event *event = NULL;
        if (record != NULL && record->lsn <= host->durable) {
            event = cluster_event_new(c, EVENT_CHOSEN, to, time++);
            event->header_size = record->header_size;
            memcpy(event->header, record->header, record->header_size);
            event->entry = blob_keep(record->entry);
            event->slot = slot;
            event->up = slot + 1 == request->slot + 8 || slot == applied;
        } else if (snapshot != NULL && snapshot->slot >= slot) {
            event = cluster_event_new(c, EVENT_INSTALL, to, time + c->options.disk_max_ns);
            event_mark(event, snapshot);
            slot = applied; /* and nothing else */
        } else {
            return; /* not durable yet */
        }
        event->from = host->node;
        cluster_event_push(c, event);
    }
}

static void host_trim(struct cluster *c, uint32_t index)
{
    struct engine_host *host = &c->members[index].host;
    if (host->restated == 0 || host->restated > host->durable)
        return;
    uint64_t spared = cluster_random(c, 0, 4);
    if (host->restated > spared)
        (void)engine_host_trim(host, host->restated - spared, engine_host_newest(host)->slot);
    host->restated = 0;
}

static void host_snapshot_durable(struct cluster *c, uint32_t index,
                                  const struct cluster_event *event)
{
    struct cluster_member *m = &c->members[index];
    const struct host_mark *newest = engine_host_newest(&m->host);
    if (newest != NULL && event->slot <= newest->slot)
        return;
    if (m->host.applied.slot < event->slot) {
        m->log_from = event->slot + 1;
        m->snapshots_installed++;
    }
    engine_host_snapshot(
        &m->host, host_mark_of(event->slot, bytes_of(event->header, event->header_size)), c->now);
}

static void host_durable(struct cluster *c, uint32_t index, uint64_t lsn)
{
    struct engine_host *host = &c->members[index].host;
    if (lsn <= host->durable)
        return;
    engine_host_durable(host, lsn, c->now);
    host_trim(c, index);
}

static void host_event(struct cluster *c, const struct cluster_event *event)
{
    uint32_t index = event->index;
    struct cluster_member *m = &c->members[index];
    if (!m->alive || (event->boot != 0 && event->boot != m->boot))
        return;
    switch (event->kind) {
    case EVENT_MESSAGE:
        host_step(c, index,
                  (struct input){.kind = INPUT_MESSAGE,
                                 .from = event->from,
                                 .header = bytes_of(event->header, event->header_size),
                                 .entry = event->entry});
        break;
    case EVENT_DURABLE:
        host_durable(c, index, event->lsn);
        break;
    case EVENT_FETCH:
        host_serve_fetch(c, event);
        break;
    case EVENT_CHOSEN:
        c->members[index].fetched_from = NODE_NONE;
        if (event->up) /* the last part of an answer */
            m->fetching_until = 0;
        host_step(c, index,
                  (struct input){.kind = INPUT_CHOSEN,
                                 .slot = event->slot,
                                 .header = bytes_of(event->header, event->header_size),
                                 .entry = event->entry});
        break;
    case EVENT_SNAPSHOT:
    case EVENT_INSTALL:
        host_snapshot_durable(c, index, event);
        break;
    case EVENT_CRASH:
        cluster_crash(c, index);
        cluster_restart(c, index);
        break;
    case EVENT_PEER:
        host_step(c, index,
                  (struct input){.kind = INPUT_PEER, .from = event->from, .up = event->up});
        break;
    }
}

/* The world. */

struct cluster_options cluster_options_default(const struct engine_ops *ops, uint64_t seed)
{
    return (struct cluster_options){
        .ops = ops,
        .members = 3,
        .seed = seed,
        .heartbeat_ns = 100 * MS,
        .election_ns = 1000 * MS,
        .delay_min_ns = MS / 10,
        .delay_max_ns = MS / 2,
        .disk_min_ns = MS / 5,
        .disk_max_ns = MS,
        .window_slots = 16,
        .tail_slots = 8,
        .fifo = true,
        .hints = true,
    };
}

static struct engine_config cluster_engine_config(struct cluster *c, uint32_t index)
{
    return (struct engine_config){
        .self = c->members[index].host.node,
        .configuration = &c->configuration,
        .heartbeat_ns = c->options.heartbeat_ns,
        .election_ns = c->options.election_ns,
        .window_slots = c->options.window_slots,
        .window_bytes = 4096,
        .tail_slots = c->options.tail_slots,
        .tail_bytes = 256,
        .lease_ns = c->options.lease_ns,
        .lease_reads = c->options.lease_ns != 0,
        .lease_drift = 10000,
        .seed = prng_next(&c->prng),
    };
}

static void cluster_boot(struct cluster *c, uint32_t index)
{
    struct cluster_member *m = &c->members[index];
    const struct host_mark *snapshot = engine_host_newest(&m->host);
    struct engine_config config = cluster_engine_config(c, index);
    m->boot++;
    m->alive = true;
    m->paused = false;
    m->role = ROLE_FOLLOWER;
    m->leader = NODE_NONE;
    m->fetching_until = 0;
    m->durable_time = c->now;
    m->log_from = snapshot == NULL ? 1 : snapshot->slot + 1;
    engine_host_boot(&m->host, &config, c->now);
    cluster_protocol_of(c)->remembered(c, index);
    host_step(c, index, (struct input){.kind = INPUT_START});
}

static void cluster_hint(struct cluster *c, uint32_t index, uint32_t about, bool up)
{
    if (!c->options.hints || !c->members[index].alive)
        return;
    uint64_t time = c->now + cluster_random(c, MS / 10, MS);
    if (time <= c->arrived[about][index])
        time = c->arrived[about][index] + 1; /* a connection ends after what was sent on it */
    struct cluster_event *event = cluster_event_new(c, EVENT_PEER, index, time);
    event->from = c->members[about].host.node;
    event->up = up;
    cluster_event_push(c, event);
}

void cluster_crash(struct cluster *c, uint32_t index)
{
    struct cluster_member *m = &c->members[index];
    if (!m->alive)
        return;
    m->alive = false;
    /* What was being written may be there or not. */
    engine_host_crash(&m->host, cluster_random(c, m->host.durable, m->host.written));
    for (uint32_t i = 0; i < c->options.members; i++)
        if (i != index && !c->cut[index][i])
            cluster_hint(c, i, index, false);
}

void cluster_restart(struct cluster *c, uint32_t index)
{
    if (c->members[index].alive)
        return;
    cluster_boot(c, index);
    for (uint32_t i = 0; i < c->options.members; i++) {
        if (i == index || !c->members[i].alive || c->cut[index][i] || c->cut[i][index])
            continue;
        cluster_hint(c, i, index, true);
        cluster_hint(c, index, i, true);
    }
}

void cluster_pause(struct cluster *c, uint32_t index, bool paused)
{
    c->members[index].paused = paused;
}

void cluster_cut(struct cluster *c, uint32_t from, uint32_t to, bool cut)
{
    c->cut[from][to] = cut;
}

void cluster_cut_both(struct cluster *c, uint32_t a, uint32_t b, bool cut)
{
    c->cut[a][b] = cut;
    c->cut[b][a] = cut;
}

void cluster_isolate(struct cluster *c, uint32_t index, bool cut)
{
    for (uint32_t i = 0; i < c->options.members; i++)
        if (i != index)
            cluster_cut_both(c, index, i, cut);
}

void cluster_heal(struct cluster *c)
{
    memset(c->cut, 0, sizeof c->cut);
    for (uint32_t i = 0; i < c->options.members; i++) {
        cluster_pause(c, i, false);
        cluster_restart(c, i);
    }
}

struct cluster *cluster_new(struct cluster_options options)
{
    static const struct host_user user = {.send = host_send, .effect = host_effect};
    struct cluster *c = calloc(1, sizeof *c);
    panic_set_hook(cluster_panic);
    cluster_running = c;
    c->options = options;
    c->oracle = calloc(1, cluster_protocol_of(c)->oracle_size);
    c->prng = prng_seed(options.seed);
    c->mem.resize = libc_resize;
    c->now = 1;
    c->configuration.count = options.members;
    c->configuration.quorums =
        options.quorums.count > 0 ? options.quorums : quorum_majority(options.members);
    assert_true(quorum_system_valid(&c->configuration.quorums, options.members));
    for (uint32_t i = 0; i < options.members; i++) {
        engine_host_init(&c->members[i].host, options.ops, (uint16_t)(i + 1), &user, c);
        c->configuration.members[i] = (struct member){.id = 100 + i, .node = (uint16_t)(i + 1)};
    }
    for (uint32_t i = 0; i < options.members; i++)
        cluster_boot(c, i);
    for (uint32_t i = 0; i < options.members; i++)
        for (uint32_t k = 0; k < options.members; k++)
            if (i != k)
                cluster_hint(c, i, k, true);
    return c;
}

void cluster_free(struct cluster *c)
{
    for (uint32_t i = 0; i < c->options.members; i++) {
        cluster_crash(c, i);
        engine_host_free(&c->members[i].host);
    }
    while (c->events_count > 0)
        cluster_event_free(cluster_event_pop(c));
    free(c->events);
    free(c->oracle);
    if (c->mem.used != 0)
        cluster_fail(c, "%zu bytes of entries leaked", c->mem.used);
    cluster_running = NULL;
    free(c);
}

/* The member whose engine wants to be woken first, and when. */
static uint64_t cluster_next_wake(const struct cluster *c, uint32_t *ret_place)
{
    uint64_t next = TIME_NEVER;
    for (uint32_t i = 0; i < c->options.members; i++) {
        const struct cluster_member *m = &c->members[i];
        if (!m->alive || m->paused)
            continue;
        uint64_t wake = c->options.ops->wake(m->host.engine);
        if (wake < next) {
            next = wake;
            *ret_place = i;
        }
    }
    return next;
}

/* One event or one deadline; false if there is none until then. */
static bool cluster_advance(struct cluster *c, uint64_t until)
{
    uint32_t index = 0;
    uint64_t wake = cluster_next_wake(c, &index);
    uint64_t event_time = c->events_count > 0 ? c->events[0]->time : TIME_NEVER;
    if (wake > until && event_time > until)
        return false;
    if (wake <= event_time) {
        if (wake > c->now)
            c->now = wake;
        host_step(c, index, (struct input){.kind = INPUT_TIME});
        return true;
    }
    if (event_time > c->now)
        c->now = event_time;
    struct cluster_event *event = cluster_event_pop(c);
    if (c->members[event->index].paused && c->members[event->index].alive) {
        event->time = c->now + MS;
        cluster_event_push(c, event);
        return true;
    }
    host_event(c, event);
    cluster_event_free(event);
    return true;
}

void cluster_run(struct cluster *c, uint64_t until)
{
    uint64_t steps_at_once = 0;
    uint64_t time = c->now;
    while (cluster_advance(c, until)) {
        steps_at_once = c->now == time ? steps_at_once + 1 : 0;
        time = c->now;
        if (steps_at_once > 100000)
            cluster_fail(c, "the cluster is busy without time passing");
    }
    if (c->now < until)
        c->now = until;
}

void cluster_run_for(struct cluster *c, uint64_t duration)
{
    cluster_run(c, c->now + duration);
}

uint64_t cluster_run_until(struct cluster *c, bool (*done)(struct cluster *c), uint64_t within)
{
    uint64_t begin = c->now;
    while (!done(c)) {
        if (!cluster_advance(c, begin + within))
            cluster_fail(c, "not within %.1f ms", (double)within / 1e6);
    }
    return c->now - begin;
}

bool cluster_propose(struct cluster *c, uint32_t index)
{
    struct cluster_member *m = &c->members[index];
    if (!m->alive || m->paused || c->options.ops->capacity(m->host.engine) == 0)
        return false;
    uint8_t bytes[64] = {0};
    store_u64(bytes, ++c->values);
    struct blob *entry = blob_copy(&c->mem, bytes_of(bytes, cluster_random(c, 8, 64)));
    uint64_t rejected = m->rejected;
    host_step(c, index, (struct input){.kind = INPUT_PROPOSE, .entry = entry, .token = c->values});
    blob_drop(entry);
    if (m->rejected != rejected)
        cluster_fail(c, "member %u rejected a proposal that it had room for", index + 1);
    return true;
}

void cluster_read(struct cluster *c, uint32_t index)
{
    if (!c->members[index].alive || c->members[index].paused)
        return;
    c->read_floor[c->reads % CLUSTER_READS] = c->delivered_max;
    host_step(c, index, (struct input){.kind = INPUT_READ, .token = c->reads++});
}

void cluster_transfer(struct cluster *c, uint32_t index, uint16_t node)
{
    if (c->members[index].alive && !c->members[index].paused)
        host_step(c, index, (struct input){.kind = INPUT_TRANSFER, .node = node});
}

void cluster_snapshot(struct cluster *c, uint32_t index)
{
    struct cluster_member *m = &c->members[index];
    const struct host_mark *newest = engine_host_newest(&m->host);
    if (!m->alive || m->host.applied.slot <= (newest == NULL ? 0 : newest->slot))
        return;
    struct cluster_event *event = cluster_event_new(
        c, EVENT_SNAPSHOT, index,
        c->now + cluster_random(c, c->options.disk_min_ns, 4 * c->options.disk_max_ns));
    event_mark(event, &m->host.applied);
    cluster_event_push(c, event);
}

void cluster_give(struct cluster *c, uint32_t index, struct input input)
{
    host_step(c, index, input);
}

void cluster_inject(struct cluster *c, uint32_t to, uint16_t from, struct bytes header,
                    struct blob *entry)
{
    host_step(
        c, to,
        (struct input){.kind = INPUT_MESSAGE, .from = from, .header = header, .entry = entry});
}

int cluster_leader(const struct cluster *c)
{
    int leader = -1;
    for (uint32_t i = 0; i < c->options.members; i++) {
        const struct cluster_member *m = &c->members[i];
        if (!m->alive || m->paused || m->role != ROLE_LEADER)
            continue;
        if (leader < 0 || ballot_compare(m->ballot, c->members[leader].ballot) > 0)
            leader = (int)i;
    }
    return leader;
}

bool cluster_has_leader(struct cluster *c)
{
    return cluster_leader(c) >= 0;
}

bool cluster_converged(struct cluster *c)
{
    int leader = cluster_leader(c);
    if (leader < 0)
        return false;
    for (uint32_t i = 0; i < c->options.members; i++) {
        const struct cluster_member *m = &c->members[i];
        if (!m->alive || m->host.applied.slot != c->delivered_max ||
            m->leader != c->members[leader].host.node)
            return false;
    }
    return true;
}
