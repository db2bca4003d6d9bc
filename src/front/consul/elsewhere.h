/* Explains why an `agent/` request does not find an ID that another node has. */
#ifndef SYNOD_FRONT_CONSUL_ELSEWHERE_H
#define SYNOD_FRONT_CONSUL_ELSEWHERE_H

#include "front/consul/api.h"

enum id_kind {
    ID_OF_SERVICE,
    ID_OF_CHECK,
};

/* Does the caller's node lack the ID, while another node has it? Records that the user may not read
 * do not count. */
bool id_is_elsewhere(const struct query *query, enum id_kind kind, struct bytes id);
/* Like query_fail_with. If another node has the ID, the text also gives the cause and a remedy. */
bool query_fail_unknown(struct query *query, enum grpc_code code, const char *format,
                        enum id_kind kind, struct bytes id);

bool caller_has_id(const struct query *query, enum id_kind kind, struct bytes id);

#endif
