/* Adds this run's description to the record (checkout.h). */
#include "deploy/apply/checkout.h"
#include "deploy/apply/copies.h"
#include "deploy/apply/former.h"
#include "deploy/init.h"

#include <ctype.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define NAMED_MAX UINT64_C(1000000000000)
static constexpr size_t ROOT_INDEX = 2; /* in secret_files */

const char *checkout_entry_name(struct apply *apply, const struct history_entry *entry)
{
    return arena_print(&apply->round, "%" PRIu64 " %s", entry->number, entry->text_hash);
}

uint64_t checkout_highest_named(struct apply *apply)
{
    const struct lines named = record_lines(apply, APPLIED_LINE);
    uint64_t highest = 0;
    for (size_t i = 0; i < named.count; i++) {
        struct reader digits = reader_of(bytes_text(named.of[i]));
        uint64_t number = read_digits(&digits, 10, NAMED_MAX);
        highest = digits.failed ? highest : max_u64(highest, number);
    }
    return highest;
}

/* --- The description and its secrets ---------------------------------------------------------- */

static void add_password(struct apply *apply, struct facts *facts, const char *user)
{
    char password[PASSWORD_MAX];
    size_t before = apply->why.size;
    bool exists = secret_read(apply, user, password);
    facts_add_password(facts, &apply->description, user, exists ? password : NULL, &apply->arena);
    facts->of[facts->count - 1].is_doubtful =
        exists && access(arena_print(&apply->round, "%s/%s", apply->directory,
                                     secrets_guess_mark(&apply->round, password)),
                         F_OK) == 0;
    text_cut(&apply->why, before);
}

/* The two CA files, root's password, and then the others by passwords_user's index. Without a token
 * there is no salt, and so no fingerprint. */
static const struct facts *secret_files(struct apply *apply)
{
    struct facts *facts = &apply->checkout.secrets;
    if (facts->count > 0 || apply->description.recorded[RECORDED_TOKEN].text == NULL)
        return facts;
    facts_add_cas(facts, apply->directory, &apply->arena);
    add_password(apply, facts, "root");
    for (size_t i = 0; passwords_user(apply, i) != NULL; i++)
        add_password(apply, facts, passwords_user(apply, i));
    return facts;
}

/* Does the cluster have this one of secret_files, or get it in this run? */
static bool is_in_effect(const struct apply *apply, size_t index)
{
    if (index < ROOT_INDEX)
        return apply->ssh || apply->overwrite;
    if (index == ROOT_INDEX)
        return apply->has_quorum || apply->restores;
    return apply->set_passwords || apply->passwords[index - ROOT_INDEX - 1] == PASSWORD_WORKS;
}

static bool is_missing(const struct fact *secret)
{
    return strcmp(secret->text + fact_subject_size(secret), " ()") == 0;
}

enum password_age checkout_password(struct apply *apply, size_t index)
{
    const struct facts *secrets = secret_files(apply);
    const struct facts *recorded = &apply->copies.history.facts;
    if (secrets->count == 0)
        return PASSWORD_UNKNOWN;
    const struct fact *fact = &secrets->of[ROOT_INDEX + 1 + index];
    const struct fact *same = facts_find(recorded, FACT_PASSWORD, fact->text);
    if (is_missing(fact) || facts_holding_like(recorded, fact) == nullptr)
        return PASSWORD_UNKNOWN;
    if (same != nullptr)
        return same->until == 0 ? PASSWORD_RECORDED : PASSWORD_OUTDATED;
    return fact->is_doubtful ? PASSWORD_OUTDATED : PASSWORD_CHANGED;
}

struct facts checkout_facts(struct apply *apply)
{
    const struct facts *secrets = secret_files(apply);
    struct facts facts = facts_of_text(&apply->description, &apply->round);
    facts_add_recorded(&facts, &apply->description, &apply->round);
    for (size_t i = 0; i < secrets->count; i++) {
        const struct fact *fact = &secrets->of[i];
        const struct fact *holding = facts_holding_like(&apply->copies.history.facts, fact);
        if (is_missing(fact) || (holding != NULL && !is_in_effect(apply, i)))
            fact = holding;
        if (fact != NULL)
            facts_add(&facts, &apply->round, (struct fact){fact->kind, .text = fact->text});
    }
    facts_sort(&facts);
    return facts;
}

/* --- Restores --------------------------------------------------------------------------------- */

static bool is_recorded_gone(const struct apply *apply, size_t index)
{
    return history_holds(&apply->copies.history, FACT_GONE,
                         apply->description.members[index].peer_url);
}

bool checkout_trusts_quorum(const struct apply *apply)
{
    bool any_restored = false;
    for (size_t i = 0; apply->has_quorum && i < apply->view.hosts_count; i++) {
        if (!is_recorded_gone(apply, i) && apply->usable[i])
            return true;
        any_restored |= !is_recorded_gone(apply, i);
    }
    return apply->has_quorum && !any_restored;
}

