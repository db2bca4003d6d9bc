/* Two naive replication schemes without consensus, which `synod learn` uses to show how they fail.
 * They are not in the `synod` program, so no real cluster can run them.
 *
 * Members form a ring. They send heartbeats to their neighbours and forward those that they receive
 * (gossip; with two members, plain heartbeats). The leader copies each write to its group, and
 * commits it when the whole group has it. The engines differ in how they treat silence:
 *
 *     naive    a silent member is dead. The rest form the group, and the lowest number leads
 *     manual   silence proves nothing. Writes are refused until an operator appoints a leader
 */
#include "consensus/shared/local.h"
#include "transcript/host.h"

enum {
    ALIVE = 1,
    COPY,
    COPIED,
    KINDS
};

struct note {
    uint8_t kind;
    uint8_t flags;
    uint16_t member;
    uint64_t at;
    uint64_t slot;
};

struct naive {
    struct local my;
    uint64_t alive_ns[HOST_MEMBERS_MAX]; /* when each member was last known to be alive */
    uint64_t beat_ns;
    member_set group;
    member_set copies;  /* the members that have the pending write */
    struct blob *write; /* the pending write, or NULL */
    uint64_t committed;
};

static const struct header_field fields[] = {{"member", HEADER_NODE, offsetof(struct note, member)},
                                             {"at", HEADER_CLOCK, offsetof(struct note, at)},
                                             {"slot", HEADER_NUMBER, offsetof(struct note, slot)}};
static const struct header_kind kinds[KINDS] = {
    [ALIVE] = {"ALIVE", 1 | 2}, [COPY] = {"COPY", 4}, [COPIED] = {"COPIED", 4}};
static const struct header_format notes = {
    .fields = fields, .kinds = kinds, .kinds_count = KINDS, .size = sizeof(struct note)};

static void tell(struct naive *n, member_set whom, struct note note, struct effects *fx)
{
    uint8_t buffer[HEADER_SIZE_MAX];
    peers_each (peer, &n->my)
        if (whom & peer_bit(peer))
            effects_send(fx, peer->node, header_encode(&notes, &note, buffer),
                         note.kind == COPY ? n->write : NULL);
}

/* Forwards a new heartbeat to both neighbours, except the one that sent it. */
static void gossip(struct naive *n, struct note beat, member_set from, struct effects *fx)
{
    uint32_t count = n->my.config.configuration->count;
    member_set neighbours = 1u << (n->my.index + 1) % count;
    neighbours |= 1u << (n->my.index + count - 1) % count;
    if (beat.member == NODE_NONE || beat.at <= n->alive_ns[beat.member - 1])
        return;
    n->alive_ns[beat.member - 1] = beat.at;
    tell(n, neighbours & ~from, beat, fx);
}

static member_set heard_of(const struct naive *n)
{
    member_set heard = n->my.self;
    peers_each (peer, &n->my)
        if (n->my.now < n->alive_ns[peer->index] + n->my.config.election_ns)
            heard |= peer_bit(peer);
    return heard;
}

static uint16_t leader_of(const void *engine)
{
    return (uint16_t)(__builtin_ctzll(((const struct naive *)engine)->group) + 1);
}

static enum role role_of(const struct naive *n)
{
    return leader_of(n) == n->my.config.self ? ROLE_LEADER : ROLE_FOLLOWER;
}

static void regroup(struct naive *n, member_set group, struct effects *fx)
{
    uint16_t before = leader_of(n);
    n->group = group;
    if (leader_of(n) != before)
        effects_role(fx, role_of(n), leader_of(n), (struct ballot){0});
}

/* A leader takes no write while a member of its group is silent. */
static uint32_t capacity(const void *engine)
{
    const struct naive *n = engine;
    return role_of(n) == ROLE_LEADER && n->write == NULL && (n->group & ~heard_of(n)) == 0;
}

static void commit(struct naive *n, struct blob *entry, struct effects *fx)
{
    (void)effects_persist(fx, RECORD_ENTRY, ++n->committed, bytes_text(""), entry);
    effects_deliver(fx, n->committed, (struct bytes){0}, entry);
}

