/* The machine: the replicated state machine, one deterministic object. It takes the entries of the
 * log in slot order and carries out their commands over the store; it also keeps what makes that
 * exactly-once and attributable: the sessions of the members that proposed them, the lessor of
 * leases, alarms, members, and everybody's digest.
 *
 * An entry is a batch: a header {origin, incarnation, sequence, wall clock} and commands. The one
 * invariant: of the batches of one (origin, incarnation), exactly those with sequence 1, 2, 3, ...
 * take effect, in that order and once each, wherever and however often they stand in the log. */
#ifndef SYNOD_MACHINE_MACHINE_H
#define SYNOD_MACHINE_MACHINE_H

#include "machine/command.h"
#include "store/store.h"

struct machine;

struct batch_header {
    uint16_t origin;         /* node number of the member that took the requests */
    uint64_t incarnation;    /* grows with each start of that member */
    uint64_t sequence;       /* from 1 in each incarnation */
    uint64_t wall_ms;        /* its clock when it made the batch; WALL_BITS of it */
    uint16_t uncertainty_ms; /* of that clock; 0: it did not say */
    uint32_t count;          /* commands */
};

#define BATCH_HEADER_SIZE 34
#define WALL_BITS 48

/* Keyspaces hold rows without history, which etcd's clients never see. Snapshots contain their
 * numbers. The first is the machine's own. The others belong to services (struct service), and are
 * part of the digest and of backups. */
#define KEYSPACE_MOMENTS 0u
#define KEYSPACE_FIRST_SERVICE 1u
#define KEYSPACES_MAX 16u

/* Writes the header; the encoded commands (command_encode) follow it. */
void batch_header_store(uint8_t at[BATCH_HEADER_SIZE], const struct batch_header *header);
enum status batch_header_load(struct bytes entry, struct batch_header *ret_header) MUST_CHECK;

/* The result of one command. Pointers live in the machine's scratch arena or borrow from the store:
 * valid only during the call that hands the result over. */
struct result {
    enum command_kind kind; /* of the command that it answers */
    enum refusal refusal;
    int64_t revision; /* for the header; of an operation in a transaction: what it saw */
    union {
        struct {
            bool has_previous;
            struct kv previous;
        } put;
        struct {
            int64_t deleted;
            struct kv *previous; /* NULL unless asked for */
            uint32_t previous_count;
        } delete;
        struct range_result range;
        struct {
            bool succeeded;
            const struct result *operations;
            uint32_t count;
        } txn;
        struct {
            uint64_t id;
        } member;
        struct result_payload payload;
    };
};

enum batch_outcome {
    BATCH_APPLIED,
    BATCH_DUPLICATE, /* its effects are already there, from another slot */
    BATCH_GAP,       /* an earlier one of its session is missing: the origin must send both again */
    BATCH_INVALID,   /* bytes that no member writes: skipped by every member alike, and counted */
};

/* What the host wants to know of applying. */
struct machine_events {
    void *owner;
    /* Results are only made for batches of this origin and incarnation. */
    uint16_t node;
    uint64_t incarnation;
    void (*on_result)(void *owner, uint64_t sequence, uint32_t index, const struct result *result);
    /* After the results of an own batch, or instead of them. */
    void (*on_batch)(void *owner, uint64_t sequence, enum batch_outcome outcome);
    /* This member's digest at a slot differs from what a majority has: stop serving. */
    void (*on_divergence)(void *owner, uint64_t slot, uint64_t own, uint64_t others);
    void (*on_lessor)(void *owner, uint16_t node, uint64_t round);
    /* An event for the local part of a service (machine_emit), in the middle of a command. */
    void (*on_service)(void *owner, unsigned service, void *event);
};

/* `era` is the first, with which the cluster began; it is copied. */
struct machine *machine_new(struct mem *mem, const struct era *era);
void machine_free(struct machine *machine);
/* May be called again, to change incarnation after boot. Until the first call nothing is reported.
 */
void machine_listen(struct machine *machine, const struct machine_events *events);

/* Applies the entry of a slot (slots come without gaps; an empty entry is a no-op). */
void machine_apply(struct machine *machine, uint64_t slot, struct bytes entry);
/* The slot applied last. */
uint64_t machine_slot(const struct machine *machine);
struct store *machine_store(struct machine *machine);
struct keyspace *machine_keyspace(const struct machine *machine, unsigned id);
/* Bytes of memory that they all take: the quota counts them with the store's. */
uint64_t machine_keyspaces_size(const struct machine *machine);
/* Does any service keep something there? Else nothing can depend on how much time passes. */
bool machine_needs_time(const struct machine *machine);
/* The sequence of the last batch applied of that origin and incarnation; 0: none. */
uint64_t machine_session(const struct machine *machine, uint16_t origin, uint64_t incarnation);
/* The latest start of that member of which a batch was applied; 0: none. */
uint64_t machine_incarnation(const struct machine *machine, uint16_t origin);
/* Reads what a transaction reads on the current state, and leaves out what it writes; the result
 * lives in the arena. READS_TOO_MUCH if that takes more than `budget` (store_range_within). */
