/* Levels: members of different versions work together, because nobody says what only some of them
 * understand (quorum/quorum.h).
 *
 * Each member tells in its greetings which level it knows. The others write that down, so a member
 * that is away holds nobody up. The cluster's level rises in the log, right before the first
 * command that needs more. So a cluster can go back to the version before as long as nobody has
 * used anything new.
 *
 * Invariant: the level of the log is one that every voter has told, and a member that knows less
 * applies nothing behind it. */
#include "replica/internal.h"

const char level_unknown[] =
    "the cluster uses what this version of synod does not know: use a newer one";

/* A member that only learns may still have to come; if it knows too little then, it says so. */
static bool knows(const struct replica *r, uint32_t place, uint16_t level)
{
    bool votes = configuration_voters(&r->era.configuration) >> place & 1;
    uint16_t node = r->era.configuration.members[place].node;
    uint16_t told = node == r->self ? r->config.level : metadata_of(r, node).level;
    return told >= level || (told == 0 && !votes);
}

bool level_known(const struct replica *r, uint16_t level, struct text *why)
{
    member_set older = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        older |= (member_set)!knows(r, i, level) << i;
    if (older == 0 || level <= machine_era(r->machine)->level)
        return true;
    text_add(why, "the cluster has members of an older version: upgrade ");
    members_names(r, older, why);
    return text_fail(why, " first");
}

static void complain(struct replica *r, const char *what)
{
    if (time_for(&r->level_complain_ns, replica_now(r), COMPLAINT_NS))
        replica_log(r, LOG_WARN, what);
}

/* A member that is new, or has lost its disk, may not have been greeted by all yet. */
static bool will_be_told(const struct replica *r)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (!knows(r, i, 1))
            return !standing_votes(r);
    }
    return false;
}

enum status replica_raise_level(struct replica *r, uint16_t level)
{
    char line[512];
    struct text why = text_of(line, sizeof line);
    if (level <= machine_era(r->machine)->level)
        return STATUS_OK;
    if (!level_known(r, level, &why)) {
        if (will_be_told(r))
            return STATUS_BUSY;
        complain(r, line);
        return STATUS_UNSUPPORTED;
    }
    /* By an era, which is refused if another came first: nobody gets a vote in between. */
    struct era next = *machine_era(r->machine);
    next.level = level;
    change_propose(r, NULL, &next, NULL);
    return STATUS_OK;
}

bool replica_born_with(const struct replica *r, uint16_t level)
{
    return standing_bootstrapped(r) && (r->level_lowest == 0 || r->level_lowest >= level);
}

void level_tick(struct replica *r)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        uint16_t told = metadata_of(r, r->era.configuration.members[i].node).level;
        if (told != 0 && (r->level_lowest == 0 || told < r->level_lowest))
            r->level_lowest = told;
    }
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
