/* Finds clients that still renew a lease at the source (etcd.h). The lease is copied, but the copy
 * would expire under its holder, and its lock would go to another client.
 *
 * etcd does not report renewals, so the remaining TTLs are polled. Clients renew after a third of
 * the TTL, or half of it at the latest. So a lease that is past half of its TTL has no holder. */
#include "migrate/copy/locks.h"
#include "migrate/etcd/etcd.h"
#include "service/lock/keys.h"
#include "store/import_leases.h"

#include <stdlib.h>

/* A longer lease usually only makes its keys expire, as for Kubernetes's events. It is waited for
 * only if it has a key of etcd's lock recipe, or is renewed within GLANCE_MS. */
static constexpr int64_t LOCK_TTL_MAX_S = 120;
static constexpr uint64_t GLANCE_MS = 2500;
static constexpr uint32_t GLANCE_PAUSE_MS = 250;
/* A new leader of the source restarts every lease, which looks like one renewal. */
static constexpr uint32_t RENEWALS_CONCLUSIVE = 2;

struct suspect {
    int64_t id;
    uint64_t expires_by_ms; /* unless it is renewed */
    uint32_t renewals;
    bool may_be_lock;
};

static uint64_t now_ms(void)
{
    return uv_hrtime() / MILLISECOND;
}

static bool has_lock_key(const Etcdserverpb__LeaseTimeToLiveResponse *lease)
{
    for (size_t i = 0; i < lease->n_keys; i++) {
        if (lock_key_name(bytes_pb(lease->keys[i]), lease->id, &(struct bytes){}))
            return true;
    }
    return false;
}

/* The remaining TTL is rounded down to seconds, and a renewal may be a second late. */
static bool is_abandoned(const Etcdserverpb__LeaseTimeToLiveResponse *lease)
{
    return lease->grantedttl <= 0 || lease->ttl < 0 || lease->ttl + 2 <= lease->grantedttl / 2;
}

static uint64_t expires_by_ms(const Etcdserverpb__LeaseTimeToLiveResponse *lease)
{
    return now_ms() + ((uint64_t)lease->ttl + 1) * 1000;
}

/* The leases with keys that may have a holder. The caller frees the array. */
static struct suspect *find_suspects(struct copier *c, size_t *ret_count)
{
    Etcdserverpb__LeaseLeasesRequest all = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    *ret_count = 0;
    if (copier_ask(c, c->source, &rpc_lease_leases, &all.base) == nullptr)
        return nullptr;
    Etcdserverpb__LeaseLeasesResponse *list = session_take_response(c->source);
    struct suspect *suspects = allocated(calloc(list->n_leases + 1, sizeof *suspects));
    for (size_t i = 0; i < list->n_leases; i++) {
        int64_t id = list->leases[i]->id;
        const Etcdserverpb__LeaseTimeToLiveResponse *lease =
            lease_is_reserved(id) ? nullptr : copier_lease(c, c->source, id, true);
        import_progress(c->import);
        if (lease == nullptr || lease->n_keys == 0 || is_abandoned(lease))
            continue;
        suspects[(*ret_count)++] = (struct suspect){
            .id = id,
            .expires_by_ms = expires_by_ms(lease),
            .may_be_lock = lease->grantedttl <= LOCK_TTL_MAX_S || has_lock_key(lease)};
    }
    etcdserverpb__lease_leases_response__free_unpacked(list, nullptr);
    return suspects;
}

/* Returns whether the lease may still have a holder. */
static bool poll_suspect(struct copier *c, struct suspect *suspect, bool glanced)
{
    uint64_t asked_ms = now_ms();
    const Etcdserverpb__LeaseTimeToLiveResponse *lease =
        copier_lease(c, c->source, suspect->id, false);
    if (lease == nullptr || is_abandoned(lease))
        return false;
    if (asked_ms + (uint64_t)lease->ttl * 1000 > suspect->expires_by_ms) {
        suspect->expires_by_ms = expires_by_ms(lease);
        suspect->renewals++;
        suspect->may_be_lock = true;
    }
    return suspect->may_be_lock || !glanced;
}

static void describe(struct copier *c, const struct suspect *suspect, struct text *text)
{
    const Etcdserverpb__LeaseTimeToLiveResponse *lease =
        copier_lease(c, c->source, suspect->id, true);
    text_print(text, "the source's lease %" PRIx64, (uint64_t)suspect->id);
    if (lease != nullptr && lease->n_keys > 0)
        text_print(text, ", with the key %s,", check_name(bytes_pb(lease->keys[0])).text);
    if (suspect->renewals >= RENEWALS_CONCLUSIVE)
        text_add(text, " is still being renewed: stop its client");
    else
        text_add(text, " may have a holder until half of its TTL has passed without a renewal: "
                       "stop its client, and wait for that or revoke the lease there");
}

void etcd_warn_of_holders(struct copier *c)
{
    size_t count;
    struct suspect *suspects = find_suspects(c, &count);
    size_t first = 0;
    while (first < count && !suspects[first].may_be_lock)
        first++;
    if (first < count)
        check_finding(c->import, FINDING_WARNING, "held_locks",
                      "leases with keys, such as %" PRIx64
                      ", may be locks: the import finishes only "
                      "after their clients have stopped renewing them at the source",
                      (uint64_t)suspects[first].id);
    free(suspects);
}

void etcd_await_holders(struct copier *c)
{
    size_t count;
    struct suspect *suspects = find_suspects(c, &count);
    struct lock_wait wait = {};
    for (uint64_t began_ms = now_ms(); count > 0 && copier_good(c);) {
        bool glanced = now_ms() - began_ms >= GLANCE_MS;
        const struct suspect *worst = nullptr;
        size_t kept = 0;
        for (size_t i = 0; i < count; i++) {
            if (!poll_suspect(c, &suspects[i], glanced))
                continue;
            suspects[kept] = suspects[i];
            if (worst == nullptr || suspects[kept].renewals > worst->renewals)
                worst = &suspects[kept];
            kept++;
        }
        count = kept;
        if (worst == nullptr)
            break;
        if (!glanced) {
            uv_sleep(GLANCE_PAUSE_MS);
            continue;
        }
        char held[512];
        struct text text = text_of(held, sizeof held);
        describe(c, worst, &text);
        if (worst->renewals >= RENEWALS_CONCLUSIVE) {
            locks_refuse(c->import, held);
            break;
        }
        if (!locks_wait(c->import, &wait, held))
            break;
    }
    free(suspects);
}
