/* Looks up members: their indexes, IDs, names and addresses. Nothing here changes any state.
 *
 * There are two configurations to ask. r->era is the engine's, and always includes this member. The
 * state machine's is the one in the log, which omits a member that has not joined yet or was
 * removed. */
#include "replica/internal.h"

const struct command_member *members_published(const struct replica *r, uint64_t id)
{
    uint32_t count;
    const struct command_member *members = machine_members(r->machine, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].id == id)
            return &members[i];
    }
    return NULL;
}

int members_index(const struct replica *r, uint16_t node)
{
    return configuration_index(&r->era.configuration, node);
}

uint64_t members_id(const struct replica *r, uint16_t node)
{
    int index = members_index(r, node);
    if (index >= 0)
        return r->era.configuration.members[index].id;
    index = configuration_index(&r->previous, node);
    return index < 0 ? 0 : r->previous.members[index].id;
}

struct bytes members_name(const struct replica *r, uint16_t node)
{
    const struct command_member *member = members_published(r, members_id(r, node));
    const struct identity_member *known = identity_member(r->config.identity, node);
    if (member != NULL && member->name.size > 0)
        return member->name;
    return known != NULL ? bytes_text(known->name) : (struct bytes){0};
}

void members_names(const struct replica *r, member_set set, struct text *names)
{
    members_each (i, set) {
        text_bytes(names, members_name(r, r->era.configuration.members[i].node));
        text_add(names, set >> i > 1 ? ", " : "");
    }
}

void members_log(const struct replica *r, enum log_level level, const char *what, member_set set)
{
    char buffer[256];
    char line[6 * sizeof buffer + 16]; /* if every byte is escaped */
    struct text names = text_of(buffer, sizeof buffer);
    struct text fields = text_of(line, sizeof line);
    members_names(r, set, &names);
    text_add(&fields, ",\"members\":");
    text_json(&fields, bytes_text(buffer));
    r->world->ops->log(r->world, level, what, set != 0 ? line : "");
}

struct command_member members_known(const struct replica *r, const struct member *member)
{
    const struct command_member *published = members_published(r, member->id);
    const struct identity_member *known = identity_member(r->config.identity, member->node);
    struct command_member found = {.id = member->id};
    if (published != NULL)
        found = *published;
    if (known == NULL || found.peer_urls_count > 0)
        return found;
    if (published == NULL)
        found.name = bytes_text(known->name);
    found.peer_urls_count = known->peer_urls_count;
    for (uint32_t u = 0; u < known->peer_urls_count; u++)
        found.peer_urls[u] = bytes_text(known->peer_urls[u]);
    return found;
}

const struct member *members_at(const struct replica *r, struct bytes url, uint64_t but)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    for (uint32_t i = configuration->count; i-- > 0;) {
        struct command_member known = members_known(r, &configuration->members[i]);
        for (uint32_t u = 0; known.id != but && u < known.peer_urls_count; u++) {
            if (bytes_equal(known.peer_urls[u], url))
                return &configuration->members[i];
        }
    }
    return NULL;
}

struct command members_own(const struct replica *r)
{
    const struct identity_member *self = identity_member(r->config.identity, r->self);
    struct command command = {COMMAND_MEMBER,
                              .member = {.id = self->id, .name = bytes_text(self->name)}};
    command.member.client_urls_count =
        (uint32_t)min_u64(r->config.client_urls_count, ADDRESSES_MAX);
    for (uint32_t i = 0; i < command.member.client_urls_count; i++)
        command.member.client_urls[i] = bytes_text(r->config.client_urls[i]);
    return command;
}

bool members_vote(const struct replica *r)
{
    return configuration_voters(&r->era.configuration) >> members_index(r, r->self) & 1;
}

bool members_removed(const struct replica *r, uint16_t node)
{
    const struct era *era = machine_era(r->machine);
    return node <= era->node_last && configuration_index(&era->configuration, node) < 0;
}

bool members_outside(const struct replica *r)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    return configuration_index(configuration, r->self) < 0;
}

bool replica_learns(const struct replica *r, uint64_t id)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    const struct member *member = configuration_member(configuration, id);
    return member != NULL && !member->awaits &&
           (configuration_voters(configuration) >> (member - configuration->members) & 1) == 0;
}

uint8_t replica_rank(const struct replica *r, uint64_t id)
{
    const struct member *member = configuration_member(&machine_era(r->machine)->configuration, id);
    return member == NULL ? RANK_DEFAULT : member->rank;
}

bool members_nearer(const struct replica *r, uint32_t a, uint32_t b)
{
    return r->write_ns[a] != 0 && r->write_ns[a] + NEARER_NS <= r->write_ns[b];
}

static bool is_preferred(const struct replica *r, const struct member *a, const struct member *b)
{
    int indexes[] = {members_index(r, a->node), members_index(r, b->node)};
    if (a->rank != b->rank || indexes[0] < 0 || indexes[1] < 0)
        return a->rank > b->rank;
    return members_nearer(r, (uint32_t)indexes[0], (uint32_t)indexes[1]);
}

uint16_t members_preferred(const struct replica *r, const struct configuration *configuration,
                           member_set set)
{
    const struct member *best = NULL;
    for (uint32_t i = 0; i < configuration->count; i++) {
        const struct member *member = &configuration->members[i];
        if ((set >> i & 1) != 0 && (best == NULL || is_preferred(r, member, best)))
            best = member;
    }
    return best != NULL ? best->node : NODE_NONE;
}

struct command_member *replica_members(struct replica *r, struct arena *arena, uint32_t *ret_count)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    struct command_member *members = arena_zero(arena, configuration->count * sizeof *members);
    for (uint32_t i = 0; i < configuration->count; i++)
        members[i] = members_known(r, &configuration->members[i]);
    *ret_count = configuration->count;
    return members;
}
