/* Fetches chosen entries from a peer. If the peer's log begins too late, it offers a snapshot,
 * which download.c receives. The receiver sets the pace, and any member in any role can be the
 * source.
 *
 * Invariant: a timeout only decides which member is asked next. It never discards an answer. */
#include "replica/catchup/catchup.h"

#include "replica/storage/storage.h"

/* An answer waits behind other messages on a slow link. When this many bytes have arrived without
 * it, the request was lost. */
#define BYTES_BEFORE_ANSWER_MAX (UINT64_C(2) * ENTRY_BYTES_MAX)
/* A link that carries less than this in so long is not worth waiting for. */
#define TRICKLE_BYTES 32768
#define TRICKLE_NS (10 * SECOND)

struct fetch {
    uint16_t from; /* NODE_NONE: nothing is being fetched */
    uint64_t id;
    uint64_t first;      /* the first slot of the last request */
    uint64_t slot;       /* the next one that is expected */
    uint64_t deadline;   /* then the fetch ends, and the engine asks again */
    bool held;           /* the next request waits for this member's disk */
    uint64_t link_bytes; /* received from the source when the deadline first passed */
    uint64_t link_ns;    /* when that was */
};

struct catchup {
    struct fetch fetch;
    uint64_t retry_ns;  /* after an unusable snapshot, nothing is fetched before */
    bool failed;        /* the last request timed out, or led to a damaged snapshot */
    uint16_t unhelpful; /* the last source, until it has sent something useful */
    uint16_t pinned_at; /* the source of the installed snapshot, while it has more entries */
};

void fetch_init(struct replica *r)
{
    r->catchup = arena_zero(&r->parts, sizeof *r->catchup);
}

bool fetch_active(const struct replica *r)
{
    return r->catchup->fetch.from != NODE_NONE || download_blocks_fetch(r);
}

void fetch_on_download(struct replica *r, uint16_t source)
{
    struct catchup *c = r->catchup;
    c->pinned_at = source;
    if (source != NODE_NONE) {
        c->unhelpful = NODE_NONE;
        return;
    }
    c->retry_ns = replica_now(r) + CATCHUP_TIMEOUT_NS;
    c->failed = true;
}

static void fetch_end(struct replica *r)
{
    r->catchup->fetch = (struct fetch){0};
}

static void fetch_give_up(struct replica *r)
{
    r->catchup->pinned_at = NODE_NONE;
    fetch_end(r);
}

static void fetch_wait(struct replica *r)
{
    struct fetch *f = &r->catchup->fetch;
    f->deadline = replica_now(r) + CATCHUP_TIMEOUT_NS;
    f->link_bytes = UINT64_MAX;
}

static void fetch_ask(struct replica *r)
{
    struct fetch *f = &r->catchup->fetch;
    fetch_wait(r);
    f->first = f->slot;
    struct message ask = {.kind = MESSAGE_FETCH, .id = f->id, .slot = f->slot};
    replica_send(r, f->from, &ask, NULL);
}

/* Entries that do not fit in the backlog would be dropped, and would have to be sent again. */
void fetch_resume(struct replica *r)
{
    struct fetch *f = &r->catchup->fetch;
    if (!f->held || journal_pending_bytes(r->journal) > replica_backlog_max(r) / 2)
        return;
    f->held = false;
    if (f->slot == machine_slot(r->machine) + 1)
        fetch_ask(r);
    else
        fetch_end(r);
}

static bool is_sick(const struct replica *r, uint16_t node)
{
    int index = members_index(r, node);
    return index >= 0 && (r->sick >> index & 1) != 0;
}

void fetch_from(struct replica *r, uint16_t from, uint64_t slot)
{
    struct catchup *c = r->catchup;
    ensure(slot > machine_slot(r->machine));
    if (from == NODE_NONE || replica_now(r) < c->retry_ns)
        return;
    /* Entries would be dropped. On a full disk, a snapshot may still help. */
    if (replica_disk_lags(r) && !journal_low_on_space(r->journal))
        return;
    /* As in fetch_tick, where the engine cannot name a peer that is in a later configuration. */
    bool overdue = c->fetch.link_bytes != UINT64_MAX;
    if (overdue && is_sick(r, c->fetch.from) && !is_sick(r, from))
        fetch_give_up(r);
    if (fetch_active(r))
        return;
    /* Timers and heartbeats recur in a fixed order, so the first peer that is named after a failure
     * may always be the one that cannot help. Skipping at random gives the others a chance. */
    if (c->failed && replica_random(r) % 2 == 0)
        return;
    if (c->pinned_at != NODE_NONE)
        from = c->pinned_at; /* the others may have trimmed the log behind its snapshot */
    c->failed = false;
    c->unhelpful = from;
    c->fetch = (struct fetch){.from = from, .id = download_next_id(r), .slot = slot};
    fetch_ask(r);
}

void fetch_on_reachable(struct replica *r, uint16_t node)
{
    if (r->catchup->unhelpful == NODE_NONE || download_active(r))
        return;
    fetch_end(r);
    fetch_from(r, node, machine_slot(r->machine) + 1);
}

/* NODE_NONE if only sick peers have the next slot. */
static uint16_t healthy_source(const struct replica *r)
{
    struct engine_status status = replica_engine(r);
    for (uint32_t i = 0; i < status.peers_count; i++)
        status.peers[i].up &= !is_sick(r, status.peers[i].node);
    return engine_source(&status, r->catchup->unhelpful);
}

