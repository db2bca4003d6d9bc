#include "consensus/header.h"

/* Ballot ordering, and the table-driven encoder, decoder and printer for the headers of engine
 * messages and records (header.h). */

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

static bool kind_known(const struct header_format *format, uint8_t kind)
{
    uint8_t first = format->kinds_count > HEADER_KIND_COMMON ? HEADER_KIND_COMMON : 1;
    return kind < format->kinds_count && (kind >= first || format->kinds_count == 1);
}

/* The format whose tables describe a known kind. */
static const struct header_format *tables_of(const struct header_format *format, uint8_t kind)
{
    return format->extends != NULL && kind_known(format->extends, kind) ? format->extends : format;
}

/* The first field in the mask `left`. Callers advance with `left &= left - 1`. */
static const struct header_field *first(const struct header_format *format, uint32_t left)
{
    return &format->fields[__builtin_ctz(left)];
}

static uint64_t number_of(enum header_type type, const void *at)
{
    return type == HEADER_NODE ? *(const uint16_t *)at : *(const uint64_t *)at;
}

static void write_field(struct writer *w, enum header_type type, const void *at)
{
    if (type == HEADER_BALLOT)
        write_ballot(w, *(const struct ballot *)at);
    else
        write_varint(w, number_of(type, at));
}

struct bytes header_encode(const struct header_format *format, const void *header,
                           uint8_t buffer[HEADER_SIZE_MAX])
{
    const struct begin *begin = header;
    struct writer w = writer_of(buffer, HEADER_SIZE_MAX);
    ensure(kind_known(format, begin->kind));
    if (format->kinds_count > 1)
        write_u8(&w, begin->kind);
    write_u8(&w, begin->flags);
    const struct header_format *tables = tables_of(format, begin->kind);
    for (uint32_t left = tables->kinds[begin->kind].fields; left != 0; left &= left - 1) {
        const struct header_field *field = first(tables, left);
        write_field(&w, field->type, (const uint8_t *)header + field->offset);
    }
    ensure(!w.failed);
    return writer_bytes(&w);
}

static bool ballot_valid(const struct header_format *format, struct ballot ballot)
{
    bool known =
        ballot.kind == BALLOT_CLASSIC || (format->fast_ballots && ballot.kind == BALLOT_FAST);
    return ballot_is_zero(ballot) || (ballot.round <= HEADER_NUMBER_MAX && known);
}

static void read_field(const struct header_format *format, struct reader *r, enum header_type type,
                       void *at)
{
    if (type == HEADER_BALLOT) {
        struct ballot ballot = read_ballot(r);
        r->failed |= !ballot_valid(format, ballot);
        *(struct ballot *)at = ballot;
        return;
    }
    uint64_t number = read_varint(r);
    r->failed |= type == HEADER_NUMBER && number > HEADER_NUMBER_MAX;
    r->failed |= type == HEADER_NODE && number > UINT16_MAX;
    if (type == HEADER_NODE)
        *(uint16_t *)at = (uint16_t)number;
    else
        *(uint64_t *)at = number;
}

bool header_decode(const struct header_format *format, struct bytes bytes, void *ret_header)
{
    struct reader r = reader_of(bytes);
    struct begin *begin = memset(ret_header, 0, format->size);
    if (format->kinds_count > 1)
        begin->kind = read_u8(&r);
    begin->flags = read_u8(&r);
    if (!kind_known(format, begin->kind))
        return false;
    const struct header_format *tables = tables_of(format, begin->kind);
    for (uint32_t left = tables->kinds[begin->kind].fields; left != 0; left &= left - 1) {
        const struct header_field *field = first(tables, left);
        read_field(format, &r, field->type, (uint8_t *)ret_header + field->offset);
    }
    return reader_done(&r) && (format->plausible == NULL || format->plausible(ret_header));
}

bool header_is_heartbeat(const struct header_format *format, struct bytes bytes)
{
    return format->heartbeat != 0 && bytes.size > 0 && bytes.data[0] == format->heartbeat;
}

static void describe_field(struct text *text, const struct header_field *field, const void *at)
{
    struct ballot ballot = {0};
    if (field->type == HEADER_BALLOT)
        ballot = *(const struct ballot *)at;
    else
        ballot.round = number_of(field->type, at);
    if (field->type == HEADER_CLOCK || ballot_is_zero(ballot))
        return;
    text_print(text, " %s=%" PRIu64, field->name, ballot.round);
    if (field->type == HEADER_BALLOT)
        text_print(text, ".%u%s", ballot.node, ballot.kind == BALLOT_FAST ? "f" : "");
}

void header_describe(const struct header_format *format, struct bytes bytes, struct text *text)
{
    _Alignas(16) uint8_t header[256];
    const struct begin *begin = (const void *)header;
    if (format->common != NULL && header_is_common(bytes))
        format = format->common;
    ensure(format->size <= sizeof header);
    if (!header_decode(format, bytes, header)) {
        text_add(text, "malformed");
        return;
    }
    const struct header_format *tables = tables_of(format, begin->kind);
    text_add(text, tables->kinds[begin->kind].name);
    for (uint32_t left = tables->kinds[begin->kind].fields; left != 0; left &= left - 1) {
        const struct header_field *field = first(tables, left);
        describe_field(text, field, header + field->offset);
    }
    for (unsigned i = 0; i < 8; i++)
        if ((begin->flags >> i & 1) != 0 && tables->flags[i] != NULL)
            text_print(text, " %s", tables->flags[i]);
}
