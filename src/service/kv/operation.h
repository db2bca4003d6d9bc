/* Operations on keys: PUT, DELETE, RANGE and TXN, which a transaction may hold. These are their
 * entries in the table (service.h), also for services whose commands carry a transaction. */
#ifndef SYNOD_SERVICE_KV_OPERATION_H
#define SYNOD_SERVICE_KV_OPERATION_H

#include "service/decoder.h"
#include "service/machine.h"

/* By command->kind, which is set and is not among the bytes. */
void operation_encode(struct buffer *buffer, const struct command *command);
void operation_decode(struct decoder *d, struct command *command);
enum refusal operation_check(const struct command *command, uint32_t txn_ops_max);
/* Of a TXN that was checked: too many operations in all, or a key that is written twice. */
enum refusal operation_admit(const struct command *command);
uint64_t operation_cost(const struct command *command);

/* Carries out a transaction whose fields were checked. The store is open, unless the transaction
 * only reads. `results`: build the results of its operations; else only the refusal counts. */
void txn_run(struct store *store, const struct txn *txn, struct arena *arena, bool results,
             struct result *ret_result);
/* Reads what the transaction would read on the store as it is, and leaves its writes out.
 * READS_TOO_MUCH if that takes more than `budget` (store_range_within). */
void txn_read(struct store *store, const struct txn *txn, struct arena *arena, uint64_t budget,
              struct result *ret_result);
/* One put or deletion, alone or in a transaction; it has passed store_put_check. */
void txn_put(struct store *store, const struct put *put, struct result *ret_result);
void txn_delete(struct store *store, const struct command *command, struct arena *arena,
                bool results, struct result *ret_result);

#endif
