/* Catching up. A member that misses chosen slots pulls them from one that has them: log entries
 * (here), or a snapshot if the source's log begins later (download.c). source.c answers. Pulling is
 * paced by the receiver and works from any member in any role.
 *
 * Invariant: a timeout only decides which member is asked next. It never discards an answer. */
#include "replica/internal.h"

/* An answer waits behind other messages on a slow link. When this many bytes have arrived without
 * it, the request was lost. */
#define BYTES_BEFORE_ANSWER_MAX (UINT64_C(2) * ENTRY_BYTES_MAX)

/* The state is that of this snapshot: what the log holds before it may never have been chosen. */
void catchup_adopt(struct replica *r, const struct snapshot_info *info)
{
    r->mark = info->mark;
    source_adopt(r, info->slot);
    lessor_adopt(r);
    members_on_snapshot(r);
    if (info->slot != 0 && r->observer.on_installed != NULL)
        r->observer.on_installed(r->observer.owner, info->slot, r->machine);
    replica_listen(r);
}

bool catchup_fetches(const struct replica *r)
{
    return r->catchup.fetch.from != NODE_NONE || download_blocks_fetch(r);
}

uint64_t catchup_next_id(struct replica *r)
{
    return ++r->catchup.id_last;
}

void catchup_on_download(struct replica *r, uint16_t source)
{
    struct catchup *c = &r->catchup;
    c->pinned_at = source;
    if (source != NODE_NONE) {
        c->in_vain = NODE_NONE;
        return;
    }
    c->retry_ns = replica_now(r) + CATCHUP_TIMEOUT_NS;
    c->failed = true;
}

static void fetch_end(struct replica *r)
{
    r->catchup.fetch = (struct fetch){0};
}

static void fetch_give_up(struct replica *r)
{
    r->catchup.pinned_at = NODE_NONE;
    fetch_end(r);
}

static void fetch_wait(struct replica *r)
{
    struct fetch *f = &r->catchup.fetch;
    f->deadline = replica_now(r) + CATCHUP_TIMEOUT_NS;
    f->link_bytes = UINT64_MAX;
}

static void fetch_ask(struct replica *r)
{
    struct fetch *f = &r->catchup.fetch;
    fetch_wait(r);
    f->first = f->slot;
    struct message ask = {.kind = MESSAGE_FETCH, .id = f->id, .slot = f->slot};
    replica_send(r, f->from, &ask, NULL);
}

/* Until something comes it is taken to be in vain: then the next one is asked. */
void catchup_from(struct replica *r, uint16_t from, uint64_t slot)
{
    struct catchup *c = &r->catchup;
    ensure(slot > machine_slot(r->machine));
    if (from == NODE_NONE || catchup_fetches(r) || replica_now(r) < c->retry_ns)
        return;
    /* Timers and heartbeats keep their order, so whoever is named first after a failure may always
     * be the one that cannot help. Chance lets the others have a turn. */
    if (c->failed && replica_random(r) % 2 == 0)
        return;
    if (c->pinned_at != NODE_NONE)
        from = c->pinned_at; /* the others may have trimmed the log behind its snapshot */
    c->failed = false;
    c->in_vain = from;
    c->fetch = (struct fetch){.from = from, .id = catchup_next_id(r), .slot = slot};
    fetch_ask(r);
}

void catchup_reaches(struct replica *r, uint16_t node)
{
    if (r->catchup.in_vain == NODE_NONE || catchup_receives(r))
        return;
    fetch_end(r);
    catchup_from(r, node, machine_slot(r->machine) + 1);
}

void catchup_start(struct replica *r, uint64_t slot)
{
    struct engine_status status = replica_engine(r);
    catchup_from(r, engine_source(&status, r->catchup.in_vain), slot);
}

static bool fetch_expects(const struct replica *r, uint16_t from, const struct message *m)
{
    return r->catchup.fetch.from == from && r->catchup.fetch.id == m->id;
}

/* True if the current request has brought entries. */
static bool fetch_is_answered(const struct fetch *f)
{
    return f->first < f->slot;
}

/* Every entry that a source sends is chosen, so it counts however late it is. A late answer also
 * replaces a request that has no answer yet. */
