/* etcd's version 3 API. The handlers turn calls into replica requests, and results into messages.
 * front/synod serves them together with Synod's own services. */
#ifndef SYNOD_FRONT_ETCD_ETCD_H
#define SYNOD_FRONT_ETCD_ETCD_H

#include "protobuf/etcd_version.h"

#endif
