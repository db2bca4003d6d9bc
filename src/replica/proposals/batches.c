/* Proposals: commands become batches, batches become entries of the log, and the member that took a
 * command answers it when it applies that entry itself.
 *
 * Commands that arrive while the loop turns, or while enough batches are under way, are collected
 * in one open batch: batching without timers. A closed batch has a sequence number for good; when
 * the way to the leader changes it is sent again, with all that follow it, and the machine drops
 * what it has seen. Invariant: batches are sent in the order of their sequence, so that the
 * machine, which takes them only in that order, can always go on. */
#include "replica/internal.h"

/* A closed batch of this member, from its first sending until it is applied here. */
struct batch {
    struct list link;
    struct list requests; /* those still waiting, in index order */
    struct blob *entry;
    uint64_t weight; /* in backlog_bytes: the entry, and the values that it will copy */
    uint64_t sequence;
    uint64_t opened_ns; /* when its first command came */
    uint64_t sent_ns;   /* last time */
    bool sent;          /* false: to be sent (again) */
    uint32_t count;
};

struct forwarded_batch {
    struct list link;
    struct blob *entry;
};

/* The next batch is about as large as the last one. It grows where it will stay. */
static void open_batch(struct replica *r, size_t size_last)
{
    struct proposals *p = &r->proposals;
    blob_begin(&p->open, min_u64(2 * size_last, p->batch_target));
    buffer_extend(&p->open, BATCH_HEADER_SIZE);
    list_init(&p->open_requests);
    p->open_count = 0;
    p->open_copies = 0;
}

void proposals_init(struct replica *r)
{
    struct proposals *p = &r->proposals;
    buffer_init(&p->open, r->mem, 2 * (size_t)BACKLOG_BYTES_MAX);
    list_init(&p->batches);
    list_init(&p->forwarded);
    p->sequence_next = 1;
    p->resend_pause = RESEND_NS;
    p->entry_max = min_u64(r->config.record_bytes - ENTRY_RECORD_OVERHEAD, ENTRY_BYTES_MAX);
    p->entry_usual = min_u64(p->entry_max, ENTRY_BYTES_USUAL);
    p->batch_target = p->entry_usual / 8;
    open_batch(r, BATCH_HEADER_SIZE);
}

/* The oldest; the reference is the caller's. */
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
    ensure(list_empty(&batch->requests)); /* everybody has an answer */
    ensure(r->proposals.batches_count > 0);
    ensure(r->proposals.backlog_bytes >= batch->weight);
    list_remove(&batch->link);
    r->proposals.batches_count--;
    r->proposals.backlog_bytes -= batch->weight;
    blob_drop(batch->entry);
    mem_free(r->mem, batch, sizeof *batch);
}

/* What was closed under the old number cannot be sent any more, and its outcome is not known. */
void proposals_renew(struct replica *r)
{
    struct proposals *p = &r->proposals;
    propose_skip(r, UINT64_MAX);
    p->timed = p->timed == p->sequence_next ? 1 : 0;
    p->sequence_next = 1;
}

void proposals_release(struct replica *r)
{
    propose_skip(r, UINT64_MAX);
    while (!list_empty(&r->proposals.forwarded))
        blob_drop(forwarded_take(r));
    buffer_release(&r->proposals.open);
}

/* The open batch gets its number and waits to be sent; a new one opens. */
static void close_batch(struct replica *r)
{
    struct proposals *p = &r->proposals;
    ensure(p->open_count > 0 && p->open_count <= REPLICA_TOGETHER_MAX + 1);
    struct batch_header header = {.origin = r->self,
                                  .incarnation = metadata_start(r),
                                  .sequence = p->sequence_next++,
                                  .wall_ms = r->world->ops->wall_ms(r->world),
                                  .uncertainty_ms = timekeeper_uncertainty(r),
                                  .count = p->open_count};
    struct batch *batch = mem_alloc(r->mem, sizeof *batch);
    *batch = (struct batch){
        .sequence = header.sequence, .opened_ns = p->open_ns, .count = p->open_count};
    batch->entry = blob_end(&p->open);
    batch->weight = batch->entry->size + p->open_copies;
    batch_header_store(batch->entry->data, &header);
    list_init(&batch->requests);
    list_splice(&batch->requests, &p->open_requests);
    list_push(&p->batches, &batch->link);
    p->batches_count++;
    p->backlog_bytes += batch->entry->size;
    open_batch(r, batch->entry->size);
}

/* Encodes a command into the open batch; `request` may be NULL. */
static void open_encode(struct replica *r, struct request *request, const struct command *command)
{
    struct command asked = *command;
    if (request != NULL && request->who != NULL)
        asked.who = request->who;
    if (command_type(command->kind)->capped)
        asked.ceiling = space_ceiling(r, services[SERVICE_OF(command->kind)]->keyspace);
    command_encode(&r->proposals.open, &asked);
    ensure(!r->proposals.open.failed);
}

