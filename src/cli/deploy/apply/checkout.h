/* Compares this checkout with the record (history.h), and adds its description to the record.
 *
 * Invariant: DIR/bootstrapped names an entry only if this checkout knows every change up to it. A
 * change that the checkout neither knows nor undoes stays in the record's facts. */
#ifndef SYNOD_CLI_DEPLOY_APPLY_CHECKOUT_H
#define SYNOD_CLI_DEPLOY_APPLY_CHECKOUT_H

#include "cli/deploy/apply/apply.h"

/* Does this description use the record? The Helm chart's do not, because a rollback repeats one. */
bool checkout_is_guarded(const struct apply *apply);
/* Reads the file of --previous. False: `why` has the reason. */
bool checkout_read_previous(struct apply *apply, const char *path);

/* These two need the copies (copies.h). False: `why` has the reason. */
/* May this checkout change the cluster? It may ask at a terminal. */
bool checkout_allows(struct apply *apply);
/* Adds an entry, unless the newest is this description. Call it before every change. */
bool checkout_record(struct apply *apply);

/* A round's part in all this. `changes`: it has planned some. */
enum round checkout_round(struct apply *apply, bool changes, bool records);

/* Has a restore left this listed host out, and has it not joined since? */
bool checkout_is_gone(const struct apply *apply, size_t index);
/* Is there a quorum, and not one of hosts that are gone? */
bool checkout_trusts_quorum(const struct apply *apply);

#endif
