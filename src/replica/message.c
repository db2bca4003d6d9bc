/* The host's messages; see message.h. Each kind lists its fields once, in `fields`, and both
 * directions walk that list: an encoder that forgets what its decoder expects cannot be written. */
#include "replica/message.h"

enum field {
    FIELD_END,
    FIELD_ID,
    FIELD_SLOT,
    FIELD_OFFSET,
    FIELD_SIZE,
    FIELD_MORE,
    FIELD_RENEW,
    FIELD_FOUND,
    FIELD_LEASE,
    FIELD_TTL,
    FIELD_TTL_GRANTED,
    FIELD_ASK,
    FIELD_STANDING,
    FIELD_BEHIND,
    FIELD_DISK,
    FIELD_PREVIOUS,
    FIELD_RECORDS,
    FIELD_RECALL,
    FIELD_MET,
    FIELD_VOTED,
    FIELD_MET_LOG,
    FIELD_ROUND,
    FIELD_NODE,
    FIELD_LEVEL,
    FIELD_ECHO,
    FIELD_WALL,
    FIELD_INNER,
};

#define FIELDS_MAX 16

static const uint8_t fields[][FIELDS_MAX] = {
    [MESSAGE_ENGINE] = {FIELD_INNER},
    [MESSAGE_FORWARD] = {FIELD_END},
    [MESSAGE_FETCH] = {FIELD_ID, FIELD_SLOT},
    [MESSAGE_LOG] = {FIELD_ID, FIELD_SLOT, FIELD_INNER},
    [MESSAGE_LOG_END] = {FIELD_ID, FIELD_SLOT, FIELD_MORE},
    [MESSAGE_NOTHING] = {FIELD_ID},
    [MESSAGE_SNAPSHOT] = {FIELD_ID, FIELD_SLOT, FIELD_SIZE},
    [MESSAGE_SNAPSHOT_READ] = {FIELD_ID, FIELD_SLOT, FIELD_OFFSET},
    [MESSAGE_SNAPSHOT_CHUNK] = {FIELD_ID, FIELD_SLOT, FIELD_OFFSET},
    [MESSAGE_LEASE_ASK] = {FIELD_ID, FIELD_LEASE, FIELD_RENEW},
    [MESSAGE_LEASE_TELL] = {FIELD_ID, FIELD_LEASE, FIELD_FOUND, FIELD_TTL, FIELD_TTL_GRANTED},
    [MESSAGE_GREET] = {FIELD_ASK, FIELD_STANDING, FIELD_BEHIND, FIELD_DISK, FIELD_PREVIOUS,
                       FIELD_RECORDS, FIELD_RECALL, FIELD_MET, FIELD_VOTED, FIELD_MET_LOG,
                       FIELD_ROUND, FIELD_NODE, FIELD_SLOT, FIELD_LEVEL, FIELD_INNER},
    [MESSAGE_FULL] = {FIELD_END},
    [MESSAGE_FOUNDING] = {FIELD_INNER},
    [MESSAGE_REPORT] = {FIELD_ID, FIELD_ECHO, FIELD_WALL, FIELD_INNER},
};

#define KINDS (sizeof fields / sizeof fields[0])

enum shape {
    SHAPE_U64,
    SHAPE_U16,
    SHAPE_U8,
    SHAPE_FLAG,
    SHAPE_REST
};

