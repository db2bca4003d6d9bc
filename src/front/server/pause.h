/* Pauses: times in which a thread did not run, because the process was frozen, swapped out or busy.
 *
 * Clients give up during a pause, and go on at another member. Their writes still wait here, in the
 * sockets, the accept queues and the calls. Such a write must not be proposed, because it would
 * overwrite later ones. So each I/O thread notices its pauses, and dates the input that it finds
 * afterwards. call_is_late then decides for every protocol. */
#ifndef SYNOD_FRONT_SERVER_PAUSE_H
#define SYNOD_FRONT_SERVER_PAUSE_H

#include "base/base.h"

#include <stdatomic.h>

struct front_listener;
struct front_socket;
struct io_thread;
struct stream;

/* A client that names no deadline, and keeps its connection open, is assumed to wait this long. */
constexpr uint64_t PAUSE_PATIENCE_MS = 5000;

/* One for each I/O thread. All times are those of pause_now_ms. */
struct pauses {
    uint64_t awake_ms;         /* when the thread last read the clock */
    _Atomic uint64_t began_ms; /* of the last pause; the core reads both */
    _Atomic uint64_t ended_ms; /* 0: there was none */
    struct list sockets;       /* that have unread input from that pause */
    bool settling;             /* those sockets, or the listeners, may have such input */
    uint64_t logged_ms;        /* core only: the end of the last pause that was logged */
};

/* The age of the input that a socket has from a pause. The kernel dates only the newest byte. */
struct waited {
    uint64_t oldest_ms; /* 0: the socket has no such input */
    uint64_t newest_ms;
    bool was_full; /* more input of that age may be waiting at the client */
};

/* A monotonic clock that also runs while the machine is suspended. */
uint64_t pause_now_ms(void);

void pauses_open(struct io_thread *io);
/* At the end of a loop iteration: releases the calls of the sockets that were read to the end. */
void pauses_settle(struct io_thread *io);

/* `size` bytes were just read from the socket. Returns when its newest input arrived. */
uint64_t pause_date_input(struct front_socket *socket, size_t size);
/* The socket was just accepted, and may have spent a pause in the listener's queue. */
void pause_date_accepted(struct front_socket *socket, const struct front_listener *listener);
/* The socket has come from another I/O thread, with that thread's dates. */
void pause_adopt(struct front_socket *socket, struct waited waited);
/* For a new stream of a transport whose clients can cancel it. If it comes from a pause, its
 * messages wait until the socket has been read to the end, because the cancellation may follow. */
void pause_hold(struct stream *stream);

#endif
