/* How much may wait for clients, and what is kept until there is room for it.
 *
 * Output waits in two places. On its I/O thread (stream.h) there is as much as the connection's
 * share of what may wait in all, give or take a piece; who makes output in pieces asks for room
 * first, and costs nothing while there is none. What was made nevertheless, because it had to be
 * made at once (the answer of a transaction, a large value), is kept here and follows piece by
 * piece. If calls hold too much of that and of what they work with, the one goes whose client has
 * taken nothing for longest.
 *
 * Invariant: who does not read waits for himself; nobody else waits for him. */
#ifndef SYNOD_FRONT_ETCD_ANSWER_H
#define SYNOD_FRONT_ETCD_ANSWER_H

#include "front/etcd/call.h"

/* An answer that is made at once may have so much, */
#define ANSWER_BYTES_MAX ((size_t)8 * 1024 * 1024)
/* or two of the largest values, if that is more. */
uint64_t answer_bytes_max(const struct etcd_front *front);
/* Output is made in pieces of about this size, if it can be. */
#define ANSWER_PIECE ((size_t)64 * 1024)

/* Would the command's answer be too large, or take too long to read? Asked before the command
 * enters the log, of the state as it is here. What becomes true only later shows when it was
 * carried out: then it stands, and its answer is lost (failure_answer_lost). */
bool answer_too_large(struct etcd_front *front, const struct command *command);

/* Is there room for another piece? */
bool call_room(const struct call *call);
/* The same; if there is none, the call will be woken when there is. */
bool call_has_room(struct call *call);
/* Something of the connection's output may have been taken: wakes calls that wait for that. */
void answer_make_way(struct call *call);

/* The call holds so much more, or less, for as long as its client makes it; nothing of either: the
 * client has taken something. */
void call_hold(struct call *call, size_t more, size_t less);
/* Room for output that is kept, behind what is kept already; NULL: there is none. */
uint8_t *answer_extend(struct call *call, size_t size);
/* It is written. */
void answer_keep(struct call *call);
/* Gives out what there is room for; after the last of it, the end, if the call has come to it. */
void answer_go_on(struct call *call);
void answer_drop(struct call *call);

#endif
