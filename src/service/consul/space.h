/* The share of Consul's data in a space walk (store/space.h). */
#ifndef SYNOD_SERVICE_CONSUL_SPACE_H
#define SYNOD_SERVICE_CONSUL_SPACE_H

#include "service/consul/command.h"
#include "store/space.h"

space_walk_fn consul_measure;

#endif