void machine_txn_read(struct machine *machine, const struct txn *txn, struct arena *arena,
                      uint64_t budget, struct result *ret_result);

/* The running digest: over entries, outcomes, the store's changes, the keyspaces and the clock. */
uint64_t machine_digest(const struct machine *machine);
/* Every how many slots a digest is remembered for comparison. */
#define MACHINE_DIGEST_INTERVAL 256
/* The newest remembered slot and its digest; slot 0: none yet. The host proposes it
 * (COMMAND_DIGEST). */
void machine_digest_point(const struct machine *machine, uint64_t *ret_slot, uint64_t *ret_digest);

/* What members compare outside the log. Neither digest is ever 0. */
struct slot_digests {
    uint32_t history; /* machine_digest_short of machine_digest */
    uint32_t state;   /* also covers store_content_digest */
};
/* The machine keeps the digests of this many recent slots, and of as many checkpoints (multiples of
 * MACHINE_DIGEST_INTERVAL): at most 1 MiB. */
#define MACHINE_DIGESTS_KEPT 65536u
/* Bits 16 to 47 of a digest, which every version's report includes. */
uint32_t machine_digest_short(uint64_t digest);
/* The digests after that slot was applied. False if it is not applied yet, or no longer kept. */
bool machine_digests_at(const struct machine *machine, uint64_t slot,
                        struct slot_digests *ret_digests);
/* The slot of the snapshot that the machine was loaded from; 0 if there was none. */
uint64_t machine_base_slot(const struct machine *machine);

struct alarm {
    uint64_t member;
    enum alarm_kind kind;
};
/* Active alarms, ordered; borrowed until the next apply. */
const struct alarm *machine_alarms(const struct machine *machine, uint32_t *ret_count);
/* Is that alarm raised for the member with this id; 0: for any? */
bool machine_alarmed(const struct machine *machine, enum alarm_kind kind, uint64_t member);
/* Published members, ordered by id; borrowed until the next apply. */
const struct command_member *machine_members(const struct machine *machine, uint32_t *ret_count);
/* The one that the log is in behind the last slot applied. */
const struct era *machine_era(const struct machine *machine);
/* Who may do what; borrowed until the next apply. */
const struct users *machine_users(const struct machine *machine);
/* Copies the users of a backup into a machine that has applied nothing yet. They are made by
 * users_apply, and may then be given their revision. The cluster has their level from then on.
 * TOO_LARGE; INVALID: no changes make them. */
enum status machine_take_users(struct machine *machine, const struct users *users) MUST_CHECK;
/* When a cluster is forced to go on without a quorum, acknowledged writes may be lost. This calls
 * `propose` with each command that a service needs to have applied in that case. */
void machine_force_recovery(const struct machine *machine,
                            void (*propose)(void *owner, const struct command *command),
                            void *owner);
/* Changes whenever somebody joins, leaves, or publishes other addresses. */
uint64_t machine_members_changes(const struct machine *machine);
/* The highest round of a ballot that the log names: clients see it as the term. It never falls, and
 * grows with each leader and each era. */
uint64_t machine_term(const struct machine *machine);
/* Who times the leases, and since which round; 0: nobody yet. */
uint16_t machine_lessor(const struct machine *machine, uint64_t *ret_round);
uint64_t machine_invalid_batches(const struct machine *machine);

/* Snapshots: as for the store, which is part of it. The saver is taken at the current slot. */
struct machine_saver;
struct machine_saver *machine_save(struct machine *machine);
bool machine_save_next(struct machine_saver *saver, struct buffer *slice);
void machine_save_end(struct machine_saver *saver);
/* Into a new machine, from a snapshot of a cluster that has this level (ERA_LEVEL) or a lower one:
 * else UNSUPPORTED. After the end, machine_slot is that of the snapshot. */
struct machine_loader;
struct machine_loader *machine_load(struct machine *machine, uint16_t level);
enum status machine_load_piece(struct machine_loader *loader, struct bytes piece) MUST_CHECK;
enum status machine_load_end(struct machine_loader *loader) MUST_CHECK;

/* The same for what a backup has beside etcd's own data: the clock and the keyspaces of services.
 * The saver gives exactly `*ret_size` bytes; NULL and 0 if the clock was never used. */
struct machine_saver *machine_save_extras(struct machine *machine, uint64_t *ret_size);
/* Into a machine that has applied nothing yet, whose cluster has the backup's level from then on.
 */
struct machine_loader *machine_load_extras(struct machine *machine);

#endif
