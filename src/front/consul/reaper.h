/* Removes the nodes of agents that have been failed for --consul-remove-failed-agents-after. */
#ifndef SYNOD_FRONT_CONSUL_REAPER_H
#define SYNOD_FRONT_CONSUL_REAPER_H

#include "front/consul/api.h"

/* NULL if the setting is off. The other functions accept NULL. */
struct consul_reaper *consul_reaper_start(struct consul_front *api);
/* The whole state has been replaced, so the time starts again for every node. */
void consul_reaper_reset(struct consul_reaper *reaper);
/* Also frees it. */
void consul_reaper_stop(struct consul_reaper *reaper);

#endif
