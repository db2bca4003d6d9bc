/* Builds and evaluates quorum systems, and checks that their quorums intersect. A system is a tree
 * of threshold predicates over sets of members (quorum.h).
 *
 * A node's children always follow it in the array, so evaluation terminates even for a system that
 * came from a log record or a peer. */
#include "quorum/quorum.h"

static uint64_t quorum_first_indexes(uint32_t members)
{
    ensure(members >= 1);
    ensure(members <= 64);
    return UINT64_MAX >> (64 - members);
}

static uint32_t quorum_set_size(uint64_t set)
{
    return (uint32_t)__builtin_popcountll(set);
}

static struct quorum_node quorum_count(uint64_t set, uint32_t threshold)
{
    return (struct quorum_node){.kind = QUORUM_COUNT, .threshold = threshold, .set = set};
}

static struct quorum_node quorum_children(uint32_t first, uint32_t count, uint32_t threshold)
{
    return (struct quorum_node){
        .kind = QUORUM_CHILDREN,
        .threshold = threshold,
        .child_first = (uint16_t)first,
        .child_count = (uint16_t)count,
    };
}

static uint16_t quorum_add(struct quorum_system *system, struct quorum_node node)
{
    ensure(system->count < QUORUM_NODES_MAX);
    system->nodes[system->count] = node;
    return system->count++;
}

struct quorum_system quorum_majority(uint32_t members)
{
    return quorum_flexible(members, members / 2 + 1, members / 2 + 1);
}

struct quorum_system quorum_majority_of(uint64_t set)
{
    struct quorum_system system = {0};
    ensure(set != 0);
    system.phase1 = system.phase2 =
        quorum_add(&system, quorum_count(set, quorum_set_size(set) / 2 + 1));
    return system;
}

struct quorum_system quorum_all_of(uint64_t set)
{
    struct quorum_system system = quorum_majority_of(set);
    system.nodes[0].threshold = (uint32_t)__builtin_popcountll(set);
    return system;
}

struct quorum_system quorum_flexible(uint32_t members, uint32_t phase1, uint32_t phase2)
{
    struct quorum_system system = {0};
    uint64_t all = quorum_first_indexes(members);
    system.phase1 = quorum_add(&system, quorum_count(all, phase1));
    system.phase2 =
        phase1 == phase2 ? system.phase1 : quorum_add(&system, quorum_count(all, phase2));
    return system;
}

struct quorum_system quorum_weighted(uint32_t members, const uint8_t *weights)
{
    ensure(members <= 32);
    struct quorum_system system = {0};
    struct quorum_node node = {.kind = QUORUM_WEIGHT, .set = quorum_first_indexes(members)};
    uint32_t total = 0;
    for (uint32_t i = 0; i < members; i++) {
        node.weights[i] = weights[i];
        total += weights[i];
    }
    node.threshold = total / 2 + 1;
    system.phase1 = system.phase2 = quorum_add(&system, node);
    return system;
}

struct quorum_system quorum_hierarchical(const uint64_t *groups, uint32_t groups_count)
{
    struct quorum_system system = {0};
    system.phase1 = system.phase2 =
        quorum_add(&system, quorum_children(1, groups_count, groups_count / 2 + 1));
    for (uint32_t i = 0; i < groups_count; i++)
        quorum_add(&system, quorum_count(groups[i], quorum_set_size(groups[i]) / 2 + 1));
    return system;
}

struct quorum_system quorum_grid(const uint64_t *rows, uint32_t rows_count)
{
    struct quorum_system system = {0};
    system.phase1 = quorum_add(&system, quorum_children(2, rows_count, 1));
    system.phase2 = quorum_add(&system, quorum_children(2 + rows_count, rows_count, rows_count));
    for (uint32_t i = 0; i < rows_count; i++)
        quorum_add(&system, quorum_count(rows[i], quorum_set_size(rows[i])));
    for (uint32_t i = 0; i < rows_count; i++)
        quorum_add(&system, quorum_count(rows[i], 1));
    return system;
}

