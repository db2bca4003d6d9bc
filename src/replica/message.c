/* The wire format of peer messages (message.h). One function lists the fields of each kind for
 * both encoding and decoding, so the two cannot disagree.
 *
 * Invariant: a header has exactly one encoding, and any other bytes are rejected. */
#include "replica/message.h"

static void code_handshake(struct codec *c, struct message *m)
{
    code_bool(c, &m->ask);
    code_u8(c, &m->voter_status);
    code_bool(c, &m->behind);
    code_u64(c, &m->disk);
    code_u64(c, &m->previous);
    code_u64(c, &m->records);
    code_bool(c, &m->recovering);
    code_u64(c, &m->met);
    code_u64(c, &m->voted);
    code_u64(c, &m->met_log);
    code_u64(c, &m->round);
    code_u16(c, &m->node);
    code_u64(c, &m->slot);
    code_u16(c, &m->cluster_version);
    code_rest(c, &m->inner);
}

static void code_message(struct codec *c, struct message *m)
{
    code_u32(c, &m->era);
    code_u64(c, &m->incarnation);
    code_u64(c, &m->log);
    switch (m->kind) {
    case MESSAGE_ENGINE:
    case MESSAGE_BOOTSTRAP:
    case MESSAGE_LEASE_ASK:
    case MESSAGE_LEASE_REPLY:
        code_rest(c, &m->inner);
        break;
    case MESSAGE_FORWARD:
    case MESSAGE_FULL:
    case MESSAGE_REMOVED:
        break;
    case MESSAGE_FETCH:
        code_u64(c, &m->id);
        code_u64(c, &m->slot);
        break;
    case MESSAGE_LOG:
        code_u64(c, &m->id);
        code_u64(c, &m->slot);
        code_rest(c, &m->inner);
        break;
    case MESSAGE_LOG_END:
        code_u64(c, &m->id);
        code_u64(c, &m->slot);
        code_bool(c, &m->more);
        break;
    case MESSAGE_NOTHING:
        code_u64(c, &m->id);
        break;
    case MESSAGE_SNAPSHOT:
        code_u64(c, &m->id);
        code_u64(c, &m->slot);
        code_u64(c, &m->size);
        break;
    case MESSAGE_SNAPSHOT_READ:
    case MESSAGE_SNAPSHOT_CHUNK:
        code_u64(c, &m->id);
        code_u64(c, &m->slot);
        code_u64(c, &m->offset);
        break;
    case MESSAGE_HANDSHAKE:
        code_handshake(c, m);
        break;
    case MESSAGE_REPORT:
        code_u64(c, &m->id);
        code_u64(c, &m->echo);
        code_u64(c, &m->wall_ms);
        code_rest(c, &m->inner);
        break;
    }
}

struct bytes message_encode(const struct message *message, uint8_t *buffer, size_t size)
{
    struct buffer out = buffer_over(buffer, size);
    buffer_u8(&out, (uint8_t)message->kind);
    buffer_u16(&out, 0); /* reserved ("cell" in the format); always 0 */
    code_message(&(struct codec){.out = &out}, (struct message *)message);
    ensure(!out.failed);
    return buffer_bytes(&out);
}

enum status message_decode(struct bytes header, struct message *ret_message)
{
    struct codec c = {.in = reader_of(header)};
    uint8_t kind = read_u8(&c.in);
    if (!c.in.failed && (kind == 0 || kind > MESSAGE_KIND_LAST || read_u16(&c.in) != 0))
        return STATUS_UNSUPPORTED;
    *ret_message = (struct message){.kind = kind};
    code_message(&c, ret_message);
    return reader_done(&c.in) ? STATUS_OK : STATUS_INVALID;
}
