/* What this checkout would undo. A fact of the record conflicts with it if the fact began or ended
 * after the entry `checkout.known`, and the checkout says otherwise. */
#ifndef SYNOD_DEPLOY_APPLY_CONFLICTS_H
#define SYNOD_DEPLOY_APPLY_CONFLICTS_H

#include "deploy/apply/apply.h"

enum conflict {
    CONFLICT_NONE,
    CONFLICT_LEFT,   /* the checkout does not know the change, and this run leaves it alone */
    CONFLICT_UNDONE, /* this run undoes it */
};

struct findings {
    struct lines lines; /* each completes "this run would" */
    bool serious;       /* only a person may accept them */
    bool settings;      /* one is about a setting */
    bool left;          /* CONFLICT_LEFT */
    bool unpruned;      /* the description lacks a member or a permission that stays */
};

/* This checkout's sorted facts. Git does not carry the secrets, so one that is missing is taken
 * from the record. With `in_effect`, so is one that stays unused. */
struct facts completed_facts(struct apply *apply, bool in_effect);
/* `fact` is the record's. */
enum conflict conflict_of(struct apply *apply, const struct facts *own, const struct fact *fact);
struct findings find_conflicts(struct apply *apply);

#endif
