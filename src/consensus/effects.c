/* The ordered list of effects that an engine step fills in (engine.h). The list copies headers and
 * holds references to entries, so it does not depend on what the engine does next.
 *
 * Invariant: effects are listed in call order. The host's durability gate relies on that order
 * alone: a SEND waits until the records listed before it are durable. */
#include "consensus/engine.h"

void effects_init(struct effects *fx, struct lsn lsn_last)
{
    fx->count = 0;
    fx->headers_used = 0;
    fx->lsn_last = lsn_last;
}

void effects_clear(struct effects *fx)
{
    for (uint32_t i = 0; i < fx->count; i++)
        blob_drop(fx->items[i].entry);
    fx->count = 0;
    fx->headers_used = 0;
}

/* Copies the header and takes a reference to the entry. */
static void add(struct effects *fx, struct effect effect)
{
    ensure(fx->count < EFFECTS_MAX);
    ensure(effect.header.size <= EFFECTS_HEADERS_MAX - fx->headers_used);
    effect.header = bytes_copy(fx->headers + fx->headers_used, effect.header);
    fx->headers_used += effect.header.size;
    blob_keep(effect.entry);
    fx->items[fx->count++] = effect;
}

struct bytes effects_header(struct effects *fx, const struct header_format *format,
                            const void *header)
{
    return header_encode(format, header, fx->scratch);
}

struct lsn effects_persist(struct effects *fx, enum record_type type, uint64_t slot,
                           struct bytes header, struct blob *entry)
{
    fx->lsn_last.value++;
    add(fx, (struct effect){EFFECT_PERSIST, .type = (uint8_t)type, .lsn = fx->lsn_last,
                            .slot = slot, .header = header, .entry = entry});
    return fx->lsn_last;
}

void effects_send(struct effects *fx, uint16_t to, struct bytes header, struct blob *entry)
{
    add(fx, (struct effect){EFFECT_SEND, .to = to, .until = TIME_NEVER, .header = header,
                            .entry = entry});
}

void effects_send_early(struct effects *fx, uint16_t to, struct bytes header, struct blob *entry)
{
    add(fx, (struct effect){EFFECT_SEND_EARLY, .to = to, .until = TIME_NEVER, .header = header,
                            .entry = entry});
}

void effects_send_until(struct effects *fx, uint16_t to, struct bytes header, uint64_t until)
{
    add(fx, (struct effect){EFFECT_SEND_EARLY, .to = to, .until = until, .header = header});
}

void effects_deliver(struct effects *fx, uint64_t slot, struct bytes mark, struct blob *entry)
{
    ensure(mark.size <= MARK_MAX);
    add(fx, (struct effect){EFFECT_DELIVER, .slot = slot, .header = mark, .entry = entry});
}

void effects_read_ok(struct effects *fx, uint64_t token, uint64_t slot, uint64_t until)
{
    add(fx, (struct effect){EFFECT_READ_OK, .token = token, .slot = slot, .until = until});
}

void effects_read_fail(struct effects *fx, uint64_t token)
{
    add(fx, (struct effect){EFFECT_READ_FAIL, .token = token});
}

void effects_reject(struct effects *fx, uint64_t token, uint16_t leader)
{
    add(fx, (struct effect){EFFECT_REJECT, .token = token, .to = leader});
}

void effects_fetch(struct effects *fx, uint64_t slot)
{
    add(fx, (struct effect){EFFECT_FETCH, .slot = slot});
}

void effects_conflict(struct effects *fx, uint64_t slot)
{
    add(fx, (struct effect){EFFECT_CONFLICT, .slot = slot});
}

void effects_role(struct effects *fx, enum role role, uint16_t leader, struct ballot ballot)
{
    add(fx, (struct effect){EFFECT_ROLE, .role = role, .to = leader, .ballot = ballot});
}
