/* Batches. Commands that arrive during one loop iteration, or while the pipeline is full, collect
 * in one open batch, so batching needs no timer. A closed batch keeps its sequence number. When the
 * route to the proposer changes, it is sent again with all later ones, and the state machine drops
 * duplicates. The member that admitted a command answers it when it applies the entry itself.
 *
 * Invariant: batches are sent in sequence order, the only order in which the state machine applies
 * them. */
#include "replica/proposals/proposals.h"

#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

/* A batch is closed at an eighth of this. Only an entry with one large write of keys exceeds it. */
#define ENTRY_BYTES_USUAL (4u * 1024 * 1024)
#define BATCH_COMMANDS_MAX 8192u /* unless more were submitted together */
#define RESEND_NS (2 * SECOND)   /* doubles with each resend that brings no progress */
#define RESEND_NS_MAX (32 * SECOND)

/* A closed batch of this member, from its first sending until it is applied here. */
struct batch {
    struct list link;
    struct list requests; /* those still waiting, in index order */
    struct blob *entry;
    uint64_t weight; /* in backlog_bytes: the uncompressed entry, and the values it will copy */
    uint64_t sequence;
    uint64_t opened_ns; /* when its first command came */
    uint64_t sent_ns;   /* last time */
    bool sent;          /* false: to be sent, or sent again */
    uint32_t count;
    uint32_t writes;
};

struct forwarded_batch {
    struct list link;
    struct blob *entry;
};

/* Reserves twice the size of the last batch, so that the buffer rarely has to move. */
static void open_batch(struct replica *r, size_t size_last)
{
    struct proposals *p = &r->proposals;
    blob_begin(&p->open, min_u64(2 * size_last, p->batch_target));
    buffer_extend(&p->open, BATCH_HEADER_SIZE);
    list_init(&p->open_requests);
    p->open_count = p->open_writes = 0;
    p->open_copies = p->open_saved = 0;
}

void proposals_init(struct replica *r)
{
    struct proposals *p = &r->proposals;
    buffer_init(&p->open, r->mem, 2 * (size_t)BACKLOG_BYTES_MAX);
    arena_init(&p->scratch, r->mem);
    list_init(&p->batches);
    list_init(&p->forwarded);
    p->sequence_next = 1;
    p->resend_pause = RESEND_NS;
    p->entry_max = min_u64(r->config.record_bytes - ENTRY_RECORD_OVERHEAD, ENTRY_BYTES_MAX);
    p->entry_usual = min_u64(p->entry_max, ENTRY_BYTES_USUAL);
    p->batch_target = p->entry_usual / 8;
    open_batch(r, BATCH_HEADER_SIZE);
}

/* Removes the oldest, and passes its reference to the caller. */
static struct blob *forwarded_take(struct replica *r)
{
    struct proposals *p = &r->proposals;
    struct forwarded_batch *batch = container_of(p->forwarded.next, struct forwarded_batch, link);
    struct blob *entry = batch->entry;
    ensure(p->forwarded_bytes >= entry->size);
    p->forwarded_bytes -= entry->size;
    list_remove(&batch->link);
    mem_free(r->mem, batch, sizeof *batch);
    return entry;
}

static void batch_free(struct replica *r, struct batch *batch)
{
    ensure(list_empty(&batch->requests));
    ensure(r->proposals.batches_count > 0);
    ensure(r->proposals.backlog_bytes >= batch->weight);
    list_remove(&batch->link);
    r->proposals.batches_count--;
    r->proposals.backlog_bytes -= batch->weight;
    blob_drop(batch->entry);
    mem_free(r->mem, batch, sizeof *batch);
}

/* Closed batches carry the old number and cannot be sent again. Their outcome is unknown. */
void proposals_renew(struct replica *r)
{
    struct proposals *p = &r->proposals;
    proposals_skip(r, UINT64_MAX);
    p->timed = p->timed == p->sequence_next ? 1 : 0;
    p->sequence_next = 1;
}

