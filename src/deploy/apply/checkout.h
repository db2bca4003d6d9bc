/* The rule for outdated checkouts: a run that changes anything must start from the newest applied
 * description. The record (history.h) says which that is.
 *
 * Invariant: a run is recorded before its first change. */
#ifndef SYNOD_DEPLOY_APPLY_CHECKOUT_H
#define SYNOD_DEPLOY_APPLY_CHECKOUT_H

#include "deploy/apply/apply.h"

/* A function that returns false has written the reason to `why`. */

/* --- checkout.c ------------------------------------------------------------------------------- */

/* Reads the files of --previous. */
bool checkout_read_previous(struct apply *apply, const char *const *paths, size_t count);
/* Needs the copies (copies.h). */
bool checkout_allows(struct apply *apply);
/* Reads the members' copies, before a round plans its changes. */
enum round checkout_read(struct apply *apply);
/* Applies the rule to a round's plan, and records the run. `changes`: the plan has some. */
enum round checkout_round(struct apply *apply, bool changes);

/* --- entries.c -------------------------------------------------------------------------------- */

/* The sorted facts of this run's description. A secret that the checkout lacks, or that the run
 * does not put into effect, counts as unchanged. */
struct facts checkout_facts(struct apply *apply);
/* What the record knows of a password in DIR/secrets. */
enum password_age {
    PASSWORD_UNKNOWN,  /* it has no password of that user, or the file cannot be read */
    PASSWORD_RECORDED, /* it has this one as the newest */
    PASSWORD_OUTDATED, /* another checkout has replaced this one, or init has made it up */
    PASSWORD_CHANGED,  /* the operator has written a new one */
};
/* `index` is that of passwords_user. */
enum password_age checkout_password(struct apply *apply, size_t index);
/* Adds an entry, unless the record would stay the same. */
bool checkout_record(struct apply *apply);
/* The value of an APPLIED_LINE. */
const char *checkout_entry_name(struct apply *apply, const struct history_entry *entry);
/* The highest entry that DIR/bootstrapped names; 0: none. */
uint64_t checkout_highest_named(struct apply *apply);
/* Has a restore left this listed host out, and has it not joined since? */
bool checkout_is_gone(const struct apply *apply, size_t index);
/* Is there a quorum, and not one of hosts that are gone? */
bool checkout_trusts_quorum(const struct apply *apply);

#endif
