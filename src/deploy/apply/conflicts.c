/* Compares this checkout's facts with the record's (conflicts.h). */
#include "deploy/apply/conflicts.h"

/* --- This checkout's facts -------------------------------------------------------------------- */

static void add_password(struct apply *apply, struct facts *facts, const char *user)
{
    char password[PASSWORD_MAX];
    size_t before = apply->why.size;
    facts_add_password(facts, &apply->description, user,
                       secret_read(apply, user, password) ? password : NULL, &apply->arena);
    text_cut(&apply->why, before);
}

static const struct facts *own_facts(struct apply *apply)
{
    struct facts *facts = &apply->checkout.facts;
    if (facts->count > 0)
        return facts;
    *facts = facts_of_text(&apply->description, &apply->arena);
    facts_add_recorded(facts, &apply->description, &apply->arena);
    facts_add_cas(facts, apply->directory, &apply->arena);
    add_password(apply, facts, "root");
    for (size_t i = 0; passwords_user(apply, i) != NULL; i++)
        add_password(apply, facts, passwords_user(apply, i));
    facts_sort(facts);
    return facts;
}

/* The same secret, with any fingerprint, as it holds now. */
static const struct fact *holding_like(const struct facts *facts, const struct fact *secret)
{
    size_t size = fact_subject_size(secret) + strlen(" (");
    for (size_t i = 0; i < facts->count && facts->of[i].kind <= secret->kind; i++) {
        if (facts->of[i].until == 0 && strncmp(facts->of[i].text, secret->text, size) == 0)
            return &facts->of[i];
    }
    return NULL;
}

static bool is_password_of(const struct fact *fact, const char *user)
{
    struct reader text = reader_of(bytes_text(fact->text));
    return read_if(&text, PASSWORD_FACT) && read_if(&text, user) && read_if(&text, " (");
}

/* Does the cluster have this secret, or get it in this run? */
static bool is_in_effect(const struct apply *apply, const struct fact *secret)
{
    if (secret->kind != FACT_PASSWORD)
        return apply->ssh || apply->overwrite;
    for (size_t i = 0; passwords_user(apply, i) != NULL; i++) {
        if (is_password_of(secret, passwords_user(apply, i)))
            return apply->set_passwords || apply->passwords[i] == PASSWORD_WORKS;
    }
    return apply->has_quorum; /* root has logged in */
}

struct facts completed_facts(struct apply *apply, bool in_effect)
{
    const struct facts *own = own_facts(apply);
    struct facts facts = {0};
    for (size_t i = 0; i < own->count; i++) {
        const struct fact *fact = &own->of[i];
        const struct fact *holding =
            fact->kind < FACT_MEMBER ? holding_like(&apply->copies.history.facts, fact) : NULL;
        if (strcmp(fact->text + fact_subject_size(fact), " ()") == 0 ||
            (holding != NULL && in_effect && !is_in_effect(apply, fact)))
            fact = holding;
        if (fact != NULL)
            facts_add(&facts, &apply->round, (struct fact){fact->kind, .text = fact->text});
    }
    facts_sort(&facts);
    return facts;
}

/* --- What it would undo ----------------------------------------------------------------------- */

static enum conflict undone_if(bool undoes)
{
    return undoes ? CONFLICT_UNDONE : CONFLICT_LEFT;
}

/* apply changes nothing of a user that is not listed. */
static bool lists_owner(struct apply *apply, const struct facts *own, const struct fact *fact)
{
    const char *user =
        arena_print(&apply->round, "%.*s", (int)strcspn(fact->text, ":"), fact->text);
    return fact->kind == FACT_PASSWORD ? holding_like(own, fact) != NULL
                                       : facts_find(own, FACT_USER, user) != NULL;
}

/* A secret that returns is suspect even in a current checkout. */
enum conflict conflict_of(struct apply *apply, const struct facts *own, const struct fact *fact)
{
    bool has = facts_find(own, fact->kind, fact->text) != NULL;
    bool untracked = fact->kind == FACT_CAS || fact->kind == FACT_PASSWORD;
    uint64_t known = apply->checkout.known;
    bool returns = has && fact->until > (untracked ? 0 : known);
    if (!returns && (has || fact->until != 0 || fact->from <= known))
        return CONFLICT_NONE;
    switch (fact->kind) {
    case FACT_RESTORE:
    case FACT_GONE:
        return CONFLICT_NONE;
    case FACT_USER:
        return undone_if(returns);
    case FACT_PASSWORD:
        if (!lists_owner(apply, own, fact))
            return CONFLICT_LEFT;
        return apply->set_passwords && !is_password_of(fact, "root") ? CONFLICT_UNDONE
                                                                     : CONFLICT_NONE;
    case FACT_PERMISSION:
        return undone_if(returns || (apply->prune && lists_owner(apply, own, fact)));
    case FACT_MEMBER:
        return undone_if(returns || apply->prune);
    default:
        return undone_if(apply->ssh);
    }
}

struct findings find_conflicts(struct apply *apply)
{
    const struct facts *recorded = &apply->copies.history.facts;
    struct facts own = completed_facts(apply, true);
    struct findings found = {0};
    for (const struct fact *fact = recorded->of; fact != recorded->of + recorded->count; fact++) {
        enum conflict conflict = conflict_of(apply, &own, fact);
        bool returns = fact->until != 0;
        found.left |= conflict == CONFLICT_LEFT;
        found.unpruned |= !apply->prune && !returns &&
                          facts_find(&own, fact->kind, fact->text) == NULL &&
                          (fact->kind == FACT_MEMBER || fact->kind == FACT_PERMISSION);
        if (conflict != CONFLICT_UNDONE)
            continue;
        const char *verb = fact->kind < FACT_MEMBER
                               ? returns ? "go back to an earlier version of" : "replace"
                           : returns ? "bring back"
                                     : "take away";
        lines_add(
            &apply->round, &found.lines,
            arena_print(&apply->round, "%s %.*s", verb, (int)fact_subject_size(fact), fact->text));
        found.settings |= fact->kind == FACT_SETTING;
        found.serious |= returns ? fact->kind == FACT_CAS || fact->kind == FACT_ARCHIVE_KEY
                                 : fact->kind == FACT_BALANCER;
    }
    return found;
}
