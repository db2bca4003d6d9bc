/* Counts each request in the member's load (load.h).
 *
 * A gRPC or HTTP call has one request at a time, and uses call->meter. A Redis or ZooKeeper
 * connection is one call with many requests, so its front end drives their meters itself. */
#ifndef SYNOD_FRONT_SERVER_METER_H
#define SYNOD_FRONT_SERVER_METER_H

#include "front/server/load.h"
#include "net/grpc_code.h"

/* Keeps a rare path, and its stack frame, out of the code that runs for every request. */
#define NOINLINE __attribute__((noinline))

struct call;
struct command;
struct front;

/* One request. */
struct meter {
    const char *operation;   /* static; NULL: nothing is counted */
    struct load_row *prefix; /* NULL: it names no key */
    uint64_t prefix_hash;
    uint64_t began_ns;
    uint64_t response_bytes;
    uint32_t request_bytes;
    enum load_protocol protocol;
    bool counted;
    bool write;
    bool waits;   /* on purpose, so it is never slow */
    bool exempt;  /* from rate limits */
    bool charged; /* its response counts against a limit on read bytes */
    bool refused; /* because of overload, a limit or the quota; RESOURCE_EXHAUSTED implies it */
    uint8_t key_size;
    uint8_t key[LOAD_KEY_MAX]; /* must be last, because it is not cleared */
};

static inline void meter_open(struct meter *meter, enum load_protocol protocol,
                              const char *operation, size_t request_bytes, uint64_t began_ns)
{
    memset(meter, 0, offsetof(struct meter, key));
    meter->protocol = protocol;
    meter->operation = operation;
    meter->request_bytes = (uint32_t)request_bytes;
    meter->began_ns = began_ns;
}

/* Sets the key, path or stream that the request and its further output are counted under. `model`
 * is the data model of that name. Never pass a value, a token or a session ID. */
void meter_key(struct call *call, struct meter *meter, enum load_protocol model, struct bytes key);
/* The same for the first key of an operation on the store. It ignores other commands. */
void meter_command(struct call *call, const struct command *command);
/* Counts the request unless that was done. The call's user should be identified by now. */
void meter_count(struct call *call, struct meter *meter);
void meter_output(struct call *call, struct meter *meter, size_t size);
/* Counts a refusal or a delay. */
void meter_refusal(struct call *call, const struct meter *meter);
/* The request has ended. Counts it if necessary, and records it if it was slow. */
void meter_end(struct call *call, struct meter *meter, enum grpc_code code);

/* The time that the load's counts cover. */
uint64_t meters_window_ms(const struct front *front);
void meters_open(struct front *front);
void meters_free(struct front *front);

#endif
