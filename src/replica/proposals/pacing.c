/* Pacing, for distant members that all propose (Mencius). Each link then carries the values of one
 * member and its votes on the others' values. If a member put all its writes on a narrow link at
 * once, its votes would wait behind them, and all links would idle once in every round. So it
 * closes its batches as small slices, and holds the next one back while its links are backlogged.
 *
 * Invariant: no batch is held back for longer than a heartbeat interval after the last slice. */
#include "replica/proposals/proposals.h"

#define SLICES_A_BATCH 16U /* so a slice normally has 32 KiB */
#define SLICES_MAX (BATCHES_INFLIGHT_MAX * SLICES_A_BATCH)
#define DISTANCE_MIN_NS (10 * MILLISECOND)
#define POLL_NS (2 * MILLISECOND)

/* A large value makes a large slice. In all, slices may weigh as much as the usual batches in
 * flight. */
bool pacing_is_slice(const struct proposals *p, uint64_t weight)
{
    return weight >= p->closes_at && weight < p->batch_target && p->extra_count < SLICES_MAX &&
           p->backlog_bytes < BATCHES_INFLIGHT_MAX * p->batch_target;
}

/* One busy link is not enough, because its peer may be frozen or catching up. */
static bool all_links_are_backlogged(struct replica *r)
{
    const struct configuration *configuration = &r->era.configuration;
    members_each (i, configuration_voters(configuration)) {
        uint16_t node = configuration->members[i].node;
        if (node != r->self && !links_state(r, node).sending)
            return false;
    }
    return true;
}

/* A slice reaches the links in the loop iteration in which it becomes durable. So slices go in
 * groups, and in the iteration after that, the links show whether the group was too large. */
static void follow_group(struct replica *r)
{
    struct pacing *pacing = &r->proposals.pacing;
    if (!pacing->group_is_out) {
        if (pacing->group_lsn == 0)
            pacing->group_lsn = journal_last_appended(r->journal);
        pacing->group_is_out = journal_durable(r->journal) >= pacing->group_lsn;
        return;
    }
    uint32_t next = all_links_are_backlogged(r) ? pacing->group_max / 2 : 2 * pacing->group_max + 1;
    *pacing = (struct pacing){.group_max = next < SLICES_MAX ? next : SLICES_MAX,
                              .until_ns = pacing->until_ns};
}

void pacing_prepare(struct replica *r)
{
    struct proposals *p = &r->proposals;
    bool paces = r->ops->owner != NULL && r->distance_ns >= DISTANCE_MIN_NS;
    p->closes_at = paces ? p->batch_target / SLICES_A_BATCH : p->batch_target;
    if (p->pacing.group_count > p->pacing.group_max)
        follow_group(r);
    p->pacing.wake_ns = TIME_NEVER;
}

bool pacing_admits(struct replica *r, uint64_t weight)
{
    struct proposals *p = &r->proposals;
    struct pacing *pacing = &p->pacing;
    if (p->closes_at == p->batch_target)
        return true;
    uint64_t now = replica_now(r);
    bool full = pacing->group_count > pacing->group_max;
    if (now < pacing->until_ns && (full || all_links_are_backlogged(r))) {
        bool waits = !full || (pacing->group_lsn != 0 && !pacing->group_is_out);
        pacing->wake_ns = waits ? now + POLL_NS : now;
        return false;
    }
    if (weight >= p->closes_at && !full) {
        pacing->group_count++;
        pacing->until_ns = now + r->config.heartbeat_ns;
    }
    return true;
}
