/* This member's copy of the record of `synod apply` (doc/formats/applied.md). The member reads only
 * its number, and keeps the copy with the highest one. */
#ifndef SYNOD_FRONT_SYNOD_APPLIED_H
#define SYNOD_FRONT_SYNOD_APPLIED_H

#include "front/server/call.h"

/* Sets front->applied, and loads the file. A file that cannot be used is logged and ignored. */
void applied_open(struct front *front, struct world *world);
/* A write in progress still completes. */
void applied_close(struct front *front);
/* The handler of synod.Cluster/Applied. */
void call_applied(struct call *call, const void *message);

#endif