static const struct {
    size_t at; /* in struct message */
    enum shape shape;
} places[] = {
    [FIELD_ID] = {offsetof(struct message, id), SHAPE_U64},
    [FIELD_SLOT] = {offsetof(struct message, slot), SHAPE_U64},
    [FIELD_OFFSET] = {offsetof(struct message, offset), SHAPE_U64},
    [FIELD_SIZE] = {offsetof(struct message, size), SHAPE_U64},
    [FIELD_MORE] = {offsetof(struct message, more), SHAPE_FLAG},
    [FIELD_RENEW] = {offsetof(struct message, renew), SHAPE_FLAG},
    [FIELD_FOUND] = {offsetof(struct message, found), SHAPE_FLAG},
    [FIELD_LEASE] = {offsetof(struct message, lease), SHAPE_U64},
    [FIELD_TTL] = {offsetof(struct message, ttl), SHAPE_U64},
    [FIELD_TTL_GRANTED] = {offsetof(struct message, ttl_granted), SHAPE_U64},
    [FIELD_ASK] = {offsetof(struct message, ask), SHAPE_FLAG},
    [FIELD_STANDING] = {offsetof(struct message, standing), SHAPE_U8},
    [FIELD_BEHIND] = {offsetof(struct message, behind), SHAPE_FLAG},
    [FIELD_DISK] = {offsetof(struct message, disk), SHAPE_U64},
    [FIELD_PREVIOUS] = {offsetof(struct message, previous), SHAPE_U64},
    [FIELD_RECORDS] = {offsetof(struct message, records), SHAPE_U64},
    [FIELD_RECALL] = {offsetof(struct message, recall), SHAPE_FLAG},
    [FIELD_MET] = {offsetof(struct message, met), SHAPE_U64},
    [FIELD_VOTED] = {offsetof(struct message, voted), SHAPE_U64},
    [FIELD_MET_LOG] = {offsetof(struct message, met_log), SHAPE_U64},
    [FIELD_ROUND] = {offsetof(struct message, round), SHAPE_U64},
    [FIELD_NODE] = {offsetof(struct message, node), SHAPE_U16},
    [FIELD_LEVEL] = {offsetof(struct message, level), SHAPE_U16},
    [FIELD_ECHO] = {offsetof(struct message, echo), SHAPE_U64},
    [FIELD_WALL] = {offsetof(struct message, wall_ms), SHAPE_U64},
    [FIELD_INNER] = {offsetof(struct message, inner), SHAPE_REST},
};

static void write_field(struct writer *w, enum field field, const struct message *m)
{
    const void *at = (const char *)m + places[field].at;
    switch (places[field].shape) {
    case SHAPE_U64:
        write_u64(w, *(const uint64_t *)at);
        break;
    case SHAPE_U16:
        write_u16(w, *(const uint16_t *)at);
        break;
    case SHAPE_U8:
        write_u8(w, *(const uint8_t *)at);
        break;
    case SHAPE_FLAG:
        write_u8(w, *(const bool *)at);
        break;
    case SHAPE_REST:
        write_bytes(w, *(const struct bytes *)at);
        break;
    }
}

static bool read_flag(struct reader *r)
{
    uint8_t value = read_u8(r);
    if (value > 1)
        r->failed = true;
    return value == 1;
}

static void read_field(struct reader *r, enum field field, struct message *m)
{
    void *at = (char *)m + places[field].at;
    switch (places[field].shape) {
    case SHAPE_U64:
        *(uint64_t *)at = read_u64(r);
        break;
    case SHAPE_U16:
        *(uint16_t *)at = read_u16(r);
        break;
    case SHAPE_U8:
        *(uint8_t *)at = read_u8(r);
        break;
    case SHAPE_FLAG:
        *(bool *)at = read_flag(r);
        break;
    case SHAPE_REST:
        *(struct bytes *)at = read_bytes(r, reader_left(r));
        break;
    }
}

void message_encode(struct writer *w, const struct message *message)
{
    write_u8(w, (uint8_t)message->kind);
    write_u16(w, 0); /* the cell: there is one */
    write_u32(w, message->era);
    write_u64(w, message->start);
    write_u64(w, message->log);
    for (int i = 0; i < FIELDS_MAX && fields[message->kind][i] != FIELD_END; i++)
        write_field(w, fields[message->kind][i], message);
}

enum status message_decode(struct bytes head, struct message *ret_message)
{
    struct reader r = reader_of(head);
    uint8_t kind = read_u8(&r);
    if (r.failed)
        return STATUS_INVALID;
    if (kind == 0 || kind >= KINDS)
        return STATUS_UNSUPPORTED;
    if (read_u16(&r) != 0)
        return STATUS_UNSUPPORTED;
    struct message message = {.kind = kind, .era = read_u32(&r)};
    message.start = read_u64(&r);
    message.log = read_u64(&r);
    for (int i = 0; i < FIELDS_MAX && fields[kind][i] != FIELD_END; i++)
        read_field(&r, fields[kind][i], &message);
    if (!reader_done(&r))
        return STATUS_INVALID;
    *ret_message = message;
    return STATUS_OK;
}
