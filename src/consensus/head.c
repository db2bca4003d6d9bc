#include "consensus/head.h"

/* Ballot ordering, and the table-driven encoder, decoder and printer for the headers of engine
 * messages and records (head.h). */

int ballot_compare(struct ballot a, struct ballot b)
{
    if (a.round != b.round)
        return a.round < b.round ? -1 : 1;
    if (a.node != b.node)
        return a.node < b.node ? -1 : 1;
    return (int)a.kind - (int)b.kind;
}

bool ballot_is_zero(struct ballot ballot)
{
    return ballot.round == 0 && ballot.node == 0 && ballot.kind == 0;
}

void write_ballot(struct writer *w, struct ballot ballot)
{
    write_u64(w, ballot.round);
    write_u16(w, ballot.node);
    write_u8(w, ballot.kind);
}

struct ballot read_ballot(struct reader *r)
{
    struct ballot ballot;
    ballot.round = read_u64(r);
    ballot.node = read_u16(r);
    ballot.kind = read_u8(r);
    return ballot;
}

/* The first two fields of every header struct. */
struct begin {
    uint8_t kind;
    uint8_t flags;
};

static bool kind_known(const struct head_format *format, uint8_t kind)
{
    uint8_t first = format->kinds_count > HEAD_KIND_COMMON ? HEAD_KIND_COMMON : 1;
    return kind < format->kinds_count && (kind >= first || format->kinds_count == 1);
}

/* The format whose tables describe a known kind. */
static const struct head_format *tables_of(const struct head_format *format, uint8_t kind)
{
    return format->extends != NULL && kind_known(format->extends, kind) ? format->extends : format;
}

/* The first field in the mask `left`. Callers advance with `left &= left - 1`. */
static const struct head_field *first(const struct head_format *format, uint32_t left)
{
    return &format->fields[__builtin_ctz(left)];
}

static uint64_t number_of(enum head_type type, const void *at)
{
    return type == HEAD_NODE ? *(const uint16_t *)at : *(const uint64_t *)at;
}

static void write_field(struct writer *w, enum head_type type, const void *at)
{
    if (type == HEAD_BALLOT)
        write_ballot(w, *(const struct ballot *)at);
    else
        write_varint(w, number_of(type, at));
}

struct bytes head_encode(const struct head_format *format, const void *head,
                         uint8_t buffer[HEAD_SIZE_MAX])
{
    const struct begin *begin = head;
    struct writer w = writer_of(buffer, HEAD_SIZE_MAX);
    ensure(kind_known(format, begin->kind));
    if (format->kinds_count > 1)
        write_u8(&w, begin->kind);
    write_u8(&w, begin->flags);
    const struct head_format *tables = tables_of(format, begin->kind);
    for (uint32_t left = tables->kinds[begin->kind].fields; left != 0; left &= left - 1) {
        const struct head_field *field = first(tables, left);
        write_field(&w, field->type, (const uint8_t *)head + field->offset);
    }
    ensure(!w.failed);
    return writer_bytes(&w);
}

static bool ballot_valid(const struct head_format *format, struct ballot ballot)
{
    bool known =
        ballot.kind == BALLOT_CLASSIC || (format->fast_ballots && ballot.kind == BALLOT_FAST);
    return ballot_is_zero(ballot) || (ballot.round <= HEAD_NUMBER_MAX && known);
}

static void read_field(const struct head_format *format, struct reader *r, enum head_type type,
                       void *at)
{
    if (type == HEAD_BALLOT) {
        struct ballot ballot = read_ballot(r);
        r->failed |= !ballot_valid(format, ballot);
        *(struct ballot *)at = ballot;
        return;
    }
    uint64_t number = read_varint(r);
    r->failed |= type == HEAD_NUMBER && number > HEAD_NUMBER_MAX;
    r->failed |= type == HEAD_NODE && number > UINT16_MAX;
    if (type == HEAD_NODE)
        *(uint16_t *)at = (uint16_t)number;
    else
        *(uint64_t *)at = number;
}

bool head_decode(const struct head_format *format, struct bytes bytes, void *ret_head)
{
    struct reader r = reader_of(bytes);
    struct begin *begin = memset(ret_head, 0, format->size);
    if (format->kinds_count > 1)
        begin->kind = read_u8(&r);
    begin->flags = read_u8(&r);
    if (!kind_known(format, begin->kind))
        return false;
    const struct head_format *tables = tables_of(format, begin->kind);
    for (uint32_t left = tables->kinds[begin->kind].fields; left != 0; left &= left - 1) {
        const struct head_field *field = first(tables, left);
        read_field(format, &r, field->type, (uint8_t *)ret_head + field->offset);
    }
    return reader_done(&r) && (format->plausible == NULL || format->plausible(ret_head));
}

bool head_is_heartbeat(const struct head_format *format, struct bytes bytes)
{
    return format->heartbeat != 0 && bytes.size > 0 && bytes.data[0] == format->heartbeat;
}

static void describe_field(struct text *text, const struct head_field *field, const void *at)
{
    struct ballot ballot = {0};
    if (field->type == HEAD_BALLOT)
        ballot = *(const struct ballot *)at;
    else
        ballot.round = number_of(field->type, at);
    if (field->type == HEAD_CLOCK || ballot_is_zero(ballot))
        return;
    text_print(text, " %s=%" PRIu64, field->name, ballot.round);
    if (field->type == HEAD_BALLOT)
        text_print(text, ".%u%s", ballot.node, ballot.kind == BALLOT_FAST ? "f" : "");
}

void head_describe(const struct head_format *format, struct bytes bytes, struct text *text)
{
    _Alignas(16) uint8_t head[256];
    const struct begin *begin = (const void *)head;
    if (format->common != NULL && head_is_common(bytes))
        format = format->common;
    ensure(format->size <= sizeof head);
    if (!head_decode(format, bytes, head)) {
        text_add(text, "malformed");
        return;
    }
    const struct head_format *tables = tables_of(format, begin->kind);
    text_add(text, tables->kinds[begin->kind].name);
    for (uint32_t left = tables->kinds[begin->kind].fields; left != 0; left &= left - 1) {
        const struct head_field *field = first(tables, left);
        describe_field(text, field, head + field->offset);
    }
    for (unsigned i = 0; i < 8; i++)
        if ((begin->flags >> i & 1) != 0 && tables->flags[i] != NULL)
            text_print(text, " %s", tables->flags[i]);
}
