/* One member of a simulated cluster, whose functions a test calls directly. Its log lines and
 * messages are counted. Only one probe exists at a time. */
#ifndef TEST_REPLICA_SUPPORT_PROBE_H
#define TEST_REPLICA_SUPPORT_PROBE_H

#include "replica/internal.h"
#include "replica/support_cluster.h"

struct probe {
    const char *text;
    uint32_t logged;              /* lines that contain `text` */
    uint32_t sent[UINT8_MAX + 1]; /* by message kind */
};

extern struct probe probe;

/* Returns a follower of this cluster of three, once it has applied a write. */
struct replica *probe_attach(struct cluster *c, const char *text);
/* The same with a new cluster. */
struct replica *probe_follower(struct cluster **ret_cluster, const char *text);
/* Returns a snapshot of the member's state. */
void probe_save(struct replica *r, struct buffer *ret_saved);

#endif
