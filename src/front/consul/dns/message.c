/* The wire format. The C library's resolver parses messages and compresses names. */
#include "front/consul/dns/message.h"

#include <string.h>

#define FLAG_RESPONSE 0x8000u
#define FLAG_OPCODE 0x7800u
#define FLAG_AUTHORITATIVE 0x0400u
#define FLAG_TRUNCATED 0x0200u
#define FLAG_RECURSION_DESIRED 0x0100u
#define FLAG_CHECKING_DISABLED 0x0010u
#define OPT_SIZE (1u + NS_RRFIXEDSZ)

bool dns_name_parse(struct bytes text, struct dns_name *ret_name)
{
    struct writer w = writer_of(ret_name->wire, sizeof ret_name->wire);
    do {
        struct bytes label = bytes_cut(&text, '.');
        if (label.size == 0 || label.size > NS_MAXLABEL)
            return false;
        write_u8(&w, (uint8_t)label.size);
        write_bytes(&w, label);
    } while (text.size > 0);
    write_u8(&w, 0);
    return !w.failed;
}

struct bytes dns_name_bytes(const struct dns_name *name)
{
    size_t size = 0;
    while (name->wire[size] != 0)
        size += 1u + name->wire[size];
    return bytes_of(name->wire, size + 1);
}

size_t dns_name_labels(const struct dns_name *name, struct bytes ret_labels[DNS_LABELS_MAX])
{
    size_t count = 0;
    for (const uint8_t *at = name->wire; *at != 0; at += 1 + *at)
        ret_labels[count++] = bytes_of(at + 1, *at);
    return count;
}

void dns_write_u16(struct writer *w, uint16_t value)
{
    write_u16(w, __builtin_bswap16(value));
}

void dns_write_u32(struct writer *w, uint32_t value)
{
    write_u32(w, __builtin_bswap32(value));
}

/* --- Queries ---------------------------------------------------------------------------------- */

/* RFC 6891: the class of the OPT record is a size, and the second byte of its TTL the version. */
static ns_rcode parse_edns(ns_msg *message, struct dns_query *query)
{
    unsigned version = 0;
    for (int i = 0; i < ns_msg_count(*message, ns_s_ar); i++) {
        ns_rr record;
        if (ns_parserr(message, ns_s_ar, i, &record) != 0)
            return ns_r_formerr;
        if (record.type != ns_t_opt)
            continue;
        if (query->edns_size != 0)
            return ns_r_formerr;
        query->edns_size =
            (uint16_t)min_u64(max_u64(record.rr_class, NS_PACKETSZ), DNS_DATAGRAM_MAX);
        version = (record.ttl >> 16) & 0xff;
    }
    return version == 0 ? ns_r_noerror : ns_r_badvers;
}

static ns_rcode parse_body(struct bytes packet, struct dns_query *query)
{
    ns_msg message;
    ns_rr question;
    if (packet.size > DNS_QUERY_MAX || ns_initparse(packet.data, (int)packet.size, &message) != 0 ||
        ns_msg_count(message, ns_s_qd) != 1 || ns_parserr(&message, ns_s_qd, 0, &question) != 0 ||
        ns_name_unpack(packet.data, packet.data + packet.size, packet.data + NS_HFIXEDSZ,
                       query->name.wire, sizeof query->name.wire) < 0)
        return ns_r_formerr;
    query->has_question = true;
    query->type = question.type;
    query->class = question.rr_class;
    ns_rcode problem = parse_edns(&message, query);
    if (problem != ns_r_noerror)
        return problem;
    if (query->type == ns_t_axfr || query->type == ns_t_ixfr)
        return ns_r_notimpl;
    return query->class == ns_c_in || query->class == ns_c_any ? ns_r_noerror : ns_r_refused;
}

bool dns_query_parse(struct bytes packet, struct dns_query *ret_query)
{
    if (packet.size < NS_HFIXEDSZ)
        return false;
    *ret_query = (struct dns_query){.id = (uint16_t)ns_get16(packet.data),
                                    .flags = (uint16_t)ns_get16(packet.data + 2)};
    if (ret_query->flags & FLAG_RESPONSE)
        return false;
    ret_query->problem = parse_body(packet, ret_query);
    if (ret_query->flags & FLAG_OPCODE)
        ret_query->problem = ns_r_notimpl;
    return true;
}

/* --- Responses -------------------------------------------------------------------------------- */

static void write_name(struct dns_response *response, const struct dns_name *name)
{
    struct writer *out = &response->out;
    int size = ns_name_pack(name->wire, out->at, (int)(out->end - out->at), response->names,
                            response->names + COUNT_OF(response->names));
    if (size < 0)
        out->failed = true;
    else
        out->at += size;
}

void dns_response_begin(struct dns_response *response, const struct dns_query *query,
                        struct mem *mem, uint64_t seed, uint8_t *storage, size_t limit)
{
    *response = (struct dns_response){
        .query = query,
        .out = writer_of(storage, limit - (query->edns_size != 0 ? OPT_SIZE : 0)),
        .names = {storage},
        .seed = seed};
    map_init(&response->records, mem);
    response->out.at += NS_HFIXEDSZ;
    if (!query->has_question)
        return;
    write_name(response, &query->name);
    dns_write_u16(&response->out, query->type);
    dns_write_u16(&response->out, query->class);
    response->counts[ns_s_qd] = 1;
}

bool dns_response_add(struct dns_response *response, ns_sect section, const struct dns_name *owner,
                      ns_type type, struct bytes data)
{
    uint64_t hash =
        hash_bytes(hash_bytes(hash_fold(response->seed, type), dns_name_bytes(owner)), data);
    if (map_get(&response->records, hash) != NULL)
        return true;
    struct writer *out = &response->out;
    struct writer before = *out;
    write_name(response, owner);
    dns_write_u16(out, (uint16_t)type);
    dns_write_u16(out, ns_c_in);
    dns_write_u32(out, 0);
    dns_write_u16(out, (uint16_t)data.size);
    write_bytes(out, data);
    if (out->failed) {
        *out = before;
        ns_name_rollback(out->at, response->names, response->names + COUNT_OF(response->names));
        return false;
    }
    map_put(&response->records, hash, response);
    response->counts[section]++;
    return true;
}

struct bytes dns_response_end(struct dns_response *response, ns_rcode rcode)
{
    const struct dns_query *query = response->query;
    struct writer *out = &response->out;
    map_release(&response->records);
    if (query->edns_size != 0) {
        out->end += OPT_SIZE;
        write_u8(out, 0);
        dns_write_u16(out, ns_t_opt);
        dns_write_u16(out, query->edns_size);
        dns_write_u32(out, (uint32_t)rcode >> 4 << 24);
        dns_write_u16(out, 0);
        response->counts[ns_s_ar]++;
    }
    unsigned flags =
        FLAG_RESPONSE | (response->authoritative ? FLAG_AUTHORITATIVE : 0) |
        (response->truncated ? FLAG_TRUNCATED : 0) |
        (query->flags & (FLAG_OPCODE | FLAG_RECURSION_DESIRED | FLAG_CHECKING_DISABLED)) |
        ((unsigned)rcode & 0xf);
    struct writer header = writer_of(out->begin, NS_HFIXEDSZ);
    dns_write_u16(&header, query->id);
    dns_write_u16(&header, (uint16_t)flags);
    for (size_t section = 0; section < ns_s_max; section++)
        dns_write_u16(&header, response->counts[section]);
    return writer_bytes(out);
}
