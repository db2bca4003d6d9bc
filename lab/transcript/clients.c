/* The transcript commands that act as clients and operators (propose, write, read, era), and
 * `verdict`, which checks the outcome. */
#include "transcript/words.h"

#define HOPS_MAX 100

static const char *value_at(struct command *c, uint32_t at)
{
    if (c->count == at + 1 && strlen(c->words[at]) + sizeof "''" <= HOST_VALUE_MAX)
        return take(c, at);
    wrong(c, "it ends with a value: one short word");
    return "";
}

static void propose(struct host *h, uint16_t which, const char *value)
{
    struct blob *entry = blob_copy(&h->mem, bytes_text(value));
    host_step(h, which, (struct input){.kind = INPUT_PROPOSE, .entry = entry, .token = 1});
    blob_drop(entry);
}

static bool has_applied(const struct host *h, uint16_t which, const char *value)
{
    char quoted[HOST_VALUE_MAX];
    snprintf(quoted, sizeof quoted, "'%s'", value);
    for (uint64_t slot = 1; slot <= h->members[which].host.applied.slot; slot++)
        if (strcmp(host_applied(h, which, slot), quoted) == 0)
            return true;
    return false;
}

/* Like a replica: forwards the value to the proposer, and answers the client once its own member
 * has applied it. */
static bool write_through(struct command *c, uint16_t which, const char *value)
{
    struct host *h = host_of(c);
    const struct engine_host *m = &h->members[which].host;
    uint16_t proposer = m->ops->proposer(m->engine);
    if (proposer == NODE_NONE || !host_up(h, proposer) ||
        (proposer != which && h->cut[which][proposer]))
        return wrong(c, "it reaches nobody who takes proposals");
    uint32_t hops = proposer != which;
    if (proposer != which)
        host_draw(h, STORY_ARRIVED, which, proposer, "FORWARD '%s'", value);
    propose(h, proposer, value);
    for (; !has_applied(h, which, value); hops++) {
        if (hops == HOPS_MAX)
            return wrong(c, "it is not answered");
        host_hop(h);
    }
    host_tell(h, STORY_CLIENT, which, "answers after %u delays", hops);
    return true;
}

bool command_propose(struct command *c)
{
    uint16_t which = live(c, 1);
    const char *value = value_at(c, 2);
    if (c->wrong != NULL)
        return false;
    host_draw(host_of(c), STORY_CLIENT, which, 0, "is asked to write '%s'", value);
    if (strcmp(c->words[0], "write") == 0)
        return write_through(c, which, value);
    propose(host_of(c), which, value);
    return true;
}

bool command_read(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    uint64_t token = number(c, 2);
    if (c->wrong != NULL || token >= HOST_READS_MAX)
        return wrong(c, "a read has a small number");
    host_draw(h, STORY_CLIENT, which, 0, "is asked to read");
    h->read_floor[token] = h->chosen_max;
    if (h->broken.reads)
        host_read(h, which, token, h->members[which].host.applied.slot);
    else
        host_step(h, which, (struct input){.kind = INPUT_READ, .token = token});
    return true;
}

bool command_era(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    const struct engine_ops *next = engine_by_name(value_at(c, 2));
    if (c->wrong != NULL || next == NULL || h->eras[1] != NULL || h->eras[0]->id == 0)
        return wrong(c, "era N ENGINE: once, and from one engine of a log to another");
    h->eras[1] = next;
    h->era_first = which;
    h->era_round = host_status(h, which).ballot.round;
    host_draw(h, STORY_CLIENT, which, 0, "is asked to change to %s", next->name);
    propose(h, which, HOST_ERA_END);
    return true;
}

bool command_verdict(struct command *c)
{
    struct host *h = host_of(c);
    const char *value = value_at(c, 1);
    bool applied = false;
    for (uint16_t i = 1; i <= h->count; i++)
        applied |= host_up(h, i) && has_applied(h, i, value);
    if (c->wrong != NULL || h->unsafe)
        return wrong(c, "this cluster has had its verdict: a violation");
    if (applied)
        host_tell(h, STORY_VERDICT, 0,
                  "VERDICT: '%s' is committed; no slot has two values, no read was stale", value);
    else
        host_violation(h, HOST_PROGRESS, "'%s' is still not committed", value);
    return true;
}
