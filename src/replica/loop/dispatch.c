/* Decodes the messages of peers, decides which may be trusted, and hands each to its part.
 *
 * Invariant: the engine gets a message only from the newest known incarnation of a member, and only
 * if it was sent in the engine's own configuration. */
#include "replica/loop/loop.h"

#include "replica/catchup/catchup.h"
#include "replica/health/health.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

#define LARGE_MESSAGE (64u * 1024) /* delays the heartbeats behind it */

/* Is the message from the engine's configuration? A sender in a later one has entries to fetch. */
static bool check_configuration(struct replica *r, uint16_t from, const struct message *message)
{
    if (message->era > r->era.number)
        voter_on_later_configuration(r);
    if (message->era > r->era.number && !journal_low_on_space(r->journal))
        fetch_from(r, from, machine_slot(r->machine) + 1);
    return message->era == r->era.number;
}

static void on_catchup(struct replica *r, uint16_t from, const struct message *m,
                       struct blob *payload)
{
    if (m->kind == MESSAGE_FETCH || m->kind == MESSAGE_SNAPSHOT_READ)
        source_on_request(r, from, m);
    else if (!voter_is_restored(r) && fetch_on_answer(r, from, m, payload))
        replica_step(
            r, (struct input){INPUT_CHOSEN, .slot = m->slot, .header = m->inner, .entry = payload});
}

/* The sender may be behind, and is served; or it may be ahead, and is asked. */
static void on_outsider(struct replica *r, uint16_t from, const struct message *message,
                        struct blob *payload)
{
    if (from > r->era.node_last && handshake_is_separate(r, from, message)) {
        discovery_on_caller(r, from);
        return;
    }
    if (message->kind == MESSAGE_REMOVED) {
        removal_on_dismissed(r);
        return;
    }
    if (members_removed(r, from))
        removal_on_caller(r, from, message);
    if (message->kind != MESSAGE_ENGINE && message->kind != MESSAGE_HANDSHAKE) {
        on_catchup(r, from, message, payload);
        return;
    }
    (void)check_configuration(r, from, message);
    /* A member that was removed while it was down gets no messages. Any message of this
     * configuration makes it fetch the entries that tell it so. */
    if (message->era < r->era.number)
        replica_send(r, from, &(struct message){.kind = MESSAGE_ENGINE}, NULL);
}

static void on_engine(struct replica *r, uint16_t from, int index, const struct message *m,
                      struct blob *entry)
{
    struct peer_record sender = metadata_of(r, from);
    ensure(m->incarnation == sender.incarnation && sender.lsn <= journal_durable(r->journal));
    if (!check_configuration(r, from, m) || handover_ignores(r, index))
        return;
    ensure(m->era == r->era.number);
    replica_step(r,
                 (struct input){INPUT_MESSAGE, .from = from, .header = m->inner, .entry = entry});
}

static void on_trusted(struct replica *r, uint16_t from, const struct message *m,
                       struct blob *entry)
{
    int index = members_index(r, from);
    if (m->kind != MESSAGE_ENGINE && entry != NULL && entry->size >= LARGE_MESSAGE)
        replica_step(r, (struct input){.kind = INPUT_HEARD, .from = from});
    if (entry != NULL && m->kind != MESSAGE_SNAPSHOT_CHUNK &&
        (!proposals_fit(r, entry) || replica_disk_lags(r)))
        return; /* as if the link had lost it */
    switch (m->kind) {
    case MESSAGE_ENGINE:
        on_engine(r, from, index, m, entry);
        break;
    case MESSAGE_FORWARD:
        proposals_on_forward(r, entry);
        break;
    case MESSAGE_LEASE_ASK:
    case MESSAGE_LEASE_REPLY:
        r->hooks.on_lessor_message(r->hooks.owner, from, m->kind == MESSAGE_LEASE_REPLY, m->inner);
        break;
    case MESSAGE_BOOTSTRAP:
        voter_on_bootstrap(r, from, m->inner, entry);
        break;
    case MESSAGE_FULL:
        disks_on_peer_full(r, index);
        break;
    default:
        on_catchup(r, from, m, entry);
        break;
    }
}

static bool has_met(const struct replica *r, uint16_t from, const struct message *m)
{
    return metadata_of(r, from).incarnation == m->incarnation;
}

