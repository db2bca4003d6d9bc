/* Batches. Commands that arrive during one loop iteration, or while the pipeline is full, collect
 * in one open batch, so batching needs no timer. A closed batch keeps its sequence number. When the
 * route to the proposer changes, it is sent again with all later ones, and the state machine drops
 * duplicates. The member that admitted a command answers it when it applies the entry itself.
 * When the pipeline and the open batch are both full, clients' writes wait in queues (queues.h).
 * All requests wait there until the cluster version has reached the floor (version.c), and until a
 * restored cluster has raised its counters (raise.c).
 *
 * Invariant: batches are sent in sequence order, the only order in which the state machine applies
 * them. */
#include "replica/proposals/proposals.h"

#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

/* A batch is closed at an eighth of this. Only an entry with one large write of keys exceeds it. */
#define ENTRY_BYTES_USUAL (4u * 1024 * 1024)
#define BATCH_COMMANDS_MAX 8192u /* unless more were submitted together */
/* The queues may hold this much even if the batches alone fill the backlog, and a write up to this
 * size may bypass them. */
#define RESERVE_BYTES (UINT64_C(64) * 1024)
#define RENEWAL_BYTES 64U /* an estimate, without the output of a check */
#define TICK_BYTES_MAX 30U
#define RESEND_NS (2 * SECOND) /* doubles with each resend that brings no progress */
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
    bool extra;         /* see BATCHES_EXTRA_MAX and pacing_is_slice */
    uint32_t count;
    uint32_t writes;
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
    queues_init(&p->queues, r->mem);
    p->sequence_next = 1;
    p->resend_pause = RESEND_NS;
    p->entry_max = min_u64(r->config.record_bytes - ENTRY_RECORD_OVERHEAD, ENTRY_BYTES_MAX);
    p->entry_usual = min_u64(p->entry_max, ENTRY_BYTES_USUAL);
    p->batch_target = p->closes_at = p->entry_usual / 8;
    p->pacing.wake_ns = TIME_NEVER;
    open_batch(r, BATCH_HEADER_SIZE);
}

static void batch_free(struct replica *r, struct batch *batch)
{
    ensure(list_empty(&batch->requests));
    ensure(r->proposals.batches_count > 0);
    ensure(r->proposals.backlog_bytes >= batch->weight);
    list_remove(&batch->link);
    r->proposals.batches_count--;
    r->proposals.extra_count -= batch->extra;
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
    p->reverted = false;
}

void proposals_release(struct replica *r)
{
    proposals_skip(r, UINT64_MAX);
    forwarded_drop_all(r);
    queues_expire(r, &r->proposals.queues, TIME_NEVER);
    queues_release(&r->proposals.queues);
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
    batch->extra = pacing_is_slice(p, batch->weight);
    p->extra_count += batch->extra;
    list_init(&batch->requests);
    list_splice(&batch->requests, &p->open_requests);
    list_push(&p->batches, &batch->link);
    p->batches_count++;
    p->backlog_bytes += batch->entry->size;
    open_batch(r, batch->entry->size);
}

/* Encodes a command into the open batch; `request` may be NULL. Returns the bytes that compression
 * saved. All limits count them, so what is accepted does not depend on how well it compresses. */
static inline size_t open_encode(struct replica *r, struct request *request,
                                 const struct command *command)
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
    if (values.arena->used > 0)
        arena_reset(values.arena);
    return values.saved;
}

/* Encodes all commands at the end of the open batch, or none if they are too large. A batch below
 * its target size always has space for a TICK and the largest command. */
static bool open_encode_all(struct replica *r, struct request *const *requests,
                            const struct command *commands, struct write_summary *summary)
{
    struct proposals *p = &r->proposals;
    size_t before = p->open.size;
    size_t limit = (summary->large ? p->entry_max : p->entry_usual) - p->batch_target -
                   (summary->timed ? TICK_BYTES_MAX : 0);
    for (uint32_t i = 0; i < summary->count; i++) {
        summary->saved += open_encode(r, requests != NULL ? requests[i] : NULL, &commands[i]);
        if (p->open.size - before + summary->saved > limit) {
            p->open.size = before;
            return false;
        }
    }
    return true;
}

