/* Header formats of Raft messages and log records, as tables (consensus/header.h). */
#include "consensus/raft/raft.h"

/* Bit masks, by index in the field table. */
enum {
    FIELD_ALL = 1 | 2,
    FIELD_SLOT = 4,
    FIELD_PREV_TERM = 8,
    FIELD_LOG_TERM = 16,
    FIELD_FIRST = 32,
    FIELD_ASKED = 64,
    FIELD_ID = 128,
    FIELD_LEASE = 256,
    FIELD_TIMES = 512 | 1024,
    FIELD_LAST = 2048 | 4096,
};

static const struct header_field fields[] = {
    {"term", HEADER_NUMBER, offsetof(struct raft_message, term)},
    {"chosen", HEADER_NUMBER, offsetof(struct raft_message, delivered_upto)},
    {"slot", HEADER_NUMBER, offsetof(struct raft_message, slot)},
    {"prev-term", HEADER_NUMBER, offsetof(struct raft_message, prev_term)},
    {"log-term", HEADER_NUMBER, offsetof(struct raft_message, log_term)},
    {"first", HEADER_NUMBER, offsetof(struct raft_message, first)},
    {"asked", HEADER_NUMBER, offsetof(struct raft_message, asked)},
    {"id", HEADER_ANY, offsetof(struct raft_message, id)},
    {"lease", HEADER_CLOCK, offsetof(struct raft_message, lease)},
    {"stamp", HEADER_CLOCK, offsetof(struct raft_message, stamp)},
    {"echo", HEADER_CLOCK, offsetof(struct raft_message, echo)},
    {"last", HEADER_NUMBER, offsetof(struct raft_message, last)},
    {"last-term", HEADER_NUMBER, offsetof(struct raft_message, last_term)},
};

static const struct header_kind kinds[RAFT_KINDS] = {
    [RAFT_BEAT] = {"BEAT", FIELD_ALL | FIELD_SLOT | FIELD_PREV_TERM | FIELD_TIMES},
    [RAFT_PRE_VOTE] = {"PRE_VOTE", FIELD_ALL | FIELD_SLOT | FIELD_LOG_TERM | FIELD_ID},
    [RAFT_PRE_VOTE_REPLY] = {"PRE_VOTE_REPLY", FIELD_ALL | FIELD_ASKED | FIELD_ID},
    [RAFT_VOTE] = {"VOTE", FIELD_ALL | FIELD_SLOT | FIELD_LOG_TERM | FIELD_ID},
    [RAFT_VOTE_REPLY] = {"VOTE_REPLY", FIELD_ALL | FIELD_ID},
    [RAFT_APPEND] = {"APPEND", FIELD_ALL | FIELD_SLOT | FIELD_PREV_TERM | FIELD_LOG_TERM},
    [RAFT_PROBE] = {"PROBE", FIELD_ALL | FIELD_SLOT | FIELD_PREV_TERM},
    [RAFT_APPENDED] = {"APPENDED", FIELD_ALL | FIELD_SLOT},
    [RAFT_REJECT] = {"REJECT", FIELD_ALL | FIELD_SLOT | FIELD_LOG_TERM | FIELD_FIRST},
    [RAFT_BEHIND] = {"BEHIND", FIELD_ALL | FIELD_SLOT},
    [RAFT_COMMIT] = {"COMMIT", FIELD_ALL},
    [RAFT_NACK] = {"NACK", FIELD_ALL},
    [RAFT_READ_ROUND] = {"READ_ROUND", FIELD_ALL | FIELD_ID | FIELD_LEASE},
    [RAFT_READ_ACK] = {"READ_ACK", FIELD_ALL | FIELD_ID | FIELD_LEASE},
    [RAFT_READ_INDEX] = {"READ_INDEX", FIELD_ALL | FIELD_ID},
    [RAFT_READ_INDEX_OK] = {"READ_INDEX_OK", FIELD_ALL | FIELD_SLOT | FIELD_ID},
    [RAFT_TRANSFER_NOW] = {"TRANSFER_NOW", FIELD_ALL},
    [RAFT_LEND] = {"LEND", FIELD_ALL | FIELD_SLOT | FIELD_PREV_TERM | FIELD_LOG_TERM | FIELD_LAST},
};

/* Rejects messages that no correct member could send, in any state. */
static bool plausible(const void *message)
{
    const struct raft_message *m = message;
    if (m->prev_term > m->term || m->log_term > m->term)
        return false;
    switch (m->kind) {
    case RAFT_LEND:
        if (m->last < m->slot || m->last_term < m->log_term || m->last_term > m->term)
            return false;
        /* fallthrough */
    case RAFT_APPEND:
        return m->slot > 0 && m->log_term > 0 && m->prev_term <= m->log_term &&
               (m->slot > 1) == (m->prev_term > 0);
    case RAFT_PROBE:
        return (m->slot > 0) == (m->prev_term > 0);
    case RAFT_PRE_VOTE:
        return (m->slot > 0) == (m->log_term > 0);
    case RAFT_VOTE:
        return (m->slot > 0) == (m->log_term > 0) && m->log_term < m->term;
    case RAFT_REJECT:
        return m->slot > 0 && m->first > 0 && m->first <= m->slot;
    default:
        return true;
    }
}

const struct header_format raft_messages = {
    .flags = {"leading", "hears-you", "answer", "transfer", "granted"},
    .fields = fields,
    .kinds = kinds,
    .kinds_count = RAFT_KINDS,
    .common = &lease_messages,
    .heartbeat = RAFT_BEAT,
    .size = sizeof(struct raft_message),
    .plausible = plausible,
};

static const struct header_field record_fields[] = {
    {"term", HEADER_NUMBER, offsetof(struct raft_record, term)},
    {"vote", HEADER_NODE, offsetof(struct raft_record, vote)},
    {"chosen", HEADER_NUMBER, offsetof(struct raft_record, delivered_upto)},
};

const struct header_format raft_records = {
    .flags = {[5] = "jump"},
    .fields = record_fields,
    .kinds = &(const struct header_kind){"", 1 | 2 | 4},
    .kinds_count = 1,
    .size = sizeof(struct raft_record),
};
