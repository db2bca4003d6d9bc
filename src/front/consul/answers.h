/* Encoded answers that blocking queries share. One change can wake thousands of clients that ask
 * the same, and encoding and compressing an answer takes far longer than sending it.
 *
 * A query may use an answer only if it has the same parameters, permissions and index, and if the
 * answer is from a state at least as recent as the query's `fresh_slot`. It could then have got
 * that very answer by itself, so reads stay linearizable however the state has changed since. */
#ifndef SYNOD_FRONT_CONSUL_ANSWERS_H
#define SYNOD_FRONT_CONSUL_ANSWERS_H

#include "front/consul/api.h"

struct answer {
    unsigned status;
    const char *type;
    struct buffer body;
    struct buffer compressed; /* empty: the body is sent as it is */
};

struct answers *answers_new(struct mem *mem);
/* Answers are kept only while there is a front, whose timers expire them. NULL detaches it. */
void answers_attach(struct answers *answers, struct front *front);
void answers_free(struct answers *answers);
/* What makes queries equal, in the arena. Empty if this one shares nothing. */
struct bytes answer_key(const struct query *query, uint64_t index);
/* NULL if there is none. The result is valid until the next answers_keep or loop iteration. */
const struct answer *answers_find(const struct query *query, struct bytes key);
/* Takes over the answer, which is from the current state, and keeps it for a moment if it can. */
void answers_keep(const struct query *query, struct bytes key, struct answer *answer);
void answer_release(struct answer *answer);

#endif
