/* The commands that simulated Consul clients send. */
#ifndef SYNOD_SIM_CONSUL_REQUESTS_H
#define SYNOD_SIM_CONSUL_REQUESTS_H

#include "sim/consul/model.h"

#define REQUEST_OPS_MAX 4u
#define REQUEST_CHECKS_MAX 2u

/* What a command is drawn from, and the storage that it refers to. */
struct consul_request {
    struct prng *prng;
    const struct consul_model *model; /* so that most commands can succeed */
    struct replica *replica;          /* that it is sent to */
    uint32_t session;                 /* the client's; 0: none */
    uint64_t slack_ms; /* is added to TTLs, so that slow clusters can renew in time */

    struct consul_op ops[REQUEST_OPS_MAX];
    struct consul_check checks[REQUEST_CHECKS_MAX];
    struct consul_node node;
    struct consul_instance instance;
    struct consul_session record;
    uint8_t id[CONSUL_UUID_SIZE];
    char id_text[CONSUL_UUID_TEXT];
};

/* The address of a member's or a caller's machine. */
struct bytes consul_machine_address(uint32_t index);
/* Creates, renews or destroys `r->session`. */
struct command consul_draw_session(struct consul_request *r, enum command_kind kind);
/* Any other command of a client or a prober. */
struct command consul_draw_command(struct consul_request *r);

#endif
