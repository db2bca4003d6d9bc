/* Catching up. A member that misses chosen slots pulls them from one that has them: entries out of
 * its log, or, where the log begins later, its newest snapshot in chunks. Pulling makes it
 * resumable, paces it by the receiver, and works from any member in any role.
 *
 * Invariant: entries are handed out only of slots that the serving member has applied out
 * of its log, and only when all that it had written by then is durable; so what arrives is chosen,
 * whatever the algorithm. Below a snapshot that it was given, its log may hold values that were
 * accepted and never chosen; and while the record of the chosen value is on its way to the disk, an
 * older one of its slot may still be what is found there. */
#include "replica/internal.h"

#define FETCH_TIMEOUT_NS SECOND
#define SERVE_ENTRIES_MAX 256
#define SERVE_BYTES_MAX (1024u * 1024)
#define CHUNK_SIZE (512u * 1024)
#define UNWRITTEN_MAX (2 * CHUNK_SIZE) /* may wait for the disk before the next is asked for */
#define RETRY_NS SECOND
/* So much more is under way for each nanosecond that it travels: 50 MB/s whatever the distance. But
 * no more than that, for heartbeats wait behind it. */
#define NS_PER_BYTE 20
#define UNDER_WAY_MAX (16u * 1024 * 1024)

/* The state is that of this snapshot: what the log holds before it may never have been chosen. */
void catchup_adopt(struct replica *r, const struct snapshot_info *info)
{
    r->mark = info->mark;
    r->catchup.log_from = info->slot + 1;
    lessor_adopt(r, r->machine);
    members_on_snapshot(r);
    if (info->slot != 0 && r->observer.on_installed != NULL)
        r->observer.on_installed(r->observer.owner, info->slot, r->machine);
    replica_listen(r);
}

bool catchup_fetches(const struct replica *r)
{
    return r->catchup.fetch.from != NODE_NONE;
}

bool catchup_sends_snapshot(const struct replica *r)
{
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        const struct serve *s = &r->catchup.serves[i];
        if (s->chunk_ns != 0 && replica_now(r) - s->chunk_ns < 2 * FETCH_TIMEOUT_NS)
            return true;
    }
    return false;
}

bool catchup_receives(const struct replica *r)
{
    return r->catchup.fetch.receiver != NULL;
}

/* What may be under way between this member and a peer beyond what is asked for first. */
static uint64_t under_way(struct replica *r, uint16_t node)
{
    return min_u64(replica_peer(r, node).round_trip_ns / NS_PER_BYTE, UNDER_WAY_MAX);
}

/* --- Fetching -------------------------------------------------------------------------------- */

static void fetch_end(struct replica *r)
{
    struct fetch *f = &r->catchup.fetch;
    if (f->receiver != NULL)
        snapshot_receive_cancel(f->receiver);
    *f = (struct fetch){0};
}

static void fetch_ask(struct replica *r)
{
    struct fetch *f = &r->catchup.fetch;
    f->deadline = replica_now(r) + FETCH_TIMEOUT_NS;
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
    c->failed = false;
    c->in_vain = from;
    c->fetch = (struct fetch){.from = from, .id = ++c->id_last, .slot = slot};
    fetch_ask(r);
}

void catchup_reaches(struct replica *r, uint16_t node)
{
    const struct fetch *f = &r->catchup.fetch;
    if (r->catchup.in_vain == NODE_NONE || f->receiver != NULL || f->installing)
        return;
    fetch_end(r);
    catchup_from(r, node, machine_slot(r->machine) + 1);
}

void catchup_start(struct replica *r, uint64_t slot)
{
    struct engine_status status = replica_engine(r);
    catchup_from(r, engine_source(&status, r->catchup.in_vain), slot);
}

static void fetch_on_log(struct replica *r, const struct message *m, struct blob *entry)
{
    struct fetch *f = &r->catchup.fetch;
    if (m->slot != f->slot || f->receiver != NULL)
        return;
    r->catchup.in_vain = NODE_NONE;
    f->slot++;
    f->deadline = replica_now(r) + FETCH_TIMEOUT_NS;
    struct input chosen = {.kind = INPUT_CHOSEN, .slot = m->slot, .head = m->inner, .entry = entry};
    if (m->slot == machine_slot(r->machine) + 1)
        replica_step(r, chosen);
}

