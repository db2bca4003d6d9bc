/* Header formats of Zab messages and log records, as tables (consensus/head.h), and the function
 * that sends every message. */
#include "consensus/zab/zab.h"

/* Bit masks, by index in the field table. */
enum {
    ALL = 1 | 2,
    CURRENT = 4,
    SLOT = 8,
    ZXID = SLOT | 16,
    TRANSACTION = ZXID | 32,
    SESSION = 64,
    TIMES = 128 | 256,
    READ = 512 | 1024 | 2048,
};

static const struct head_field fields[] = {
    {"epoch", HEAD_NUMBER, offsetof(struct zab_head, epoch)},
    {"chosen", HEAD_NUMBER, offsetof(struct zab_head, delivered_upto)},
    {"current", HEAD_NUMBER, offsetof(struct zab_head, current)},
    {"slot", HEAD_NUMBER, offsetof(struct zab_head, slot)},
    {"of", HEAD_NUMBER, offsetof(struct zab_head, slot_epoch)},
    {"prev", HEAD_NUMBER, offsetof(struct zab_head, prev_epoch)},
    {"session", HEAD_ANY, offsetof(struct zab_head, session)},
    {"stamp", HEAD_CLOCK, offsetof(struct zab_head, stamp)},
    {"echo", HEAD_CLOCK, offsetof(struct zab_head, echo)},
    {"id", HEAD_ANY, offsetof(struct zab_head, read.id)},
    {"slot", HEAD_NUMBER, offsetof(struct zab_head, read.slot)},
    {"lease", HEAD_CLOCK, offsetof(struct zab_head, read.lease)},
};

static const struct head_kind kinds[ZAB_KINDS] = {
    [ZAB_PING] = {"PING", ALL | ZXID | SESSION | TIMES},
    [ZAB_LOOKING] = {"LOOKING", ALL | CURRENT | ZXID | SESSION},
    [ZAB_CEPOCH] = {"CEPOCH", ALL | SESSION},
    [ZAB_NEWEPOCH] = {"NEWEPOCH", ALL},
    [ZAB_ACKEPOCH] = {"ACKEPOCH", ALL | CURRENT | ZXID | SESSION},
    [ZAB_PULL] = {"PULL", ALL | SLOT},
    [ZAB_HISTORY] = {"HISTORY", ALL | TRANSACTION},
    [ZAB_SNAP] = {"SNAP", ALL | SLOT},
    [ZAB_DIFF] = {"DIFF", ALL | TRANSACTION | SESSION},
    [ZAB_NEWLEADER] = {"NEWLEADER", ALL | ZXID | SESSION},
    [ZAB_PROPOSE] = {"PROPOSE", ALL | TRANSACTION | SESSION},
    [ZAB_ACK] = {"ACK", ALL | SLOT},
    [ZAB_COMMIT] = {"COMMIT", ALL},
    [ZAB_TRANSFER_NOW] = {"TRANSFER_NOW", ALL},
    [ZAB_READ + READ_ROUND] = {"READ_ROUND", ALL | READ},
    [ZAB_READ + READ_ACK] = {"READ_ACK", ALL | READ},
    [ZAB_READ + READ_INDEX] = {"READ_INDEX", ALL | READ},
    [ZAB_READ + READ_INDEX_OK] = {"READ_INDEX_OK", ALL | READ},
};

static bool has_entry(const struct zab_head *head)
{
    return (kinds[head->kind].fields & TRANSACTION) == TRANSACTION;
}

static bool plausible(const void *message)
{
    const struct zab_head *h = message;
    return h->current <= h->epoch && h->slot_epoch <= h->epoch && h->prev_epoch <= h->slot_epoch &&
           (!has_entry(h) || (h->slot > 0 && h->slot_epoch > 0));
}

const struct head_format zab_messages = {.flags = {"leading", "hears-you", "answer"},
                                         .fields = fields,
                                         .kinds = kinds,
                                         .kinds_count = ZAB_KINDS,
                                         .common = &share_messages,
                                         .heartbeat = ZAB_PING,
                                         .size = sizeof(struct zab_head),
                                         .plausible = plausible};

const struct head_format zab_records = {.flags = {[3] = "jump", "trunc"},
                                        .fields = fields,
                                        .kinds = &(const struct head_kind){"", ALL | CURRENT},
                                        .kinds_count = 1,
                                        .size = sizeof(struct zab_head),
                                        .plausible = plausible};

void zab_send(const struct zab *z, uint16_t to, struct zab_head head, struct effects *fx)
{
    head.flags |= zab_leads(z) ? ZAB_FLAG_LEADING : 0;
    head.epoch = z->accepted_epoch;
    head.current = z->current_epoch;
    head.delivered_upto = z->log.delivered_upto;
    head.slot_epoch = term_log_term(&z->history, head.slot);
    head.prev_epoch = term_log_term(&z->history, head.slot - 1);
    struct bytes bytes = effects_head(fx, &zab_messages, &head);
    struct blob *entry = has_entry(&head) ? window_find(&z->log, head.slot)->entry : NULL;
    if (head.kind == ZAB_NEWEPOCH || head.kind == ZAB_ACKEPOCH || head.kind == ZAB_ACK)
        effects_send(fx, to, bytes, NULL);
    else if (head.kind >= ZAB_READ)
        effects_send_until(fx, to, bytes, head.read.until);
    else if (!election_undeclared(&z->election, &z->my))
        effects_send_early(fx, to, bytes, entry);
}
