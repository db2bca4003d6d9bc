/* The member-local part of a service: what waits, watches or keeps time on one member and is never
 * in the log. A member and the simulator run the same parts, from the same table
 * (service/table.h). A part sees only the replica's public headers. See src/service/README.md. */
#ifndef SYNOD_SERVICE_LOCAL_PART_H
#define SYNOD_SERVICE_LOCAL_PART_H

#include "machine/service.h"
#include "replica/attachment.h"

/* A member's settings for all local parts. */
struct local_config {
    uint64_t wait_bytes;    /* about how much memory the waiting requests of one service may use */
    uint64_t checkpoint_ns; /* interval of lease checkpoints; 0: this member proposes none */
};

/* `open` returns the part's state, which the other hooks receive. Any hook but `open` and `close`
 * may be NULL. They are called as those of the same name in struct replica_hooks. */
struct local_part {
    void *(*open)(struct replica *replica, const struct local_config *config);
    void (*tick)(void *state, uint64_t now);
    uint64_t (*deadline)(const void *state);
    void (*on_event)(void *state, void *event); /* only those of its own service */
    void (*on_notice)(void *state, enum replica_notice notice);
    void (*on_lessor_message)(void *state, uint16_t from, bool is_answer, struct bytes body);
    void (*stop)(void *state);
    void (*close)(void *state);
};

/* For a service that has no local part. */
extern const struct local_part no_local;
/* By service number; defined at link time from service/table.h. */
extern const struct local_part *const local_parts[SERVICES_MAX];

/* The open parts of one member. */
struct local_host {
    struct mem *mem;
    void *states[SERVICES_MAX]; /* by service number */
    struct open_part {
        const struct local_part *hooks;
        void *state;
    } parts[SERVICES_MAX]; /* in the order of their numbers; ends with NULL hooks */
    unsigned count;
};

/* Opens all local parts and attaches them to the replica, which also stops and closes them. Call it
 * between replica_open and replica_start. */
void local_parts_open(struct replica *replica, const struct local_config *config);

/* What `open` returned for that service on this member. */
static inline void *local_state(const struct replica *replica, unsigned service)
{
    const struct local_host *host = replica_attached(replica);
    return host->states[service];
}

#endif
