/* Authorize: the one place that decides who may do what. Every front and every protocol asks here,
 * about requests as they will be carried out: ranges as the store reads them, with all that hangs
 * on a request (nested transactions, previous pairs, keys of leases).
 *
 * Writes are judged when they are applied, on the state of that moment, by every member alike;
 * reads by whoever answers them, on the state that is read. While users are not enabled, everybody
 * may do everything. */
#ifndef SYNOD_MACHINE_AUTH_AUTHORIZE_H
#define SYNOD_MACHINE_AUTH_AUTHORIZE_H

#include "machine/auth/users.h"
#include "machine/command.h"

/* Who was found last to be allowed to write all keys of a lease, when the auth revision was this.
 * It holds until somebody else hangs a key there: so who hangs up thousands is not asked about all
 * of them each time. */
struct lease_writer {
    int64_t lease; /* 0: nobody knows */
    uint64_t revision;
    const struct user *user;
};

#define LEASE_WRITERS 64u

/* What is decided on. */
struct authority {
    const struct users *users;
    const struct store *store;
    struct arena *arena;          /* for as long as the question takes */
    struct lease_writer *writers; /* LEASE_WRITERS, by lease, of whoever applies; NULL: none */
    struct map *judged; /* the leases of the transaction so far; NULL but for authorize.c itself */
};

/* Any user. */
enum refusal authorize_user(const struct authority *authority, const struct principal *who);
/* Somebody with the role root. */
enum refusal authorize_root(const struct authority *authority, const struct principal *who);
/* READ, WRITE or BOTH for every key that may be in the range. */
enum refusal authorize_range(const struct authority *authority, const struct principal *who,
                             const struct key_range *range, enum permission_kind kind);
/* The same for every key of a lease. */
enum refusal authorize_lease(const struct authority *authority, const struct principal *who,
                             int64_t id, enum permission_kind kind);
/* For the table of services, while users are enabled: an operation on keys; and what root does, or
 * a member by itself. */
enum refusal authorize_operation(const struct authority *authority, const struct command *command);
enum refusal authorize_administration(const struct authority *authority,
                                      const struct command *command);
/* All that the command does and lets its sender see. What members do by themselves (who keeps the
 * leases, who belongs to the cluster, alarms, compaction by age) has no sender. So a front names
 * one for all that a client asks for: where nobody has said who he is, one of revision 0. */
enum refusal authorize_command(const struct authority *authority, const struct command *command);

#endif