/* All or none. A batch that is not full yet has room for the largest command behind what it holds.
 * `requests` is NULL, or has one for each command. */
static enum status open_add(struct replica *r, struct request *const *requests,
                            const struct command *commands, uint32_t count, size_t entry_max)
{
    struct proposals *p = &r->proposals;
    if (p->open_count > 0 &&
        (blob_begun(&p->open) >= p->batch_target || p->open_count + count >= BATCH_COMMANDS_MAX))
        close_batch(r);
    if (p->open_count == 0)
        p->open_ns = replica_now(r);
    size_t before = p->open.size;
    bool tick = false;
    for (uint32_t i = 0; i < count && p->timed != p->sequence_next; i++)
        tick |= command_type(commands[i].kind)->timed;
    if (tick)
        command_encode(&p->open, &(struct command){.kind = COMMAND_TICK});
    for (uint32_t i = 0; i < count; i++) {
        open_encode(r, requests != NULL ? requests[i] : NULL, &commands[i]);
        if (p->open.size - before > entry_max - p->batch_target) {
            p->open.size = before;
            return STATUS_TOO_LARGE;
        }
    }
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
    p->backlog_bytes += copies;
    p->open_count += count;
    return STATUS_OK;
}

void replica_propose(struct replica *r, const struct command *command)
{
    enum status status = open_add(r, NULL, command, 1, r->proposals.entry_usual);
    ensure(status == STATUS_OK);
}

bool propose_fits(const struct replica *r, const struct blob *entry)
{
    return entry->size <= r->proposals.entry_max;
}

uint32_t propose_pending(const struct replica *r)
{
    return r->proposals.batches_count;
}

bool replica_crowded(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    return p->backlog_bytes + blob_begun(&p->open) > space_backlog(r) / 2;
}

/* UNSUPPORTED: some member is too old for them. */
static enum status submit_at(struct replica *r, uint16_t level, struct request *const *requests,
                             const struct command *commands, uint32_t count)
{
    struct proposals *p = &r->proposals;
    enum status status = replica_raise_level(r, level);
    if (status == STATUS_OK)
        status = open_add(r, requests, commands, count, p->entry_usual);
    /* Only a write of keys may be larger: other services count on the usual size when they answer.
     */
    bool of_keys = count == 1 && SERVICE_OF(commands->kind) == SERVICE_OF(COMMAND_PUT);
    if (status != STATUS_TOO_LARGE || !of_keys || p->entry_max == p->entry_usual)
        return status;
    status = replica_raise_level(r, ERA_LEVEL_LARGE);
    if (status != STATUS_OK)
        return status;
    if (p->open_count > 0)
        close_batch(r); /* the level rises in an entry that an older member can still receive */
    return open_add(r, requests, commands, count, p->entry_max);
}

void replica_submit_together(struct replica *r, struct request *const *requests,
                             const struct command *commands, uint32_t count)
{
    static const struct result old_members = {.refusal = REFUSAL_OLD_MEMBERS};
    enum status status = replica_serving(r);
    uint16_t level = 0;
    ensure(count > 0 && count <= REPLICA_TOGETHER_MAX);
    if (status == STATUS_OK &&
        r->proposals.backlog_bytes + blob_begun(&r->proposals.open) > space_backlog(r))
        status = STATUS_BUSY;
    for (const struct command *command = commands; command < commands + count; command++) {
        if (status == STATUS_OK && !space_admits(r, command))
            status = STATUS_NO_SPACE;
        level = (uint16_t)max_u64(level, command_level(command));
    }
    if (status == STATUS_OK)
        status = submit_at(r, level, requests, commands, count);
    if (status == STATUS_OK)
        return;
    bool old = status == STATUS_UNSUPPORTED;
    r->counts.proposals_failed += old ? 0 : count;
    for (uint32_t i = 0; i < count; i++)
        request_finish(requests[i], old ? STATUS_OK : status, old ? &old_members : NULL);
}

void replica_submit(struct replica *r, struct request *request, const struct command *command)
{
    replica_submit_together(r, &request, command, 1);
}

/* Where several members propose, one that has timed commands still sends through the leader, whose
 * clock the log goes by; and for a while longer, since each change of the way sends all again. */
static uint16_t way(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    uint16_t proposer = replica_proposer(r);
    if (p->timed == 0 || proposer == NODE_NONE || proposer == r->leader || r->leader == NODE_NONE ||
        r->leader == r->self)
        return proposer;
    bool under_way = p->timed + p->batches_count >= p->sequence_next;
    return under_way || replica_now(r) < p->timed_ns + SECOND ? r->leader : proposer;
}

static void propose_now(struct replica *r, struct blob *entry)
{
    struct blob *stamped = timekeeper_stamp(r, entry);
    replica_step(r, (struct input){.kind = INPUT_PROPOSE, .entry = stamped});
    blob_drop(stamped);
}

