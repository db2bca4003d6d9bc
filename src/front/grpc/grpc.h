/* gRPC and its JSON gateway: the registration of services, and protobuf messages for handlers. */
#ifndef SYNOD_FRONT_GRPC_GRPC_H
#define SYNOD_FRONT_GRPC_GRPC_H

#include "front/server/call.h"

#include <protobuf-c/protobuf-c.h>

struct http_route;

/* The trailer with the age of the state that was read, in milliseconds. */
#define GRPC_AGE_FIELD "synod-state-age-ms"

/* The header in which `synod proxy` sends the key prefix that it serves, in hexadecimal. */
#define GRPC_SCOPE_FIELD "synod-prefix"

/* The transports of an HTTP listener that speaks both HTTP/2 and HTTP/1.1. */
extern const struct transport *const http_transports[];

/* --- Services (service.c) ----------------------------------------------------------------------*/

/* Some or all methods of a service in proto/. A method's `route` is its path in the JSON gateway.
 */
struct grpc_service {
    const ProtobufCServiceDescriptor *type;
    const struct method *methods; /* terminated by a NULL name */
    reword_fn *reword;            /* may be NULL */
};

/* For front_api.open. Client listeners then serve the services, their gateway and the pages, and
 * monitoring listeners only the pages. `pages` is a route table like http_page_routes. */
void grpc_open(struct front *front, const struct http_route *pages, const char *api_version);
/* The method's row in net/rpc_methods.h; NULL if it has none. */
const struct rpc_traits *grpc_traits(const struct grpc_service *service, const struct method *row);
/* Registers one method of a service. */
struct method *grpc_add_method(struct front *front, const struct grpc_service *service,
                               const struct method *row);
void grpc_free(struct front *front);
/* Appends the metrics of calls by method. */
void grpc_metrics_write(const struct front *front, struct buffer *out);

/* --- Messages (message.c) ----------------------------------------------------------------------*/

/* The protobuf types of a method's request and response. */
static inline const ProtobufCMethodDescriptor *method_types(const struct method *method)
{
    return method->schema;
}

/* True if `decoded` is STATUS_OK. Otherwise the call has failed with a decoding error. */
bool call_understands(struct call *call, enum status decoded);
/* Decodes a request into the front's arena. NULL: it is malformed, and the call has failed. */
void *call_decode(struct call *call, struct bytes message);
/* Sends a message, followed by already encoded `fields` with higher numbers. */
void call_send(struct call *call, const ProtobufCMessage *message, struct bytes fields);
/* Sends the only message of a unary call, and ends the call successfully. */
void call_reply(struct call *call, const ProtobufCMessage *message);
/* Begins a message of `size` bytes, which the handler writes itself. False: the call has failed. */
bool call_begin_message(struct call *call, uint64_t size);
/* Like call_extend, for a whole message of this size, which must be below 2 GiB. */
uint8_t *call_extend_message(struct call *call, size_t size);
/* Adds a trailer with the age of the local state. False: this member has no staleness bound. */
bool call_report_age(struct call *call);

#endif
