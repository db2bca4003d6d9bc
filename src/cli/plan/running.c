/* The commands that change a running cluster to a layout of its own members. Direct
 * acknowledgements exclude local reads and other engines, so they are turned off first and on last.
 */
#include "cli/plan/question.h"

#include "cli/status/survey.h"

#include <strings.h>

struct change {
    const struct question *q;
    const struct plan_layout *layout;
    const char *names[PLAN_MEMBERS_MAX];
    const json_t *members[PLAN_MEMBERS_MAX];
    struct running_commands *commands;
};

static struct text next_line(struct change *c)
{
    ensure(c->commands->count < COUNT_OF(c->commands->of));
    return text_of(c->commands->of[c->commands->count++], sizeof c->commands->of[0]);
}

static void add_command(struct change *c, const char *verb, const char *arguments)
{
    struct text line = next_line(c);
    text_print(&line, "synod member %s %s --endpoints %s", verb, arguments, c->q->endpoint);
}

static int64_t figure(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

void running_load(struct question *q)
{
    const json_t *members = json_object_get(q->cluster, "members");
    double requests[PLAN_SITES_MAX] = {0};
    double reads = 0;
    double writes = 0;
    double given = 0;
    for (uint32_t site = 0; site < q->world.count; site++) {
        given += q->world.sites[site].clients;
        for (size_t k = 0; k < json_array_size(members); k++) {
            const json_t *member = json_array_get(members, k);
            const json_t *report = json_object_get(member, "report");
            if (strcasecmp(q->world.sites[site].name, field_text(member, "name")) != 0)
                continue;
            reads += (double)figure(report, "recent_reads");
            writes += (double)figure(report, "recent_writes");
            requests[site] =
                (double)(figure(report, "recent_reads") + figure(report, "recent_writes"));
        }
    }
    if (q->loaded || reads + writes < PLAN_LOAD_S)
        return;
    q->loaded = true;
    q->world.reads = reads / PLAN_LOAD_S + 1e-3;
    q->world.writes = writes / PLAN_LOAD_S + 1e-3;
    for (uint32_t site = 0; site < q->world.count && given == 0; site++)
        q->world.sites[site].clients = 100 * requests[site] / (reads + writes);
}

/* Each member is a site of its own name. */
static bool find_members(struct change *c)
{
    const json_t *members = json_object_get(c->q->cluster, "members");
    uint32_t found = 0;
    for (size_t k = 0; k < json_array_size(members); k++) {
        const json_t *member = json_array_get(members, k);
        uint32_t i = 0;
        while (i < c->layout->count && strcasecmp(c->q->world.sites[c->layout->sites[i]].name,
                                                  field_text(member, "name")) != 0)
            i++;
        if (i < c->layout->count && c->members[i] == NULL) {
            c->members[i] = member;
            c->names[i] = field_text(member, "name");
            found++;
        } else if (strcmp(field_text(json_object_get(member, "report"), "role"), "learner") != 0) {
            return false;
        }
    }
    return found == c->layout->count;
}

static void change_read_modes(struct change *c)
{
    const char *mode = plan_read_mode(c->layout->reads);
    member_set others = 0;
    for (uint32_t i = 0; i < c->layout->count; i++) {
        int64_t own = figure(json_object_get(c->members[i], "report"), "read_mode");
        others |= (member_set)(own != (int64_t)c->layout->reads + 1) << i;
    }
    if (others == 0)
        return;
    struct text line = next_line(c);
    text_print(&line, "# Restart these members with --read-mode %s%s, one at a time:", mode,
               c->layout->reads != PLAN_QUORUM ? " and without --read-lease" : "");
    for (uint32_t i = 0; i < c->layout->count; i++) {
        if ((others >> i & 1) != 0)
            text_print(&line, " %s", c->names[i]);
    }
}

/* Without a rank, the next restart could move the leader. */
static void change_leader(struct change *c)
{
    char arguments[QUESTION_LINE_MAX];
    uint32_t leader = c->layout->leader;
    int64_t highest = 1;
    for (uint32_t i = 0; i < c->layout->count; i++) {
        if (i != leader && figure(c->members[i], "rank") > highest)
            highest = figure(c->members[i], "rank");
    }
    for (uint32_t i = 0; i < c->layout->count && highest == UINT8_MAX; i++) {
        snprintf(arguments, sizeof arguments, "%s %d", c->names[i], UINT8_MAX - 1);
        if (i != leader && figure(c->members[i], "rank") == UINT8_MAX)
            add_command(c, "rank", arguments);
    }
    if (figure(c->members[leader], "rank") == 0) {
        struct text line = next_line(c);
        text_print(&line,
                   "# %s is a witness, and the next command ends that. To keep it one, mark "
                   "another leader with * in the layout.",
                   c->names[leader]);
    }
    highest -= highest == UINT8_MAX;
    snprintf(arguments, sizeof arguments, "%s %" PRId64, c->names[leader], highest + 1);
    if (figure(c->members[leader], "rank") <= highest)
        add_command(c, "rank", arguments);
}

bool running_commands(const struct question *q, const struct plan_layout *layout,
                      struct running_commands *ret_commands)
{
    char quorums[QUESTION_LINE_MAX];
    struct text text = text_of(quorums, sizeof quorums);
    struct change c = {.q = q, .layout = layout, .commands = ret_commands};
    ret_commands->count = 0;
    if (q->cluster == NULL || !find_members(&c))
        return false;
    bool direct = strcmp(field_text(q->cluster, "acks"), "direct") == 0;
    if (direct && !layout->direct_acks)
        add_command(&c, "acks", "leader");
    if (strcmp(field_text(q->cluster, "engine"), layout->engine->name) != 0)
        add_command(&c, "engine", layout->engine->name);
    if (quorum_text_print(&layout->quorums, c.names, layout->count, &text) &&
        strcmp(field_text(q->cluster, "quorums"), quorums) != 0)
        add_command(&c, "quorum", quorums);
    change_read_modes(&c);
    if (!direct && layout->direct_acks)
        add_command(&c, "acks", "direct");
    change_leader(&c);
    return true;
}
