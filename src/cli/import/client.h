/* As much of a client of ZooKeeper as an import needs: requests are gathered, and their answers
 * waited for in order. A failure is latched until the next connection. */
#ifndef SYNOD_CLI_IMPORT_CLIENT_H
#define SYNOD_CLI_IMPORT_CLIENT_H

#include "cli/host.h"
#include "service/znode/jute.h"

struct source {
    /* The owner's. */
    struct cli_host *host; /* for its loop */
    struct net_address address;
    struct net_tls *tls;
    uint64_t timeout_ms; /* without a byte */
    const char *const *digests;
    size_t digests_count;
    void (*on_event)(struct source *source, struct bytes path);
    struct arena answers; /* they live until the owner resets it */

    char why[256]; /* it has failed; empty: it has not */
    uint64_t zxid; /* the greatest that it was told */
    struct net_stream stream;
    bool open;
    bool connected;
    struct buffer output;
    struct buffer input;
    size_t taken;
    int32_t xid;
};

/* With a new session. To be closed, also if `why` says that it has failed. */
void source_connect(struct source *source);
void source_close(struct source *source);
/* A request about a path; with a watch if that is possible and `watch` says so. */
void source_ask(struct source *source, enum jute_opcode opcode, struct bytes path, bool watch);
/* Returns the next answer's error, and its body. Events before it are told. */
int32_t source_answer(struct source *source, struct reader *ret_body);

#endif