void proposals_release(struct replica *r)
{
    proposals_skip(r, UINT64_MAX);
    while (!list_empty(&r->proposals.forwarded))
        blob_drop(forwarded_take(r));
    buffer_release(&r->proposals.open);
    arena_release(&r->proposals.scratch);
}

/* Gives the open batch its sequence number, queues it for sending, and opens the next. */
static void close_batch(struct replica *r)
{
    struct proposals *p = &r->proposals;
    ensure(p->open_count > 0 && p->open_count <= REPLICA_TOGETHER_MAX + 1);
    struct batch_header header = {.origin = r->self,
                                  .incarnation = r->incarnation,
                                  .sequence = p->sequence_next++,
                                  .wall_ms = r->world->ops->wall_ms(r->world),
                                  .uncertainty_ms = replica_uncertainty(r),
                                  .count = p->open_count};
    struct batch *batch = mem_alloc(r->mem, sizeof *batch);
    *batch = (struct batch){.sequence = header.sequence,
                            .opened_ns = p->open_ns,
                            .count = p->open_count,
                            .writes = p->open_writes};
    batch->entry = blob_end(&p->open);
    batch->weight = batch->entry->size + p->open_saved + p->open_copies;
    batch_header_store(batch->entry->data, &header);
    blob_seal(batch->entry);
    list_init(&batch->requests);
    list_splice(&batch->requests, &p->open_requests);
    list_push(&p->batches, &batch->link);
    p->batches_count++;
    p->backlog_bytes += batch->entry->size;
    open_batch(r, batch->entry->size);
}

/* Encodes a command into the open batch; `request` may be NULL. Returns the bytes that compression
 * saved. All limits count them, so what is accepted does not depend on how well it compresses. */
static size_t open_encode(struct replica *r, struct request *request, const struct command *command)
{
    struct command asked = *command;
    if (request != NULL && request->who != NULL)
        asked.who = request->who;
    if (command_type(command->kind)->capped)
        asked.ceiling = quota_ceiling(r, services[SERVICE_OF(command->kind)]->keyspace);
    struct command_values values = {.algorithm = compression_for_log(r),
                                    .arena = &r->proposals.scratch};
    command_encode_with(&r->proposals.open, &asked, &values);
    ensure(!r->proposals.open.failed);
    ensure(values.saved == 0 ||
           machine_era(r->machine)->cluster_version >= CLUSTER_VERSION_FAST_COMPRESSION);
    if (values.arena->used > 0)
        arena_reset(values.arena);
    return values.saved;
}

/* Encodes all commands, or none if they are too large. A batch below its target size always has
 * space for the largest command. */
static bool open_encode_all(struct replica *r, struct request *const *requests,
                            const struct command *commands, uint32_t count, size_t entry_max,
                            bool tick, size_t *saved)
{
    struct proposals *p = &r->proposals;
    size_t before = p->open.size;
    if (tick)
        command_encode(&p->open, &(struct command){.kind = COMMAND_TICK});
    for (uint32_t i = 0; i < count; i++) {
        *saved += open_encode(r, requests != NULL ? requests[i] : NULL, &commands[i]);
        if (p->open.size - before + *saved > entry_max - p->batch_target) {
            p->open.size = before;
            return false;
        }
    }
    return true;
}

static bool any_timed(const struct command *commands, uint32_t count)
{
    bool timed = false;
    for (uint32_t i = 0; i < count; i++)
        timed |= command_type(commands[i].kind)->timed;
    return timed;
}

bool proposals_would_fit(struct replica *r, struct request *const *requests,
                         const struct command *commands, uint32_t count, bool large)
{
    struct proposals *p = &r->proposals;
    size_t before = p->open.size;
    bool fits = open_encode_all(r, requests, commands, count, large ? p->entry_max : p->entry_usual,
                                any_timed(commands, count), &(size_t){0});
    p->open.size = before;
    return fits;
}

