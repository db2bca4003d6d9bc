/* Header formats (consensus/header.h) of the messages that Fast Paxos adds to Multi-Paxos, and of
 * its records. */
#include "consensus/fastpaxos/fastpaxos.h"

static const struct header_kind kinds[FASTPAXOS_KINDS] = {
    [MESSAGE_ASK] = {"ASK", FIELD_ALL | FIELD_ID},
    [MESSAGE_ANY] = {"ANY", FIELD_ALL | FIELD_ID | FIELD_SLOT},
    [MESSAGE_PROPOSE] = {"PROPOSE", FIELD_ALL | FIELD_ID | FIELD_SLOT},
    [MESSAGE_VOTE] = {"VOTE", FIELD_ALL | FIELD_ID | FIELD_SLOT},
    [MESSAGE_CHOSEN] = {"CHOSEN", FIELD_ALL | FIELD_ID | FIELD_SLOT},
};

/* Messages carry only classic ballots, because a fast ballot is never promised on its own. */
static bool plausible(const void *header)
{
    const struct multipaxos_message *message = header;
    if (message->kind < MESSAGE_ASK)
        return message->ballot.kind == BALLOT_CLASSIC || ballot_is_zero(message->ballot);
    return message->ballot.kind == BALLOT_CLASSIC &&
           (message->id != 0 || message->kind == MESSAGE_VOTE);
}

const struct header_format fastpaxos_messages = {
    .extends = &multipaxos_messages,
    .flags = {"fast"},
    .fields = multipaxos_fields,
    .kinds = kinds,
    .kinds_count = FASTPAXOS_KINDS,
    .common = &lease_messages,
    .heartbeat = MESSAGE_HEARTBEAT,
    .size = sizeof(struct multipaxos_message),
    .fast_ballots = true,
    .plausible = plausible,
};

/* A fast vote records the proposer's id, so that in every log a header identifies one value of its
 * slot. */
const struct header_format fastpaxos_records = {
    .flags = {[5] = "chosen"},
    .fields = multipaxos_record_fields,
    .kinds = &(const struct header_kind){"", 1 | 2 | 4},
    .kinds_count = 1,
    .size = sizeof(struct multipaxos_record),
    .fast_ballots = true,
};

void fastpaxos_send(const struct fastpaxos *f, struct effects *fx, uint16_t to,
                    struct multipaxos_message message, struct blob *entry)
{
    message.ballot = f->ballot;
    message.delivered_upto = f->classic.log.delivered_upto;
    struct bytes header = effects_header(fx, &fastpaxos_messages, &message);
    if (message.kind == MESSAGE_VOTE)
        effects_send(fx, to, header, entry);
    else
        effects_send_early(fx, to, header, entry);
}
