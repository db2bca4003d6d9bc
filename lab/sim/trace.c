/*
 * The trace: every event of a run, folded into one hash and optionally printed. A printed line has
 * the time, a column for each member (its role and applied slot), and the event. A star marks the
 * member at which the event happens.
 *
 * Invariant: the hash does not depend on whether the trace is printed.
 */
#include "sim/internal.h"

#include "replica/internal.h"
#include "replica/message.h"
#include "sim/listener.h"

#include <stdio.h>

#define WORDS_MAX 256

static const char *const message_names[] = {
    "?",       "engine",   "forward",       "fetch",          "log",       "log end",
    "nothing", "snapshot", "snapshot read", "snapshot chunk", "lease ask", "lease tell",
    "greet",   "full",     "founding",      "report",         "removed"};
static const char *const voter_status_names[] = {"", "new", "lost", "whole"};

static void fold(struct sim *sim, uint64_t what, uint32_t index, uint64_t a, uint64_t b)
{
    uint64_t hash = hash_fold(sim->hash, sim->now ^ what << 48);
    hash = hash_fold(hash, a + ((uint64_t)index << 56));
    sim->hash = hash_fold(hash, b);
}

/* --- Printing -------------------------------------------------------------------------------- */

static void print_member(const struct sim_member *m, bool acts)
{
    char mark = acts ? '*' : ' ';
    if (m->state == MEMBER_DOWN) {
        printf("%c%-8s", mark, m->halted ? "halted" : "-");
        return;
    }
    if (m->replica == NULL || m->state == MEMBER_BOOTING) {
        printf("%cboot    ", mark);
        return;
    }
    char role = m->replica->role == ROLE_LEADER      ? 'L'
                : m->replica->role == ROLE_CANDIDATE ? 'C'
                                                     : 'F';
    if (m->state != MEMBER_UP)
        role = 'S';
    uint64_t slot = m->replica->machine == NULL ? 0 : machine_slot(m->replica->machine);
    printf("%c%c%c%6" PRIu64, mark, role, m->paused ? 'p' : ' ', slot);
}

static void line_begin(struct sim *sim, uint32_t index)
{
    if (sim->label != NULL)
        printf("%s ", sim->label);
    printf("%6" PRIu64 ".%06" PRIu64 " ", sim->now / MS, sim->now % MS);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        printf("|");
        print_member(&sim->members[i], i == index);
    }
    printf("| ");
}

void trace_begin(struct sim *sim)
{
    if (!sim->options.columns)
        return;
    if (sim->label != NULL)
        printf("%s ", sim->label);
    printf("%13s ", "milliseconds");
    for (uint32_t i = 0; i < sim->options.members; i++)
        printf("| m%-7u", i + 1);
    printf("| what\n");
}

/* Formats a message. Returns false for heartbeats and similarly routine messages. */
static bool describe(const struct sim *sim, struct bytes head, char line[WORDS_MAX])
{
    struct message m;
    if (message_decode(head, &m) != STATUS_OK) {
        snprintf(line, WORDS_MAX, "malformed");
        return true;
    }
    const struct engine_ops *ops = engine_by_id(sim->engines[m.era % SIM_ERAS]);
    if (m.kind == MESSAGE_HANDSHAKE) {
        snprintf(line, WORDS_MAX,
                 "greet %s%s start=%" PRIx64 " behind=%" PRIx64 "/%" PRIu64 " met=%" PRIx64
                 "/%" PRIu64 " ballot=%" PRIu64 ".%u slot=%" PRIu64,
                 voter_status_names[m.voter_status % 4], m.ask ? " asks" : "", m.incarnation,
                 m.previous, m.records, m.met, m.met_log, m.round, m.node, m.slot);
        return true;
    }
    if (m.kind != MESSAGE_ENGINE || ops == NULL || ops->messages == NULL) {
        uint32_t kind = (uint32_t)m.kind;
        snprintf(line, WORDS_MAX, "%s id=%" PRIu64 " slot=%" PRIu64 " offset=%" PRIu64,
                 message_names[kind < sizeof message_names / sizeof message_names[0] ? kind : 0],
                 m.id, m.slot, m.offset);
        return m.kind != MESSAGE_REPORT;
    }
    struct text text = text_of(line, WORDS_MAX);
    header_describe(ops->messages, m.inner, &text);
    return !header_is_heartbeat(ops->messages, m.inner);
}

