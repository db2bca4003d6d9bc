/* The rows that record prefix moves (doc/formats/command.md), and the functions that the files of
 * this service share. */
#ifndef SYNOD_SERVICE_SHARD_RECORDS_H
#define SYNOD_SERVICE_SHARD_RECORDS_H

#include "machine/state.h"
#include "service/shard/command.h"

/* The format of a row's value, and of a command's fields. */
void code_shard(struct codec *c, struct shard *shard);
/* Are its fields within their bounds? */
bool shard_valid(const struct shard *shard);
/* Writes a record. Its phase says whether it is the target's or a source's. */
void shard_store(struct machine *machine, const struct shard *shard);
void shard_move_delete(struct machine *machine, struct bytes prefix);
/* The source's record for exactly this prefix. */
bool shard_move_of(const struct machine *machine, struct bytes prefix, struct shard *ret_move);
enum status shard_records_loaded(struct machine *machine, bool backup);

/* fence.c */
enum refusal shard_fence(const struct machine *machine, const struct touch *touch);

/* target.c and source.c: the commands. */
enum refusal shard_apply_receive(struct machine *machine, const struct command *command);
enum refusal shard_apply_leases(struct machine *machine, const struct command *command);
enum refusal shard_apply_activate(struct machine *machine, const struct command *command);
enum refusal shard_apply_prepare(struct machine *machine, const struct command *command);
enum refusal shard_apply_freeze(struct machine *machine, const struct command *command);
enum refusal shard_apply_thaw(struct machine *machine, const struct command *command);
enum refusal shard_apply_commit(struct machine *machine, const struct command *command);
enum refusal shard_apply_redirect(struct machine *machine, const struct command *command);
enum refusal shard_apply_drop(struct machine *machine, const struct command *command);
uint64_t shard_thaw_due(const struct machine *machine);
uint32_t shard_thaw_fire(struct machine *machine);

#endif
