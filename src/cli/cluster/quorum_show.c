/*
 * Explains a quorum system: its fault tolerance and write cost, beside those of a majority.
 *
 * Every subset of the members is tried as the failed set, so the results hold for weights and
 * groups as well as for counts.
 */
#include "cli/cluster/cluster.h"

#include "consensus/engine.h"

#include "quorum/quorum.h"

struct voters {
    uint32_t count;
    const char *const *names;
};

/* How many members may fail while the cluster keeps working. */
struct tolerance {
    uint32_t any;    /* whichever they are */
    uint32_t best;   /* in the best case, */
    uint64_t spared; /* such as this set */
    uint64_t fatal;  /* a set of `any` + 1 that stops the cluster */
};

struct explanation {
    char text[1024];
    struct tolerance writing;  /* the leader survives */
    struct tolerance electing; /* it fails: another must be elected, and write */
    bool electors_meet;
};

static struct tolerance tolerance_of(const struct quorum_system *system, uint32_t members,
                                     bool electing)
{
    uint64_t all = ((uint64_t)1 << members) - 1;
    struct tolerance t = {.any = members};
    for (uint64_t failed = 0; failed <= all; failed++) {
        uint32_t count = (uint32_t)__builtin_popcountll(failed);
        uint64_t left = all & ~failed;
        bool works = quorum_phase2(system, left) && (!electing || quorum_phase1(system, left));
        if (works && count > t.best) {
            t.best = count;
            t.spared = failed;
        } else if (!works && count <= t.any) {
            t.any = count - 1;
            t.fatal = failed;
        }
    }
    return t;
}

static struct explanation explain(const struct quorum_system *system, const struct voters *voters)
{
    struct explanation explanation = {
        .writing = tolerance_of(system, voters->count, false),
        .electing = tolerance_of(system, voters->count, true),
        .electors_meet = quorum_phase1_intersects(system, voters->count),
    };
    struct text text = text_of(explanation.text, sizeof explanation.text);
    quorum_text_print(system, voters->names, voters->count, &text);
    return explanation;
}

/* A write waits for all but those that may be missing. */
static uint32_t waits_least(const struct explanation *e, const struct voters *voters)
{
    return voters->count - e->writing.best;
}

static uint32_t waits_most(const struct explanation *e, const struct voters *voters)
{
    return voters->count - e->writing.any;
}

static void add_tolerance(struct table *table, const struct tolerance *t)
{
    char any[32] = "none";
    if (t->any > 0)
        snprintf(any, sizeof any, "any %" PRIu32, t->any);
    if (t->best > t->any)
        table_cell(table, "%s, at best %" PRIu32, any, t->best);
    else
        table_cell(table, "%s", any);
}

static void add_waits(struct table *table, const struct explanation *e, const struct voters *voters)
{
    uint32_t least = waits_least(e, voters);
    uint32_t most = waits_most(e, voters);
    if (least == most)
        table_cell(table, "%" PRIu32 " member%s", least, least == 1 ? "" : "s");
    else
        table_cell(table, "%" PRIu32 " to %" PRIu32 " members", least, most);
}

static void print_comparison(const struct explanation *const *systems, size_t count,
                             const struct voters *voters)
{
    static const char *const titles[] = {"", "THIS SYSTEM", "MAJORITY", NULL};
    static const char *const alone[] = {"", "MAJORITY", NULL};
    struct table table;
    table_init(&table, count == 1 ? alone : titles);
    table_cell(&table, "Acknowledgements per write, including the leader");
    for (size_t i = 0; i < count; i++)
        add_waits(&table, systems[i], voters);
    table_cell(&table, "Failures tolerated");
    for (size_t i = 0; i < count; i++)
        table_cell(&table, "%s", "");
    table_cell(&table, "  if the leader survives");
    for (size_t i = 0; i < count; i++)
        add_tolerance(&table, &systems[i]->writing);
    table_cell(&table, "  if the leader is one of them");
    for (size_t i = 0; i < count; i++)
        add_tolerance(&table, &systems[i]->electing);
    table_cell(&table, "Supported by every engine");
    for (size_t i = 0; i < count; i++)
        table_cell(&table, "%s", systems[i]->electors_meet ? "yes" : "no");
    table_print(&table, stdout);
    table_release(&table);
}

static void print_set(const char *before, uint64_t set, const struct voters *voters)
{
    char names[1024];
    struct text text = text_of(names, sizeof names);
    quorum_text_members(set, voters->names, " ", &text);
    fputs(before, stdout);
    print_safely(stdout, "%s", names);
}

/* Prints examples of what the figures mean. */
static void print_notes(const struct explanation *e, const struct explanation *majority,
                        const struct voters *voters)
{
    bool one = e->electing.any == 0;
    print_set("\nWorst case: without ", e->electing.fatal, voters);
    if (e->writing.any > e->electing.any)
        printf(", if %s was the leader", one ? "it" : "one of them");
    printf(", writes stop until %s returns.\n", one ? "it" : "one of them");
    if (e->electing.best > e->electing.any) {
        print_set("Best case: without ", e->electing.spared, voters);
        printf(", the cluster stays available.\n");
    }
    uint32_t copies = waits_least(e, voters);
    if (copies < waits_least(majority, voters))
        printf("A write may be acknowledged when only %" PRIu32
               " disk%s it. If %s permanently lost, so is the write.\n",
               copies, copies == 1 ? " has" : "s have",
               copies == 1 ? "that disk is" : "those disks are");
    for (size_t i = 0; !e->electors_meet && engines_all[i] != NULL; i++)
        if (engines_all[i]->electors_meet)
            print_safely(stdout,
                         "The %s engine does not support it, because two leaders could be elected "
                         "at once.\n",
                         engines_all[i]->name);
}

static void print_json_system(struct json *json, const char *key, const struct explanation *e,
                              const struct voters *voters)
{
    json_object_begin(json, key);
    json_text(json, "text", e->text);
    json_u64(json, "write_waits_for", waits_least(e, voters));
    json_u64(json, "write_waits_for_at_most", waits_most(e, voters));
    json_u64(json, "may_fail_while_leader_lives", e->writing.any);
    json_u64(json, "may_fail_while_leader_lives_at_best", e->writing.best);
    json_u64(json, "may_fail_with_leader", e->electing.any);
    json_u64(json, "may_fail_with_leader_at_best", e->electing.best);
    json_bool(json, "raft", e->electors_meet);
    json_object_end(json);
}

static void print_json(const struct explanation *e, const struct explanation *majority,
                       const struct voters *voters)
{
    struct json json = json_begin();
    json_texts(&json, "members", (char *const *)voters->names, voters->count);
    print_json_system(&json, "system", e, voters);
    print_json_system(&json, "majority", majority, voters);
    json_end(&json);
}

void quorum_show(const struct quorum_system *system, const char *const *names, uint32_t count,
                 bool json)
{
    const struct voters all = {count, names};
    const struct voters *voters = &all;
    const struct quorum_system half = quorum_majority(count);
    const struct explanation explained = explain(system, voters);
    const struct explanation majority = explain(&half, voters);
    const struct explanation *const both[] = {&explained, &majority};
    if (json) {
        print_json(&explained, &majority, voters);
        return;
    }
    print_safely(stdout, "%s, with %" PRIu32 " member%s\n\n", explained.text, voters->count,
                 voters->count == 1 ? "" : "s");
    print_comparison(both, strcmp(explained.text, majority.text) == 0 ? 1 : 2, voters);
    print_notes(&explained, &majority, voters);
}
