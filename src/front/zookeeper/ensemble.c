/* Turns a goal, the wanted list of ZooKeeper servers, into membership changes. A reconfiguration
 * changes one member at a time, so the goal is reached in steps. The steps are recomputed from the
 * current membership each time, so any member can continue them. */
#include "front/zookeeper/ensemble.h"

bool zk_peer_address(struct zk_front *front, uint64_t id, struct net_address *ret_address)
{
    uint32_t count;
    const struct command_member *members =
        replica_members(front->carrier->replica, &front->arena, &count);
    char url[ADDRESS_MAX];
    struct text text = text_of(url, sizeof url);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].id == id && members[i].peer_urls_count > 0)
            text_bytes(&text, members[i].peer_urls[0]);
    }
    return net_address_parse(url, ret_address) == NULL && !ret_address->local;
}

static bool leaves(const struct goal *goal, uint64_t number)
{
    bool named = goal->whole;
    for (uint32_t i = 0; i < goal->numbers_count; i++)
        named |= goal->numbers[i] == number;
    for (uint32_t i = 0; i < goal->lines_count; i++)
        named &= goal->lines[i].server.number != number;
    return named;
}

/* Finds what the goal means for one member, which is identified by its server number or, before
 * it has one, by its address. Returns false if the change is impossible. */
static bool match_member(struct zk_front *front, struct goal *goal, uint64_t id, bool votes)
{
    struct znode_server known;
    struct net_address peer;
    char buffer[ADDRESS_MAX];
    struct text address = text_of(buffer, sizeof buffer);
    bool numbered = znode_server(zk_machine(front), id, &known);
    if (zk_peer_address(front, id, &peer))
        net_address_text(&peer, &address);
    for (struct line *line = goal->lines; line < goal->lines + goal->lines_count; line++) {
        bool there = bytes_is(line->peer, buffer);
        bool meant = numbered ? known.number == line->server.number : there;
        if (!meant && !there)
            continue;
        if (!meant || line->server.member != 0 ||
            (line->observer && !replica_learns(front->carrier->replica, id)))
            return false;
        line->server.member = id;
        line->moves = !there;
    }
    if (!numbered || !leaves(goal, known.number))
        goal->staying += votes;
    else
        goal->leaving[goal->leaving_count++] = id;
    return true;
}

bool zk_goal_match(struct zk_front *front, struct goal *goal)
{
    const struct configuration *configuration = &machine_era(zk_machine(front))->configuration;
    for (uint32_t i = 0; i < configuration->count; i++) {
        if (!match_member(front, goal, configuration->members[i].id,
                          configuration_voters(configuration) >> i & 1))
            return false;
    }
    return true;
}

static bool is_shared(struct zk_front *front, uint64_t number)
{
    const struct configuration *configuration = &machine_era(zk_machine(front))->configuration;
    struct znode_server known;
    uint32_t members = 0;
    for (uint32_t i = 0; i < configuration->count; i++)
        members += znode_server(zk_machine(front), configuration->members[i].id, &known) &&
                   known.number == number;
    return members > 1;
}

bool zk_goal_ambiguous(struct zk_front *front, const struct goal *goal, uint64_t *ret_number)
{
    for (uint32_t i = 0; i < goal->numbers_count + goal->lines_count; i++) {
        *ret_number = i < goal->numbers_count ? goal->numbers[i]
                                              : goal->lines[i - goal->numbers_count].server.number;
        if (is_shared(front, *ret_number))
            return true;
    }
    return false;
}

/* False: the line needs no change. */
static bool step_for(struct zk_front *front, const struct goal *goal, const struct line *line,
                     struct zk_step *ret_step)
{
    uint64_t id = line->server.member;
    struct znode_server known;
    *ret_step = (struct zk_step){.member = id, .line = line};
    if (id == 0 || line->moves) {
        struct text url = text_of(arena_alloc(&front->arena, ADDRESS_MAX), ADDRESS_MAX);
        text_add(&url, goal->tls ? "https://" : "http://");
        text_bytes(&url, line->peer);
        ret_step->url = bytes_of(url.data, url.size);
        ret_step->verb = id != 0 ? MEMBER_UPDATE : line->observer ? MEMBER_ADD_LEARNER : MEMBER_ADD;
        return true;
    }
    if (!line->observer && replica_learns(front->carrier->replica, id)) {
        ret_step->verb = MEMBER_PROMOTE;
        return true;
    }
    ret_step->announces = true;
    return !znode_server(zk_machine(front), id, &known) ||
           (goal->addresses && (!bytes_equal(known.address, line->server.address) ||
                                !bytes_equal(known.client_address, line->server.client_address)));
}

/* Addresses change first, because a new member is told them. This member leaves last. */
uint32_t zk_goal_steps(struct zk_front *front, const struct goal *goal,
                       struct zk_step ret_steps[ZK_STEPS_MAX])
{
    uint64_t self = front_status(front->carrier)->member;
    uint32_t count = 0;
    for (int moves = 1; moves >= 0; moves--) {
        for (uint32_t i = 0; i < goal->lines_count; i++) {
            if (goal->lines[i].moves == moves)
                count += step_for(front, goal, &goal->lines[i], &ret_steps[count]);
        }
    }
    for (int own = 0; own <= 1; own++) {
        for (uint32_t i = 0; i < goal->leaving_count; i++) {
            if ((goal->leaving[i] == self) == own)
                ret_steps[count++] =
                    (struct zk_step){.verb = MEMBER_REMOVE, .member = goal->leaving[i]};
        }
    }
    return count;
}

void zk_step_begin(struct zk_front *front, const struct zk_step *step, struct request *request)
{
    struct replica *replica = front->carrier->replica;
    if (step->announces)
        replica_submit(replica, request,
                       &(struct command){.kind = COMMAND_ZNODE_ANNOUNCE,
                                         .payload = ZNODE_PAYLOAD(.server = step->line->server)});
    else
        replica_change_member(replica, request,
                              &(struct member_change){.verb = step->verb,
                                                      .id = step->member,
                                                      .peer_urls = &step->url,
                                                      .peer_urls_count = step->url.size > 0});
}