static void fetch_on_log(struct replica *r, uint16_t from, const struct message *m,
                         struct blob *entry)
{
    struct fetch *f = &r->catchup.fetch;
    bool needed = m->slot == machine_slot(r->machine) + 1;
    if (needed && !download_yields(r))
        return;
    if (needed && !fetch_is_answered(f))
        *f = (struct fetch){.from = from, .id = m->id, .first = m->slot, .slot = m->slot};
    if (fetch_expects(r, from, m) && m->slot == f->slot) {
        r->catchup.in_vain = NODE_NONE;
        f->slot++;
        fetch_wait(r);
    }
    struct input chosen = {.kind = INPUT_CHOSEN, .slot = m->slot, .head = m->inner, .entry = entry};
    if (needed)
        replica_step(r, chosen);
}

static void fetch_on_end(struct replica *r, const struct message *m)
{
    struct fetch *f = &r->catchup.fetch;
    uint64_t next = machine_slot(r->machine) + 1;
    if (fetch_is_answered(f) && f->slot <= next && next < m->slot) {
        /* It helped, up to an entry that got lost. At one such answer for each of the engine's
         * timeouts a member falls behind for ever; and another peer may have a better link. */
        r->catchup.in_vain = f->from;
        fetch_end(r);
        catchup_start(r, next);
    } else if (m->more && m->slot == f->slot && f->slot == next) {
        fetch_ask(r);
    } else {
        if (!m->more)
            r->catchup.pinned_at = NODE_NONE;
        fetch_end(r); /* the engine asks again if there is something missing still */
    }
}

/* A late offer counts too, unless entries are arriving. */
static void fetch_on_snapshot(struct replica *r, uint16_t from, const struct message *m)
{
    if (!fetch_expects(r, from, m) && fetch_is_answered(&r->catchup.fetch))
        return;
    if (m->slot <= machine_slot(r->machine) || m->size <= SNAPSHOT_FOOTER_SIZE ||
        !download_yields(r) || !snapshots_give_way(r))
        return;
    fetch_end(r);
    r->catchup.in_vain = from;
    r->catchup.pinned_at = NODE_NONE;
    download_begin(r, from, m->slot, m->size);
}

void catchup_on_message(struct replica *r, uint16_t from, const struct message *m,
                        struct blob *payload)
{
    if (m->kind == MESSAGE_FETCH || m->kind == MESSAGE_SNAPSHOT_READ) {
        source_on_request(r, from, m);
        return;
    }
    if (m->id == 0 || m->id > r->catchup.id_last)
        return; /* this incarnation has not asked for it */
    if (m->kind == MESSAGE_LOG)
        fetch_on_log(r, from, m, payload);
    else if (m->kind == MESSAGE_SNAPSHOT)
        fetch_on_snapshot(r, from, m);
    else if (m->kind == MESSAGE_LOG_END && fetch_expects(r, from, m))
        fetch_on_end(r, m);
    else if (m->kind == MESSAGE_NOTHING && fetch_expects(r, from, m))
        fetch_give_up(r);
    else if (m->kind == MESSAGE_NOTHING || m->kind == MESSAGE_SNAPSHOT_CHUNK)
        download_on_answer(r, from, m, payload);
}

/* True if the link from the source is busy with the answer, or with what precedes it. */
static bool fetch_may_be_arriving(struct replica *r)
{
    struct fetch *f = &r->catchup.fetch;
    uint64_t received = links_state(r, f->from).bytes_received;
    f->link_bytes = min_u64(f->link_bytes, received);
    return links_receiving(r, f->from, CATCHUP_TIMEOUT_NS) &&
           received - f->link_bytes < BYTES_BEFORE_ANSWER_MAX;
}

void catchup_tick(struct replica *r, uint64_t now)
{
    struct fetch *f = &r->catchup.fetch;
    download_tick(r, now);
    if (f->from == NODE_NONE || now < f->deadline)
        return;
    if (fetch_may_be_arriving(r)) {
        /* At a fixed interval, every check could meet a heartbeat that is just arriving. */
        f->deadline = now + CATCHUP_TIMEOUT_NS + replica_random(r) % r->config.heartbeat_ns;
        return;
    }
    r->catchup.failed = true;
    fetch_give_up(r);
}

uint64_t catchup_wake(const struct replica *r)
{
    const struct fetch *f = &r->catchup.fetch;
    return min_u64(f->from != NODE_NONE ? f->deadline : TIME_NEVER, download_wake(r));
}

void catchup_release(struct replica *r)
{
    fetch_end(r);
    download_cancel(r);
}