static void fetch_on_end(struct replica *r, const struct message *m)
{
    struct fetch *f = &r->catchup.fetch;
    if (f->receiver != NULL)
        return; /* a second answer */
    uint64_t next = machine_slot(r->machine) + 1;
    if (f->first < f->slot && f->slot <= next && next < m->slot) {
        /* It helped, up to an entry that got lost. At one such answer for each of the engine's
         * timeouts a member falls behind for ever; and another peer may have a better link. */
        r->catchup.in_vain = f->from;
        fetch_end(r);
        catchup_start(r, next);
    } else if (m->more && m->slot == f->slot && f->slot == next) {
        fetch_ask(r);
    } else {
        fetch_end(r); /* the engine asks again if there is something missing still */
    }
}

/* Chunks are asked for one by one, and so many ahead as the way is long. */
static void chunks_ask(struct replica *r)
{
    struct fetch *f = &r->catchup.fetch;
    uint64_t offset = snapshot_receive_offset(f->receiver);
    f->deadline = replica_now(r) + FETCH_TIMEOUT_NS;
    while (f->asked < f->snapshot_size && f->asked <= offset + f->ahead) {
        struct message ask = {MESSAGE_SNAPSHOT_READ, .id = f->id, .slot = f->snapshot_slot,
                              .offset = f->asked};
        replica_send(r, f->from, &ask, NULL);
        f->asked += CHUNK_SIZE;
    }
}

static void fetch_on_snapshot(struct replica *r, const struct message *m)
{
    struct fetch *f = &r->catchup.fetch;
    if (f->receiver != NULL || m->slot <= machine_slot(r->machine) || !snapshots_give_way(r))
        return;
    f->snapshot_slot = m->slot;
    f->snapshot_size = m->size;
    f->snapshot_began_ns = replica_now(r);
    f->receiver = snapshot_receive(&r->snapshot_config, m->slot, m->size);
    f->ahead = under_way(r, f->from);
    replica_log(r, LOG_INFO, "receiving a snapshot: the log of the others begins later");
    chunks_ask(r);
}

/* The received snapshot becomes the state: a new machine takes the place of the old one. */
static void install(struct replica *r, const struct snapshot_info *info, struct machine *machine)
{
    ensure(machine_slot(machine) > machine_slot(r->machine)); /* the state never goes back */
    znodes_close_all(r);
    store_adopt_watchers(machine_store(machine), machine_store(r->machine));
    machine_free(r->machine);
    r->machine = machine;
    catchup_adopt(r, info);
    if (eras_over(r))
        eras_enter(r, false);
    snapshots_installed(r, info);
    propose_skip(r, machine_session(r->machine, r->self, metadata_start(r)));
    reads_on_applied(r);
    replica_log(r, LOG_INFO, "installed a snapshot");
}

static void on_received(void *owner, enum status status, const struct snapshot_info *info)
{
    struct replica *r = ((struct load *)owner)->replica;
    struct fetch *f = &r->catchup.fetch;
    struct machine *machine = f->load.machine;
    enum status loaded = machine_load_end(f->load.loader);
    bool sound = status == STATUS_OK && loaded == STATUS_OK && machine_slot(machine) == info->slot;
    histogram_add(&r->counts.snapshot_fetch_ns, LONG_FIRST_NS,
                  replica_now(r) - f->snapshot_began_ns);
    f->receiver = NULL;
    fetch_end(r);
    bool newer = info->slot > machine_slot(r->machine);
    if (!r->failed && sound && newer) {
        r->catchup.in_vain = NODE_NONE;
        install(r, info, machine);
        return;
    }
    machine_free(machine);
    if (r->failed || sound)
        return;
    if (loaded == STATUS_UNSUPPORTED) {
        replica_fail(r, level_unknown);
        return;
    }
    replica_log(r, LOG_WARN, "a received snapshot was not usable; trying again");
    r->catchup.retry_ns = replica_now(r) + RETRY_NS;
    r->catchup.failed = true;
}

/* Asks for the next chunk, unless the disk is behind. */
static void chunk_next(struct replica *r)
{
    struct fetch *f = &r->catchup.fetch;
    f->waiting = false;
    bool failed = snapshot_receive_failed(f->receiver);
    if (failed || snapshot_receive_offset(f->receiver) == f->snapshot_size) {
        /* Reading it back takes a while for a large state: a piece at a time, between turns. */
        f->installing = true;
        f->deadline = TIME_NEVER;
        f->load.replica = r;
        snapshots_load_begin(&f->load, f->snapshot_slot);
        snapshot_receive_end(f->receiver, &f->load, snapshots_load_piece, on_received);
    } else if (snapshot_receive_unwritten(f->receiver) <= UNWRITTEN_MAX) {
        chunks_ask(r);
    } else if (f->asked <= snapshot_receive_offset(f->receiver)) {
        f->waiting = true;
        f->deadline = TIME_NEVER;
    }
}

