/* The layout of the Consul service's keyspace. Records, secondary indexes and timers are all rows
 * of one ordered map, so snapshots, the digest and the quota cover them. */
#ifndef SYNOD_SERVICE_CONSUL_ROWS_H
#define SYNOD_SERVICE_CONSUL_ROWS_H

#include "machine/state.h"
#include "service/consul/read.h"

/* The first byte of a row's key. The comments give the rest of the key, and then the value. */
enum row_type {
    ROW_TOKEN = 'a',          /* hash: the token */
    ROW_SESSION_CHECK = 'b',  /* node, check, UUID: nothing. An empty check: the node itself. */
    ROW_CHECK = 'c',          /* node, ID: the check */
    ROW_DUE = 'd',            /* the key of a timer's subject: when it expires */
    ROW_HELD = 'h',           /* UUID, key: nothing */
    ROW_INDEXES = 'i',        /* nothing: struct consul_cache */
    ROW_INSTANCE_CHECK = 'j', /* node, instance, check: the key of the check */
    ROW_ENTRY = 'k',          /* key: the entry */
    ROW_LOCK_DELAY = 'l',     /* key; only as the subject of a timer */
    ROW_SERVICE = 'm',        /* service: the index of its last change */
    ROW_NODE = 'n',           /* node: the node */
    ROW_MEMBER = 'p',         /* member ID: the name of its node */
    ROW_REAP = 'r',           /* node, check; only as the subject of a timer */
    ROW_SESSION = 's',        /* UUID: the session */
    ROW_TIMER = 't',          /* time, the key of its subject: nothing */
    ROW_INSTANCE = 'v',       /* node, ID: the instance */
    ROW_BY_SERVICE = 'w',     /* service, node, ID: the key of the instance */
    ROW_TOMBSTONE = 'x',      /* key: the index of its deletion */
    ROW_TOMBSTONE_AGE = 'y',  /* index, key: nothing */
};

#define ROW_NUMBERED 9u /* the size of a type and a number */
#define ROW_KEY_MAX (CONSUL_KEY_MAX + 32u)

/* A key under construction. An oversized one is cut to a size that no stored key has. */
struct row_key {
    size_t size;
    uint8_t data[ROW_KEY_MAX + 1];
};

/* Each returns the key so far. */
struct bytes key_begin(struct row_key *key, enum row_type type);
struct bytes key_raw(struct row_key *key, struct bytes bytes);
struct bytes key_number(struct row_key *key, uint64_t number); /* big-endian */
struct bytes key_id(struct row_key *key, struct bytes id);     /* terminated by a zero byte */
struct bytes key_name(struct row_key *key, struct bytes name); /* the same, in lower case */
/* Shorthands: a type with raw bytes; with a name; and with a name and an ID. */
struct bytes key_of(struct row_key *key, enum row_type type, struct bytes bytes);
struct bytes key_of_name(struct row_key *key, enum row_type type, struct bytes name);
struct bytes key_of_id(struct row_key *key, enum row_type type, struct bytes name, struct bytes id);

/* The value of ROW_INDEXES, which is also kept in the machine's cache. */
struct consul_cache {
    struct consul_indexes indexes;
    uint64_t tombstone_bytes; /* see tombstones.c */
};

void code_consul_cache(struct codec *c, struct consul_cache *cache);

static inline struct consul_cache *consul_cache(const struct machine *machine)
{
    return machine_cache(machine, SERVICE_CONSUL);
}

static inline struct keyspace *consul_rows(const struct machine *machine)
{
    return machine->keyspaces[KEYSPACE_CONSUL];
}

bool row_exists(const struct machine *machine, struct bytes key);
/* The value of a row that holds one number; 0 if it does not exist. */
uint64_t row_number(const struct machine *machine, struct bytes key);
uint64_t rows_of_type(const struct machine *machine, enum row_type type);
/* The rows whose keys begin with the prefix. */
struct consul_cursor rows_with_prefix(const struct machine *machine, struct bytes prefix);
bool rows_advance(struct consul_cursor *cursor, struct row *ret_row);
/* Copies the key of the first such row. For loops that delete rows as they go. */
bool rows_first_key(const struct machine *machine, struct bytes prefix, struct row_key *ret_key);
/* Checks every row of a snapshot, and loads the cache. */
bool rows_load(struct machine *machine);

#endif
