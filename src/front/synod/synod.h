/* The API on a member's client port: etcd's gRPC services and Synod's own. */
#ifndef SYNOD_FRONT_SYNOD_SYNOD_H
#define SYNOD_FRONT_SYNOD_SYNOD_H

#include "front/grpc/grpc.h"

extern const struct front_api synod_api;
/* Its services, terminated by a NULL type. */
extern const struct grpc_service synod_services[];
/* etcd's error texts, and those of Synod's own services. */
extern const struct error_texts synod_errors;

/* Keeps an archiver that may not see protected znodes from the log of a member that has had any,
 * also after a restart. Close it before the front, while the replica is open. */
void protected_log_open(struct front *front, struct world *world);
void protected_log_close(struct front *front);

#endif
