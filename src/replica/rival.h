/* Why a member does not serve: it knows of a rival cluster (membership/rivals/). */
#ifndef SYNOD_REPLICA_RIVAL_H
#define SYNOD_REPLICA_RIVAL_H

/* The values are sent in reports. */
enum rival {
    RIVAL_NONE,
    RIVAL_LISTED,    /* it began alone, and a peer in its flags is a separate store */
    RIVAL_ORIGINAL,  /* it began alone, and members of a cluster with its ID call it */
    RIVAL_SUCCESSOR, /* a restored or recovered cluster has replaced its own */
    RIVAL_FORMER,    /* it was restored or recovered, and the former cluster still runs */
    RIVAL_REFUSED,   /* the same, on record until the next recovery */
    RIVAL_KINDS,
};

/* What has happened, as the words after a member's name. Static storage. */
const char *rival_cause(enum rival rival);
const char *rival_remedy(enum rival rival);

#endif
