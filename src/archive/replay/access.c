/* Only a replay shows which changes of users the cluster has accepted. So each history is replayed
 * from its newest readable base to its end. */
#include "archive/replay/access.h"

#include "archive/replay/walk.h"
#include "machine/auth/replace.h"
#include "service/consul/tokens.h"
#include "world/real.h"

void access_replace(struct machine *machine, const struct machine *other)
{
    machine_replace_users(machine, machine_stored_users(other));
    consul_replace_tokens(machine, other);
}

bool last_access_is_later(const struct last_access *last, const struct replayed *replayed)
{
    if (last->machine == NULL || last->from_history != replayed->history)
        return false;
    return last->history > replayed->history || last->slot > replayed->slot;
}

/* --- Which histories count -------------------------------------------------------------------- */

struct search {
    struct replay_source source;
    struct last_access *last;
    const struct archive_history *own;
    const struct archive_history *original; /* the last accepted one without a generation */
    uint64_t cluster;                       /* of the last accepted one */
};

/* Hashes are salted, so only a copy of the data or of the settings has an equal one. */
static bool shares_password(const struct users *a, const struct users *b)
{
    for (uint32_t i = 0; i < a->users_count; i++) {
        const struct user *other = users_find(b, a->users[i].name);
        if (other != NULL && other->password.size > 0 &&
            bytes_equal(other->password, a->users[i].password))
            return true;
    }
    return false;
}

/* A cluster that began empty has no generation, and may have the ID and root's hash of the one that
 * it replaces. Its log begins again, and it signs login tokens with another secret. */
static bool continues_original(const struct search *search, const struct archive_history *history,
                               const struct users *known, const struct users *later)
{
    const struct archive_history *original = search->original;
    if (known->secret.size > 0 && bytes_equal(known->secret, later->secret))
        return true;
    return original != NULL && original->cluster == history->cluster &&
           history->catalog.bases[0].slot + 1 >= original->end.next_slot &&
           history->end.revision >= original->end.revision && later->revision >= known->revision;
}

/* An archive does not record what a cluster was restored from. A restore on other hosts has another
 * cluster ID, but so has a second cluster that shares the archive by mistake. */
static bool is_successor(const struct search *search, const struct archive_history *history,
                         const struct users *later)
{
    static const struct users unknown = {0};
    const struct machine *machine = search->last->machine;
    const struct users *known = machine != NULL ? machine_stored_users(machine) : &unknown;
    if (history->generation == 0)
        return continues_original(search, history, known, later);
    if (history->cluster == search->cluster || history->cluster == search->own->cluster)
        return true;
    return (machine != NULL && known->users_count == 0) || shares_password(known, later);
}

/* --- Reading ---------------------------------------------------------------------------------- */

static void note_unreadable(struct search *search, const struct archive_history *history,
                            const char *cause)
{
    search->last->incomplete = true;
    replay_warn(search->source.observer,
                "the end of history %" PRIu64 " cannot be read, so the export may lack changes of "
                "users, roles and tokens; check them after the restore (%s)",
                history->number, cause);
}

/* Replays as far as it can. False: no base is readable. */
static bool replay_to_end(struct replay_source source, struct walk *walk)
{
    const struct archive_history *history = walk->history;
    for (uint32_t i = history->catalog.bases_count; i-- > 0;) {
        text_cut(source.error, 0);
        walk_end(walk);
        *walk = walk_of(source, history);
        walk->checks_values = true; /* otherwise a damaged value would end the program */
        if (walk_load(walk, &history->catalog.bases[i])) {
            (void)walk_to(walk, history->end.next_slot - 1);
            return true;
        }
        if (archive_is_down(source.archive))
            break;
    }
    return false;
}

static void take(struct search *search, const struct archive_history *history,
                 const struct machine *machine)
{
    static const struct era any = {.number = 1, .cluster_version = 1};
    struct last_access *last = search->last;
    if (last->machine == NULL)
        last->machine = machine_new(mem_system(), &any);
    access_replace(last->machine, machine);
    last->history = history->number;
    last->slot = machine_slot(machine);
    last->incomplete = false;
    search->cluster = history->cluster;
    if (history->generation == 0)
        search->original = history;
}

static void skip(struct search *search, const struct archive_history *history)
{
    replay_warn(search->source.observer,
                "history %" PRIu64 " is of another cluster, or of one that began empty, so the "
                "export does not take its users",
                history->number);
    if (history->generation == 0)
        search->original = NULL; /* that cluster's log may outgrow the original's */
}

/* False: the bucket is down. */
static bool read_history(struct search *search, const struct archive_history *history)
{
    struct text *error = search->source.error;
    struct walk walk = walk_of(search->source, history);
    bool loaded = replay_to_end(search->source, &walk);
    if (walk.failed && archive_is_down(search->source.archive)) {
        walk_end(&walk);
        return false;
    }
    bool foreign = loaded && history != search->own &&
                   !is_successor(search, history, machine_stored_users(walk.replay.machine));
    if (foreign) {
        skip(search, history);
    } else {
        if (loaded)
            take(search, history, walk.replay.machine);
        if (walk.failed)
            note_unreadable(search, history, error->data);
        else if (history->damage[0] != '\0')
            note_unreadable(search, history, history->damage);
        else if (!loaded)
            note_unreadable(search, history, "it has no base");
    }
    walk_end(&walk);
    text_cut(error, 0);
    return true;
}

static void ignore_warning(const char *text)
{
    (void)text;
}

/* archive_replay chooses again, and reports the warnings and errors. */
static const struct archive_history *choose_quietly(struct replay_source source,
                                                    struct replay_target target)
{
    struct replay_observer quiet = *source.observer;
    quiet.warn = ignore_warning;
    source.observer = &quiet;
    const struct archive_history *history = choose_history(source, &target);
    text_cut(source.error, 0);
    return history;
}

bool archive_last_access(struct replay_source source, struct replay_target target,
                         struct last_access *ret_last)
{
    const struct archive_history *own = choose_quietly(source, target);
    uint32_t count = archive_histories_count(source.archive);
    *ret_last = (struct last_access){0};
    if (own == NULL ||
        (target.kind == TARGET_LATEST && own == archive_history(source.archive, count - 1)))
        return true;
    struct search search = {source, ret_last, own, .cluster = own->cluster};
    ret_last->from_history = own->number;
    for (uint32_t i = 0; i < count; i++) {
        const struct archive_history *history = archive_history(source.archive, i);
        if (history->number >= own->number && !read_history(&search, history))
            return false;
    }
    return true;
}