static void on_note(struct naive *n, const struct input *input, struct effects *fx)
{
    struct note note;
    member_set from = (member_set)1 << (input->from - 1);
    if (!header_decode(&notes, input->header, &note))
        return;
    if (note.kind == ALIVE) {
        gossip(n, note, from, fx);
    } else if (note.kind == COPY && note.slot == n->committed + 1) {
        commit(n, input->entry, fx);
        tell(n, from, (struct note){.kind = COPIED, .slot = note.slot}, fx);
    } else if (note.slot == n->committed + 1) {
        n->copies |= from;
    }
}

static void on_input(void *engine, const struct input *input, struct effects *fx)
{
    struct naive *n = engine;
    if (input->kind == INPUT_MESSAGE) {
        on_note(n, input, fx);
    } else if (input->kind == INPUT_PROPOSE && capacity(n) > 0) {
        n->write = blob_keep(input->entry);
        n->copies = n->my.self;
        tell(n, n->group, (struct note){.kind = COPY, .slot = n->committed + 1}, fx);
    } else if (input->kind == INPUT_PROPOSE) {
        effects_reject(fx, input->token, leader_of(n));
    } else if (input->kind == INPUT_TRANSFER) {
        regroup(n, n->my.self, fx);
    } else if (input->kind == INPUT_RECORD) {
        effects_deliver(fx, ++n->committed, (struct bytes){0}, input->entry);
    } else if (input->kind == INPUT_START) {
        n->beat_ns = input->now + n->my.config.heartbeat_ns;
        peers_each (peer, &n->my)
            n->alive_ns[peer->index] = input->now;
    } else if (input->kind == INPUT_TIME) {
        n->beat_ns = input->now + n->my.config.heartbeat_ns;
        gossip(n, (struct note){.kind = ALIVE, .member = n->my.config.self, .at = input->now}, 0,
               fx);
    }
}

static void release(void *engine)
{
    struct naive *n = engine;
    blob_drop(n->write);
    n->write = NULL;
}

static void commit_if_copied(void *engine, struct effects *fx)
{
    struct naive *n = engine;
    if (n->write == NULL || (n->group & ~n->copies) != 0)
        return;
    commit(n, n->write, fx);
    release(n);
}

/* The deliberate bug: the silent members may be alive, and consider this one dead. */
static void fail_over(void *engine, struct effects *fx)
{
    regroup(engine, heard_of(engine), fx);
    commit_if_copied(engine, fx);
}

/* --- The tables ------------------------------------------------------------------------------ */

static size_t size_of(const struct engine_config *config)
{
    ensure(config->configuration->count <= HOST_MEMBERS_MAX);
    return sizeof(struct naive);
}

static void init(void *engine, const struct engine_config *config)
{
    struct naive *n = engine;
    *n = (struct naive){.group = configuration_all(config->configuration)};
    local_init(&n->my, config);
}

static uint64_t wake(const void *engine)
{
    return ((const struct naive *)engine)->beat_ns;
}

static void status(const void *engine, struct engine_status *ret_status)
{
    const struct naive *n = engine;
    *ret_status = (struct engine_status){.role = role_of(n),
                                         .leader = leader_of(n),
                                         .delivered_upto = n->committed,
                                         .next_slot = n->committed + 1};
}

static void check(const void *engine)
{
    const struct naive *n = engine;
    ensure((n->group & n->my.self) != 0);
}

#define NAIVE_OPS                                                                                  \
    .size = size_of, .init = init, .release = release, .on = {[0 ... INPUT_KINDS - 1] = on_input}, \
    .wake = wake, .proposer = leader_of, .capacity = capacity, .status = status, .check = check,   \
    .messages = &notes

const struct engine_ops engine_naive = {.name = "naive", .settle = fail_over, NAIVE_OPS};
const struct engine_ops engine_manual = {.name = "manual", .settle = commit_if_copied, NAIVE_OPS};
