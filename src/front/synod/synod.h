/* The API on a member's client port: etcd's gRPC services and Synod's own. */
#ifndef SYNOD_FRONT_SYNOD_SYNOD_H
#define SYNOD_FRONT_SYNOD_SYNOD_H

#include "front/server/server.h"

extern const struct front_api synod_api;

#endif