static enum status open_add(struct replica *r, struct request *const *requests,
                            const struct command *commands, uint32_t count, size_t entry_max)
{
    struct proposals *p = &r->proposals;
    if (p->open_count > 0 && (blob_begun(&p->open) + p->open_saved >= p->batch_target ||
                              p->open_count + count >= BATCH_COMMANDS_MAX))
        close_batch(r);
    if (p->open_count == 0)
        p->open_ns = replica_now(r);
    size_t saved = 0;
    bool tick = p->timed != p->sequence_next && any_timed(commands, count);
    if (!open_encode_all(r, requests, commands, count, entry_max, tick, &saved))
        return STATUS_TOO_LARGE;
    if (tick) {
        p->timed = p->sequence_next;
        p->timed_ns = p->open_ns;
        p->open_count++;
    }
    uint64_t deadline = requests != NULL ? replica_now(r) + r->request_timeout_ns : 0;
    for (uint32_t i = 0; i < count && requests != NULL; i++) {
        requests[i]->kind = REQUEST_WRITE;
        requests[i]->deadline = deadline;
        requests[i]->index = p->open_count + i;
        list_push(&p->open_requests, &requests[i]->link);
    }
    uint64_t copies = operation_copies(machine_store(r->machine), commands, count);
    p->open_copies += copies;
    p->open_saved += saved;
    p->backlog_bytes += copies + saved;
    p->open_count += count;
    for (uint32_t i = 0; i < count; i++) {
        const struct command_type *type = command_type(commands[i].kind);
        ensure(!type->timed || p->timed == p->sequence_next); /* a TICK precedes it in its batch */
        p->open_writes += type->data && !type->renews;
    }
    return STATUS_OK;
}

enum status proposals_add(struct replica *r, struct request *const *requests,
                          const struct command *commands, uint32_t count)
{
    return open_add(r, requests, commands, count, r->proposals.entry_usual);
}

enum status proposals_add_large(struct replica *r, struct request *request,
                                const struct command *command)
{
    if (r->proposals.open_count > 0)
        close_batch(r); /* the version rises in an entry that an older member can still receive */
    return open_add(r, &request, command, 1, r->proposals.entry_max);
}

bool proposals_allow_large(const struct replica *r)
{
    return r->proposals.entry_max > r->proposals.entry_usual;
}

void replica_propose(struct replica *r, const struct command *command)
{
    enum status status = open_add(r, NULL, command, 1, r->proposals.entry_usual);
    ensure(status == STATUS_OK);
}

void proposals_announce(struct replica *r)
{
    struct command command = members_own(r);
    replica_propose(r, &command);
}

bool proposals_fit(const struct replica *r, const struct blob *entry)
{
    return entry->size <= r->proposals.entry_max;
}

uint32_t proposals_pending(const struct replica *r)
{
    return r->proposals.batches_count;
}

bool proposals_full(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    return p->backlog_bytes + blob_begun(&p->open) > replica_backlog_max(r);
}

bool replica_crowded(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    return p->backlog_bytes + blob_begun(&p->open) > replica_backlog_max(r) / 2;
}

/* The member to which batches go. Even if the engine has several proposers, timed commands go
 * through the leader, which owns the log's clock. That route stays for 1 s longer, because each
 * change of route resends everything. */
static uint16_t route(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    uint16_t proposer = replica_proposer(r);
    if (p->timed == 0 || proposer == NODE_NONE || proposer == r->leader || r->leader == NODE_NONE ||
        r->leader == r->self)
        return proposer;
    bool under_way = p->timed + p->batches_count >= p->sequence_next;
    return under_way || replica_now(r) < p->timed_ns + SECOND ? r->leader : proposer;
}

/* Peers may be faster than this member's disk, so the bytes that wait for it are limited too. */
static bool log_has_capacity(const struct replica *r)
{
    return r->ops->capacity(r->engine) > 0 && !replica_disk_lags(r);
}

/* A resent batch may have been applied meanwhile. */
static bool forwarded_is_new(const struct replica *r, const struct blob *entry)
{
    struct batch_header header;
    return batch_header_load(blob_bytes(entry), &header) == STATUS_OK &&
           header.sequence > machine_session(r->machine, header.origin, header.incarnation);
}

