/* The state of download.c. Only that file and tests include it. */
#ifndef SYNOD_REPLICA_CATCHUP_DOWNLOAD_H
#define SYNOD_REPLICA_CATCHUP_DOWNLOAD_H

#include "replica/storage/storage.h"

struct download {
    struct snapshot_receiver *receiver; /* NULL: there is no download */
    uint64_t slot;
    uint64_t size;
    uint32_t checksum; /* from the footer, once `identified` */
    uint16_t from;
    bool identified;
    bool waiting;       /* for the local disk, with no chunk in flight */
    uint64_t id;        /* of the requests for chunks; probes have higher ids */
    uint64_t probe_id;  /* the first probe after the last request for a chunk; 0: none */
    uint64_t requested; /* bytes before this offset were requested */
    uint64_t began_ns;
    uint64_t deadline;    /* of the next probe */
    uint64_t grace_until; /* another source may take over then; 0: none has answered */
    uint64_t round_trip_ns;
    uint64_t period_end;    /* of the period in which throughput is measured */
    uint64_t period_offset; /* bytes written when it began */
    uint64_t period_chunks; /* written in the period before */
    uint8_t timeouts;       /* in a row */
    uint8_t given_up;       /* sources, since the last complete download */
    bool complete;          /* nothing more is to be received */
    bool ending;            /* the receiver will call back, and cannot be cancelled */
    struct load load;       /* begins with the download, or once `complete` */
    uint64_t id_last;       /* outlives the download */
};

#endif
