/* Prints the result of `synod plan`, as text or JSON: the best layouts side by side, and for the
 * first one its failure limits and the commands that start it. */
#include "cli/plan/question.h"

#include "terminal/terminal.h"

#include "quorum/quorum.h"

#include <math.h>

#define TEXT_MAX 1024
#define CHANGES_MAX 2

static const char *site_of(const struct plan_world *world, const struct plan_layout *layout,
                           uint32_t member)
{
    return world->sites[layout->sites[member]].name;
}

static int may_go(const struct plan_world *world, const struct plan_layout *layout)
{
    int members = 0;
    while (plan_survives(world, layout, PLAN_NOTHING, members + 1))
        members++;
    return members;
}

/* Writes the quorum system as text. False if it is a plain majority. */
static bool quorums_of(const struct plan_layout *layout, char ret_text[TEXT_MAX])
{
    struct text text = text_of(ret_text, TEXT_MAX);
    (void)quorum_text_print(&layout->quorums, plan_member_names, layout->count, &text);
    return strcmp(ret_text, "majority") != 0;
}

/* --- Commands -------------------------------------------------------------------------------- */

/* Member names serve as host names. `wrap` is inserted wherever a line may be broken. */
static void serve_command(const struct plan_world *world, const struct plan_choice *choice,
                          uint32_t member, const char *wrap, char ret_text[TEXT_MAX])
{
    const struct plan_layout *layout = &choice->layout;
    struct plan_timings timings = plan_timings(world, layout);
    const char *name = plan_member_names[member];
    bool leads = member == layout->leader;
    bool asked = leads;
    for (uint32_t site = 0; site < world->count; site++)
        asked |= world->sites[site].clients > 0 && choice->times.via[site] == member;
    enum plan_reads reads = layout->reads == PLAN_LOCAL && !asked ? PLAN_LEASE : layout->reads;
    char lease[32] = "";
    if (reads != PLAN_QUORUM && !timings.adaptive)
        snprintf(lease, sizeof lease, " --read-lease %ums", timings.lease);
    char timing[96] = "";
    if (!timings.adaptive)
        snprintf(timing, sizeof timing, "--heartbeat-interval %u --election-timeout %u%s",
                 timings.heartbeat, timings.election, wrap);
    struct text text = text_of(ret_text, TEXT_MAX);
    text_print(
        &text,
        "synod serve --name %s --engine %s%s --read-mode %s%s%s%s"
        "--listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://%s:2379%s"
        "--listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://%s:2380%s"
        "--initial-cluster",
        name, layout->engine->name, leads ? " --initial-rank 2" : "", plan_read_mode(reads), lease,
        wrap, timing, name, wrap, name, wrap);
    for (uint32_t i = 0; i < layout->count; i++)
        text_print(&text, "%c%s=http://%s:2380", i == 0 ? ' ' : ',', plan_member_names[i],
                   plan_member_names[i]);
}

/* The commands to run once the cluster is up; returns their number. */
static uint32_t change_commands(const struct plan_layout *layout, char ret_texts[][2 * TEXT_MAX])
{
    char quorums[TEXT_MAX];
    uint32_t count = 0;
    if (quorums_of(layout, quorums))
        snprintf(ret_texts[count++], sizeof *ret_texts, "synod member quorum %s", quorums);
    if (layout->direct_acks)
        snprintf(ret_texts[count++], sizeof *ret_texts, "synod member acks direct");
    return count;
}

/* --- The table ------------------------------------------------------------------------------- */

enum {
    WRITE,
    READ,
    STALE,
    KINDS
};

static void label(const struct plan_world *world, const struct plan_layout *layout,
                  char ret_text[TEXT_MAX])
{
    struct text text = text_of(ret_text, TEXT_MAX);
    for (uint32_t i = 0; i < layout->count; i++)
        text_print(&text, "%s%s ", site_of(world, layout, i), i == layout->leader ? "*" : "");
}

/* One kind of request at each site with clients, and the mean; without times, the sites' names. */
static void cells(const struct plan_world *world, const struct plan_times *times, int kind,
                  char ret_text[TEXT_MAX])
{
    struct text text = text_of(ret_text, TEXT_MAX);
    for (uint32_t site = 0; site < world->count + (kind != STALE); site++) {
        bool mean = site == world->count;
        const char *name = mean ? "mean" : world->sites[site].name;
        int width = strlen(name) > 4 ? (int)strlen(name) : 4;
        if (!mean && world->sites[site].clients == 0)
            continue;
        if (times == NULL) {
            text_print(&text, " %*s", width, name);
            continue;
        }
        const struct plan_waits *of = mean ? &times->mean : &times->of[site];
        const double waits[KINDS] = {of->write, of->read, of->stale};
        text_print(&text, " %*.0f", width, waits[kind]);
    }
}

