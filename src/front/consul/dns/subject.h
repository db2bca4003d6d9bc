/* Classifies a DNS name (service, node, address, ...) by its syntax, without the catalog. */
#ifndef SYNOD_FRONT_CONSUL_DNS_SUBJECT_H
#define SYNOD_FRONT_CONSUL_DNS_SUBJECT_H

#include "front/consul/dns/message.h"
#include "front/consul/target.h"

/* The names that this member is authoritative for. */
struct dns_zone {
    const char *datacenter;
    const char *domain;
    struct dns_name apex; /* the domain */
};

enum dns_kind {
    DNS_FOREIGN, /* another domain or datacenter */
    DNS_UNKNOWN, /* in the domain, but of no known form */
    DNS_APEX,
    DNS_BRANCH, /* such as service.consul: it has no records, but names below it do */
    DNS_SERVICE,
    DNS_NODE,
    DNS_ADDRESS, /* HEX.addr */
    DNS_REVERSE, /* in in-addr.arpa or ip6.arpa */
};

struct dns_subject {
    enum dns_kind kind;
    struct bytes name;   /* of the service or node */
    struct bytes tag;    /* empty: any */
    struct consul_ip ip; /* of DNS_ADDRESS and DNS_REVERSE */
};

/* The result borrows from `name` and the arena. */
struct dns_subject dns_subject_of(const struct dns_zone *zone, const struct dns_name *name,
                                  struct arena *arena);

/* Makes NAME.KIND.DATACENTER.DOMAIN. False: that is no valid DNS name. */
bool dns_zone_name(const struct dns_zone *zone, struct bytes name, const char *kind,
                   struct dns_name *ret_name);
/* Makes HEX.addr.DATACENTER.DOMAIN. */
void dns_zone_address_name(const struct dns_zone *zone, const struct consul_ip *ip,
                           struct dns_name *ret_name);
/* The 4 or 16 bytes of an A or AAAA record. */
struct bytes dns_ip_bytes(const struct consul_ip *ip);

#endif