static void fetch_on_chunk(struct replica *r, const struct message *m, struct blob *payload)
{
    struct fetch *f = &r->catchup.fetch;
    if (f->receiver == NULL || f->installing || m->slot != f->snapshot_slot ||
        m->offset != snapshot_receive_offset(f->receiver))
        return;
    f->deadline = replica_now(r) + FETCH_TIMEOUT_NS;
    f->retried = false;
    snapshot_receive_chunk(f->receiver, blob_bytes(payload));
    chunk_next(r);
}

void catchup_turn(struct replica *r)
{
    if (r->catchup.fetch.waiting)
        chunk_next(r);
}

/* --- Serving --------------------------------------------------------------------------------- */

static void answer(struct serve *s, struct message message, struct blob *payload)
{
    message.id = s->id;
    replica_send(s->replica, s->node, &message, payload);
}

/* The log does not have it (it was trimmed, or an installed snapshot left a hole): the snapshot
 * may. If not, that place of the log is damaged, and what was applied out of it is all that is left
 * of it here. */
static void serve_without_log(struct serve *s, uint64_t slot)
{
    struct replica *r = s->replica;
    /* Started again, a member may not know that it has diverged; the alarm does. */
    bool suspect = machine_alarmed(r->machine, ALARM_CORRUPT, members_id(r, r->self));
    const struct snapshot_info *has = &r->snapshot;
    if (has->slot < slot)
        snapshots_demand(r);
    if (has->slot >= slot && !suspect)
        answer(s, (struct message){MESSAGE_SNAPSHOT, .slot = has->slot, .size = has->size}, NULL);
    else
        answer(s, (struct message){.kind = MESSAGE_NOTHING}, NULL);
}

static void log_read(struct serve *s, uint64_t slot);

static void on_log_read(struct journal_read *read, enum status status,
                        const struct journal_entry *entries, uint32_t count)
{
    struct serve *s = read->owner;
    struct replica *r = s->replica;
    s->log_busy = false;
    if (status != STATUS_OK && read->slot > s->log_first) {
        answer(s, (struct message){MESSAGE_LOG_END, .slot = read->slot, .more = true}, NULL);
        return;
    }
    if (status != STATUS_OK) {
        serve_without_log(s, read->slot);
        return;
    }
    uint64_t next = read->slot + count;
    bool more = next <= r->catchup.log_upto; /* the next request will be answered at once */
    for (uint32_t i = 0; i < count; i++) {
        struct message log = {MESSAGE_LOG, .slot = read->slot + i, .inner = entries[i].head};
        answer(s, log, entries[i].entry);
        s->log_left -= (int64_t)blob_bytes(entries[i].entry).size;
    }
    /* A snapshot that was installed meanwhile leaves a hole in the log: there may be anything. */
    bool whole = r->catchup.log_from <= s->log_first;
    if (more && whole && count > 0 && s->log_left > 0)
        log_read(s, next);
    else
        answer(s, (struct message){MESSAGE_LOG_END, .slot = next, .more = more}, NULL);
}

static void log_read(struct serve *s, uint64_t slot)
{
    struct replica *r = s->replica;
    uint32_t count = (uint32_t)min_u64(r->catchup.log_upto - slot + 1, SERVE_ENTRIES_MAX);
    s->log = (struct journal_read){.slot = slot,
                                   .count_max = count,
                                   .bytes_max = SERVE_BYTES_MAX,
                                   .owner = s,
                                   .done = on_log_read};
    ensure(!s->log_busy && slot <= r->catchup.log_upto);
    s->log_busy = true;
    journal_read(r->journal, &s->log);
}

/* What was applied at some moment is settled when all that had been written by then is durable. */
void catchup_on_durable(struct replica *r, uint64_t lsn)
{
    struct catchup *c = &r->catchup;
    for (int i = 0; i < 2 && lsn >= c->settle_lsn; i++) {
        c->log_upto = c->settle_slot;
        c->settle_slot = machine_slot(r->machine);
        c->settle_lsn = journal_last(r->journal);
    }
}

static void serve_fetch(struct replica *r, struct serve *s, const struct message *m)
{
    s->id = m->id;
    if (s->log_busy)
        return; /* it has asked again: what is being read is the answer to that as well */
    catchup_on_durable(r, journal_durable(r->journal));
    uint64_t upto = r->catchup.log_upto;
    uint64_t first = journal_first_slot(r->journal);
    bool logged = first != 0 && first <= m->slot && r->catchup.log_from <= m->slot;
    if (m->slot > machine_slot(r->machine) || m->slot == 0 || (logged && m->slot > upto)) {
        answer(s, (struct message){.kind = MESSAGE_NOTHING}, NULL);
    } else if (logged) {
        s->log_left = (int64_t)under_way(r, s->node);
        s->log_first = m->slot;
        log_read(s, m->slot);
    } else {
        serve_without_log(s, m->slot);
    }
}

