/* Finds the clients that use a key prefix without a proxy for it, which a split of that prefix
 * would lock out. It looks only for a few seconds after `synod shard split` has asked. */
#ifndef SYNOD_FRONT_SERVER_DIRECT_H
#define SYNOD_FRONT_SERVER_DIRECT_H

#include "front/server/lease_uses.h"
#include "front/server/load.h"
#include "machine/service.h"

#define DIRECT_CLIENTS_MAX 16U /* further ones are not listed */

struct call;
struct front;

struct direct_clients {
    struct lease_uses leases; /* at all times, and for all prefixes */
    uint64_t until_ms;
    size_t prefix_size;
    uint8_t prefix[FENCE_PREFIX_MAX];
    uint32_t count;
    struct {
        struct load_name host;
        struct load_name user;
    } clients[DIRECT_CLIENTS_MAX];
};

/* Sets front->direct if it is not set yet. */
struct direct_clients *direct_clients_of(struct front *front);
/* Forgets the earlier prefix and its clients. The result grows in front->direct. */
void direct_observe(struct front *front, struct bytes prefix);
/* Call these only if front->direct is set. */
void direct_note_range(const struct call *call, const struct key_range *range);
void direct_note_command(const struct call *call, const struct command *command);
void direct_free(struct front *front);

#endif
