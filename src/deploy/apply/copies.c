/* Exchanges the record with members and hosts (copies.h). */
#include "deploy/apply/copies.h"

#include "deploy/apply/remote.h"
#include "deploy/init.h"

#include "synod.pb-c.h"

static const struct rpc_method rpc_applied = {"/synod.Cluster/Applied",
                                              &synod__applied_record__descriptor, NULL};

static const char *cluster_of(struct apply *apply)
{
    const char *token = apply->description.recorded[RECORDED_TOKEN].text;
    return short_hash(&apply->round, token != NULL ? token : ""); /* a dry run may have none */
}

void copies_adopt(struct apply *apply, const struct history *history)
{
    struct copies *copies = &apply->copies;
    struct history own = *history;
    own.cluster = cluster_of(apply);
    copies->text = history_format(&own, &apply->arena);
    bool parsed = history_parse(bytes_text(copies->text), &apply->arena, &copies->history);
    ensure(parsed);
    copies->lacking = ~(member_set)0;
    for (size_t i = 0; i < apply->description.members_count; i++) {
        const char *member = fact_of_member(&apply->description.members[i], &apply->round);
        apply->view.hosts[i].recorded =
            facts_find(&copies->history.facts, FACT_MEMBER, member) != NULL;
    }
}

/* Keeps the copy in `best` if its number is higher. A copy that is damaged, is another cluster's,
 * or has another entry with the same number, can only be replaced by a higher number. */
static void consider(struct apply *apply, struct bytes text, const char *keeper,
                     struct history *best)
{
    struct copies *copies = &apply->copies;
    const struct history_entry *newest = history_newest(best);
    uint64_t number = history_number(text);
    struct history found;
    bool parsed = history_parse(text, &apply->round, &found);
    bool own = parsed && strcmp(found.cluster, cluster_of(apply)) == 0;
    if (text.size > 0 && !parsed)
        print_safely(stderr, "synod apply: warning: ignoring the damaged record of %s\n", keeper);
    if (own && number > newest->number)
        *best = found;
    else if (!own || (number == newest->number && !history_has(&found, newest)))
        copies->taken = max_u64(copies->taken, number);
}

/* Only hosts get the entries of an outage, and only members those of a run without --ssh. If both
 * have entries of their own, the members' count, because users and permissions follow those. The
 * facts of a restore, and the hosts that have secrets, stay. */
static bool take_over(struct apply *apply, struct history *found)
{
    struct copies *copies = &apply->copies;
    const struct history *held = &copies->history;
    if (history_has(held, history_newest(found)))
        return false;
    bool forked = !history_has(found, history_newest(held));
    for (size_t i = 0; forked && i < held->facts.count; i++) {
        const struct fact *fact = &held->facts.of[i];
        struct fact *same = facts_find(&found->facts, fact->kind, fact->text);
        if (fact->kind > FACT_GONE || fact->until != 0)
            continue;
        if (same != NULL)
            same->until = 0;
        else
            facts_add(&found->facts, &apply->round, *fact);
        facts_sort(&found->facts);
    }
    if (forked)
        copies->taken = max_u64(
            copies->taken, max_u64(history_newest(held)->number, history_newest(found)->number));
    copies_adopt(apply, found);
    return true;
}

/* --- Members ---------------------------------------------------------------------------------- */

/* Sets *ret_kept to what the member keeps afterwards. */
static int exchange(struct apply *apply, size_t index, const char *offered, struct bytes *ret_kept)
{
    Synod__AppliedRecord request = SYNOD__APPLIED_RECORD__INIT;
    request.text = pb_bytes(bytes_text(offered));
    struct target *target = targets_call(&apply->session, &rpc_applied, &request.base,
                                         ASK_TIMEOUT_MS, &apply->endpoints[index], 1);
    const Synod__AppliedRecord *response = (const void *)target->rpc.response;
    int code = target->rpc.status.code;
    *ret_kept =
        bytes_text(response != NULL ? arena_string(&apply->round, bytes_pb(response->text)) : "");
    targets_free(&apply->session, target, 1);
    return code;
}

enum round copies_read_members(struct apply *apply)
{
    struct copies *copies = &apply->copies;
    struct history best = {0};
    struct bytes kept[MEMBERS_MAX] = {{0}};
    member_set keeps = 0;
    for (size_t i = 0; i < apply->view.hosts_count; i++) {
        int code = apply->usable[i] ? exchange(apply, i, "", &kept[i]) : GRPC_UNAVAILABLE;
        keeps |= (member_set)(code == GRPC_OK) << i;
        if (code == GRPC_OK)
            consider(apply, kept[i], apply->view.hosts[i].name, &best);
    }
    bool newer = take_over(apply, &best);
    copies->lacking = 0;
    for (size_t i = 0; copies->text != NULL && i < apply->view.hosts_count; i++)
        copies->lacking |= keeps & (member_set)!bytes_is(kept[i], copies->text) << i;
    return keeps == 0 ? ROUND_WAIT : newer ? ROUND_PROGRESS : ROUND_OK;
}

bool copies_share(struct apply *apply)
{
    struct copies *copies = &apply->copies;
    const struct history_entry *newest = history_newest(&copies->history);
    for (size_t i = 0; i < apply->view.hosts_count; i++) {
        struct bytes kept;
        struct history theirs;
        if (copies->text == NULL || !apply->usable[i] || (copies->lacking >> i & 1) == 0)
            continue;
        (void)exchange(apply, i, copies->text, &kept); /* the next round reads the result */
        if (history_parse(kept, &apply->round, &theirs) &&
            strcmp(history_newest(&theirs)->hash, newest->hash) != 0) {
            text_cut(&apply->why, 0);
            return text_fail(&apply->why,
                             "%s knows another description, which was applied at %s.\nUpdate this "
                             "checkout (git pull), and run this command again.",
                             apply->view.hosts[i].name,
                             history_time(history_newest(&theirs), &apply->round));
        }
    }
    return true;
}

/* --- Hosts ------------------------------------------------------------------------------------ */

/* All runs lock the hosts in the same order, whatever their descriptions say. */
static size_t first_of(const struct description *description, member_set hosts)
{
    size_t first = SIZE_MAX;
    for (size_t i = 0; i < description->members_count; i++) {
        if ((hosts >> i & 1) != 0 &&
            (first == SIZE_MAX ||
             strcmp(description->members[i].host, description->members[first].host) < 0))
            first = i;
    }
    return first;
}

enum round copies_read_hosts(struct apply *apply, member_set hosts)
{
    enum round round = ROUND_OK;
    struct history best = {0};
    for (size_t i; round != ROUND_WAIT && (i = first_of(&apply->description, hosts)) != SIZE_MAX;) {
        const char *host = apply->description.members[i].host;
        const char *record = NULL;
        enum round locked = remote_lock(apply, host, &record);
        round = locked != ROUND_OK ? locked : round;
        hosts &= ~((member_set)1 << i);
        if (record != NULL)
            consider(apply, bytes_text(record), host, &best);
    }
    (void)take_over(apply, &best);
    return round;
}

void copies_write_folder(struct apply *apply, const char *folder)
{
    char error[2 * PATH_MAX];
    struct init init = {.directory = apply->directory, .error = text_of(error, sizeof error)};
    arena_init(&init.arena, session_mem());
    if (apply->copies.text != NULL &&
        !init_write(&init, init_format(&init, "%s/applied", folder), apply->copies.text, 0600))
        print_safely(stderr, "synod apply: warning: %s. That host does not get the record.\n",
                     error);
    arena_release(&init.arena);
}