static inline struct write_summary summarize(struct replica *r, const struct command *commands,
                                             uint32_t count, bool large)
{
    struct write_summary summary = {.count = count, .large = large};
    summary.copies = operation_copies(machine_store(r->machine), commands, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct command_type *type = command_type(commands[i].kind);
        summary.timed |= type->timed;
        summary.writes += type->data && !type->renews;
    }
    return summary;
}

/* Must the open batch be closed before this write? A large write starts a new batch. */
static bool open_is_full(const struct proposals *p, const struct write_summary *summary)
{
    return p->open_count > 0 &&
           (summary->large ||
            blob_begun(&p->open) + p->open_saved + p->open_copies >= p->closes_at ||
            p->open_count + summary->count >= BATCH_COMMANDS_MAX);
}

/* Encodes a TICK, if the write is the first in the open batch that needs one. */
static inline bool open_encode_tick(struct proposals *p, const struct write_summary *summary)
{
    size_t before = p->open.size;
    if (!summary->timed || p->timed == p->sequence_next)
        return false;
    command_encode(&p->open, &(struct command){.kind = COMMAND_TICK});
    ensure(p->open.size - before <= TICK_BYTES_MAX);
    return true;
}

/* Accounts for a write that is now in the open batch. Returns the index of its first command. */
static inline uint32_t open_note(struct replica *r, const struct write_summary *summary, bool tick)
{
    struct proposals *p = &r->proposals;
    if (p->open_count == 0)
        p->open_ns = replica_now(r);
    if (tick) {
        p->timed = p->sequence_next;
        p->timed_ns = p->open_ns;
        p->open_count++;
    }
    ensure(!summary->timed || p->timed == p->sequence_next); /* a TICK precedes it in its batch */
    p->open_copies += summary->copies;
    p->open_saved += summary->saved;
    p->backlog_bytes += summary->copies + summary->saved;
    p->open_writes += summary->writes;
    p->open_count += summary->count;
    return p->open_count - summary->count;
}

static void hold_request(struct replica *r, struct list *list, struct request *request,
                         uint32_t index)
{
    request->kind = REQUEST_WRITE;
    request->deadline = replica_now(r) + r->request_timeout_ns;
    request->index = index;
    list_push(list, &request->link);
}

static enum status open_add(struct replica *r, struct request *const *requests,
                            const struct command *commands, struct write_summary *summary)
{
    struct proposals *p = &r->proposals;
    if (open_is_full(p, summary))
        close_batch(r);
    size_t before = p->open.size;
    bool tick = open_encode_tick(p, summary);
    if (!open_encode_all(r, requests, commands, summary)) {
        p->open.size = before;
        return STATUS_TOO_LARGE;
    }
    uint32_t first = open_note(r, summary, tick);
    for (uint32_t i = 0; i < summary->count && requests != NULL; i++)
        hold_request(r, &p->open_requests, requests[i], first + i);
    return STATUS_OK;
}

static bool holds_writes(const struct replica *r)
{
    return version_is_below_floor(r) || raise_is_due(r);
}

/* The end of the open batch serves as scratch space. */
static enum status queue_add(struct replica *r, struct request *const *requests,
                             const struct command *commands, struct write_summary *summary)
{
    struct proposals *p = &r->proposals;
    size_t before = p->open.size;
    if (!open_encode_all(r, requests, commands, summary))
        return STATUS_TOO_LARGE;
    struct sender sender = requests[0]->sender;
    if (sender.connection == 0) /* the member's own writes share one queue */
        sender = (struct sender){.connection = UINT64_MAX, .account = UINT64_MAX};
    struct queued_write *write = queues_add(
        &p->queues, sender, bytes_from(buffer_bytes(&p->open), before), summary, replica_now(r));
    p->open.size = before;
    if (holds_writes(r))
        p->held_ns = write->arrived_ns;
    for (uint32_t i = 0; i < summary->count; i++)
        hold_request(r, &write->requests, requests[i], i);
    return STATUS_OK;
}

