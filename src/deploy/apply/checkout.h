/* Decides whether this checkout may change the cluster, and adds its description to the record
 * (history.h).
 *
 * Invariant: DIR/bootstrapped names an entry only if this checkout knows every change up to it. A
 * change that the checkout neither knows nor undoes stays in the record's facts. */
#ifndef SYNOD_DEPLOY_APPLY_CHECKOUT_H
#define SYNOD_DEPLOY_APPLY_CHECKOUT_H

#include "deploy/apply/apply.h"

#define CHECKOUT_LINE "applied" /* the kind of line in DIR/bootstrapped */

#define RESTORE_INTERRUPTED                                                                        \
    "a restore was interrupted, and some hosts may still have the old data, so nothing was "       \
    "changed.\n"                                                                                   \
    "To finish it, run `synod apply DIR --ssh --restore FILE`. That discards all writes since "    \
    "the snapshot.\n"                                                                              \
    "If every host was restored, or none, update your checkout and add --overwrite instead."

/* A function that returns false has written the reason to `why`. */

/* --- checkout.c ------------------------------------------------------------------------------- */

/* Reads the files of --previous. */
bool checkout_read_previous(struct apply *apply, const char *const *paths, size_t count);
/* Needs the copies (copies.h). It may ask at a terminal. */
bool checkout_allows(struct apply *apply);
/* A round's part: reads the members' copies, decides unless that was done, and with `records`
 * records. `changes`: the round has planned some. */
enum round checkout_round(struct apply *apply, bool changes, bool records);

/* --- entries.c -------------------------------------------------------------------------------- */

/* Adds an entry, unless the newest is this description. Call it before every change. */
bool checkout_record(struct apply *apply);
/* The value of a CHECKOUT_LINE. */
const char *checkout_entry_name(struct apply *apply, const struct history_entry *entry);
/* Does the record have a restore that has not reached all hosts? */
bool checkout_sees_restore(const struct apply *apply);
/* Has a restore left this listed host out, and has it not joined since? */
bool checkout_is_gone(const struct apply *apply, size_t index);
/* Is there a quorum, and not one of hosts that are gone? */
bool checkout_trusts_quorum(const struct apply *apply);

#endif
