/* The Consul that `synod import consul` reads. All reads are consistent. Failures go to
 * import_fail, and nothing is read after one. */
#ifndef SYNOD_MIGRATE_CONSUL_SOURCE_H
#define SYNOD_MIGRATE_CONSUL_SOURCE_H

#include "migrate/import.h"
#include "net/http/client.h"
#include "service/consul/command.h"

#define SOURCE_BATCH_MAX 64u /* Consul's limit for a transaction in version 1.7 */
#define SOURCE_BODY_MAX ((size_t)256 * 1024 * 1024) /* of a response */

#define QUOTED_MAX 200u /* of a response or a key in a message */
/* For "%.*s". */
#define QUOTED(bytes)                                                                              \
    (int)min_u64((bytes).size, QUOTED_MAX), (bytes).size > 0 ? (const char *)(bytes).data : ""

#define SOURCE_NOT_UTF8                                                                            \
    "the key %.*s is not valid UTF-8, so Consul's API cannot tell its name: rename or delete it "  \
    "at the source"

struct source {
    struct import *import;
    char name[NET_HOST_MAX + 32]; /* its URL, for messages */
    struct bytes prefix;
    char fields[TOKEN_MAX + 96]; /* the header lines: User-Agent, and the token if there is one */
    struct http_client client;
    bool answered;      /* it has proved to be a Consul, so failures may be transient */
    bool filtered;      /* a response has said that ACLs hid some keys */
    bool acls;          /* it has ACLs enabled; set by source_shows_all */
    uint64_t failed_ns; /* when the current request first failed */
    uint32_t batch_max; /* shrinks when a batch fails, and then grows again */
};

/* Reads the flags and Consul's environment variables; `url` may be NULL. False after a message,
 * with nothing to release. */
bool source_open(struct source *source, struct import *import, const char *url);
void source_release(struct source *source);

/* Puts the names of all keys under the prefix into an empty set. Returns their X-Consul-Index. */
uint64_t source_list(struct source *source, struct keyspace *ret_names);
/* The index of the last change to any key, also outside the prefix; 0 if it is unknown. */
uint64_t source_last_index(struct source *source);
/* Reads some keys from the front of `keys`, and returns how many; 0 after a failure. Their entries
 * are in the arena. A key that is gone or hidden has an entry with a `modify_index` of 0. The
 * `session` of a locked key is not empty, but it is no UUID. */
size_t source_read(struct source *source, const struct bytes *keys, size_t count,
                   struct arena *arena, struct consul_entry *ret_entries);
/* False unless ACLs are known to hide nothing. */
bool source_shows_all(struct source *source);
/* Reports external services and prepared queries, which no agent registers again. An import of one
 * prefix leaves everything else behind on purpose, so it skips this. */
void source_check_leftovers(struct source *source);

#endif