/* NULL if all are sent, or too many are in flight. */
static struct batch *first_unsent(struct replica *r)
{
    uint32_t ahead = 0;
    list_each (at, &r->proposals.batches) {
        struct batch *batch = container_of(at, struct batch, link);
        if (ahead++ == BATCHES_INFLIGHT_MAX)
            return NULL;
        if (!batch->sent)
            return batch;
    }
    return NULL;
}

bool proposals_prepare(struct replica *r)
{
    struct proposals *p = &r->proposals;
    if (!metadata_incarnation_is_durable(r))
        return false;
    if (p->proposer != route(r)) { /* no batch may overtake one that took the old route */
        p->proposer = route(r);
        proposals_resend(r);
    }
    return true;
}

struct blob *proposals_next_forwarded(struct replica *r)
{
    while (!list_empty(&r->proposals.forwarded) && replica_proposes(r) && log_has_capacity(r)) {
        struct blob *entry = forwarded_take(r);
        if (forwarded_is_new(r, entry))
            return entry;
        blob_drop(entry);
    }
    return NULL;
}

struct blob *proposals_next_own(struct replica *r)
{
    struct proposals *p = &r->proposals;
    for (uint16_t to = route(r); to == r->self ? log_has_capacity(r) : to != NODE_NONE;
         to = route(r)) {
        struct batch *batch = first_unsent(r);
        if (batch == NULL) {
            if (p->open_count == 0 || p->batches_count >= BATCHES_INFLIGHT_MAX)
                return NULL;
            close_batch(r);
            continue;
        }
        ensure(!batch->sent && metadata_incarnation_is_durable(r));
        batch->sent = true;
        batch->sent_ns = replica_now(r);
        if (to == r->self)
            return batch->entry;
        replica_send(r, to, &(struct message){.kind = MESSAGE_FORWARD}, batch->entry);
    }
    return NULL;
}

void proposals_resend(struct replica *r)
{
    list_each (at, &r->proposals.batches)
        container_of(at, struct batch, link)->sent = false;
    while (r->role == ROLE_FOLLOWER && !list_empty(&r->proposals.forwarded))
        blob_drop(forwarded_take(r));
}

/* A leader or candidate queues the batch. A follower drops it, and its origin sends it again. */
void proposals_on_forward(struct replica *r, struct blob *entry)
{
    struct proposals *p = &r->proposals;
    if (entry == NULL || r->role == ROLE_FOLLOWER || p->forwarded_bytes >= replica_backlog_max(r) ||
        !forwarded_is_new(r, entry))
        return;
    struct forwarded_batch *batch = mem_alloc(r->mem, sizeof *batch);
    batch->entry = blob_keep(entry);
    list_push(&p->forwarded, &batch->link);
    p->forwarded_bytes += entry->size;
}

static struct batch *batch_find(struct replica *r, uint64_t sequence)
{
    list_each (at, &r->proposals.batches) {
        struct batch *batch = container_of(at, struct batch, link);
        if (batch->sequence == sequence)
            return batch;
    }
    return NULL;
}

struct request *proposals_request(struct replica *r, uint64_t sequence, uint32_t index)
{
    struct batch *batch = batch_find(r, sequence);
    if (batch == NULL || list_empty(&batch->requests))
        return NULL;
    struct request *request = container_of(batch->requests.next, struct request, link);
    return request->index == index ? request : NULL;
}

struct bytes proposals_command(struct replica *r, uint64_t sequence, uint32_t index)
{
    struct bytes entry = blob_bytes(batch_find(r, sequence)->entry);
    struct reader commands = reader_of(bytes_from(entry, BATCH_HEADER_SIZE));
    for (uint32_t i = 0; i < index; i++)
        (void)read_bytes(&commands, read_u32(&commands));
    return read_bytes(&commands, read_u32(&commands));
}

#define STAGE_FIRST 10000 /* the first bucket's bound, in nanoseconds */

