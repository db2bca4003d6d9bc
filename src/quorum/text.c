/* Parses and prints quorum systems in their one-line text form, such as "majority" or "q1=4 q2=2"
 * (quorum.h). The parser rejects a system whose quorums do not intersect. */
#include "quorum/quorum.h"

#define ALLOWED                                                                                    \
    "use majority, q1=N q2=N, weights NAME=N NAME=N ..., or groups NAME+NAME NAME+NAME ..."

struct parser {
    struct bytes rest; /* what was not read yet */
    const char *const *names;
    uint32_t members;
    struct text *error;
};

static uint64_t all_members(uint32_t members)
{
    return ((uint64_t)1 << members) - 1;
}

void quorum_text_members(uint64_t set, const char *const *names, const char *separator,
                         struct text *text)
{
    for (uint32_t i = 0; set >> i != 0; i++) {
        if (!(set >> i & 1))
            continue;
        text_add(text, names[i]);
        if (set >> i != 1)
            text_add(text, separator);
    }
}

/* The next word; empty at the end of the line. */
static struct bytes next_word(struct parser *p)
{
    struct bytes word = BYTES_EMPTY;
    while (word.size == 0 && p->rest.size > 0)
        word = bytes_cut(&p->rest, ' ');
    return word;
}

/* Starts an error message about a word. Always returns false. */
static bool refuse(const struct parser *p, struct bytes word, const char *why)
{
    text_add(p->error, "\"");
    text_bytes(p->error, word);
    return text_fail(p->error, "\": %s", why);
}

static bool parse_number(const struct parser *p, struct bytes word, struct bytes digits,
                         uint32_t minimum, uint32_t maximum, uint32_t *ret_number)
{
    struct reader r = reader_of(digits);
    *ret_number = (uint32_t)read_digits(&r, 10, maximum);
    if (reader_done(&r) && digits.size <= 3 && *ret_number >= minimum)
        return true;
    refuse(p, word, "expected = and a number from ");
    return text_fail(p->error, "%u to %u", minimum, maximum);
}

/* Finds the member of that name and adds it to those that were `seen`. */
static bool parse_member(const struct parser *p, struct bytes word, struct bytes name,
                         uint64_t *seen, uint32_t *ret_index)
{
    uint32_t i = 0;
    while (i < p->members && !bytes_is(name, p->names[i]))
        i++;
    if (i == p->members) {
        refuse(p, word, "unknown member \"");
        text_bytes(p->error, name);
        text_add(p->error, "\"; the members are ");
        quorum_text_members(all_members(p->members), p->names, " ", p->error);
        return false;
    }
    if (*seen >> i & 1) {
        refuse(p, word, p->names[i]);
        return text_fail(p->error, " is listed twice");
    }
    *seen |= (uint64_t)1 << i;
    *ret_index = i;
    return true;
}

/* Every member must be listed, so that none loses its vote by accident. */
static bool all_seen(const struct parser *p, uint64_t seen, const char *remedy)
{
    uint64_t omitted = all_members(p->members) & ~seen;
    if (omitted == 0)
        return true;
    text_add(p->error, "the quorum system omits ");
    quorum_text_members(omitted, p->names, " ", p->error);
    return text_fail(p->error, "%s", remedy);
}

static bool parse_majority(struct parser *p, struct quorum_system *ret_system)
{
    struct bytes word = next_word(p);
    *ret_system = quorum_majority(p->members);
    return word.size == 0 || refuse(p, word, "unexpected text after majority");
}

static bool refuse_counts(const struct parser *p, uint32_t phase1, uint32_t phase2)
{
    uint64_t electors = all_members(phase1);
    text_add(p->error, "not safe: ");
    quorum_text_members(electors, p->names, " ", p->error);
    text_add(p->error, " could elect a leader that does not know what ");
    quorum_text_members(all_members(phase1 + phase2) & ~electors, p->names, " ", p->error);
    return text_fail(p->error, " accepted; q1 and q2 must add up to more than the %u members",
                     p->members);
}

static bool parse_counts(struct parser *p, struct quorum_system *ret_system)
{
    uint32_t counts[2] = {0, 0};
    for (struct bytes word = next_word(p); word.size > 0; word = next_word(p)) {
        struct bytes digits = word;
        struct bytes name = bytes_cut(&digits, '=');
        if (!bytes_is(name, "q1") && !bytes_is(name, "q2"))
            return refuse(p, word, "expected q1=N or q2=N");
        uint32_t *count = &counts[bytes_is(name, "q2")];
        if (*count != 0)
            return refuse(p, word, "specified twice");
        if (!parse_number(p, word, digits, 1, p->members, count))
            return false;
    }
    if (counts[0] == 0 || counts[1] == 0) {
        text_add(p->error, counts[0] == 0
                               ? "q1=N is missing: the number of members that elect a leader"
                               : "q2=N is missing: the number of members that accept a write");
        return false;
    }
    *ret_system = quorum_flexible(p->members, counts[0], counts[1]);
    return quorum_system_valid(ret_system, p->members) || refuse_counts(p, counts[0], counts[1]);
}