/* NULL: too many ask at once. Who has left the cluster gives its place to others. */
static struct serve *serve_of(struct replica *r, uint16_t node)
{
    struct serve *free = NULL;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        struct serve *s = &r->catchup.serves[i];
        if (s->node == node)
            return s;
        bool stays = members_place(r, s->node) >= 0;
        if (!stays && !s->log_busy && !s->chunk_busy)
            free = s;
    }
    if (free != NULL)
        *free = (struct serve){.replica = r, .node = node};
    return free;
}

static void chunk_read(struct serve *s, uint64_t slot, uint64_t offset);

static void on_chunk_read(struct snapshot_read *read, enum status status, struct bytes bytes)
{
    struct serve *s = read->owner;
    struct replica *r = s->replica;
    s->chunk_busy = false;
    if (status != STATUS_OK || bytes.size == 0) {
        answer(s, (struct message){.kind = MESSAGE_NOTHING}, NULL);
        return;
    }
    struct message chunk = {MESSAGE_SNAPSHOT_CHUNK, .slot = read->slot, .offset = read->offset};
    struct blob *payload = blob_copy(r->mem, bytes);
    answer(s, chunk, payload);
    blob_drop(payload);
    if (bytes.size == CHUNK_SIZE && read->offset + bytes.size < s->chunks_upto)
        chunk_read(s, read->slot, read->offset + bytes.size);
}

static void chunk_read(struct serve *s, uint64_t slot, uint64_t offset)
{
    s->chunk = (struct snapshot_read){
        .slot = slot, .offset = offset, .size = CHUNK_SIZE, .owner = s, .done = on_chunk_read};
    ensure(!s->chunk_busy);
    s->chunk_busy = true;
    s->chunk_ns = replica_now(s->replica);
    snapshot_read(&s->replica->snapshot_config, &s->chunk);
}

/* While one is being read, the one behind it may be asked for. */
static void serve_chunk(struct serve *s, const struct message *m)
{
    if (s->chunk_busy) {
        if (m->id == s->id && m->slot == s->chunk.slot && m->offset == s->chunks_upto)
            s->chunks_upto += CHUNK_SIZE;
        return;
    }
    s->id = m->id;
    s->chunks_upto = m->offset + CHUNK_SIZE;
    chunk_read(s, m->slot, m->offset);
}

/* --- Messages and time ----------------------------------------------------------------------- */

void catchup_on_message(struct replica *r, uint16_t from, const struct message *m,
                        struct blob *payload)
{
    if (m->kind == MESSAGE_FETCH || m->kind == MESSAGE_SNAPSHOT_READ) {
        struct serve *s = r->diverged ? NULL : serve_of(r, from);
        if (s != NULL && m->kind == MESSAGE_FETCH)
            serve_fetch(r, s, m);
        else if (s != NULL)
            serve_chunk(s, m);
        return;
    }
    struct fetch *f = &r->catchup.fetch;
    if (f->id != m->id || f->from != from)
        return;
    if (m->kind == MESSAGE_LOG)
        fetch_on_log(r, m, payload);
    else if (m->kind == MESSAGE_LOG_END)
        fetch_on_end(r, m);
    else if (m->kind == MESSAGE_SNAPSHOT)
        fetch_on_snapshot(r, m);
    else if (m->kind == MESSAGE_SNAPSHOT_CHUNK)
        fetch_on_chunk(r, m, payload);
    else if (m->kind == MESSAGE_NOTHING && !f->installing)
        fetch_end(r);
}

void catchup_tick(struct replica *r, uint64_t now)
{
    struct fetch *f = &r->catchup.fetch;
    if (!catchup_fetches(r) || f->installing || now < f->deadline)
        return;
    if (f->receiver == NULL || f->retried) {
        r->catchup.failed = true;
        fetch_end(r);
        return;
    }
    /* Members of earlier versions lose what they are asked while they read: one after the other. */
    f->retried = true;
    f->ahead = 0;
    f->asked = snapshot_receive_offset(f->receiver);
    chunks_ask(r);
}

uint64_t catchup_wake(const struct replica *r)
{
    return catchup_fetches(r) ? r->catchup.fetch.deadline : TIME_NEVER;
}

void catchup_release(struct replica *r)
{
    if (!r->catchup.fetch.installing)
        fetch_end(r);
}
