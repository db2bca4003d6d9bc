/* A minimal host for one engine, for tests. It executes effects in list order, and holds a message
 * that reports durable state until the earlier records are durable. After a crash it has only its
 * newest snapshot and the surviving part of its log.
 *
 * The caller supplies the clock, the network and the oracles. It is used by transcripts (host.h),
 * and by support_cluster.h and support_solo.h in test/unit/consensus. */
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
    uint8_t header_size;
    uint8_t header[HEADER_SIZE_MAX];
    uint64_t lsn;
    uint64_t slot;
    struct blob *entry;
};

struct host_message {
    struct host_message *next;
    bool gated;   /* it waits for the disk */
    bool delayed; /* for the caller: deliver it only on request */
    uint64_t lsn; /* it leaves when this is durable */
    uint16_t from;
    uint16_t to;
    uint8_t era; /* for a caller with several eras */
    bool due;    /* for a caller that delivers in rounds */
    uint8_t header_size;
    uint8_t header[HEADER_SIZE_MAX];
    struct blob *entry;
};

struct engine_host;

struct host_user {
    /* Sends a message. The callee takes ownership. */
    void (*send)(struct engine_host *host, struct host_message *message);
    /* Reports that a message must wait for the disk. May be NULL. */
    void (*held)(struct engine_host *host, const struct host_message *message);
    /* Called for every other effect, before the host acts on it. A record is already in the log,
     * though. */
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
/* Crashes the member. Its log ends with record `keep`. */
void engine_host_crash(struct engine_host *host, uint64_t keep);
void engine_host_step(struct engine_host *host, struct input input, uint64_t now);
/* Everything up to that record is durable. */
void engine_host_durable(struct engine_host *host, uint64_t lsn, uint64_t now);
/* A snapshot, its own or another's, is durable. */
void engine_host_snapshot(struct engine_host *host, struct host_mark mark, uint64_t now);
/* NULL: none. */
const struct host_mark *engine_host_newest(const struct engine_host *host);
/* Drops leading records before `lsn`, as long as they concern only slots up to `slot`. Returns how
 * many. */
uint32_t engine_host_trim(struct engine_host *host, uint64_t lsn, uint64_t slot);
/* The last ENTRY record of a slot, or NULL. An earlier one may hold a value that was not chosen. */
const struct host_record *engine_host_entry(const struct engine_host *host, uint64_t slot);

struct host_mark host_mark_of(uint64_t slot, struct bytes bytes);
struct host_message *host_message_new(uint16_t from, uint16_t to, struct bytes header,
                                      struct blob *entry);
void host_message_free(struct host_message *message);

#endif
