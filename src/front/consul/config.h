/* The settings of Consul's API. Strings and lists are borrowed for as long as the member runs. */
#ifndef SYNOD_FRONT_CONSUL_CONFIG_H
#define SYNOD_FRONT_CONSUL_CONFIG_H

#include "base/base.h"

struct consul_config {
    const char *datacenter;
    const char *domain;       /* for DNS; it may end with a dot */
    const char *default_user; /* for requests without a token, and for DNS; NULL: none */
    const char *advertised;   /* the address of this member's machine; NULL: derived from URLs */
    uint64_t session_ttl_min_ns;
    uint64_t failed_agents_ns; /* then their nodes are removed; 0: never */
    uint64_t value_bytes_max;  /* of a value, and of the body of a transaction */
    /* In CIDR notation. Checks may connect to these, besides the address that registered them. */
    const char *const *check_networks;
    size_t check_networks_count;
    const char *const *dns_addresses; /* HOST:PORT */
    size_t dns_addresses_count;
    bool dns_only; /* there is no HTTP listener, so the member does not register itself */
};

#endif
