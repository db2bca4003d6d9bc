/* The durability gate, on which the safety of every engine rests. A message that reports this
 * member's state waits here until every record that was appended before it is durable.
 *
 * Invariant: held messages are sent in their original order, and none before its records. */
#include "replica/internal.h"

struct held_message {
    struct list link;
    uint64_t lsn;
    uint32_t era; /* in which the message was produced */
    enum message_kind kind;
    uint16_t to;
    struct blob *entry;
    struct bytes header; /* stored after this structure while the message is held */
};

#define ENGINE_HEADER_MAX 8192

/* The journal and the links would give a damaged entry a valid checksum. */
bool replica_check_entry(struct replica *r, const struct blob *entry)
{
    if (blob_intact(entry))
        return true;
    replica_fail(r, "a log entry in memory does not match its checksum: check this machine's "
                    "memory and restart the member");
    return false;
}

/* The reported LSN stops at the engine's last record. Peers record that LSN, so reporting those
 * records too would make members report to each other forever. It never includes a seal at the end
 * of the log, whose loss is harmless. */
static void transmit(struct replica *r, uint16_t to, struct message *message, struct blob *payload)
{
    uint8_t raw[MESSAGE_HEADER_MAX + ENGINE_HEADER_MAX];
    if (!replica_check_entry(r, payload))
        return;
    int index = r->withheld != 0 && message->kind == MESSAGE_ENGINE ? members_index(r, to) : -1;
    if (index >= 0 && (r->withheld >> index & 1) != 0)
        return;
    message->incarnation = r->incarnation;
    message->log = min_u64(r->claimed, journal_high_water(r->journal));
    r->world->ops->send(r->world, to, message_encode(message, raw, sizeof raw), payload);
}

void replica_send(struct replica *r, uint16_t to, struct message *message, struct blob *payload)
{
    message->era = r->era.number;
    if (r->started)
        transmit(r, to, message, payload);
}

static void gate_pass(struct replica *r, const struct held_message *held)
{
    struct message message = {.kind = held->kind, .era = held->era, .inner = held->header};
    ensure(held->lsn <= journal_durable(r->journal));
    if (held->kind == MESSAGE_ENGINE && r->observer.on_release != NULL)
        r->observer.on_release(r->observer.owner, held->to, held->lsn);
    transmit(r, held->to, &message, held->entry);
}

void gate_init(struct replica *r)
{
    list_init(&r->gate);
}

void gate_send(struct replica *r, enum message_kind kind, uint16_t to, struct bytes header,
               struct blob *entry)
{
    uint64_t lsn = journal_last_appended(r->journal);
    struct held_message message = {
        .lsn = lsn, .era = r->era.number, .kind = kind, .to = to, .entry = entry, .header = header};
    if (journal_durable(r->journal) >= lsn) {
        ensure(list_empty(&r->gate));
        gate_pass(r, &message);
        return;
    }
    ensure(list_empty(&r->gate) ||
           container_of(r->gate.prev, struct held_message, link)->lsn <= lsn);
    struct held_message *held = mem_alloc(r->mem, sizeof *held + header.size);
    *held = message;
    held->entry = blob_keep(entry);
    held->header = bytes_copy(held + 1, header);
    list_push(&r->gate, &held->link);
}

static void gate_release(struct replica *r, struct held_message *held)
{
    list_remove(&held->link);
    blob_drop(held->entry);
    mem_free(r->mem, held, sizeof *held + held->header.size);
}

void gate_open(struct replica *r, uint64_t lsn_durable)
{
    list_each (at, &r->gate) {
        struct held_message *held = container_of(at, struct held_message, link);
        if (held->lsn > lsn_durable)
            break;
        gate_pass(r, held);
        gate_release(r, held);
    }
}

void gate_clear(struct replica *r)
{
    list_each (at, &r->gate)
        gate_release(r, container_of(at, struct held_message, link));
}

/* gate_send() checks the order, so the two ends cover every message. This runs after each simulated
 * event, and a slow disk makes the list long. */
void gate_check(const struct replica *r)
{
    if (list_empty(&r->gate))
        return;
    ensure(container_of(r->gate.next, struct held_message, link)->lsn >
           journal_durable(r->journal));
    ensure(container_of(r->gate.prev, struct held_message, link)->lsn <= journal_last(r->journal));
}