static void print_table(const struct plan_world *world, const struct plan_choices *choices)
{
    static const char *const titles[] = {
        "", ">write ms", ">linearizable ms", ">stale ms", ">downtime", ">members", NULL};
    char text[TEXT_MAX] = "";
    struct table table;
    table_init(&table, titles);
    table_cell(&table, "   members (* leads)");
    for (int kind = 0; kind < KINDS; kind++) {
        cells(world, NULL, kind, text);
        table_cell(&table, "%s", text);
    }
    table_cell(&table, "per year");
    table_cell(&table, "may fail");
    for (uint32_t i = 0; i < choices->count; i++) {
        const struct plan_choice *choice = &choices->of[i];
        label(world, &choice->layout, text);
        table_cell(&table, "%c  %s", 'A' + (int)i, text);
        for (int kind = 0; kind < KINDS; kind++) {
            cells(world, &choice->times, kind, text);
            table_cell(&table, "%s", text);
        }
        table_cell(&table, "%.*f min", choice->downtime < 1, choice->downtime);
        table_cell(&table, "%d", may_go(world, &choice->layout));
    }
    table_print(&table, stdout);
    table_release(&table);
}

/* --- Explanations ---------------------------------------------------------------------------- */

static void print_merit(const struct question *q, const struct plan_choices *choices, uint32_t i)
{
    const struct plan_choice *choice = &choices->of[i];
    const struct plan_layout *layout = &choice->layout;
    char quorums[TEXT_MAX];
    (void)quorums_of(layout, quorums);
    printf("%c  %s, %s, %s reads%s: ", 'A' + (int)i, layout->engine->name, quorums,
           plan_read_mode(layout->reads), layout->direct_acks ? ", direct acks" : "");
    if (choice->merit != PLAN_SMALLEST)
        fputs(choice->merit == PLAN_FASTEST ? "fastest for this load" : "best for writes", stdout);
    else if (i > 0)
        printf("saves %u machines", choices->of[0].layout.count - layout->count);
    else
        printf("fewest members");
    if (choice->downtime > q->goals.downtime)
        printf(", but exceeds your downtime limit of %g minutes", q->goals.downtime);
    printf(".\n");
    if (layout->engine->owner != NULL && !layout->ordered)
        printf("   Write latency depends on the order of the member IDs; set it with a layout "
               "line.\n");
}

static void print_limits(const struct plan_world *world, const struct plan_choice *choice)
{
    const struct plan_layout *layout = &choice->layout;
    int spare = may_go(world, layout);
    printf("\nLayout A can become unavailable when %d member%s down", spare + 1,
           spare == 0 ? " is" : "s are");
    for (uint32_t site = 0; site < world->count; site++)
        if (!plan_survives_site(layout, site))
            printf(", or all of %s", world->sites[site].name);
    if (plan_survives(world, layout, PLAN_REGION, 0))
        printf("; it survives the loss of any one site");
    if (!isinf(plan_failover(world, layout, false)))
        printf(".\n"
               "Writes pause for about %.2f s when the leader is killed, %.2f s when it stops "
               "responding",
               plan_failover(world, layout, false) / 1000,
               plan_failover(world, layout, true) / 1000);
    printf(".\n"
           "It sustains about %s writes per second, limited by %s.\n",
           format_count((uint64_t)choice->times.writes_max).text, choice->times.limit);
    printf("The first request on a connection takes longer, by the time of two stale reads.\n");
    if (layout->reads != PLAN_QUORUM)
        printf("Its reads assume clock drift below 1%%. To avoid that assumption, add: read-mode "
               "quorum\n");
}

void answer_print(const struct question *q, const struct plan_choices *choices)
{
    const struct plan_world *world = &q->world;
    const struct plan_layout *layout = &choices->of[0].layout;
    char texts[CHANGES_MAX][2 * TEXT_MAX];
    print_table(world, choices);
    putchar('\n');
    for (uint32_t i = 0; i < choices->count; i++)
        print_merit(q, choices, i);
    print_limits(world, &choices->of[0]);
    if (q->estimated)
        printf("Round trips between cloud regions are estimates. Add measured ones like this: rtt "
               "%s %s 20ms\n",
               world->sites[0].name, world->sites[1].name);
    if (q->cluster != NULL)
        printf("The %sload is %.0f reads/s and %.0f writes/s. Set another like this: load 100/s "
               "reads 50%%\n",
               q->loaded ? "" : "assumed ", world->reads, world->writes);
    struct running_commands changes;
    if (running_commands(q, layout, &changes)) {
        puts(changes.count > 0 ? "\nTo change the running cluster to layout A, run these with your "
                                 "TLS and login flags:\n"
                               : "\nThe running cluster already has layout A.");
        for (uint32_t i = 0; i < changes.count; i++)
            print_safely(stdout, "  %s\n", changes.of[i]);
        return;
    }
    printf("\nTo start layout A, replace the hosts m1 to m%u with your machines' addresses:\n",
           layout->count);
    for (uint32_t i = 0; i < layout->count; i++) {
        printf("\n  # in %s", site_of(world, layout, i));
        if (world->sites[layout->sites[i]].zones > 1)
            printf(", zone %u", plan_zone(world, layout, i) + 1);
        for (uint32_t site = 0, said = 0; site < world->count; site++)
            if (world->sites[site].clients > 0 && choices->of[0].times.via[site] == i)
                printf("%s %s", said++ == 0 ? ", for the clients in" : ",",
                       world->sites[site].name);
        serve_command(world, &choices->of[0], i, " \\\n      ", texts[0]);
        printf("\n  %s\n", texts[0]);
    }
    for (uint32_t i = 0, count = change_commands(layout, texts); i < count; i++)
        printf("%s  %s\n",
               i == 0 ? "\n  # once the cluster is running, on any member's machine\n" : "",
               texts[i]);
}