bool checkout_is_gone(const struct apply *apply, size_t index)
{
    if (apply->checkout.is_restored)
        return (apply->gone >> index & 1) != 0;
    const struct plan_member *member = plan_member_of(&apply->view, &apply->view.hosts[index]);
    return is_recorded_gone(apply, index) &&
           !(checkout_trusts_quorum(apply) && member != NULL && member->started);
}

/* --- Recording -------------------------------------------------------------------------------- */

static bool lists_host(const struct apply *apply, const char *peer_url)
{
    for (size_t i = 0; i < apply->description.members_count; i++) {
        if (strcmp(apply->description.members[i].peer_url, peer_url) == 0)
            return true;
    }
    return false;
}

/* The recorded facts that this run cannot judge, and its own. A restore removes what apply has
 * taken away (restored_users.h), but a snapshot can bring back a user or grant of unknown origin.
 */
static struct facts holding_facts(struct apply *apply, const struct facts *own)
{
    struct arena *arena = &apply->round;
    const struct facts *recorded = &apply->copies.history.facts;
    const struct checkout *checkout = &apply->checkout;
    bool replaces_users = checkout->is_restoring && checkout->is_restored && !checkout->keeps_users;
    struct facts facts = {0};
    for (size_t i = 0; i < apply->granted.count; i++)
        facts_add(&facts, arena, apply->granted.of[i]);
    for (const struct fact *fact = recorded->of; fact != recorded->of + recorded->count; fact++) {
        bool unjudged = (fact->kind == FACT_GONE && !lists_host(apply, fact->text)) ||
                        (fact->kind == FACT_MEMBER && !apply->has_quorum) ||
                        (fact->kind == FACT_USER && !apply->knows_granted);
        bool may_return = fact->kind == FACT_USER && replaces_users && fact->is_doubtful;
        if ((unjudged && fact->until == 0) || may_return)
            facts_add(&facts, arena,
                      (struct fact){fact->kind, fact->text, .is_doubtful = fact->is_doubtful});
    }
    former_add_facts(apply, &facts);
    for (size_t i = 0; i < own->count && own->of[i].kind < FACT_MEMBER; i++)
        facts_add(&facts, arena, own->of[i]);
    for (size_t i = 0; i < apply->description.members_count; i++) {
        const struct described_member *member = &apply->description.members[i];
        if (checkout_is_gone(apply, i))
            facts_add(&facts, arena, (struct fact){FACT_GONE, .text = member->peer_url});
        if (apply->has_quorum && plan_member_of(&apply->view, &apply->view.hosts[i]) != NULL)
            facts_add(&facts, arena,
                      (struct fact){FACT_MEMBER, .text = fact_of_member(member, arena)});
    }
    if (apply->checkout.is_restoring)
        facts_add(&facts, arena, (struct fact){FACT_RESTORE, .text = RESTORE_FACT});
    facts_sort(&facts);
    return facts;
}

/* USER@HOST, as one printable word. */
static const char *author(struct arena *arena)
{
    char host[HOST_NAME_MAX + 1] = "";
    char word[160];
    const char *user = getenv("LOGNAME") != NULL ? getenv("LOGNAME") : getenv("USER");
    (void)gethostname(host, sizeof host - 1);
    snprintf(word, sizeof word, "%.64s@%s",
             user != NULL ? user : arena_print(arena, "uid-%u", (unsigned)getuid()), host);
    for (char *at = word; *at != '\0'; at++)
        *at = isgraph((unsigned char)*at) ? *at : '?';
    return arena_print(arena, "%s", word);
}

/* The numbers go on even if all copies are lost. */
static void advance(struct apply *apply)
{
    struct arena *arena = &apply->round;
    const struct history *history = &apply->copies.history;
    const struct history_entry *newest = history_newest(history);
    const struct facts own = checkout_facts(apply);
    const struct facts holding = holding_facts(apply, &own);
    const char *stamp = description_stamp(&apply->description, arena);
    uint64_t highest =
        max_u64(max_u64(newest->number, apply->copies.taken), checkout_highest_named(apply));
    const struct history_entry entry = {min_u64(highest + 1, HISTORY_NUMBER_MAX),
                                        (uint64_t)time(NULL), facts_hash(&own, FACT_CAS, arena),
                                        facts_hash(&own, FACT_MEMBER, arena),
                                        stamp[0] != '\0' ? stamp : "0"};
    struct history next = {.author = author(arena)};
    bool changed = history_extend(history, &entry, &holding, arena, &next);
    if (entry.number > newest->number && (changed || apply->copies.taken >= newest->number))
        copies_adopt(apply, &next);
}

bool checkout_record(struct apply *apply)
{
    size_t before = apply->why.size;
    if (apply->dry_run || link_is_refused(apply))
        return true;
    advance(apply);
    if (apply->has_quorum && !copies_share(apply))
        return false;
    const struct lines named = record_lines(apply, APPLIED_LINE);
    const char *name = checkout_entry_name(apply, history_newest(&apply->copies.history));
    if (!lines_have(&named, name)) /* a round warns if the file is read-only */
        (void)record_append(apply, APPLIED_LINE, name);
    text_cut(&apply->why, before);
    return true;
}
