/* The host of one engine, as simple as the engine's contract allows: it does effects in the order
 * of the list; what claims something about the disk waits for the records before it; and after a
 * crash it knows its newest snapshot, what is left of its log, and nothing else.
 *
 * Clock, network and oracles belong to whoever uses it: clusters in virtual time
 * (support_cluster.h) and one engine alone (support_solo.h), both in
 * test/unit/consensus; and transcripts (host.h). */
#ifndef SYNOD_TRANSCRIPT_ENGINE_HOST_H
#define SYNOD_TRANSCRIPT_ENGINE_HOST_H

#include "consensus/engine.h"

#define HOST_SNAPSHOTS_MAX 8

struct host_mark {
    uint64_t slot;
    uint8_t size;
    uint8_t bytes[MARK_MAX];
};

struct host_record {
    uint8_t type;
    uint8_t head_size;
    uint8_t head[HEAD_SIZE_MAX];
    uint64_t lsn;
    uint64_t slot;
    struct blob *entry;
};

struct host_message {
    struct host_message *next;
    bool gated;   /* it claims something about the disk: */
    bool delayed; /* for whoever delivers it */
    uint64_t lsn; /* it leaves when this is durable */
    uint16_t from;
    uint16_t to;
    uint8_t era; /* for a user that has several */
    bool due;    /* for a user that delivers in turns */
    uint8_t head_size;
    uint8_t head[HEAD_SIZE_MAX];
    struct blob *entry;
};

struct engine_host;

struct host_user {
    /* A message leaves, and is the user's from now on. */
    void (*send)(struct engine_host *host, struct host_message *message);
    /* A message has to wait for the disk. NULL: nobody wants to know. */
    void (*held)(struct engine_host *host, const struct host_message *message);
    /* Everything else, before the host has done it: but a record is in the log already. */
    void (*effect)(struct engine_host *host, const struct effect *effect);
};

struct engine_host {
    const struct engine_ops *ops;
    const struct host_user *user;
    void *owner;
    uint16_t node;
    void *engine; /* NULL: down */
    struct effects *fx;
    struct host_record *log;
    uint32_t log_count;
    uint32_t log_capacity;
    uint64_t written;
    uint64_t durable;
    struct host_message *held;
    struct host_mark applied; /* the last slot that was delivered, or came with a snapshot */
    struct host_mark snapshots[HOST_SNAPSHOTS_MAX];
    uint32_t snapshots_count;
    uint64_t restated; /* the last record that the engine wrote for the newest snapshot; 0: none */
};

void engine_host_init(struct engine_host *host, const struct engine_ops *ops, uint16_t node,
                      const struct host_user *user, void *owner);
void engine_host_free(struct engine_host *host);
/* Replays the newest snapshot and the log; INPUT_START is left to the caller. */
void engine_host_boot(struct engine_host *host, const struct engine_config *config, uint64_t now);
/* The process ends; its log ends behind record `keep`. */
void engine_host_crash(struct engine_host *host, uint64_t keep);
void engine_host_step(struct engine_host *host, struct input input, uint64_t now);
/* Everything up to that record is durable. */
void engine_host_durable(struct engine_host *host, uint64_t lsn, uint64_t now);
/* A snapshot, its own or another's, is durable. */
void engine_host_snapshot(struct engine_host *host, struct host_mark mark, uint64_t now);
/* NULL: none. */
const struct host_mark *engine_host_newest(const struct engine_host *host);
/* Drops records before `lsn` from the front, while they are about nothing but slots up to `slot`.
 * Returns how many. */
uint32_t engine_host_trim(struct engine_host *host, uint64_t lsn, uint64_t slot);
/* The last ENTRY record of a slot: one before it may hold a value that lost. NULL: none. */
const struct host_record *engine_host_entry(const struct engine_host *host, uint64_t slot);

struct host_mark host_mark_of(uint64_t slot, struct bytes bytes);
struct host_message *host_message_new(uint16_t from, uint16_t to, struct bytes head,
                                      struct blob *entry);
void host_message_free(struct host_message *message);

#endif
