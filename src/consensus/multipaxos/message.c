/* Header formats of Multi-Paxos messages and log records, as tables (consensus/header.h). */
#include "consensus/multipaxos/multipaxos.h"

const struct header_field multipaxos_fields[] = {
    {"ballot", HEADER_BALLOT, offsetof(struct multipaxos_message, ballot)},
    {"chosen", HEADER_NUMBER, offsetof(struct multipaxos_message, delivered_upto)},
    {"from", HEADER_NUMBER, offsetof(struct multipaxos_message, from)},
    {"slot", HEADER_NUMBER, offsetof(struct multipaxos_message, slot)},
    {"id", HEADER_ANY, offsetof(struct multipaxos_message, id)},
    {"lease", HEADER_CLOCK, offsetof(struct multipaxos_message, lease)},
    {"stamp", HEADER_CLOCK, offsetof(struct multipaxos_message, stamp)},
    {"echo", HEADER_CLOCK, offsetof(struct multipaxos_message, echo)},
    {"vbal", HEADER_BALLOT, offsetof(struct multipaxos_message, vbal)},
    {"connected", HEADER_ANY, offsetof(struct multipaxos_message, id)},
};

static const struct header_kind kinds[MESSAGE_KINDS] = {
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

const struct header_format multipaxos_messages = {
    .flags = {"leading", "hears-you", "receiving", "willing", "report", "chosen", "floor", "last"},
    .fields = multipaxos_fields,
    .kinds = kinds,
    .kinds_count = MESSAGE_KINDS,
    .common = &lease_messages,
    .heartbeat = MESSAGE_HEARTBEAT,
    .size = sizeof(struct multipaxos_message),
};

const struct header_field multipaxos_record_fields[] = {
    {"ballot", HEADER_BALLOT, offsetof(struct multipaxos_record, ballot)},
    {"chosen", HEADER_NUMBER, offsetof(struct multipaxos_record, delivered_upto)},
    {"id", HEADER_ANY, offsetof(struct multipaxos_record, id)},
};

const struct header_format multipaxos_records = {
    .flags = {[5] = "chosen"},
    .fields = multipaxos_record_fields,
    .kinds = &(const struct header_kind){"", 1 | 2},
    .kinds_count = 1,
    .size = sizeof(struct multipaxos_record),
};
