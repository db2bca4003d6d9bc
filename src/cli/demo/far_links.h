/* Far links: connections between members on this machine, as slow as those between continents.
 *
 * A process of its own takes the connections that members make to each other, reads in each
 * greeting who speaks to whom, and hands on every byte, in order, half a round trip after it came.
 * It dies with this process. */
#ifndef SYNOD_CLI_FAR_LINKS_H
#define SYNOD_CLI_FAR_LINKS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define FAR_LINKS_NODES 16

/* Microseconds there and back, by the node numbers of both. */
struct far_distances {
    _Atomic uint32_t us[FAR_LINKS_NODES][FAR_LINKS_NODES];
    _Atomic uint32_t cut[FAR_LINKS_NODES]; /* bit n: what this one says to node n is held back */
};

struct far_links {
    pid_t pid; /* 0: there are none */
    struct far_distances *distances;
};

/* A port of 127.0.0.1, and the one to which it leads. */
struct far_door {
    uint16_t port;
    uint16_t to;
};

/* Opens the doors; nobody is far away yet. Returns false if the system does not let it (errno). */
bool far_links_open(struct far_links *links, const struct far_door *doors, uint32_t count);
/* From now on; both ways. */
void far_links_set(struct far_links *links, uint16_t a, uint16_t b, uint32_t round_trip_ms);
/* Nothing more gets from the one to the other, until all are healed. */
void far_links_cut(struct far_links *links, uint16_t from, uint16_t to);
void far_links_heal(struct far_links *links);
/* Harmless if there are none. */
void far_links_close(struct far_links *links);

#endif
