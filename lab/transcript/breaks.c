/* The transcript command `break RULE ...`, with which lessons show why a rule is needed. Engines
 * have no switches for this. Instead the host breaks their assumptions, with quorums that do not
 * intersect, a faulty disk or clock, or an altered message. None of this is in the `synod`
 * program. */
#include "transcript/words.h"

static bool break_quorums(struct command *c)
{
    struct host *h = host_of(c);
    uint64_t phase1 = number(c, 1);
    uint64_t phase2 = number(c, 2);
    if (phase1 == 0 || phase2 == 0 || phase1 > h->count || phase2 > h->count)
        return wrong(c, "break quorums PHASE1 PHASE2: numbers of members");
    h->configuration.quorums = quorum_flexible(h->count, (uint32_t)phase1, (uint32_t)phase2);
    host_draw(h, STORY_FAULT, 0, 0, "now %u of %u can elect, %u can commit", (unsigned)phase1,
              h->count, (unsigned)phase2);
    return true;
}

static bool break_disk(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    struct host_member *m = &h->members[which];
    if (c->wrong != NULL || m->lies)
        return wrong(c, "that disk lies already");
    host_draw(h, STORY_FAULT, which, 0, "believes a disk that lies");
    m->truly_durable = m->host.durable;
    m->lies = true;
    m->manual = false;
    host_settle(h, which);
    return true;
}

static bool break_memory(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    uint64_t keep = number(c, 2);
    struct host_member *m = &h->members[which];
    if (c->wrong != NULL || keep > m->host.written)
        return wrong(c, "it has no such record");
    host_draw(h, STORY_FAULT, which, 0, "has forgotten, and votes anyway");
    engine_host_crash(&m->host, keep);
    m->lost = false;
    host_start(h, which);
    return true;
}

static bool break_clock(struct command *c)
{
    struct host *h = host_of(c);
    uint16_t which = live(c, 1);
    if (c->count > 2) {
        uint32_t jump = (uint32_t)number(c, 2);
        h->members[which].ahead += jump * MS;
        host_draw(h, STORY_FAULT, which, 0, "has a clock that jumps by %u ms", jump);
        host_fire(h, which);
        return true;
    }
    h->members[which].stopped = host_clock(h, which);
    host_draw(h, STORY_FAULT, which, 0, "has a clock that stands still");
    return true;
}

static bool break_report(struct command *c)
{
    struct host *h = host_of(c);
    struct host_message **at = named_message(c);
    if (at == NULL || h->eras[0] != &engine_paxos)
        return wrong(c, "only the promises of engine=paxos can lose their report");
    const struct header_format *format = engine_paxos.messages;
    const struct header_field *vbal = format->fields;
    struct host_message *message = *at;
    _Alignas(16) uint8_t header[HEADER_SIZE_MAX];
    ensure(format->size <= sizeof header);
    ensure(header_decode(format, bytes_of(message->header, message->header_size), header));
    while (strcmp(vbal->name, "vbal") != 0)
        vbal++;
    memset(header + vbal->offset, 0, sizeof(struct ballot));
    message->header_size = (uint8_t)header_encode(format, header, message->header).size;
    blob_drop(message->entry);
    message->entry = NULL;
    host_draw(h, STORY_FAULT, message->from, 0, "conceals what it has accepted");
    return true;
}

static bool break_backoff(struct command *c)
{
    host_of(c)->broken.backoff = true;
    return true;
}

static bool break_reads(struct command *c)
{
    host_of(c)->broken.reads = true;
    return true;
}

static bool break_eras(struct command *c)
{
    host_of(c)->broken.eras = true;
    return true;
}

bool command_break(struct command *c)
{
    static const struct verb rules[] = {
        {"quorums", break_quorums}, {"disk", break_disk},     {"memory", break_memory},
        {"clock", break_clock},     {"report", break_report}, {"backoff", break_backoff},
        {"reads", break_reads},     {"eras", break_eras},     {NULL, NULL}};
    if (c->count < 2)
        return wrong(c, "the name of a rule is missing");
    memmove(c->words, c->words + 1, --c->count * sizeof c->words[0]);
    return dispatch(c, rules);
}
