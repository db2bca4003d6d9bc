/* The share of the ZooKeeper tree in a space walk (store/space.h). */
#ifndef SYNOD_SERVICE_ZNODE_SPACE_H
#define SYNOD_SERVICE_ZNODE_SPACE_H

#include "service/znode/command.h"
#include "store/space.h"

space_walk_fn znodes_measure;

#endif
