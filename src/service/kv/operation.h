/* Operations on keys: PUT, DELETE, RANGE and TXN, which a transaction may hold. These are their
 * entries in the table (service.h), also for services whose commands carry a transaction. */
#ifndef SYNOD_SERVICE_KV_OPERATION_H
#define SYNOD_SERVICE_KV_OPERATION_H

#include "service/machine.h"

/* The operations of both branches, as one list. */
static inline uint32_t txn_size(const struct txn *txn)
{
    return txn->success_count + txn->failure_count;
}

static inline const struct command *txn_at(const struct txn *txn, uint32_t i)
{
    return i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
}

/* By command->kind, which is set and is not among the bytes. */
void code_operation(struct codec *c, struct command *command);
/* `depth`: how many transactions are around it. */
void code_txn(struct codec *c, struct txn *txn, uint32_t depth);
enum refusal operation_check(const struct command *command, uint32_t ops_max, uint32_t depth);
/* Of a TXN that was checked: too many operations in all, or a key that is written twice. Too slow
 * to be asked again when it is applied. */
enum refusal operation_admit(const struct command *command);
uint64_t operation_cost(const struct command *commands, uint32_t count);
/* Carries out one that was checked, in a revision of its own, and fills in the zeroed result. A put
 * has passed store_put_check. A transaction that is refused has changed nothing. */
enum refusal operation_apply(struct machine *machine, const struct command *command,
                             struct result *result);

#endif
