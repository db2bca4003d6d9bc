/* Compares the server lines of zoo.cfg with the membership. The caller decides whether the file may
 * be followed (member/zoo_lines.c). */
#include "front/zookeeper/ensemble.h"
#include "front/zookeeper/front.h"

#define COMMANDS_SHOWN 4

static struct zk_front *attach(struct front_protocol *protocol, struct front *carrier)
{
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    front->carrier = carrier;
    return front;
}

static bool goal_of_lines(struct zk_front *front, struct goal *goal)
{
    for (uint32_t i = 0; i < front->config.lines_count; i++) {
        const struct zookeeper_line *given = &front->config.lines[i];
        struct text text = text_of(arena_alloc(&front->arena, ADDRESS_MAX), ADDRESS_MAX);
        struct net_address address;
        if (i == MEMBERS_MAX || net_address_parse(given->peer_url, &address) != NULL)
            return false;
        net_address_text(&address, &text);
        struct bytes peer = bytes_of(text.data, text.size);
        text_add(&text, ":0");
        goal->tls = address.tls;
        goal->lines[goal->lines_count++] =
            (struct line){.server = {.number = given->number, .address = bytes_text(text.data)},
                          .peer = peer,
                          .observer = given->observer};
    }
    return true;
}

static void write_member(struct zk_front *front, uint64_t id, struct text *text)
{
    uint32_t count;
    const struct command_member *members =
        replica_members(front->carrier->replica, &front->arena, &count);
    struct znode_server known;
    char name[32] = "";
    if (znode_server(zk_machine(front), id, &known))
        (void)snprintf(name, sizeof name, "server.%" PRIu64, known.number);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].id == id && name[0] != '\0' && bytes_is(members[i].name, name)) {
            text_add(text, name);
            return;
        }
    }
    text_hex(text, id); /* another name may not be safe to paste */
}

static void write_command(struct zk_front *front, const struct zk_step *step, const char *endpoint,
                          struct text *text)
{
    static const char *const verbs[] = {[MEMBER_ADD] = "add",
                                        [MEMBER_ADD_LEARNER] = "add",
                                        [MEMBER_PROMOTE] = "promote",
                                        [MEMBER_REMOVE] = "remove",
                                        [MEMBER_UPDATE] = "update"};
    text_print(text, "%s`synod member %s ", text->size > 0 ? ", " : "", verbs[step->verb]);
    if (step->member == 0)
        text_print(text, "server.%" PRIu64, step->line->server.number);
    else
        write_member(front, step->member, text);
    text_add(text, step->url.size > 0 ? " --peer-urls " : "");
    text_bytes(text, step->url);
    text_print(text, "%s --endpoints %s`", step->verb == MEMBER_ADD_LEARNER ? " --learner" : "",
               endpoint);
}

static enum zookeeper_comparison compare(struct zk_front *front, const char *endpoint,
                                         struct text *commands, struct request *request,
                                         uint32_t failures)
{
    struct goal goal = {.whole = true};
    struct zk_step steps[ZK_STEPS_MAX];
    struct znode_server own;
    uint64_t number;
    uint32_t changes = 0;
    /* Until its number is in the log, this member could be mistaken for another line. */
    if (!znode_server(zk_machine(front), front_status(front->carrier)->member, &own) ||
        own.number != front->config.id)
        return ZOOKEEPER_LINES_UNKNOWN;
    if (!goal_of_lines(front, &goal) || zk_goal_ambiguous(front, &goal, &number) ||
        !zk_goal_match(front, &goal))
        return ZOOKEEPER_LINES_CONFLICT;
    uint32_t count = zk_goal_steps(front, &goal, steps);
    for (uint32_t i = 0; i < count; i++) {
        if (!steps[i].announces && changes++ < COMMANDS_SHOWN)
            write_command(front, &steps[i], endpoint, commands);
    }
    if (changes > COMMANDS_SHOWN)
        text_add(commands, ", and the commands that are shown after those");
    if (count > 0 && request != NULL) {
        zk_step_begin(front, &steps[failures % count], request);
        return ZOOKEEPER_LINES_FOLLOWED;
    }
    return changes > 0 ? ZOOKEEPER_LINES_DIFFER : ZOOKEEPER_LINES_MATCH;
}

enum zookeeper_comparison zookeeper_front_compare(struct front_protocol *protocol,
                                                  struct front *carrier, const char *endpoint,
                                                  struct text *commands, struct request *request,
                                                  uint32_t failures)
{
    struct zk_front *front = attach(protocol, carrier);
    enum zookeeper_comparison result = compare(front, endpoint, commands, request, failures);
    arena_reset(&front->arena);
    return result;
}

static bool names_server(struct bytes name, uint64_t number)
{
    struct reader r = reader_of(name);
    return read_if(&r, "server.") && read_digits(&r, 10, INT64_MAX) == number && reader_done(&r);
}

bool zookeeper_front_locate(struct front_protocol *protocol, struct front *carrier,
                            struct bytes name, struct buffer *answer)
{
    struct zk_front *front = attach(protocol, carrier);
    struct znode_server known;
    uint32_t count;
    const struct command_member *members = replica_members(carrier->replica, &front->arena, &count);
    struct bytes url = BYTES_EMPTY;
    for (uint32_t i = 0; i < front->config.lines_count; i++) {
        if (names_server(name, front->config.lines[i].number))
            url = bytes_text(front->config.lines[i].peer_url);
    }
    for (uint32_t i = 0; i < count; i++) {
        if (znode_server(zk_machine(front), members[i].id, &known) &&
            names_server(name, known.number) && members[i].peer_urls_count > 0)
            url = members[i].peer_urls[0];
    }
    buffer_append(answer, url);
    arena_reset(&front->arena);
    return url.size > 0;
}
