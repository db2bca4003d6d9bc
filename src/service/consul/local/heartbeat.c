/* This member's heartbeats, which keep it registered in the catalog (../members.c). */
#include "service/consul/local/internal.h"

#define INTERVAL_NS (CONSUL_MEMBER_TTL_MS / 3 * MILLISECOND)
#define RETRY_NS (250 * MILLISECOND)

struct heartbeat {
    struct replica *replica;
    struct request request;
    uint64_t next_ns; /* TIME_NEVER while the request is pending */
    struct consul_node node;
    struct consul_instance instance;
    char id[CONSUL_UUID_TEXT];
    uint8_t name[CONSUL_NAME_MAX];
    uint8_t address[CONSUL_NAME_MAX];
};

void consul_announce(struct replica *replica, struct bytes name, struct bytes address,
                     uint16_t port)
{
    struct consul_part *part = consul_part_of(replica);
    struct replica_status status;
    ensure(part->heartbeat == NULL);
    replica_status(replica, &status);
    struct heartbeat *h = mem_zero(part->mem, sizeof *h);
    h->replica = replica;
    h->node = (struct consul_node){
        .name = bytes_copy(h->name, bytes_take(&name, sizeof h->name)),
        .id = consul_member_uuid(status.member, h->id),
        .address = bytes_copy(h->address, bytes_take(&address, sizeof h->address)),
        .member = status.member};
    h->instance = (struct consul_instance){.id = bytes_text(CONSUL_MEMBER_SERVICE),
                                           .name = bytes_text(CONSUL_MEMBER_SERVICE),
                                           .port = port,
                                           .weight_passing = 1,
                                           .weight_warning = 1};
    request_init(&h->request, NULL);
    part->heartbeat = h;
}

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct heartbeat *h = container_of(request, struct heartbeat, request);
    (void)result;
    h->next_ns = replica_now(h->replica) + (status == STATUS_OK ? INTERVAL_NS : RETRY_NS);
}

void heartbeat_tick(struct heartbeat *heartbeat, uint64_t now)
{
    if (now < heartbeat->next_ns)
        return;
    struct command command = {
        .kind = COMMAND_CONSUL_HEARTBEAT,
        .payload = CONSUL_PAYLOAD(.node = &heartbeat->node, .instance = &heartbeat->instance)};
    heartbeat->next_ns = TIME_NEVER;
    request_init(&heartbeat->request, on_done);
    replica_submit(heartbeat->replica, &heartbeat->request, &command);
}

uint64_t heartbeat_deadline(const struct heartbeat *heartbeat)
{
    return heartbeat->next_ns;
}

void heartbeat_free(struct consul_part *part)
{
    if (part->heartbeat == NULL)
        return;
    replica_cancel(&part->heartbeat->request);
    mem_free(part->mem, part->heartbeat, sizeof *part->heartbeat);
    part->heartbeat = NULL;
}