/* Moves at most `most` queued writes to the open batch, until it is full, and returns their number.
 * That is progress, so their timeouts start again, which also keeps a batch's deadlines in order.
 */
static uint32_t open_fill(struct replica *r, uint32_t most)
{
    struct proposals *p = &r->proposals;
    uint32_t moved = 0;
    if (holds_writes(r))
        return 0;
    p->overtaken = 0;
    for (; moved < most && !queues_idle(&p->queues); moved++) {
        struct queued_write *write = queues_next(&p->queues);
        if (write == NULL || open_is_full(p, &write->summary))
            break;
        bool tick = open_encode_tick(p, &write->summary);
        buffer_append(&p->open, bytes_of(write->data, write->size));
        ensure(!p->open.failed);
        uint32_t first = open_note(r, &write->summary, tick);
        p->open_ns = min_u64(p->open_ns, write->arrived_ns);
        list_each (at, &write->requests) {
            struct request *request = container_of(at, struct request, link);
            list_remove(at);
            hold_request(r, &p->open_requests, request, first + request->index);
        }
        queues_take(&p->queues, write);
    }
    return moved;
}

/* The member's own writes never wait behind a flood. Neither do clients' renewals, unless they are
 * a flood themselves: they may take half of each batch. */
static bool bypasses_queues(const struct proposals *p, struct sender sender,
                            const struct command *commands, uint32_t count)
{
    return sender.connection == 0 ||
           (count == 1 && command_type(commands->kind)->renews && p->overtaken < p->closes_at / 2);
}

/* After writes were held, new ones wait behind them. */
static bool is_held(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    if (holds_writes(r))
        return true;
    const struct queued_write *oldest = list_first(&p->queues.by_age, struct queued_write, by_age);
    return oldest != NULL && oldest->arrived_ns <= p->held_ns;
}

enum status proposals_add(struct replica *r, struct request *const *requests,
                          const struct command *commands, uint32_t count, bool large)
{
    struct proposals *p = &r->proposals;
    struct write_summary summary = summarize(r, commands, count, large);
    if (is_held(r))
        return queue_add(r, requests, commands, &summary);
    /* With a ninth batch closed, the open one is kept for the writes that bypass the queues. */
    uint32_t closed = p->batches_count - p->extra_count;
    bool waits = !queues_idle(&p->queues) || closed > BATCHES_INFLIGHT_MAX ||
                 (closed == BATCHES_INFLIGHT_MAX && open_is_full(p, &summary));
    if (waits && !bypasses_queues(p, requests[0]->sender, commands, count))
        return queue_add(r, requests, commands, &summary);
    if (waits && requests[0]->sender.connection != 0)
        p->overtaken += RENEWAL_BYTES + command_cost(commands);
    return open_add(r, requests, commands, &summary);
}

bool proposals_allow_large(const struct replica *r)
{
    return r->proposals.entry_max > r->proposals.entry_usual;
}

void replica_propose_together(struct replica *r, const struct command *commands, uint32_t count)
{
    struct write_summary summary = summarize(r, commands, count, false);
    enum status status = open_add(r, NULL, commands, &summary);
    ensure(status == STATUS_OK);
}