void dispatch_message(void *owner, uint16_t from, struct bytes header, struct blob *entry)
{
    struct replica *r = owner;
    struct message message;
    int index = members_index(r, from);
    if (!r->started)
        return;
    enum status status = message_decode(header, &message);
    if (status == STATUS_UNSUPPORTED)
        version_on_unknown_message(r, from);
    bool current =
        status != STATUS_OK || index < 0 || r->failed || handshake_note_log(r, index, &message);
    if (status == STATUS_OK && message.era > r->era.number && !r->failed)
        recovery_on_cluster_sign(r);
    bool report = status == STATUS_OK && message.kind == MESSAGE_REPORT && index >= 0;
    if (report && message.inner.size == 0)
        probes_on_message(r, index, &message, blob_bytes(entry));
    else if (report)
        status_on_report(r, index, &message, blob_bytes(entry));
    if (status != STATUS_OK || message.kind == MESSAGE_REPORT)
        return;
    bool handshake = message.kind == MESSAGE_HANDSHAKE && index >= 0;
    if (r->failed && !(handshake && r->diverged))
        return;
    if (handshake && !version_admits(r, index, &message))
        return;
    if (message.kind == MESSAGE_HANDSHAKE && !bootstrap_admits(r, &message))
        return;
    if (!handshake && voter_is_reverted(r)) {
        if (message.era > r->era.number)
            voter_on_later_configuration(r);
        return;
    }
    if (!handshake && index >= 0 && !(current && history_admits(r, index, &message)))
        return;
    /* Any peer may fetch chosen entries, because it may be too far behind for a handshake. The end
     * of an answer also counts if this member joined in the middle of it. A removed member gets no
     * handshakes. */
    bool harmless = message.kind == MESSAGE_FETCH || message.kind == MESSAGE_SNAPSHOT_READ ||
                    message.kind == MESSAGE_LOG_END || message.kind == MESSAGE_REMOVED;
    if (r->installing && message.kind != MESSAGE_FETCH && message.kind != MESSAGE_SNAPSHOT_READ)
        return; /* as if the link had lost it */
    if (index < 0 || harmless) {
        on_outsider(r, from, &message, entry);
        return;
    }
    if (handshake) {
        bool met = has_met(r, from, &message);
        voter_on_handshake(r, index, &message, entry);
        if (!met && members_outside(r) && !r->failed) /* the peer now has a link back */
            fetch_on_reachable(r, from);
        return;
    }
    /* A forwarded batch need not wait for the peer's record to be durable: it applies only once. */
    if (!metadata_trusts(r, index, message.incarnation) &&
        !(message.kind == MESSAGE_FORWARD && has_met(r, from, &message))) {
        if (members_outside(r)) /* it is replaying configurations from before it joined */
            on_outsider(r, from, &message, entry);
        return;
    }
    on_trusted(r, from, &message, entry);
}

void dispatch_link(void *owner, uint16_t node, bool up)
{
    struct replica *r = owner;
    int index = members_index(r, node);
    if (!r->started || r->failed)
        return;
    if (r->installing) {
        struct missed_link *missed = r->loop->missed_links;
        if (index >= 0)
            missed[index] = (struct missed_link){node, missed[index].broke || !up, up};
        return;
    }
    if (up && members_outside(r))
        fetch_on_reachable(r, node);
    if (index < 0)
        return;
    if (up) {
        removal_reset(r);
        handshake_on_link_up(r, index);
    }
    replica_step(r, (struct input){.kind = INPUT_PEER, .from = node, .up = up});
    if (up && node == r->leader)
        proposals_resend(r);
    if (up && node == r->lessor_node)
        replica_notify(r, NOTICE_ROUTE_CHANGED);
}

static void on_loaded(void *owner, enum status status, const struct snapshot_info *info)
{
    struct replica *r = ((const struct load *)owner)->replica;
    struct loop *loop = r->loop;
    install_on_loaded(owner, status, info);
    if (loop->missed_lsn != 0)
        replica_step(r, (struct input){.kind = INPUT_DURABLE, .lsn = {loop->missed_lsn}});
    loop->missed_lsn = 0;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        struct missed_link missed = loop->missed_links[i];
        loop->missed_links[i] = (struct missed_link){0};
        if (missed.broke)
            dispatch_link(r, missed.node, false);
        if (missed.up)
            dispatch_link(r, missed.node, true);
    }
}

void dispatch_download(struct replica *r)
{
    fetch_resume(r);
    download_resume(r);
    install_vacate_if_needed(r);
    discard_tick(r);
    download_load_if_complete(r, on_loaded);
}
