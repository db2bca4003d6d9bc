/* Fuzzes both sides of catch-up in a simulated cluster. One member has missed some writes, and the
 * input edits the requests and answers that follow, one edit per message. The first byte selects
 * the engine, and whether the member needs a snapshot.
 *
 * Members trust each other's log entries, so edits can fork the history. Only crashes, hangs and
 * failed assertions are findings. */
#include "replica/catchup/catchup.h"

#include "replica/support_cluster.c" /* NOLINT(bugprone-suspicious-include) */

#define MEMBERS 3

enum edit {
    EDIT_NONE,
    EDIT_DROP,
    EDIT_REPEAT,
    EDIT_KIND,
    EDIT_FIELD,
    EDIT_HEADER,
    EDIT_PAYLOAD,
    EDIT_TRUNCATE,
    EDIT_SENDER,
    EDITS
};

static struct reader edits;

static void flip(struct blob *blob, uint64_t at, uint8_t bits)
{
    if (blob != NULL && blob->size > 0)
        blob->data[at % blob->size] ^= bits;
}

/* Adds a small number, or sets a value near a power of two. */
static void edit_field(struct message *m, uint8_t which, uint8_t how)
{
    uint64_t *fields[] = {&m->id, &m->slot, &m->offset, &m->size};
    uint64_t *field = fields[which % 4];
    *field = (which < 4 ? *field : UINT64_C(2) << which / 4) + (uint64_t)(int8_t)how;
}

static void on_message(void *owner, uint16_t from, struct bytes header, struct blob *payload)
{
    struct replica *r = owner;
    struct world_events events = replica_events(r);
    struct message m;
    ensure(message_decode(header, &m) == STATUS_OK);
    if (m.kind < MESSAGE_FETCH || m.kind > MESSAGE_SNAPSHOT_CHUNK) {
        events.on_message(r, from, header, payload);
        return;
    }
    enum edit edit = read_u8(&edits) % EDITS;
    uint8_t where = read_u8(&edits);
    uint8_t how = read_u8(&edits);
    struct bytes rest = blob_bytes(payload);
    struct bytes kept = bytes_take(&rest, edit == EDIT_TRUNCATE ? where : SIZE_MAX);
    struct blob *inner = blob_copy(r->mem, m.inner);
    payload = kept.size > 0 ? blob_copy(r->mem, kept) : NULL;
    m.inner = blob_bytes(inner);
    if (edit == EDIT_KIND)
        m.kind = MESSAGE_FETCH + how % (MESSAGE_SNAPSHOT_CHUNK - MESSAGE_FETCH + 1);
    else if (edit == EDIT_FIELD)
        edit_field(&m, where, how);
    else if (edit == EDIT_HEADER || edit == EDIT_PAYLOAD)
        flip(edit == EDIT_HEADER ? inner : payload, where, how);
    else if (edit == EDIT_SENDER && 1 + how % MEMBERS != r->self)
        from = 1 + how % MEMBERS;
    uint8_t raw[1024];
    for (int times = edit == EDIT_REPEAT ? how % 64 : edit != EDIT_DROP; times > 0; times--)
        events.on_message(r, from, message_encode(&m, raw, sizeof raw), payload);
    blob_drop(inner);
    blob_drop(payload);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    edits = reader_of(bytes_of(data, size));
    uint8_t choice = read_u8(&edits);
    size_t engines = 1;
    while (engines_all[engines] != NULL)
        engines++;
    cluster_use_engine(engines_all[choice / 2 % engines]);
    struct cluster *c = cluster_new_with(1, MEMBERS, choice % 2 == 1 ? 8 : 0, 0);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 20 * SECONDS);
    uint32_t behind = (leader + 1) % MEMBERS;
    cluster_run(c, 200 * MS);
    cluster_crash(c, behind, false);
    for (int i = 0; i < 12; i++) {
        cluster_put(c, leader);
        ensure(cluster_run_until_quiet(c, 20 * SECONDS));
    }
    for (uint32_t i = 0; i < MEMBERS; i++) { /* otherwise the engines resend from memory */
        if (i != behind)
            cluster_crash(c, i, false);
        cluster_restart(c, i);
        struct replica *r = cluster_replica(c, i);
        r->config.chunk_bytes = 256;
        source_adopt(r, r->snapshot.slot); /* as if the log had been trimmed */
        c->sim.members[i].world_events.on_message = on_message;
    }
    ensure(cluster_violation(c) == NULL);
    cluster_allow_fork(c);
    cluster_run(c, 6 * SECONDS);
    /* The input was used, except that Raft and Zab resend a short log without catch-up. */
    ensure(choice % 2 == 0 || edits.failed || reader_left(&edits) < size - 1);
    cluster_free(c);
    return 0;
}
