/* The share of streams in a space walk (store/space.h). */
#ifndef SYNOD_SERVICE_STREAM_SPACE_H
#define SYNOD_SERVICE_STREAM_SPACE_H

#include "service/stream/command.h"
#include "store/space.h"

space_walk_fn streams_measure;

#endif