/* A sick peer is asked only if no other has the slot, or the last one could not help. */
void fetch_start(struct replica *r, uint64_t slot)
{
    uint16_t from = healthy_source(r);
    if (from == NODE_NONE || from == r->catchup->unhelpful) {
        struct engine_status status = replica_engine(r);
        from = engine_source(&status, r->catchup->unhelpful);
    }
    fetch_from(r, from, slot);
}

static bool fetch_expects(const struct replica *r, uint16_t from, const struct message *m)
{
    return r->catchup->fetch.from == from && r->catchup->fetch.id == m->id;
}

/* True if the current request has brought entries. */
static bool fetch_is_answered(const struct fetch *f)
{
    return f->first < f->slot;
}

/* Every entry that a source sends is chosen, so it counts however late it is. A late answer also
 * replaces a request that has no answer yet. */
static bool fetch_on_log(struct replica *r, uint16_t from, const struct message *m)
{
    struct fetch *f = &r->catchup->fetch;
    bool needed = m->slot == machine_slot(r->machine) + 1;
    if (needed && !download_yields(r))
        return false;
    if (needed && !fetch_is_answered(f))
        *f = (struct fetch){.from = from, .id = m->id, .first = m->slot, .slot = m->slot};
    if (fetch_expects(r, from, m) && m->slot == f->slot) {
        r->catchup->unhelpful = NODE_NONE;
        f->slot++;
        fetch_wait(r);
    }
    return needed;
}

static void fetch_on_end(struct replica *r, const struct message *m)
{
    struct fetch *f = &r->catchup->fetch;
    uint64_t next = machine_slot(r->machine) + 1;
    if (fetch_is_answered(f) && f->slot <= next && next < m->slot) {
        /* An entry of the answer was lost. Waiting for the engine's timeout each time could leave
         * this member behind forever, so ask again at once, preferably another peer. */
        r->catchup->unhelpful = f->from;
        fetch_end(r);
        fetch_start(r, next);
    } else if (m->more && m->slot == f->slot && f->slot == next && !is_sick(r, f->from)) {
        f->held = true;
        f->deadline = TIME_NEVER;
        fetch_resume(r);
    } else {
        if (!m->more)
            r->catchup->pinned_at = NODE_NONE;
        fetch_end(r); /* the engine asks again if slots are still missing */
    }
}

/* A late offer counts too, unless entries are arriving. */
static void fetch_on_snapshot(struct replica *r, uint16_t from, const struct message *m)
{
    if (!fetch_expects(r, from, m) && fetch_is_answered(&r->catchup->fetch))
        return;
    if (m->slot <= machine_slot(r->machine) || m->size <= SNAPSHOT_FOOTER_SIZE ||
        !download_yields(r) || !snapshots_give_way(r))
        return;
    fetch_end(r);
    r->catchup->unhelpful = from;
    r->catchup->pinned_at = NODE_NONE;
    download_begin(r, from, m->slot, m->size);
}

bool fetch_on_answer(struct replica *r, uint16_t from, const struct message *m,
                     struct blob *payload)
{
    if (!download_id_was_used(r, m->id))
        return false; /* this incarnation has not asked for it */
    if (m->kind == MESSAGE_LOG)
        return fetch_on_log(r, from, m);
    if (m->kind == MESSAGE_SNAPSHOT)
        fetch_on_snapshot(r, from, m);
    else if (m->kind == MESSAGE_LOG_END && fetch_expects(r, from, m))
        fetch_on_end(r, m);
    else if (m->kind == MESSAGE_NOTHING && fetch_expects(r, from, m))
        fetch_give_up(r);
    else if ((m->kind == MESSAGE_NOTHING || m->kind == MESSAGE_SNAPSHOT_CHUNK) &&
             !download_on_answer(r, from, m, payload))
        fetch_on_download(r, NODE_NONE);
    return false;
}

/* True if the link from the source is busy with the answer, or with what precedes it. */
static bool fetch_may_be_arriving(struct replica *r)
{
    struct fetch *f = &r->catchup->fetch;
    uint64_t received = links_state(r, f->from).bytes_received;
    if (received < f->link_bytes) {
        f->link_bytes = received;
        f->link_ns = replica_now(r);
    }
    uint64_t expected = (replica_now(r) - f->link_ns) / TRICKLE_NS * TRICKLE_BYTES;
    return links_receiving(r, f->from, CATCHUP_TIMEOUT_NS) &&
           received - f->link_bytes >= expected &&
           received - f->link_bytes < BYTES_BEFORE_ANSWER_MAX;
}

void fetch_tick(struct replica *r, uint64_t now)
{
    struct fetch *f = &r->catchup->fetch;
    download_tick(r, now);
    if (f->from == NODE_NONE || now < f->deadline)
        return;
    /* On the link from a sick peer, something may always be arriving. */
    if (fetch_may_be_arriving(r) && !(is_sick(r, f->from) && healthy_source(r) != NODE_NONE)) {
        /* At a fixed interval, every check could meet a heartbeat that is just arriving. */
        f->deadline = now + CATCHUP_TIMEOUT_NS + replica_random(r) % r->config.heartbeat_ns;
        return;
    }
    r->catchup->failed = true;
    fetch_give_up(r);
}

uint64_t fetch_wake(const struct replica *r)
{
    const struct fetch *f = &r->catchup->fetch;
    return min_u64(f->from != NODE_NONE ? f->deadline : TIME_NEVER, download_wake(r));
}

void fetch_cancel(struct replica *r)
{
    fetch_end(r);
    download_cancel(r);
}

void fetch_check(const struct replica *r)
{
    const struct fetch *f = &r->catchup->fetch;
    /* A fetch blocks all others, so it must end even if its source never answers. */
    ensure(f->from == NODE_NONE || f->held || f->deadline != TIME_NEVER);
    download_check(r);
}
