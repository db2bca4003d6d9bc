/* Levels: members of different versions work together, because nobody says what only some of them
 * understand (quorum/era.h).
 *
 * Each member tells in its greetings which level it knows. The others write that down, so a member
 * that is away holds nobody up. The cluster's level rises in the log, right before the first
 * command that needs more. So a cluster can go back to the version before as long as nobody has
 * used anything new.
 *
 * Invariant: the level of the log is one that every voter has told, and a member that knows less
 * applies nothing behind it. */
#include "replica/internal.h"

#define COMPLAINT_NS (5 * SECOND)

const char level_unknown[] =
    "the cluster uses what this version of synod does not know: use a newer one";

/* A member that only learns may still have to come; if it knows too little then, it says so. */
static bool knows(const struct replica *r, uint32_t place, uint16_t level)
{
    bool votes = configuration_voters(&r->era.configuration) >> place & 1;
    uint16_t node = r->era.configuration.members[place].node;
    uint16_t told = node == r->config.identity->self ? r->config.level : metadata_level(r, node);
    return told >= level || (told == 0 && !votes);
}

bool level_known(const struct replica *r, uint16_t level, struct text *why)
{
    const struct configuration *configuration = &r->era.configuration;
    uint32_t older = 0;
    if (level <= machine_era(r->machine)->level)
        return true;
    for (uint32_t i = 0; i < configuration->count; i++) {
        if (knows(r, i, level))
            continue;
        if (why != NULL) {
            text_add(why,
                     older == 0 ? "the cluster has members of an older version: upgrade " : ", ");
            text_bytes(why, members_name(r, configuration->members[i].node));
        }
        older++;
    }
    if (older > 0 && why != NULL)
        text_add(why, " first");
    return older == 0;
}

static void complain(struct replica *r, const char *what)
{
    if (replica_clock(r) < r->level.complain_ns)
        return;
    r->level.complain_ns = replica_clock(r) + COMPLAINT_NS;
    replica_log(r, LOG_WARN, what, "");
}

bool level_reach(struct replica *r, uint16_t level)
{
    char line[512];
    struct text why = text_of(line, sizeof line);
    if (level <= machine_era(r->machine)->level)
        return true;
    if (!level_known(r, level, &why)) {
        complain(r, line);
        return false;
    }
    /* By an era, which is refused if another came first: nobody gets a vote in between. */
    struct era next = *machine_era(r->machine);
    next.level = level;
    struct command raise = members_propose(r, &next);
    propose_internal(r, &raise);
    return true;
}

bool level_surpassed(struct replica *r)
{
    if (machine_era(r->machine)->level <= r->config.level)
        return false;
    replica_fail(r, level_unknown);
    return true;
}

void level_on_unknown(struct replica *r, uint16_t from)
{
    char line[256];
    struct text text = text_of(line, sizeof line);
    text_add(&text, "this version of synod does not understand a message, and ignores it; it came "
                    "from a newer one at member ");
    text_bytes(&text, members_name(r, from));
    complain(r, line);
}