/* Proposing. The others may be faster than this member's own disk: what waits for it is bounded. */
static bool log_has_room(const struct replica *r)
{
    return r->ops->capacity(r->engine) > 0 && !replica_disk_lags(r);
}

/* What was sent again and has been applied meanwhile would only burden the log. */
static bool forwarded_is_new(const struct replica *r, const struct blob *entry)
{
    struct batch_header header;
    return batch_header_load(blob_bytes(entry), &header) == STATUS_OK &&
           header.sequence > machine_session(r->machine, header.origin, header.incarnation);
}

static void dispatch_forwarded(struct replica *r)
{
    struct proposals *p = &r->proposals;
    while (!list_empty(&p->forwarded) && replica_proposes(r) && log_has_room(r)) {
        struct blob *entry = forwarded_take(r);
        if (forwarded_is_new(r, entry))
            propose_now(r, entry);
        blob_drop(entry);
    }
}

/* The next one to send, as long as not too many are under way. */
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

void propose_dispatch(struct replica *r)
{
    struct proposals *p = &r->proposals;
    if (!metadata_start_is_durable(r))
        return;
    if (p->proposer != way(r)) { /* no batch may overtake one that took the old way */
        p->proposer = way(r);
        propose_resend(r);
    }
    dispatch_forwarded(r);
    for (uint16_t to = way(r); to == r->self ? log_has_room(r) : to != NODE_NONE; to = way(r)) {
        struct batch *batch = first_unsent(r);
        if (batch == NULL) {
            if (p->open_count == 0 || p->batches_count >= BATCHES_INFLIGHT_MAX)
                return;
            close_batch(r);
            continue;
        }
        ensure(!batch->sent);
        batch->sent = true;
        batch->sent_ns = replica_now(r);
        if (to == r->self)
            propose_now(r, batch->entry); /* which may apply this batch, and so free it */
        else
            replica_send(r, to, &(struct message){.kind = MESSAGE_FORWARD}, batch->entry);
    }
}

void propose_resend(struct replica *r)
{
    list_each (at, &r->proposals.batches)
        container_of(at, struct batch, link)->sent = false;
    while (r->role == ROLE_FOLLOWER && !list_empty(&r->proposals.forwarded))
        blob_drop(forwarded_take(r));
}

/* A leader that is not ready yet keeps what comes; anybody else drops it, and the origin sends
 * again when it knows better. */
void propose_forwarded(struct replica *r, struct blob *entry)
{
    struct proposals *p = &r->proposals;
    if (entry == NULL || r->role == ROLE_FOLLOWER || p->forwarded_bytes >= space_backlog(r) ||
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

void propose_on_result(void *owner, uint64_t sequence, uint32_t index, const struct result *result)
{
    struct replica *r = owner;
    struct batch *batch = batch_find(r, sequence);
    if (batch == NULL || list_empty(&batch->requests))
        return;
    struct request *request = container_of(batch->requests.next, struct request, link);
    if (request->index == index)
        request_finish(request, STATUS_OK, result);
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

void propose_on_batch(void *owner, uint64_t sequence, enum batch_outcome outcome)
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
        r->counts.batches++;
        r->proposals.resend_pause = RESEND_NS;
        batch_free(r, batch);
        break;
    case BATCH_GAP:
        if (time_for(&r->proposals.gap_ignored_until, now, 100 * MILLISECOND))
            propose_resend(r);
        break;
    case BATCH_DUPLICATE:
    case BATCH_INVALID:
        /* It was applied out of our sight (inside a snapshot): its results are gone. */
        propose_skip(r, sequence);
        break;
    }
}

void propose_skip(struct replica *r, uint64_t sequence)
{
    while (!list_empty(&r->proposals.batches)) {
        struct batch *batch = container_of(r->proposals.batches.next, struct batch, link);
        if (batch->sequence > sequence)
            return;
        requests_fail(r, &batch->requests, TIME_NEVER, STATUS_TIMEOUT);
        batch_free(r, batch);
    }
}

/* What a leader has proposed cannot get lost while it leads; the batches of anybody else can. */
static uint64_t resend_at(const struct replica *r, const struct batch *batch)
{
    if (!batch->sent || r->role == ROLE_LEADER)
        return TIME_NEVER;
    return max_u64(batch->sent_ns + r->proposals.resend_pause, r->proposals.resend_held_ns);
}

void propose_expire(struct replica *r, uint64_t now)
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
    /* Perhaps it is not lost but slow, and then sending again makes it slower. */
    if (p->resend_pause < RESEND_NS_MAX)
        p->resend_pause *= 2;
    propose_resend(r);
}

uint64_t propose_wake(const struct replica *r)
{
    const struct proposals *p = &r->proposals;
    uint64_t wake = requests_wake(&p->open_requests, TIME_NEVER);
    list_each (at, &p->batches) {
        const struct batch *batch = container_of(at, struct batch, link);
        wake = requests_wake(&batch->requests, min_u64(wake, resend_at(r, batch)));
    }
    return wake;
}
