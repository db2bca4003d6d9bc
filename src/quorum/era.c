/* Eras, as they stand in the log and in snapshots.
 *
 * Some places are kept free for what is not there yet: more flags, and the quorums of fast rounds.
 * Until a level gives them a meaning anything else than what stands there now is no era, for all
 * members alike. */
#include "quorum/era.h"

#define FORMAT 2u /* 1 had no levels, and none of the places that are kept free */
#define FLAG_DIRECT_ACKS 1u
#define FAST 0u /* the root of the quorums of fast rounds, plus one: there are none */

static void encode_node(struct buffer *buffer, const struct quorum_node *node, uint32_t members)
{
    buffer_u8(buffer, (uint8_t)node->kind);
    buffer_u32(buffer, node->threshold);
    if (node->kind == QUORUM_CHILDREN) {
        buffer_u16(buffer, node->child_first);
        buffer_u16(buffer, node->child_count);
        return;
    }
    buffer_u64(buffer, node->set);
    for (uint32_t i = 0; node->kind == QUORUM_WEIGHT && i < members; i++)
        buffer_u8(buffer, node->weights[i]);
}

void era_encode(struct buffer *buffer, const struct era *era)
{
    const struct configuration *configuration = &era->configuration;
    const struct quorum_system *quorums = &configuration->quorums;
    buffer_u16(buffer, FORMAT);
    buffer_u16(buffer, era->level);
    buffer_u8(buffer, era->direct_acks ? FLAG_DIRECT_ACKS : 0);
    buffer_u32(buffer, era->number);
    buffer_u64(buffer, era->slot);
    buffer_u64(buffer, era->round);
    buffer_u16(buffer, era->engine);
    buffer_u16(buffer, era->first);
    buffer_u16(buffer, era->node_last);
    buffer_u8(buffer, (uint8_t)configuration->count);
    for (uint32_t i = 0; i < configuration->count; i++) {
        buffer_u16(buffer, configuration->members[i].node);
        buffer_u64(buffer, configuration->members[i].id);
        buffer_u8(buffer, configuration->members[i].awaits);
        buffer_u64(buffer, configuration->members[i].start);
        buffer_u8(buffer, configuration->members[i].rank);
    }
    buffer_u8(buffer, (uint8_t)quorums->count);
    buffer_u8(buffer, (uint8_t)quorums->phase1);
    buffer_u8(buffer, (uint8_t)quorums->phase2);
    buffer_u8(buffer, FAST);
    for (uint32_t i = 0; i < quorums->count; i++)
        encode_node(buffer, &quorums->nodes[i], configuration->count);
}

static void decode_node(struct reader *r, struct quorum_node *node, uint32_t members)
{
    node->kind = (enum quorum_kind)read_u8(r);
    node->threshold = read_u32(r);
    if (node->kind == QUORUM_CHILDREN) {
        node->child_first = read_u16(r);
        node->child_count = read_u16(r);
        return;
    }
    node->set = read_u64(r);
    for (uint32_t i = 0; node->kind == QUORUM_WEIGHT && i < members; i++)
        node->weights[i] = read_u8(r);
}

static void decode_quorums(struct reader *r, uint16_t format, struct configuration *configuration)
{
    struct quorum_system *quorums = &configuration->quorums;
    quorums->count = read_u8(r);
    quorums->phase1 = read_u8(r);
    quorums->phase2 = read_u8(r);
    if (quorums->count > QUORUM_NODES_MAX || (format > 1 && read_u8(r) != FAST))
        r->failed = true;
    for (uint32_t i = 0; !r->failed && i < quorums->count; i++)
        decode_node(r, &quorums->nodes[i], configuration->count);
}

void era_decode(struct reader *r, struct era *ret_era)
{
    struct configuration *configuration = &ret_era->configuration;
    uint16_t format = read_u16(r);
    *ret_era = (struct era){.level = format > 1 ? read_u16(r) : 1};
    uint8_t flags = format > 1 ? read_u8(r) : 0;
    ret_era->direct_acks = flags == FLAG_DIRECT_ACKS;
    if (format == 0 || format > FORMAT || flags > FLAG_DIRECT_ACKS)
        r->failed = true;
    ret_era->number = read_u32(r);
    ret_era->slot = read_u64(r);
    ret_era->round = read_u64(r);
    ret_era->engine = read_u16(r);
    ret_era->first = read_u16(r);
    ret_era->node_last = read_u16(r);
    configuration->count = read_u8(r);
    if (configuration->count > MEMBERS_MAX)
        r->failed = true;
    for (uint32_t i = 0; !r->failed && i < configuration->count; i++) {
        configuration->members[i].node = read_u16(r);
        configuration->members[i].id = read_u64(r);
        uint8_t awaits = read_u8(r);
        r->failed |= awaits > 1;
        configuration->members[i].awaits = awaits == 1;
        configuration->members[i].start = read_u64(r);
        configuration->members[i].rank = format > 1 ? read_u8(r) : RANK_USUAL;
    }
    decode_quorums(r, format, configuration);
    if (!r->failed && !era_valid(ret_era))
        r->failed = true;
}

bool era_valid(const struct era *era)
{
    const struct configuration *configuration = &era->configuration;
    if (era->number == 0 || era->level == 0 || era->level > ERA_LEVEL_MAX ||
        configuration->count == 0 || (era->direct_acks && era->level < ERA_LEVEL_DIRECT_ACKS))
        return false;
    for (uint32_t i = 0; i < configuration->count; i++) {
        uint16_t before = i == 0 ? 0 : configuration->members[i - 1].node;
        if (configuration->members[i].node <= before ||
            configuration->members[i].node > era->node_last)
            return false;
    }
    return (era->first == 0 || configuration_place(configuration, era->first) >= 0) &&
           quorum_system_valid(&configuration->quorums, configuration->count);
}