static void batch_measure(struct replica *r, const struct batch *batch, uint64_t now)
{
    histogram_add(&r->counts.batch_commands, 1, batch->count);
    histogram_add(&r->counts.commit_ns, SHORT_FIRST_NS, now - batch->opened_ns);
    histogram_add(&r->counts.stages.queue_ns, STAGE_FIRST, batch->sent_ns - batch->opened_ns);
    histogram_add(&r->counts.stages.agree_ns, STAGE_FIRST, r->apply_began_ns - batch->sent_ns);
    histogram_add(&r->counts.stages.apply_ns, STAGE_FIRST, now - r->apply_began_ns);
}

void proposals_on_batch(void *owner, uint64_t sequence, enum batch_outcome outcome)
{
    struct replica *r = owner;
    uint64_t now = replica_now(r);
    struct batch *batch = batch_find(r, sequence);
    if (batch == NULL)
        return;
    switch (outcome) {
    case BATCH_APPLIED:
        ensure(list_empty(&batch->requests));
        batch_measure(r, batch, now);
        r->counts.commands += batch->count;
        r->counts.writes += batch->writes;
        r->counts.batches++;
        r->proposals.resend_pause = RESEND_NS;
        batch_free(r, batch);
        break;
    case BATCH_GAP:
        if (time_for(&r->proposals.gap_ignored_until, now, 100 * MILLISECOND))
            proposals_resend(r);
        break;
    case BATCH_DUPLICATE:
    case BATCH_INVALID:
        /* It was applied inside a snapshot, so its results are unknown. */
        proposals_skip(r, sequence);
        break;
    }
}

void proposals_skip(struct replica *r, uint64_t sequence)
{
    while (!list_empty(&r->proposals.batches)) {
        struct batch *batch = container_of(r->proposals.batches.next, struct batch, link);
        if (batch->sequence > sequence)
            return;
        requests_fail(r, &batch->requests, TIME_NEVER, STATUS_TIMEOUT);
        batch_free(r, batch);
    }
}

/* A leader's own proposals cannot be lost while it leads. */
static uint64_t resend_at(const struct replica *r, const struct batch *batch)
{
    if (!batch->sent || r->role == ROLE_LEADER)
        return TIME_NEVER;
    return max_u64(batch->sent_ns + r->proposals.resend_pause, r->proposals.resend_held_ns);
}

void proposals_expire(struct replica *r, uint64_t now)
{
    struct proposals *p = &r->proposals;
    bool stale = false;
    list_each (at, &p->batches) {
        struct batch *batch = container_of(at, struct batch, link);
        requests_fail(r, &batch->requests, now, STATUS_TIMEOUT);
        stale |= now >= resend_at(r, batch);
    }
    requests_fail(r, &p->open_requests, now, STATUS_TIMEOUT);
    if (!stale)
        return;
    /* The batch may still be on its way to the proposer, or back from it as an entry. */
    if (links_state(r, p->proposer).sending || links_receiving(r, p->proposer, RESEND_NS)) {
        p->resend_held_ns = now + RESEND_NS;
        return;
    }
    /* Back off: if the batch is only slow, resending makes it slower. */
    if (p->resend_pause < RESEND_NS_MAX)
        p->resend_pause *= 2;
    proposals_resend(r);
}

uint64_t proposals_wake(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    uint64_t wake = requests_wake(&p->open_requests, TIME_NEVER);
    list_each (at, &p->batches) {
        const struct batch *batch = container_of(at, struct batch, link);
        wake = requests_wake(&batch->requests, min_u64(wake, resend_at(r, batch)));
    }
    return wake;
}

void proposals_check(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    uint64_t sequence = p->sequence_next - p->batches_count;
    uint64_t bytes = p->open_copies + p->open_saved;
    uint32_t position = 0;
    uint32_t sent = 0;
    list_each (at, &p->batches) {
        const struct batch *batch = container_of(at, struct batch, link);
        ensure(batch->sequence == sequence + position);
        ensure(!batch->sent || sent == position); /* it has not overtaken an earlier one */
        position++;
        sent += batch->sent;
        bytes += batch->weight;
    }
    ensure(position == p->batches_count && sent <= BATCHES_INFLIGHT_MAX);
    ensure(bytes <= p->backlog_bytes); /* no batch escapes the limit */
    ensure(list_empty(&p->forwarded) == (p->forwarded_bytes == 0));
}
