/* The durability gate: the few lines on which the safety of every engine rests. A message that
 * claims something about this member's disk waits here until the journal says that the last record
 * written before the message is durable. life.c opens it (on_durable). Invariant: messages leave
 * in the order in which they came, and none leaves before its record. */
#include "replica/internal.h"

struct held_message {
    struct list link;
    uint64_t lsn;
    uint32_t era; /* that it was said in */
    enum message_kind kind;
    uint16_t to;
    struct blob *entry;
    size_t head_size;
    uint8_t head[];
};

#define ENGINE_HEAD_MAX 8192

/* Wraps the engine's head into the message that travels. */
static void send_wrapped(struct replica *r, enum message_kind kind, uint32_t era, uint16_t to,
                         struct bytes head, struct blob *entry)
{
    uint8_t raw[MESSAGE_ENGINE_OVERHEAD + ENGINE_HEAD_MAX];
    struct writer w = writer_of(raw, sizeof raw);
    struct message message = {.kind = kind, .inner = head};
    replica_sign(r, &message);
    message.era = era;
    message_encode(&w, &message);
    ensure(!w.failed);
    r->world->ops->send(r->world, to, writer_bytes(&w), entry);
}

void gate_send_now(struct replica *r, uint16_t to, struct bytes head, struct blob *entry)
{
    send_wrapped(r, MESSAGE_ENGINE, r->era.number, to, head, entry);
}

static void gate_show(const struct replica *r, enum message_kind kind, uint16_t to, uint64_t lsn)
{
    const struct replica_observer *observer = r->config.observer;
    if (kind == MESSAGE_ENGINE && observer != NULL && observer->on_release != NULL)
        observer->on_release(observer->owner, to, lsn);
}

void gate_init(struct replica *r)
{
    list_init(&r->gate.held);
}

void gate_send(struct replica *r, enum message_kind kind, uint16_t to, struct bytes head,
               struct blob *entry)
{
    uint64_t lsn = journal_last(r->journal);
    if (journal_durable(r->journal) >= lsn) {
        ensure(list_empty(&r->gate.held));
        gate_show(r, kind, to, lsn);
        send_wrapped(r, kind, r->era.number, to, head, entry);
        return;
    }
    ensure(list_empty(&r->gate.held) ||
           container_of(r->gate.held.prev, struct held_message, link)->lsn <= lsn);
    struct held_message *held = mem_alloc(r->mem, sizeof *held + head.size);
    *held = (struct held_message){
        .lsn = lsn, .era = r->era.number, .kind = kind, .to = to, .head_size = head.size};
    held->entry = blob_keep(entry);
    if (head.size > 0)
        memcpy(held->head, head.data, head.size);
    list_push(&r->gate.held, &held->link);
}

static void gate_release(struct replica *r, struct held_message *held)
{
    list_remove(&held->link);
    blob_drop(held->entry);
    mem_free(r->mem, held, sizeof *held + held->head_size);
}

void gate_open(struct replica *r, uint64_t lsn_durable)
{
    list_each (at, &r->gate.held) {
        struct held_message *held = container_of(at, struct held_message, link);
        if (held->lsn > lsn_durable)
            break;
        gate_show(r, held->kind, held->to, held->lsn);
        send_wrapped(r, held->kind, held->era, held->to, bytes_of(held->head, held->head_size),
                     held->entry);
        gate_release(r, held);
    }
}

void gate_clear(struct replica *r)
{
    list_each (at, &r->gate.held)
        gate_release(r, container_of(at, struct held_message, link));
}