static uint32_t quorum_weight(const struct quorum_node *node, uint64_t set)
{
    uint32_t weight = 0;
    for (uint32_t i = 0; i < 32; i++)
        if ((node->set & set) >> i & 1)
            weight += node->weights[i];
    return weight;
}

struct quorum_system quorum_reindexed(const struct quorum_system *system, const uint8_t *indexes)
{
    struct quorum_system moved = *system;
    for (uint32_t i = 0; i < system->count; i++) {
        const struct quorum_node *from = &system->nodes[i];
        struct quorum_node *to = &moved.nodes[i];
        to->set = 0;
        memset(to->weights, 0, sizeof to->weights);
        for (uint32_t index = 0; index < 32 && from->set >> index != 0; index++) {
            if ((from->set >> index & 1) == 0)
                continue;
            ensure(indexes[index] < 32);
            to->set |= UINT64_C(1) << indexes[index];
            to->weights[indexes[index]] = from->weights[index];
        }
    }
    return moved;
}

uint64_t quorum_voters(const struct quorum_system *system)
{
    uint64_t voters = 0;
    for (uint32_t i = 0; i < system->count; i++) {
        const struct quorum_node *node = &system->nodes[i];
        if (node->kind == QUORUM_COUNT)
            voters |= node->set;
        for (uint32_t index = 0; node->kind == QUORUM_WEIGHT && index < 32; index++)
            voters |= node->weights[index] > 0 ? node->set & (UINT64_C(1) << index) : 0;
    }
    return voters;
}

static bool quorum_holds(const struct quorum_system *system, uint32_t index, uint64_t set)
{
    const struct quorum_node *node = &system->nodes[index];
    uint32_t reached = 0;
    switch (node->kind) {
    case QUORUM_COUNT:
        reached = quorum_set_size(node->set & set);
        break;
    case QUORUM_WEIGHT:
        reached = quorum_weight(node, set);
        break;
    case QUORUM_CHILDREN:
        for (uint32_t i = 0; i < node->child_count; i++)
            reached += quorum_holds(system, node->child_first + i, set) ? 1 : 0;
        break;
    }
    return reached >= node->threshold;
}

bool quorum_phase1(const struct quorum_system *system, uint64_t set)
{
    return quorum_holds(system, system->phase1, set);
}

bool quorum_phase2(const struct quorum_system *system, uint64_t set)
{
    return quorum_holds(system, system->phase2, set);
}

/* Takes the heaviest members, or the smallest groups, until the node's threshold is reached. */
static uint32_t smallest_size(const struct quorum_system *system, uint32_t index)
{
    const struct quorum_node *node = &system->nodes[index];
    if (node->kind == QUORUM_COUNT)
        return node->threshold;
    uint32_t size = 0;
    uint32_t reached = 0;
    uint64_t left =
        node->kind == QUORUM_WEIGHT ? node->set : quorum_first_indexes(node->child_count);
    uint32_t weights[32] = {0};
    uint32_t sizes[32] = {0};
    for (uint32_t i = 0; left >> i != 0; i++) {
        weights[i] = node->kind == QUORUM_WEIGHT ? node->weights[i] : 1;
        sizes[i] = node->kind == QUORUM_WEIGHT ? 1 : smallest_size(system, node->child_first + i);
    }
    while (left != 0 && reached < node->threshold) {
        uint32_t best = (uint32_t)__builtin_ctzll(left);
        for (uint32_t i = best; left >> i != 0; i++)
            if ((left >> i & 1) && (weights[i] > weights[best] || sizes[i] < sizes[best]))
                best = i;
        left &= ~(UINT64_C(1) << best);
        reached += weights[best];
        size += sizes[best];
    }
    return size;
}

uint32_t quorum_phase2_size(const struct quorum_system *system)
{
    return smallest_size(system, system->phase2);
}

bool quorum_suffices(const struct quorum_system *system, uint64_t set)
{
    return quorum_phase1(system, set) && quorum_phase2(system, set);
}

