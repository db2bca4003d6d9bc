/* Parses and builds the names of the zone. They are parsed from the right, because the names of
 * nodes and tags may contain dots. */
#include "front/consul/dns/subject.h"

#define V4_SIZE ((size_t)4)
#define V6_SIZE ((size_t)16)

static bool label_is(struct bytes label, const char *text)
{
    return consul_same_name(label, bytes_text(text));
}

static struct bytes join(struct arena *arena, const struct bytes *labels, size_t count)
{
    struct writer w = writer_of(arena_alloc(arena, NS_MAXCDNAME), NS_MAXCDNAME);
    for (size_t i = 0; i < count; i++) {
        write_bytes(&w, bytes_text(i > 0 ? "." : ""));
        write_bytes(&w, labels[i]);
    }
    return writer_bytes(&w);
}

struct bytes dns_ip_bytes(const struct consul_ip *ip)
{
    size_t size = consul_ip_is_v4(ip) ? V4_SIZE : V6_SIZE;
    return bytes_of(ip->bytes + V6_SIZE - size, size);
}

static bool parse_hex_address(struct bytes digits, struct consul_ip *ret_ip)
{
    if (digits.size != 2 * V4_SIZE && digits.size != 2 * V6_SIZE)
        return false;
    *ret_ip = (struct consul_ip){.bytes = {[10] = 0xff, [11] = 0xff}};
    struct reader r = reader_of(digits);
    read_hex(&r, ret_ip->bytes + V6_SIZE - digits.size / 2, digits.size / 2);
    return reader_done(&r);
}

static bool parse_reverse(const struct bytes *labels, size_t count, struct consul_ip *ret_ip)
{
    bool v4 = count == V4_SIZE + 2 && label_is(labels[count - 2], "in-addr");
    bool v6 = count == 2 * V6_SIZE + 2 && label_is(labels[count - 2], "ip6");
    if ((!v4 && !v6) || !label_is(labels[count - 1], "arpa"))
        return false;
    uint8_t storage[NS_MAXCDNAME];
    struct writer w = writer_of(storage, sizeof storage);
    for (size_t i = count - 2; i-- > 0;) {
        write_bytes(&w, labels[i]);
        write_bytes(&w, bytes_text(v4 && i > 0 ? "." : ""));
    }
    return (v4 ? consul_ip_parse : parse_hex_address)(writer_bytes(&w), ret_ip);
}

/* Prepared queries and the service mesh have no names here, but their labels still mark a kind. */
static bool kind_of(struct bytes label, enum dns_kind *ret_kind)
{
    static const struct {
        const char *label;
        enum dns_kind kind;
    } kinds[] = {{"service", DNS_SERVICE},
                 {"node", DNS_NODE},
                 {"addr", DNS_ADDRESS},
                 {"query", DNS_UNKNOWN},
                 {"connect", DNS_UNKNOWN}};
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        *ret_kind = kinds[i].kind;
        if (label_is(label, kinds[i].label))
            return true;
    }
    return false;
}

/* RFC 2782: _SERVICE._TAG */
static bool is_underscored(const struct bytes *labels, size_t count)
{
    return count == 2 && labels[0].data[0] == '_' && labels[1].data[0] == '_';
}

/* The labels are those before the kind. */
static struct dns_subject subject_of_kind(enum dns_kind kind, const struct bytes *labels,
                                          size_t count, struct arena *arena)
{
    struct dns_subject subject = {.kind = kind};
    if (kind == DNS_UNKNOWN)
        return subject;
    if (count == 0) {
        subject.kind = DNS_BRANCH;
    } else if (kind == DNS_NODE) {
        subject.name = join(arena, labels, count);
    } else if (kind == DNS_ADDRESS) {
        if (count != 1 || !parse_hex_address(labels[0], &subject.ip))
            subject.kind = DNS_UNKNOWN;
    } else if (is_underscored(labels, count)) {
        subject.name = bytes_from(labels[0], 1);
        subject.tag = label_is(labels[1], "_tcp") ? BYTES_EMPTY : bytes_from(labels[1], 1);
        if (subject.name.size == 0) /* an empty name would select all services */
            subject.kind = DNS_UNKNOWN;
    } else {
        subject.name = labels[count - 1];
        subject.tag = join(arena, labels, count - 1);
    }
    return subject;
}

/* The labels are those before the domain. */
static struct dns_subject subject_in_domain(const struct dns_zone *zone, const struct bytes *labels,
                                            size_t count, struct arena *arena)
{
    enum dns_kind kind;
    if (count == 0)
        return (struct dns_subject){.kind = DNS_APEX};
    bool local = label_is(labels[count - 1], zone->datacenter);
    if (local && count > 1 && kind_of(labels[count - 2], &kind))
        return subject_of_kind(kind, labels, count - 2, arena);
    if (kind_of(labels[count - 1], &kind))
        return subject_of_kind(kind, labels, count - 1, arena);
    if (count > 1 && kind_of(labels[count - 2], &kind))
        return (struct dns_subject){.kind = DNS_FOREIGN};
    if (local)
        count--;
    if (is_underscored(labels, count)) /* this form may omit "service" */
        return subject_of_kind(DNS_SERVICE, labels, count, arena);
    return (struct dns_subject){.kind = count == 0 ? DNS_BRANCH : DNS_UNKNOWN};
}

struct dns_subject dns_subject_of(const struct dns_zone *zone, const struct dns_name *name,
                                  struct arena *arena)
{
    struct bytes labels[DNS_LABELS_MAX];
    struct bytes wire = dns_name_bytes(name);
    struct bytes apex = dns_name_bytes(&zone->apex);
    size_t count = dns_name_labels(name, labels);
    for (size_t i = 0; i < count; i++) {
        if (consul_same_name(bytes_from(wire, (size_t)(labels[i].data - wire.data) - 1), apex))
            return subject_in_domain(zone, labels, i, arena);
    }
    struct dns_subject subject = {0};
    subject.kind = parse_reverse(labels, count, &subject.ip) ? DNS_REVERSE : DNS_FOREIGN;
    return subject;
}

bool dns_zone_name(const struct dns_zone *zone, struct bytes name, const char *kind,
                   struct dns_name *ret_name)
{
    const char *const suffix[] = {kind, zone->datacenter, zone->domain};
    uint8_t storage[NS_MAXCDNAME];
    struct writer w = writer_of(storage, sizeof storage);
    write_bytes(&w, name);
    for (size_t i = 0; i < COUNT_OF(suffix); i++) {
        write_u8(&w, '.');
        write_bytes(&w, bytes_text(suffix[i]));
    }
    return !w.failed && dns_name_parse(writer_bytes(&w), ret_name);
}

void dns_zone_address_name(const struct dns_zone *zone, const struct consul_ip *ip,
                           struct dns_name *ret_name)
{
    char digits[2 * V6_SIZE + 1];
    struct text text = text_of(digits, sizeof digits);
    text_hex_bytes(&text, dns_ip_bytes(ip));
    /* The datacenter and the domain have at most 63 characters each. */
    bool fits = dns_zone_name(zone, bytes_text(digits), "addr", ret_name);
    ensure(fits);
}
