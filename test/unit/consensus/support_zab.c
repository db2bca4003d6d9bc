/* What the messages of Zab tell: an epoch has one leader and one history; it proposes only when all
 * of earlier epochs is delivered; and what was acknowledged is found after any crash. */
#include "consensus/support_cluster_internal.h"

#include "consensus/zab/zab.h"

#define EPOCHS 4096

struct oracle {
    struct epoch {
        uint16_t leader;
        uint16_t promised[CLUSTER_MAX]; /* to whom, while it had no leader */
        uint64_t initial_upto;          /* the last slot of an earlier epoch that its leader sent */
    } epochs[EPOCHS];
    struct claims {
        uint64_t accepted;
        uint64_t current;
        uint64_t acked; /* in that currentEpoch */
    } members[CLUSTER_MAX];
};

static void once(const struct cluster *c, uint16_t *who, uint16_t node, const char *what)
{
    if (*who != NODE_NONE && *who != node)
        cluster_fail(c, "an epoch is %s both %u and %u", what, *who, node);
    *who = node;
}

static void leader_says(const struct cluster *c, struct epoch *epoch, const struct zab_header *h)
{
    if (h->kind == ZAB_DIFF && h->slot > epoch->initial_upto)
        epoch->initial_upto = h->slot;
    if (h->kind == ZAB_NEWLEADER && h->slot < epoch->initial_upto)
        cluster_fail(c, "NEWLEADER comes before the end of the initial history");
    if (h->kind != ZAB_PROPOSE)
        return;
    if (h->slot_epoch != h->epoch)
        cluster_fail(c, "a transaction of an earlier epoch is proposed");
    if (h->prev_epoch < h->epoch && h->delivered_upto + 1 < h->slot)
        cluster_fail(c, "a leader proposes before it has delivered its initial history");
}

static void sent(struct cluster *c, uint32_t from, uint16_t to, struct bytes header,
                 const struct blob *entry)
{
    struct oracle *o = c->oracle;
    struct claims *claims = &o->members[from];
    uint16_t self = c->members[from].host.node;
    struct zab_header h;
    (void)entry;
    if (!header_decode(&zab_messages, header, &h) || h.epoch >= EPOCHS)
        cluster_fail(c, "a malformed message, or too many epochs");
    struct epoch *epoch = &o->epochs[h.epoch];
    if (h.flags & ZAB_FLAG_LEADING) {
        once(c, &epoch->leader, self, "led by");
        leader_says(c, epoch, &h);
    }
    bool promises = h.kind == ZAB_NEWEPOCH || h.kind == ZAB_ACKEPOCH;
    if (promises && epoch->leader == NODE_NONE)
        once(c, &epoch->promised[from], h.kind == ZAB_NEWEPOCH ? self : to, "acknowledged to");
    if (!promises && h.kind != ZAB_ACK)
        return;
    if (h.epoch < claims->accepted)
        cluster_fail(c, "member %u goes back to an epoch that it has closed", self);
    claims->accepted = h.epoch;
    if (h.kind == ZAB_ACK && (h.epoch > claims->current || h.slot > claims->acked))
        *claims = (struct claims){h.epoch, h.epoch, h.slot};
}

static void remembered(const struct cluster *c, uint32_t index)
{
    const struct claims *claims = &((const struct oracle *)c->oracle)->members[index];
    const struct zab *z = cluster_engine(c, index);
    bool shorter = z->accepted_epoch == claims->current && z->log.last < claims->acked;
    if (term_log_may_vote(&z->history) &&
        (z->accepted_epoch < claims->accepted || z->current_epoch < claims->current || shorter))
        cluster_fail(c, "member %u forgot an epoch, or what it acknowledged in it", index + 1);
}

const struct cluster_protocol cluster_zab = {&engine_zab, sizeof(struct oracle), sent, remembered};
