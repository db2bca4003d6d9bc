/* The table of consensus engines, and the part of a step that they all share. README.md explains
 * how to add an engine. */
#include "consensus/shared/local.h"

const struct engine_ops *const engines_all[] = {
    &engine_multipaxos, &engine_raft, &engine_zab, &engine_mencius, &engine_fastpaxos, NULL,
};

const struct engine_ops *engine_by_name(const char *name)
{
    for (size_t i = 0; engines_all[i] != NULL; i++)
        if (bytes_equal(bytes_text(engines_all[i]->name), bytes_text(name)))
            return engines_all[i];
    return NULL;
}

const struct engine_ops *engine_by_id(uint16_t id)
{
    for (size_t i = 0; engines_all[i] != NULL; i++)
        if (engines_all[i]->id == id)
            return engines_all[i];
    return NULL;
}

/* Updates struct local from the input. False if the engine's handler must not be called. */
static bool note_input(struct local *my, const struct input *input)
{
    bool of_peer =
        input->kind == INPUT_HEARD || input->kind == INPUT_BACKLOG || input->kind == INPUT_PEER;
    struct peer *peer = of_peer ? local_peer(my, input->from) : NULL;
    my->again = false;
    my->sick = input->sick;
    my->slow_disks = input->slow_disks;
    my->better = input->better;
    my->worse = input->worse;
    my->config.election_ns = input->election_ns != 0 ? input->election_ns : my->config.election_ns;
    my->lease_ns = input->lease_ns != 0 ? input->lease_ns : my->lease_ns;
    if (input->slow.allowance_ns > 0)
        peers_excuse(my, &input->slow, input->now);
    local_advance(my, input->now);
    switch (input->kind) {
    case INPUT_HEARD:
        if (peer == NULL || peer->heard_ns == 0)
            return false;
        peer_heard(my, peer, peer->delivered_upto, false);
        peer->arriving_ns = my->now;
        return my->started;
    case INPUT_BACKLOG:
        if (peer != NULL)
            peer_on_backlog(my, peer);
        return false;
    case INPUT_DURABLE:
        my->durable.value = max_u64(my->durable.value, input->lsn.value);
        return false;
    case INPUT_PEER:
        if (peer == NULL || !my->started)
            return false;
        peer->down = !input->up;
        peer_ignore_gap(peer); /* it spans a restart or a reconnection */
        if (peer->down)
            peer->excused_ns = min_u64(peer->excused_ns, my->now);
        return true;
    case INPUT_START:
        if (my->started)
            return false;
        my->started = true;
        return true;
    default:
        return input->kind != INPUT_TIME || my->started;
    }
}

uint64_t engine_excused_silence(const void *engine)
{
    return peers_excused_silence(engine);
}

struct bytes engine_lease_scope(const void *engine, uint32_t index)
{
    return blob_bytes(((const struct local *)engine)->peers[index].lease_scope);
}

uint64_t engine_quorum_heard(const void *engine, uint64_t now)
{
    const struct local *my = engine;
    uint64_t heard[MEMBERS_MAX] = {0};
    heard[my->index] = now;
    peers_each (peer, my)
        heard[peer->index] = peer->hears_us ? peer->heard_ns : 0;
    return local_quorum_slot(my, heard);
}

void engine_step(const struct engine_ops *ops, void *engine, const struct input *input,
                 struct effects *fx)
{
    struct local *my = engine;
    const struct engine_ops *handles = ops->on[input->kind] != NULL ? ops : ops->extends;
    if (note_input(my, input) && handles != NULL)
        handles->on[input->kind](engine, input, fx);
    if (my->started)
        ops->settle(engine, fx);
}

uint16_t engine_source(const struct engine_status *status, uint16_t after)
{
    uint16_t found = NODE_NONE;
    uint32_t first = 0;
    for (uint32_t i = 0; i < status->peers_count; i++)
        if (status->peers[i].node == (after == NODE_NONE ? status->leader : after))
            first = after == NODE_NONE ? i : i + 1;
    for (uint32_t i = 0; i < status->peers_count && found == NODE_NONE; i++) {
        const struct engine_peer *peer = &status->peers[(first + i) % status->peers_count];
        if (peer->up && peer->delivered_upto > status->delivered_upto)
            found = peer->node;
    }
    return found;
}

const char *engine_choice(size_t i)
{
    return engines_all[i] == NULL ? NULL : engines_all[i]->name;
}
