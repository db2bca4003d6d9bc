/* The last grant or renewal of each lease (lease_uses.h). */
#include "front/server/call.h"

static constexpr size_t USES_MAX = 262144;
static constexpr uint64_t AT_ETCD_KEPT_MS = UINT64_C(3600) * 1000;
/* Each new entry checks this many others. With 2, at most about half of all are obsolete. */
static constexpr unsigned SWEPT_PER_ENTRY = 2;

static void forget(struct front *front, struct lease_uses *uses, struct lease_use *use)
{
    id_tree_remove(&uses->by_lease, &use->lease);
    list_remove(&use->link);
    mem_free(front->mem, use, sizeof *use + use->size);
}

static bool is_obsolete(struct front *front, const struct lease_use *use)
{
    struct lease_info info;
    if (use->at_etcd)
        return uv_now(front->loop) - use->at_ms > AT_ETCD_KEPT_MS;
    return !store_lease_get(front_store(front), use->lease.id, &info);
}

static void make_space(struct front *front, struct lease_uses *uses)
{
    for (unsigned i = 0; i < SWEPT_PER_ENTRY && !list_empty(&uses->all); i++) {
        struct lease_use *first = container_of(uses->all.next, struct lease_use, link);
        if (uses->by_lease.count >= USES_MAX || is_obsolete(front, first))
            forget(front, uses, first);
        else
            list_move(&uses->all, &first->link);
    }
}

/* The lease's entry, with this origin and the current time. */
static struct lease_use *entry_of(struct front *front, int64_t lease, struct bytes origin)
{
    struct lease_uses *uses = &direct_clients_of(front)->leases;
    struct id_node *node = id_tree_find(&uses->by_lease, lease);
    struct lease_use *use = node != nullptr ? container_of(node, struct lease_use, lease) : nullptr;
    if (use != nullptr && use->size != origin.size) {
        forget(front, uses, use);
        use = nullptr;
    }
    if (use == nullptr) {
        make_space(front, uses);
        use = mem_zero(front->mem, sizeof *use + origin.size);
        use->lease.id = lease;
        id_tree_add(&uses->by_lease, &use->lease);
        list_push(&uses->all, &use->link);
    }
    use->size = (uint16_t)bytes_copy(use->origin, origin).size;
    use->at_ms = uv_now(front->loop);
    return use;
}

void lease_uses_note(const struct call *call, int64_t lease, bool renewal)
{
    const struct stream *stream = &call->stream;
    struct bytes origin =
        stream->scoped ? buffer_bytes(&stream->scope) : bytes_text(stream->session->remote);
    struct lease_use *use = entry_of(call->front, lease, origin);
    use->renewal = renewal;
    use->proxied = stream->scoped;
    use->at_etcd = false;
}

void lease_uses_note_at_etcd(struct front *front, int64_t lease)
{
    struct lease_use *use = entry_of(front, lease, BYTES_EMPTY);
    use->renewal = use->proxied = use->at_etcd = true;
}

void lease_uses_release(struct front *front, struct lease_uses *uses)
{
    list_each (at, &uses->all)
        forget(front, uses, container_of(at, struct lease_use, link));
}
