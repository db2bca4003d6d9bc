/* etcd's version 3 API. The handlers turn calls into replica requests, and results into messages.
 * front/synod serves them together with Synod's own services. */
#ifndef SYNOD_FRONT_ETCD_ETCD_H
#define SYNOD_FRONT_ETCD_ETCD_H

/* The version of etcd's API that clients are told. */
#define ETCD_API_VERSION "3.6.0"

#endif
