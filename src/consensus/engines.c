/* The engines there are, and the step that all have in common. doc/adding-an-engine.md says how to
 * add one. */
#include "consensus/local.h"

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

void engine_step(const struct engine_ops *ops, void *engine, const struct input *input,
                 struct effects *fx)
{
    struct local *my = engine;
    my->again = false;
    if (input->now > my->now)
        my->now = input->now;
    if (input->kind == INPUT_HEARD) {
        struct peer *peer = local_peer(my, input->from);
        if (peer != NULL && peer->heard_ns != 0)
            peer_heard(my, peer, peer->delivered_upto, false);
    } else if (input->kind == INPUT_DURABLE) {
        if (input->lsn.value > my->durable.value)
            my->durable = input->lsn;
    } else {
        ops->on[input->kind](engine, input, fx);
    }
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
