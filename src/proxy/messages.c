/* The few messages that the proxy parses. It forwards all others as bytes. */
#include "proxy/internal.h"

#include "front/grpc/encoding.h"

#include <etcd_rpc.pb-c.h>

enum {
    TXN_SUCCESS = 2,
    TXN_FAILURE = 3,
    OPERATION_RANGE = 1,
    RENEWAL_ID = 1,
    GRANT_ID = 2,
};

bool txn_request_reads_only(struct bytes message)
{
    struct reader txn = reader_of(message);
    struct wire_field field;
    while (field_next(&txn, &field)) {
        if (field.number != TXN_SUCCESS && field.number != TXN_FAILURE)
            continue;
        struct reader operation = reader_of(field.content);
        struct wire_field choice;
        while (field_next(&operation, &choice)) {
            if (choice.number != OPERATION_RANGE)
                return false;
        }
        if (operation.failed)
            return false;
    }
    return !txn.failed;
}

static int64_t number_in(struct bytes message, uint64_t field_number)
{
    struct reader reader = reader_of(message);
    struct wire_field field;
    while (field_next(&reader, &field)) {
        if (field.number == field_number)
            return (int64_t)field.value;
    }
    return 0;
}

int64_t lease_of_renewal(struct bytes message)
{
    return number_in(message, RENEWAL_ID);
}

int64_t lease_of_grant(struct bytes response)
{
    if (response.size <= FRAMING_HEADER_SIZE)
        return 0;
    return number_in(bytes_from(response, FRAMING_HEADER_SIZE), GRANT_ID);
}

/* Clients with automatic endpoint synchronization would otherwise bypass the proxy. */
void member_list_forward(struct call *call, struct bytes message)
{
    struct proxy *proxy = proxy_of(call->front);
    struct arena arena;
    arena_init(&arena, proxy->mem);
    Etcdserverpb__MemberListResponse *list =
        message_unpack(&arena, &etcdserverpb__member_list_response__descriptor, message);
    for (size_t i = 0; list != NULL && i < list->n_members; i++) {
        if (list->members[i]->n_clienturls == 0)
            continue; /* it has not started yet */
        list->members[i]->clienturls = (char **)proxy->config.advertised.of;
        list->members[i]->n_clienturls = proxy->config.advertised.count;
    }
    if (list != NULL)
        call_send(call, &list->base, BYTES_EMPTY);
    else
        call_fail_text(call, GRPC_INTERNAL, "synod: a member sent the proxy a malformed response");
    arena_release(&arena);
}
