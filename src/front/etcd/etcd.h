/* etcd's version 3 API, and Synod's own services beside it. The handlers turn calls into the
 * replica's requests and results into messages; they decide nothing. */
#ifndef SYNOD_FRONT_ETCD_ETCD_H
#define SYNOD_FRONT_ETCD_ETCD_H

#include "front/server/server.h"

extern const struct front_api etcd_api;

#endif