void replica_propose(struct replica *r, const struct command *command)
{
    replica_propose_together(r, command, 1);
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

bool proposals_wait(const struct replica *r)
{
    return r->proposals.batches_count > 0 || r->proposals.open_count > 0 ||
           !list_empty(&r->proposals.forwarded);
}

static uint64_t batched_bytes(const struct proposals *p)
{
    return p->backlog_bytes + blob_begun(&p->open);
}

/* Are there more closed batches than clients' writes can cause? Those fill the pipeline and the
 * open batch, which a bypassing write may then close. */
static bool batches_pile_up(const struct proposals *p)
{
    uint64_t bytes = p->open_copies + p->open_saved;
    const struct list *at = p->batches.next;
    for (uint32_t i = 0; i <= BATCHES_INFLIGHT_MAX && at != &p->batches; at = at->next) {
        const struct batch *batch = container_of(at, struct batch, link);
        bytes += batch->weight;
        i += !batch->extra;
    }
    return bytes < p->backlog_bytes;
}

bool proposals_admit(struct replica *r, struct sender sender, const struct command *commands,
                     uint32_t count)
{
    struct proposals *p = &r->proposals;
    struct write_queues *q = &p->queues;
    uint64_t max = replica_backlog_max(r);
    if (batched_bytes(p) + q->root.bytes <= max && q->evictees.count == 0)
        return true;
    /* An estimate, so that a refused write is never encoded. */
    uint64_t size = operation_copies(machine_store(r->machine), commands, count);
    for (uint32_t i = 0; i < count; i++)
        size += command_cost(&commands[i]);
    if (bypasses_queues(p, sender, commands, count))
        return batched_bytes(p) <= max || (size <= RESERVE_BYTES && !batches_pile_up(p));
    if (queues_refuses(q, sender))
        return false;
    while (batched_bytes(p) + q->root.bytes > max && q->root.bytes + size > RESERVE_BYTES) {
        if (!queues_evict(q, sender, size))
            return false;
    }
    return true;
}

bool replica_crowded(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    return batched_bytes(p) > replica_backlog_max(r) / 2 && batches_pile_up(p);
}

bool replica_backlogged(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    return batched_bytes(p) + p->queues.root.bytes > replica_backlog_max(r) / 2;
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

/* Over a long round trip, even a light load fills the pipeline. False if the open batch must wait.
 */
static bool close_extra_batch(struct replica *r)
{
    struct proposals *p = &r->proposals;
    if (p->extra_count >= min_u64(r->distance_ns / BATCH_EXTRA_EVERY_NS, BATCHES_EXTRA_MAX) ||
        p->open_count == 0 || p->batches_count - p->extra_count > BATCHES_INFLIGHT_MAX ||
        !queues_idle(&p->queues) ||
        blob_begun(&p->open) + p->open_saved + p->open_copies > BATCH_EXTRA_BYTES)
        return false;
    close_batch(r);
    struct batch *batch = container_of(p->batches.prev, struct batch, link);
    p->extra_count += !batch->extra;
    batch->extra = true;
    return true;
}

/* NULL if all are sent, or too many are in flight. */
static struct batch *first_unsent(struct replica *r)
{
    uint32_t ahead = 0;
    list_each (at, &r->proposals.batches) {
        struct batch *batch = container_of(at, struct batch, link);
        if (!batch->extra && ahead++ == BATCHES_INFLIGHT_MAX)
            return NULL;
        if (!batch->sent)
            return batch;
    }
    return NULL;
}

bool proposals_prepare(struct replica *r)
{
    struct proposals *p = &r->proposals;
    pacing_prepare(r);
    if (!metadata_incarnation_is_durable(r))
        return false;
    if (p->proposer != route(r)) { /* no batch may overtake one that took the old route */
        p->proposer = route(r);
        proposals_resend(r);
    }
    return true;
}

/* The next own batch that the engine has capacity for, borrowed; or NULL. If another member
 * proposes, this forwards the batches to it and returns NULL. */
static struct blob *next_own(struct replica *r)
{
    struct proposals *p = &r->proposals;
    for (uint16_t to = route(r); to == r->self ? log_has_capacity(r) : to != NODE_NONE;
         to = route(r)) {
        struct batch *batch = first_unsent(r);
        if (batch == NULL) {
            if (p->batches_count - p->extra_count >= BATCHES_INFLIGHT_MAX) {
                if (!close_extra_batch(r))
                    return NULL;
                continue;
            }
            uint32_t moved = open_fill(r, UINT32_MAX);
            if (p->open_count == 0)
                return NULL;
            close_batch(r);
            /* A write that needs an empty batch takes this one before a bypassing write can. */
            if (moved == 0)
                (void)open_fill(r, 1);
            continue;
        }
        if (to == r->self && !pacing_admits(r, batch->weight))
            return NULL;
        ensure(!batch->sent && metadata_incarnation_is_durable(r));
        batch->sent = true;
        batch->sent_ns = replica_now(r);
        if (to == r->self)
            return batch->entry;
        replica_send(r, to, &(struct message){.kind = MESSAGE_FORWARD}, batch->entry);
    }
    return NULL;
}

struct blob *proposals_next(struct replica *r)
{
    struct proposals *p = &r->proposals;
    bool takes_forwarded = !list_empty(&p->forwarded) && replica_proposes(r) && log_has_capacity(r);
    struct forwarded_batch *forwarded = takes_forwarded ? forwarded_next(r) : NULL;
    bool idle = p->batches_count == 0 && p->open_count == 0 && queues_idle(&p->queues);
    if (!idle && (forwarded == NULL || !forwarded_precedes_own(r, forwarded))) {
        struct blob *own = next_own(r);
        if (own != NULL) {
            p->origin_last = r->self;
            return blob_keep(own);
        }
    }
    return forwarded != NULL ? forwarded_take(r, forwarded) : NULL;
}

void proposals_resend(struct replica *r)
{
    list_each (at, &r->proposals.batches)
        container_of(at, struct batch, link)->sent = false;
    if (r->role == ROLE_FOLLOWER)
        forwarded_drop_all(r);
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

/* Only the proposer's stamp may differ. */
static bool is_same_batch(struct bytes own, struct bytes chosen)
{
    if (own.size != chosen.size)
        return false;
    if (own.data == chosen.data || bytes_equal(own, chosen))
        return true;
    size_t stamp = stamp_offset(own);
    return stamp != 0 && memcmp(own.data, chosen.data, stamp) == 0 &&
           bytes_equal(bytes_from(own, stamp + STAMP_SIZE), bytes_from(chosen, stamp + STAMP_SIZE));
}

/* Results are matched by sequence, so another batch under the same one must answer no request. */
bool proposals_check_entry(struct replica *r, struct bytes entry)
{
    struct batch_header header;
    if (batch_header_load(entry, &header) != STATUS_OK || header.origin != r->self ||
        header.incarnation != r->incarnation || !proposals_is_new(r, &header))
        return true;
    const struct batch *batch = batch_find(r, header.sequence);
    if (batch != NULL && is_same_batch(blob_bytes(batch->entry), entry))
        return true;
    if (batch != NULL && !replica_check_entry(r, batch->entry))
        return false;
    r->proposals.reverted = true;
    proposals_skip(r, UINT64_MAX);
    return true;
}

/* A snapshot may hold such batches too. */
bool proposals_were_reverted(const struct replica *r)
{
    return r->proposals.reverted ||
           machine_session(r->machine, r->self, r->incarnation) >= r->proposals.sequence_next;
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

/* The batches may still be on their way to the proposer, or back from it as entries, so their bytes
 * count twice. The wait restarts when the oldest one is applied or sent again. */
static bool may_resend(struct replica *r, uint64_t now)
{
    struct proposals *p = &r->proposals;
    const struct batch *oldest = container_of(p->batches.next, struct batch, link);
    struct resend batches = {.busy = links_state(r, p->proposer).sending ||
                                     links_receiving(r, p->proposer, RESEND_NS),
                             .position = oldest->sequence + oldest->sent_ns,
                             .bytes = 2 * p->backlog_bytes};
    return resend_allowed(&p->busy_wait, batches, now, r->config.heartbeat_ns);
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
    queues_expire(r, &p->queues, now);
    if (!stale)
        return;
    if (!may_resend(r, now)) {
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
    uint64_t wake =
        requests_wake(&p->open_requests, min_u64(queues_wake(r, &p->queues), p->pacing.wake_ns));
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
    uint32_t extra = 0;
    list_each (at, &p->batches) {
        const struct batch *batch = container_of(at, struct batch, link);
        ensure(batch->sequence == sequence + position);
        ensure(!batch->sent || sent == position); /* it has not overtaken an earlier one */
        position++;
        sent += batch->sent;
        extra += batch->extra;
        bytes += batch->weight;
    }
    ensure(position == p->batches_count && extra == p->extra_count &&
           sent <= BATCHES_INFLIGHT_MAX + extra);
    ensure(bytes <= p->backlog_bytes); /* no batch escapes the limit */
    ensure(list_empty(&p->forwarded) == (p->forwarded_bytes == 0));
    queues_check(&p->queues);
}