/* --- JSON ------------------------------------------------------------------------------------ */

static void json_waits(struct json *json, const struct plan_waits *waits)
{
    json_double(json, "write_ms", waits->write);
    json_double(json, "read_ms", waits->read);
    json_double(json, "stale_read_ms", waits->stale);
    json_double(json, "connect_ms", 2 * waits->stale);
}

static void json_layout(struct json *json, const struct plan_world *world,
                        const struct plan_choice *choice)
{
    const struct plan_layout *layout = &choice->layout;
    char texts[CHANGES_MAX][2 * TEXT_MAX];
    (void)quorums_of(layout, texts[0]);
    json_text(json, "leader", plan_member_names[layout->leader]);
    json_text(json, "engine", layout->engine->name);
    json_text(json, "quorums", texts[0]);
    json_text(json, "read_mode", plan_read_mode(layout->reads));
    json_text(json, "acks", plan_acks(layout->direct_acks));
    json_array_begin(json, "members");
    for (uint32_t i = 0; i < layout->count; i++) {
        serve_command(world, choice, i, " ", texts[0]);
        json_object_begin(json, NULL);
        json_text(json, "name", plan_member_names[i]);
        json_text(json, "site", site_of(world, layout, i));
        json_u64(json, "zone", plan_zone(world, layout, i) + 1);
        json_text(json, "command", texts[0]);
        json_object_end(json);
    }
    json_array_end(json);
    json_array_begin(json, "then");
    for (uint32_t i = 0, count = change_commands(layout, texts); i < count; i++)
        json_text(json, NULL, texts[i]);
    json_array_end(json);
}

static void json_choice(struct json *json, const struct plan_world *world,
                        const struct plan_choice *choice)
{
    static const char *const merits[PLAN_MERITS] = {"fastest", "writes", "smallest"};
    json_text(json, "merit", merits[choice->merit]);
    json_layout(json, world, choice);
    json_waits(json, &choice->times.mean);
    json_object_begin(json, "clients");
    for (uint32_t site = 0; site < world->count; site++) {
        if (world->sites[site].clients == 0)
            continue;
        json_object_begin(json, world->sites[site].name);
        json_text(json, "via", plan_member_names[choice->times.via[site]]);
        json_waits(json, &choice->times.of[site]);
        json_object_end(json);
    }
    json_object_end(json);
    json_double(json, "still_minutes_a_year", choice->downtime);
    json_i64(json, "members_that_may_go", may_go(world, &choice->layout));
    json_array_begin(json, "stops_without");
    for (uint32_t site = 0; site < world->count; site++)
        if (!plan_survives_site(&choice->layout, site))
            json_text(json, NULL, world->sites[site].name);
    json_array_end(json);
    if (!isinf(plan_failover(world, &choice->layout, false))) {
        json_double(json, "leader_killed_ms", plan_failover(world, &choice->layout, false));
        json_double(json, "leader_silent_ms", plan_failover(world, &choice->layout, true));
    }
    json_double(json, "writes_per_second_max", choice->times.writes_max);
    json_text(json, "limited_by", choice->times.limit);
}

void answer_print_json(const struct question *q, const struct plan_choices *choices)
{
    struct json json = json_begin();
    json_array_begin(&json, "plans");
    for (uint32_t i = 0; i < choices->count; i++) {
        json_object_begin(&json, NULL);
        json_choice(&json, &q->world, &choices->of[i]);
        struct running_commands changes;
        if (running_commands(q, &choices->of[i].layout, &changes)) {
            json_array_begin(&json, "changes");
            for (uint32_t k = 0; k < changes.count; k++)
                json_text(&json, NULL, changes.of[k]);
            json_array_end(&json);
        }
        json_bool(&json, "meets_goals", choices->of[i].downtime <= q->goals.downtime);
        json_object_end(&json);
    }
    json_array_end(&json);
    json_bool(&json, "round_trips_estimated", q->estimated);
    json_end(&json);
}
