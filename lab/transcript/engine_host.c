/* A minimal in-memory host for one engine (engine_host.h): its log, the durability gate, snapshots,
 * crashes and replay. */
#include "transcript/engine_host.h"

#include <stdlib.h>

struct host_mark host_mark_of(uint64_t slot, struct bytes bytes)
{
    struct host_mark mark = {.slot = slot, .size = (uint8_t)bytes.size};
    ensure(bytes.size <= sizeof mark.bytes);
    if (bytes.size > 0)
        memcpy(mark.bytes, bytes.data, bytes.size);
    return mark;
}

struct host_message *host_message_new(uint16_t from, uint16_t to, struct bytes header,
                                      struct blob *entry)
{
    struct host_message *message = calloc(1, sizeof *message);
    ensure(header.size <= sizeof message->header);
    message->from = from;
    message->to = to;
    message->header_size = (uint8_t)header.size;
    memcpy(message->header, header.data, header.size);
    message->entry = blob_keep(entry);
    return message;
}

void host_message_free(struct host_message *message)
{
    blob_drop(message->entry);
    free(message);
}

void engine_host_init(struct engine_host *host, const struct engine_ops *ops, uint16_t node,
                      const struct host_user *user, void *owner)
{
    *host = (struct engine_host){.ops = ops, .node = node, .user = user, .owner = owner};
    host->fx = calloc(1, sizeof *host->fx);
}

/* --- Effects --------------------------------------------------------------------------------- */

static void append(struct engine_host *host, const struct effect *effect)
{
    if (host->log_count == host->log_capacity) {
        host->log_capacity = host->log_capacity * 2 + 64;
        host->log = realloc(host->log, host->log_capacity * sizeof *host->log);
    }
    struct host_record *record = &host->log[host->log_count++];
    *record = (struct host_record){.type = effect->type,
                                   .header_size = (uint8_t)effect->header.size,
                                   .lsn = effect->lsn.value,
                                   .slot = effect->slot,
                                   .entry = blob_keep(effect->entry)};
    ensure(effect->header.size <= sizeof record->header);
    memcpy(record->header, effect->header.data, effect->header.size);
    host->written = record->lsn;
}

static void release_held(struct engine_host *host)
{
    while (host->held != NULL && host->held->lsn <= host->durable) {
        struct host_message *message = host->held;
        host->held = message->next;
        message->next = NULL;
        host->user->send(host, message);
    }
}

static void send(struct engine_host *host, const struct effect *effect)
{
    struct host_message *message =
        host_message_new(host->node, effect->to, effect->header, effect->entry);
    if (effect->kind == EFFECT_SEND_EARLY) {
        host->user->send(host, message);
        return;
    }
    message->gated = true;
    message->lsn = host->written;
    struct host_message **end = &host->held;
    while (*end != NULL)
        end = &(*end)->next;
    *end = message;
    if (message->lsn > host->durable && host->user->held != NULL)
        host->user->held(host, message);
    release_held(host);
}

void engine_host_step(struct engine_host *host, struct input input, uint64_t now)
{
    input.now = now;
    effects_clear(host->fx);
    engine_step(host->ops, host->engine, &input, host->fx);
    host->ops->check(host->engine);
    for (uint32_t i = 0; i < host->fx->count; i++) {
        const struct effect *effect = &host->fx->items[i];
        if (effect->kind == EFFECT_SEND || effect->kind == EFFECT_SEND_EARLY) {
            send(host, effect);
            continue;
        }
        if (effect->kind == EFFECT_PERSIST)
            append(host, effect);
        host->user->effect(host, effect);
        if (effect->kind == EFFECT_DELIVER)
            host->applied = host_mark_of(effect->slot, effect->header);
    }
}

void engine_host_durable(struct engine_host *host, uint64_t lsn, uint64_t now)
{
    host->durable = lsn;
    release_held(host);
    engine_host_step(host, (struct input){.kind = INPUT_DURABLE, .lsn = {lsn}}, now);
}

/* --- Snapshots and the log ------------------------------------------------------------------- */

const struct host_mark *engine_host_newest(const struct engine_host *host)
{
    return host->snapshots_count == 0 ? NULL : &host->snapshots[host->snapshots_count - 1];
}

static void tell_snapshot(struct engine_host *host, uint64_t now)
{
    const struct host_mark *newest = engine_host_newest(host);
    if (host->applied.slot < newest->slot)
        host->applied = *newest;
    engine_host_step(host,
                     (struct input){.kind = INPUT_SNAPSHOT,
                                    .slot = newest->slot,
                                    .header = bytes_of(newest->bytes, newest->size)},
                     now);
}

void engine_host_snapshot(struct engine_host *host, struct host_mark mark, uint64_t now)
{
    if (host->snapshots_count == HOST_SNAPSHOTS_MAX)
        memmove(host->snapshots, host->snapshots + 1,
                --host->snapshots_count * sizeof host->snapshots[0]);
    host->snapshots[host->snapshots_count++] = mark;
    tell_snapshot(host, now);
    host->restated = host->written;
}

uint32_t engine_host_trim(struct engine_host *host, uint64_t lsn, uint64_t slot)
{
    uint32_t gone = 0;
    while (gone < host->log_count && host->log[gone].lsn < lsn && host->log[gone].slot <= slot &&
           host->log[gone].lsn <= host->durable)
        blob_drop(host->log[gone++].entry);
    host->log_count -= gone;
    memmove(host->log, host->log + gone, host->log_count * sizeof *host->log);
    return gone;
}

const struct host_record *engine_host_entry(const struct engine_host *host, uint64_t slot)
{
    for (uint32_t i = host->log_count; i > 0; i--)
        if (host->log[i - 1].type == RECORD_ENTRY && host->log[i - 1].slot == slot)
            return &host->log[i - 1];
    return NULL;
}

/* --- Boot and crash --------------------------------------------------------------------------- */

void engine_host_boot(struct engine_host *host, const struct engine_config *config, uint64_t now)
{
    host->engine = calloc(1, host->ops->size(config));
    host->ops->init(host->engine, config);
    effects_init(host->fx, (struct lsn){host->written});
    host->applied = (struct host_mark){.slot = config->begin_slot};
    host->restated = 0;
    if (host->snapshots_count > 0)
        tell_snapshot(host, now);
    for (uint32_t i = 0; i < host->log_count; i++) {
        const struct host_record *record = &host->log[i];
        engine_host_step(host,
                         (struct input){.kind = INPUT_RECORD,
                                        .type = record->type,
                                        .lsn = {record->lsn},
                                        .slot = record->slot,
                                        .header = bytes_of(record->header, record->header_size),
                                        .entry = record->entry},
                         now);
    }
}

void engine_host_crash(struct engine_host *host, uint64_t keep)
{
    if (host->engine != NULL) {
        effects_clear(host->fx);
        host->ops->release(host->engine);
        free(host->engine);
        host->engine = NULL;
    }
    while (host->held != NULL) {
        struct host_message *message = host->held;
        host->held = message->next;
        host_message_free(message);
    }
    while (host->log_count > 0 && host->log[host->log_count - 1].lsn > keep)
        blob_drop(host->log[--host->log_count].entry);
    host->written = host->durable = keep;
}

void engine_host_free(struct engine_host *host)
{
    engine_host_crash(host, 0);
    free(host->log);
    free(host->fx);
}