static const char *const disk_names[] = {"create",         "open",           "close",  "read",
                                         "write",          "sync",           "rename", "remove",
                                         "sync directory", "make directory", "list"};

static void print_fold(enum trace_kind kind, uint64_t a, uint64_t b)
{
    if (kind == TRACE_TIMER)
        printf("timer");
    else if (kind == TRACE_DISK)
        printf("disk: %s at %" PRIu64 ": %s", disk_names[a >> 8], b,
               status_text((enum status)(a & 0xff)));
    else if (kind == TRACE_APPLIED)
        printf("applied %" PRIu64 ", digest %016" PRIx64, a, b);
    printf("\n");
}

/* --- The listener ---------------------------------------------------------------------------- */

static void show(struct sim *sim, struct sim_notice notice)
{
    if (sim->options.listener != NULL)
        sim->options.listener->see(sim->options.listener, sim, &notice);
}

static void show_message(struct sim *sim, enum notice_kind kind, uint32_t index, uint32_t peer,
                         struct bytes head)
{
    char line[WORDS_MAX];
    if (sim->options.listener != NULL && describe(sim, head, line))
        show(sim, (struct sim_notice){.kind = kind, .index = index, .what = line, .a = peer});
}

void trace_loss(struct sim *sim, uint32_t from, uint32_t to, struct bytes head)
{
    show_message(sim, NOTICE_LOSS, from, to, head);
}

void trace_effect(struct sim *sim, uint32_t index, const struct effect *effect)
{
    bool delivers = effect->kind == EFFECT_DELIVER;
    if (delivers || (effect->kind == EFFECT_PERSIST && effect->type == RECORD_ENTRY))
        show(sim, (struct sim_notice){delivers ? NOTICE_DELIVERY : NOTICE_ENTRY, index, "",
                                      effect->slot, 0, effect->entry});
}

bool sim_member_status(const struct sim *sim, uint32_t index, struct engine_status *ret_status)
{
    const struct sim_member *m = &sim->members[index];
    if (m->replica == NULL || (m->state != MEMBER_UP && m->state != MEMBER_STOPPING))
        return false;
    *ret_status = (struct engine_status){
        .role = m->replica->role, .leader = m->replica->leader, .ballot = m->replica->ballot};
    return true;
}

/* --- Recording ------------------------------------------------------------------------------- */

void trace_fold(struct sim *sim, enum trace_kind kind, uint32_t index, uint64_t a, uint64_t b)
{
    fold(sim, kind, index, a, b);
    if (sim->options.columns) {
        line_begin(sim, index);
        print_fold(kind, a, b);
    }
}

void trace_message(struct sim *sim, enum trace_kind kind, uint32_t index, uint32_t peer,
                   struct bytes head, uint64_t entry_size)
{
    /* The sizes and a few bytes from each end distinguish messages well enough. */
    uint64_t ends = head.size < 8 ? 0 : load_u64(head.data + head.size - 8);
    if (head.size >= 24)
        ends = hash_fold(ends, load_u64(head.data + 16));
    fold(sim, (uint64_t)kind | (uint64_t)peer << 8, index, entry_size << 16 | head.size, ends);
    show_message(sim, kind == TRACE_SEND ? NOTICE_SEND : NOTICE_ARRIVAL, index, peer, head);
    if (!sim->options.columns)
        return;
    line_begin(sim, index);
    printf("m%u %s m%u ", index + 1, kind == TRACE_SEND ? "->" : "<-", peer + 1);
    char line[WORDS_MAX];
    (void)describe(sim, head, line);
    printf("%s", line);
    if (entry_size > 0)
        printf(" +%" PRIu64, entry_size);
    printf("\n");
}

void trace_note(struct sim *sim, uint32_t index, const char *what, const char *more)
{
    if (!sim->options.columns)
        return;
    line_begin(sim, index);
    printf("m%u: %s %s\n", index + 1, what, more);
}

void sim_trace(struct sim *sim, uint32_t index, const char *what, uint64_t a, uint64_t b)
{
    fold(sim, hash_bytes(TRACE_KINDS, bytes_text(what)), index, a, b);
    show(sim, (struct sim_notice){NOTICE_NOTE, index, what, a, b, NULL});
    if (!sim->options.columns)
        return;
    line_begin(sim, index);
    printf("m%u: %s %" PRIu64 " %" PRIu64 "\n", index + 1, what, a, b);
}