static bool parse_weights(struct parser *p, struct quorum_system *ret_system)
{
    uint8_t weights[32] = {0};
    uint64_t seen = 0;
    for (struct bytes word = next_word(p); word.size > 0; word = next_word(p)) {
        struct bytes digits = word;
        struct bytes name = bytes_cut(&digits, '=');
        uint32_t index;
        uint32_t weight;
        if (!parse_member(p, word, name, &seen, &index) ||
            !parse_number(p, word, digits, 0, UINT8_MAX, &weight))
            return false;
        weights[index] = (uint8_t)weight;
    }
    if (!all_seen(p, seen, ": give every member a weight, or 0 for no vote"))
        return false;
    *ret_system = quorum_weighted(p->members, weights);
    if (quorum_system_valid(ret_system, p->members))
        return true;
    return text_fail(p->error, "all weights are 0, so no quorum is possible");
}

static bool parse_group(const struct parser *p, struct bytes word, uint64_t *seen,
                        uint64_t *ret_group)
{
    struct bytes list = word;
    if (bytes_cut(&list, '=').size == word.size) /* there is no label */
        list = word;
    *ret_group = 0;
    for (bool more = true; more;) {
        uint32_t index;
        more = memchr(list.data, '+', list.size) != NULL;
        struct bytes name = bytes_cut(&list, '+');
        if (!parse_member(p, word, name, seen, &index))
            return false;
        *ret_group |= (uint64_t)1 << index;
    }
    return true;
}

static bool parse_groups(struct parser *p, struct quorum_system *ret_system)
{
    /* Each group needs a member of its own, so parsing fails at the extra element at the latest. */
    uint64_t groups[QUORUM_CHECKED_MEMBERS_MAX + 1];
    uint32_t count = 0;
    uint64_t seen = 0;
    if (p->members > QUORUM_CHECKED_MEMBERS_MAX)
        return text_fail(p->error,
                         "groups support at most %u members, because larger systems cannot be "
                         "checked for safety",
                         QUORUM_CHECKED_MEMBERS_MAX);
    for (struct bytes word = next_word(p); word.size > 0; word = next_word(p))
        if (!parse_group(p, word, &seen, &groups[count++]))
            return false;
    if (!all_seen(p, seen, ": every member must belong to a group"))
        return false;
    *ret_system = quorum_hierarchical(groups, count);
    ensure(quorum_system_valid(ret_system, p->members));
    return true;
}

bool quorum_text_parse(const char *line, const char *const *names, uint32_t members,
                       struct quorum_system *ret_system, struct text *error)
{
    ensure(members >= 1);
    ensure(members <= 32);
    struct parser p = {bytes_text(line), names, members, error};
    struct parser whole = p;
    struct bytes kind = next_word(&p);
    if (bytes_is(kind, "majority"))
        return parse_majority(&p, ret_system);
    if (bytes_is(kind, "weights"))
        return parse_weights(&p, ret_system);
    if (bytes_is(kind, "groups"))
        return parse_groups(&p, ret_system);
    if (kind.size >= 3 && (memcmp(kind.data, "q1=", 3) == 0 || memcmp(kind.data, "q2=", 3) == 0))
        return parse_counts(&whole, ret_system);
    return refuse(&p, kind, "unknown quorum system; " ALLOWED);
}

static bool print_counts(const struct quorum_system *system, uint32_t members, struct text *text)
{
    const struct quorum_node *phase1 = &system->nodes[system->phase1];
    const struct quorum_node *phase2 = &system->nodes[system->phase2];
    uint64_t all = all_members(members);
    if (phase1->kind != QUORUM_COUNT || phase2->kind != QUORUM_COUNT || phase1->set != all ||
        phase2->set != all)
        return false;
    if (phase1->threshold == members / 2 + 1 && phase2->threshold == members / 2 + 1) {
        text_add(text, "majority");
        return true;
    }
    text_print(text, "q1=%u q2=%u", phase1->threshold, phase2->threshold);
    return true;
}

static bool print_weights(const struct quorum_node *root, const char *const *names,
                          uint32_t members, struct text *text)
{
    uint32_t total = 0;
    for (uint32_t i = 0; i < members; i++)
        total += root->weights[i];
    if (root->kind != QUORUM_WEIGHT || root->set != all_members(members) ||
        root->threshold != total / 2 + 1)
        return false;
    text_add(text, "weights");
    for (uint32_t i = 0; i < members; i++)
        text_print(text, " %s=%u", names[i], root->weights[i]);
    return true;
}

/* Whether the system is a majority in a majority of groups that partition the members. */
static bool are_groups(const struct quorum_system *system, uint32_t members)
{
    const struct quorum_node *root = &system->nodes[system->phase1];
    uint64_t seen = 0;
    if (root->kind != QUORUM_CHILDREN || root->threshold != root->child_count / 2u + 1)
        return false;
    for (uint32_t i = 0; i < root->child_count; i++) {
        const struct quorum_node *group = &system->nodes[root->child_first + i];
        uint32_t size = (uint32_t)__builtin_popcountll(group->set);
        if (group->kind != QUORUM_COUNT || group->threshold != size / 2 + 1 || group->set == 0 ||
            (group->set & seen) != 0)
            return false;
        seen |= group->set;
    }
    return seen == all_members(members);
}

bool quorum_text_print(const struct quorum_system *system, const char *const *names,
                       uint32_t members, struct text *text)
{
    if (print_counts(system, members, text))
        return true;
    if (system->phase1 != system->phase2)
        return false;
    const struct quorum_node *root = &system->nodes[system->phase1];
    if (print_weights(root, names, members, text))
        return true;
    if (!are_groups(system, members))
        return false;
    text_add(text, "groups");
    for (uint32_t i = 0; i < root->child_count; i++) {
        text_add(text, " ");
        quorum_text_members(system->nodes[root->child_first + i].set, names, "+", text);
    }
    return true;
}
