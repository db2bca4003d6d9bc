/* Header formats of Multi-Paxos messages and log records, as tables (consensus/head.h). */
#include "consensus/multipaxos/multipaxos.h"

const struct head_field multipaxos_fields[] = {
    {"ballot", HEAD_BALLOT, offsetof(struct multipaxos_message, ballot)},
    {"chosen", HEAD_NUMBER, offsetof(struct multipaxos_message, delivered_upto)},
    {"from", HEAD_NUMBER, offsetof(struct multipaxos_message, from)},
    {"slot", HEAD_NUMBER, offsetof(struct multipaxos_message, slot)},
    {"id", HEAD_ANY, offsetof(struct multipaxos_message, id)},
    {"lease", HEAD_CLOCK, offsetof(struct multipaxos_message, lease)},
    {"stamp", HEAD_CLOCK, offsetof(struct multipaxos_message, stamp)},
    {"echo", HEAD_CLOCK, offsetof(struct multipaxos_message, echo)},
    {"vbal", HEAD_BALLOT, offsetof(struct multipaxos_message, vbal)},
    {"connected", HEAD_ANY, offsetof(struct multipaxos_message, id)},
};

static const struct head_kind kinds[MESSAGE_KINDS] = {
    [MESSAGE_HEARTBEAT] = {"HEARTBEAT", FIELD_ALL | FIELD_TIMES},
    [MESSAGE_PRE_PREPARE] = {"PRE_PREPARE", FIELD_ALL | FIELD_ID},
    [MESSAGE_PRE_PROMISE] = {"PRE_PROMISE", FIELD_ALL | FIELD_ID | FIELD_FROM},
    [MESSAGE_PREPARE] = {"PREPARE", FIELD_ALL | FIELD_SLOT},
    [MESSAGE_PROMISE] = {"PROMISE", FIELD_ALL | FIELD_FROM | FIELD_SLOT | FIELD_VBAL},
    [MESSAGE_ACCEPT] = {"ACCEPT", FIELD_ALL | FIELD_SLOT},
    [MESSAGE_ACCEPTED] = {"ACCEPTED", FIELD_ALL | FIELD_SLOT},
    [MESSAGE_COMMIT] = {"COMMIT", FIELD_ALL},
    [MESSAGE_NACK] = {"NACK", FIELD_ALL},
    [MESSAGE_READ_ROUND] = {"READ_ROUND", FIELD_ALL | FIELD_ID | FIELD_LEASE},
    [MESSAGE_READ_ACK] = {"READ_ACK", FIELD_ALL | FIELD_ID | FIELD_LEASE},
    [MESSAGE_READ_INDEX] = {"READ_INDEX", FIELD_ALL | FIELD_ID},
    [MESSAGE_READ_INDEX_OK] = {"READ_INDEX_OK", FIELD_ALL | FIELD_ID | FIELD_SLOT},
    [MESSAGE_TRANSFER_NOW] = {"TRANSFER_NOW", FIELD_ALL},
};

const struct head_format multipaxos_messages = {
    .flags = {"leading", "hears-you", NULL, "willing", "report", "chosen", "floor", "last"},
    .fields = multipaxos_fields,
    .kinds = kinds,
    .kinds_count = MESSAGE_KINDS,
    .common = &share_messages,
    .heartbeat = MESSAGE_HEARTBEAT,
    .size = sizeof(struct multipaxos_message),
};

const struct head_field multipaxos_record_fields[] = {
    {"ballot", HEAD_BALLOT, offsetof(struct multipaxos_record, ballot)},
    {"chosen", HEAD_NUMBER, offsetof(struct multipaxos_record, delivered_upto)},
    {"id", HEAD_ANY, offsetof(struct multipaxos_record, id)},
};

const struct head_format multipaxos_records = {
    .flags = {[5] = "chosen"},
    .fields = multipaxos_record_fields,
    .kinds = &(const struct head_kind){"", 1 | 2},
    .kinds_count = 1,
    .size = sizeof(struct multipaxos_record),
};
