/* Operations on keys: PUT, DELETE, RANGE and TXN, which a transaction may hold. These are their
 * entries in the table (service.h), also for services whose commands carry a transaction. */
#ifndef SYNOD_SERVICE_OPERATION_H
#define SYNOD_SERVICE_OPERATION_H

#include "service/command.h"
#include "service/decoder.h"

/* By command->kind, which is set and is not among the bytes. */
void operation_encode(struct buffer *buffer, const struct command *command);
void operation_decode(struct decoder *d, struct command *command);
enum refusal operation_check(const struct command *command, uint32_t txn_ops_max);
/* Of a TXN that was checked: too many operations in all, or a key that is written twice. */
enum refusal operation_admit(const struct command *command);
uint64_t operation_cost(const struct command *command);
/* Bytes that their cost does not show: the values that puts keep (ignore_value), as the store has
 * them now. Each is copied into a new version. Takes commands of any kind. */
uint64_t operation_copies(const struct store *store, const struct command *commands,
                          uint32_t count);

#endif
