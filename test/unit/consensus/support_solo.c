/* See support_solo.h. */
#include "consensus/support_solo.h"
#include "libc_mem.h"
#include "test.h"

#include "base/status.h"
#include "consensus/support_cluster.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void solo_panic(const char *file, int line, const char *what)
{
    fprintf(stderr, "%s:%d: %s\n", file, line, what);
    abort();
}

static void solo_send(struct engine_host *host, struct host_message *message)
{
    (void)host;
    host_message_free(message);
}

static void solo_effect(struct engine_host *host, const struct effect *effect)
{
    (void)host;
    (void)effect;
}

static void solo_boot(struct solo *s)
{
    engine_host_boot(&s->host, &s->config, s->now);
    s->p = s->host.engine;
    solo_step(s, (struct input){.kind = INPUT_START});
}

struct solo *solo_new(uint32_t members)
{
    return solo_of(&engine_raft, members);
}

struct solo *solo_of(const struct engine_ops *ops, uint32_t members)
{
    static const struct host_user user = {.send = solo_send, .effect = solo_effect};
    struct solo *s = calloc(1, sizeof *s);
    panic_set_hook(solo_panic);
    s->mem.resize = libc_resize;
    engine_host_init(&s->host, ops, 1, &user, s);
    s->fx = s->host.fx;
    s->now = 1000 * MS;
    s->configuration.count = members;
    s->configuration.quorums = quorum_majority(members);
    for (uint32_t i = 0; i < members; i++)
        s->configuration.members[i] = (struct member){.id = i + 1, .node = (uint16_t)(i + 1)};
    s->config = (struct engine_config){.self = 1,
                                       .configuration = &s->configuration,
                                       .heartbeat_ns = 100 * MS,
                                       .election_ns = 1000 * MS,
                                       .window_slots = 16,
                                       .window_bytes = 4096,
                                       .tail_slots = 8,
                                       .tail_bytes = 4096,
                                       .seed = 7};
    solo_boot(s);
    return s;
}

void solo_free(struct solo *s)
{
    engine_host_free(&s->host);
    assert_int_equal(s->mem.used, 0);
    free(s);
}

void solo_step(struct solo *s, struct input input)
{
    engine_host_step(&s->host, input, s->now);
}

void solo_durable(struct solo *s)
{
    engine_host_durable(&s->host, s->host.written, s->now);
}

void solo_wait(struct solo *s, uint64_t duration)
{
    uint64_t end = s->now + duration;
    for (uint64_t wake = engine_raft.wake(s->p); wake <= end; wake = engine_raft.wake(s->p)) {
        s->now = wake > s->now ? wake : s->now;
        solo_step(s, (struct input){.kind = INPUT_TIME});
    }
    s->now = end;
}

void solo_restart(struct solo *s, uint32_t count, uint64_t snapshot, uint64_t snapshot_term)
{
    uint8_t mark[TERM_MARK_SIZE];
    engine_host_crash(&s->host, count > 0 ? s->host.log[count - 1].lsn : 0);
    s->host.snapshots_count = snapshot > 0 ? 1 : 0;
    s->host.snapshots[0] = host_mark_of(snapshot, term_mark_encode(snapshot_term, mark));
    solo_boot(s);
}

static void solo_give(struct solo *s, uint16_t from, struct raft_message message,
                      struct blob *entry)
{
    uint8_t buffer[HEADER_SIZE_MAX];
    solo_step(s, (struct input){.kind = INPUT_MESSAGE,
                                .from = from,
                                .header = header_encode(&raft_messages, &message, buffer),
                                .entry = entry});
}

void solo_message(struct solo *s, uint16_t from, struct raft_message message)
{
    solo_give(s, from, message, NULL);
}

void solo_append(struct solo *s, uint16_t from, uint64_t term, uint64_t slot, uint64_t log_term,
                 uint64_t prev_term)
{
    uint8_t value[16];
    store_u64(value, log_term);
    store_u64(value + 8, slot);
    struct blob *entry = blob_copy(&s->mem, bytes_of(value, sizeof value));
    solo_give(s, from,
              (struct raft_message){.kind = RAFT_APPEND,
                                    .term = term,
                                    .slot = slot,
                                    .log_term = log_term,
                                    .prev_term = prev_term},
              entry);
    blob_drop(entry);
}

static bool effect_is(const struct effect *effect, uint16_t to, enum raft_kind kind)
{
    return (effect->kind == EFFECT_SEND || effect->kind == EFFECT_SEND_EARLY) && effect->to == to &&
           effect->header.data[0] == kind;
}

bool solo_sent(const struct solo *s, uint16_t to, enum raft_kind kind,
               struct raft_message *ret_message)
{
    for (uint32_t i = s->fx->count; i > 0; i--)
        if (effect_is(&s->fx->items[i - 1], to, kind))
            return header_decode(&raft_messages, s->fx->items[i - 1].header, ret_message);
    return false;
}

bool solo_sends(const struct solo *s, uint16_t to, enum raft_kind kind, bool gated)
{
    for (uint32_t i = 0; i < s->fx->count; i++)
        if (effect_is(&s->fx->items[i], to, kind))
            return (s->fx->items[i].kind == EFFECT_SEND) == gated;
    return false;
}

uint32_t solo_count(const struct solo *s, enum effect_kind kind)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->fx->count; i++)
        count += s->fx->items[i].kind == kind ? 1 : 0;
    return count;
}

uint32_t solo_count_sent(const struct solo *s, uint16_t to, enum raft_kind kind)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->fx->count; i++)
        count += effect_is(&s->fx->items[i], to, kind) ? 1 : 0;
    return count;
}

void solo_lead(struct solo *s)
{
    uint64_t term = s->p->term;
    assert_int_not_equal(s->p->election.leader, NODE_NONE);
    for (uint16_t node = 2; node <= s->configuration.count; node++) /* everybody is there */
        solo_message(s, node, (struct raft_message){.kind = RAFT_NACK, .term = term});
    solo_message(s, s->p->election.leader,
                 (struct raft_message){.kind = RAFT_TRANSFER_NOW, .term = term});
    assert_int_equal(s->p->election.phase, PHASE_CANDIDATE);
    solo_durable(s);
    for (uint16_t node = 2; !raft_leads(s->p); node++)
        solo_message(s, node,
                     (struct raft_message){.kind = RAFT_VOTE_REPLY,
                                           .flags = RAFT_FLAG_GRANTED,
                                           .term = term + 1,
                                           .id = s->p->election.attempt});
    assert_int_equal(s->p->term, term + 1);
}

void solo_follow(struct solo *s, uint16_t from, uint64_t term)
{
    solo_message(s, from, (struct raft_message){.kind = RAFT_COMMIT, .term = term});
    assert_int_equal(s->p->election.leader, from);
    assert_int_equal(s->p->term, term);
}