static bool survives(const struct quorum_system *system, uint64_t up, uint64_t may_fail,
                     uint32_t failures)
{
    for (; failures > 0 && may_fail != 0; may_fail &= may_fail - 1) {
        uint64_t failed = may_fail & ~(may_fail - 1);
        if (!survives(system, up & ~failed, may_fail & ~failed, failures - 1))
            return false;
    }
    return quorum_phase2(system, up);
}

bool quorum_survives(const struct quorum_system *system, uint32_t failures)
{
    uint64_t voters = quorum_voters(system);
    return survives(system, voters, voters, failures);
}

static bool quorum_node_well_formed(const struct quorum_system *system, uint32_t index,
                                    uint64_t all)
{
    const struct quorum_node *node = &system->nodes[index];
    switch (node->kind) {
    case QUORUM_COUNT:
        return (node->set & ~all) == 0;
    case QUORUM_WEIGHT:
        return (node->set & ~all) == 0 && node->set <= UINT32_MAX;
    case QUORUM_CHILDREN:
        return node->child_first > index && node->child_count >= 1 &&
               (uint32_t)node->child_first + node->child_count <= system->count;
    }
    return false; /* an unknown kind, from a disk or a peer */
}

static bool quorum_well_formed(const struct quorum_system *system, uint64_t all)
{
    if (system->count < 1 || system->count > QUORUM_NODES_MAX)
        return false;
    if (system->phase1 >= system->count || system->phase2 >= system->count)
        return false;
    for (uint32_t i = 0; i < system->count; i++)
        if (!quorum_node_well_formed(system, i, all))
            return false;
    return true;
}

/* Too many members to try every subset: only flat systems, where arithmetic proves that any two
 * quorums overlap. */
static bool quorum_overlaps_by_counting(const struct quorum_system *system, uint64_t all)
{
    const struct quorum_node *a = &system->nodes[system->phase1];
    const struct quorum_node *b = &system->nodes[system->phase2];
    if (a->kind != b->kind || a->kind == QUORUM_CHILDREN || a->set != b->set)
        return false;
    uint64_t total = quorum_set_size(a->set);
    if (a->kind == QUORUM_WEIGHT) {
        for (uint32_t i = 0; i < 32; i++)
            if (a->weights[i] != b->weights[i])
                return false;
        total = quorum_weight(a, all);
    }
    return (uint64_t)a->threshold + b->threshold > total;
}

static bool quorum_overlaps(const struct quorum_system *system, uint64_t all)
{
    for (uint64_t set = 0; set <= all; set++)
        if (quorum_phase1(system, set) && quorum_phase2(system, all & ~set))
            return false;
    return true;
}

bool quorum_intersects_in(const struct quorum_system *system, uint32_t members, uint64_t set)
{
    uint64_t outside = quorum_first_indexes(members) & ~set;
    if (quorum_set_size(set) > QUORUM_CHECKED_MEMBERS_MAX)
        return false;
    /* Tries every partition of the set. Members outside it count for both sides. */
    for (uint64_t part = set;; part = (part - 1) & set) {
        if (quorum_phase1(system, part | outside) && quorum_phase2(system, (set & ~part) | outside))
            return false;
        if (part == 0)
            return true;
    }
}

/* True if no phase 1 quorum is disjoint from a phase 2 quorum. */
static bool quorum_phases_intersect(const struct quorum_system *system, uint32_t members)
{
    uint64_t all = quorum_first_indexes(members);
    return members <= QUORUM_CHECKED_MEMBERS_MAX ? quorum_overlaps(system, all)
                                                 : quorum_overlaps_by_counting(system, all);
}

bool quorum_phase1_intersects(const struct quorum_system *system, uint32_t members)
{
    struct quorum_system electing = *system;
    electing.phase2 = electing.phase1;
    return quorum_phases_intersect(&electing, members);
}

bool quorum_system_valid(const struct quorum_system *system, uint32_t members)
{
    if (members < 1 || members > 32)
        return false;
    uint64_t all = quorum_first_indexes(members);
    return quorum_well_formed(system, all) && quorum_phase1(system, all) &&
           quorum_phase2(system, all) && quorum_phases_intersect(system, members);
}
