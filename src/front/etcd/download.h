/* Streams a backup (backup.h) to a client of any protocol. snapshot.c implements it. */
#ifndef SYNOD_FRONT_ETCD_DOWNLOAD_H
#define SYNOD_FRONT_ETCD_DOWNLOAD_H

#include "front/grpc/grpc.h"

/* Sends the next bytes of the file, after which `left` more follow. The checksum comes alone. */
typedef void backup_stream_send_fn(struct call *call, struct bytes blob, uint64_t left);

/* Starts zeroed. The fields are private. */
struct backup_stream {
    struct call *call;
    backup_stream_send_fn *send;
    struct timer stall;
    uint64_t stall_mark; /* the connection's progress at the last check */
    unsigned stall_checks;
    struct backup *backup;
    struct buffer piece; /* of the file, on its way to the client */
    struct bytes unsent; /* of that piece */
    bool last;           /* only the checksum follows it */
    uint64_t sent;
};

/* The download finishes or fails the call. The call's `woken` must run backup_stream_continue, and
 * its `over` backup_stream_end. */
void backup_stream_begin(struct backup_stream *download, struct call *call,
                         backup_stream_send_fn *send);
void backup_stream_continue(struct backup_stream *download);
void backup_stream_end(struct backup_stream *download);

#endif
