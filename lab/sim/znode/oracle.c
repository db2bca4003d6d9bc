/*
 * Checks a member's whole tree, and a restored backup, against the model. link.c has the checks of
 * a single connection.
 */
#include "sim/znode/oracle.h"

#include "sim/restore.h"

bool tree_stat_equal(const struct znode_stat *a, const struct znode_stat *b)
{
    return memcmp(a, b, offsetof(struct znode_stat, children) + sizeof a->children) == 0;
}

bool tree_node_equal(const struct znode *node, const struct tree_version *v)
{
    return tree_stat_equal(&node->stat, &v->stat) && node->null == v->null &&
           bytes_equal(node->data, v->data);
}

void tree_check_promise(struct sim *sim, const struct tree_session *s)
{
    if (s->expired_ns == 0 || sim_options(sim)->jump != 0)
        return;
    uint64_t early =
        sim_ended_early(sim, RENEWAL_OF_SESSION, s->promised_ns, s->lifetime_ns, s->expired_ns);
    if (early > 0)
        sim_violation(sim, "session", "session %" PRIx64 " expires %" PRIu64 " ns too early",
                      s->connected.id, early);
}

static void compare_nodes(struct oracle *o, const struct machine *machine)
{
    uint64_t zxid = znode_zxid(machine);
    struct znode_totals left = znode_totals(machine);
    for (const struct tree_node *p = o->truth->tree->nodes; p != NULL; p = p->next) {
        const struct tree_version *v = tree_version(p, zxid);
        struct znode node = {0};
        struct znode_acl first;
        if (v == NULL)
            continue;
        bool same = znode_get(machine, p->path, &node) && tree_node_equal(&node, v);
        struct reader acl = znode_acl_list(machine, node.acl);
        demand(o, same && znode_acl_next(&acl, &first) && first.rights == v->rights, "tree",
               "%.*s is missing or wrong at zxid %" PRIx64, (int)p->path.size,
               (const char *)p->path.data, zxid);
        left.nodes--;
        left.ephemerals -= v->stat.owner != 0;
    }
    demand(o, left.nodes == 0 && left.ephemerals == 0, "tree",
           "the number of nodes, or of ephemeral ones, is wrong at zxid %" PRIx64, zxid);
}

/* Reads the first member that reaches a zxid. The digest shows that the others are the same. */
void tree_oracle_state(struct oracle *o, const struct machine *machine, bool installed)
{
    struct tree_model *m = o->truth->tree;
    if (m == NULL || m->zxid == ZXID_FIRST)
        return;
    if (installed)
        compare_nodes(o, machine);
    if (machine_slot(machine) != o->truth->slot)
        return;
    demand(o, znode_zxid(machine) == m->zxid, "tree", "the zxid is %" PRIx64 ", not %" PRIx64,
           znode_zxid(machine), m->zxid);
    if (m->compared == m->zxid)
        return;
    m->compared = m->zxid;
    compare_nodes(o, machine);
    demand(o, znode_totals(machine).sessions == m->sessions_live, "tree",
           "the number of sessions is wrong at zxid %" PRIx64, m->zxid);
    for (const struct tree_session *s = m->sessions; s != NULL; s = s->next)
        tree_check_promise(o->sim, s);
}

void tree_oracle_back_up(struct tree_oracle *o, struct machine *machine)
{
    uint64_t size;
    if (znode_zxid(machine) == 0)
        return;
    struct machine_saver *saver = machine_save_extras(machine, &size);
    o->backup_zxid = znode_zxid(machine);
    o->backup_era = *machine_era(machine);
    o->backup_era.slot = 0;
    buffer_clear(&o->backup);
    while (machine_save_next(saver, &o->backup))
        continue;
    machine_save_end(saver);
}

static void restore(struct tree_oracle *o)
{
    struct machine *machine = machine_new(o->w->mem, &o->backup_era);
    struct machine_loader *loader = machine_load_extras(machine);
    enum status status = machine_load_piece(loader, buffer_bytes(&o->backup));
    bool whole = machine_load_end(loader) == STATUS_OK && status == STATUS_OK;
    for (const struct tree_node *p = o->model->nodes; p != NULL; p = p->next) {
        const struct tree_version *v = tree_version(p, o->backup_zxid);
        struct znode node;
        if (v != NULL && v->stat.owner == 0)
            whole &= znode_get(machine, p->path, &node) && node.stat.mzxid == v->stat.mzxid &&
                     node.creates == v->creates && bytes_equal(node.data, v->data);
    }
    struct znode_totals totals = znode_totals(machine);
    sim_raise(o->w->mem, machine, sim_wall_ms(0));
    demand(o, whole, "tree", "a backup does not give the tree back");
    demand(o, znode_zxid(machine) > o->model->zxid, "zxid",
           "a restored backup is behind what clients have seen");
    demand(o, totals.sessions + totals.ephemerals == 0, "session",
           "a restored backup brings sessions back to life");
    machine_free(machine);
}

void tree_oracle_judge(struct tree_oracle *o)
{
    if (o->backup_zxid != 0)
        restore(o);
    for (uint32_t index = 0; index < sim_members(o->sim); index++) {
        const struct replica *replica = sim_replica(o->sim, index);
        demand(o, replica == NULL || znode_watch_totals(replica).watches == 0, "event",
               "member %u keeps the watches of a closed connection", index + 1);
    }
}
