/* The service synod.v1.Shard: the steps of moving a key prefix to another cluster, and where each
 * prefix is. service/shard/README.md describes the protocol.
 *
 * The target cluster creates a secret *ticket*, which the source receives. Once the source has
 * committed the move, it publishes a *proof*, an HMAC keyed with that ticket. The target starts to
 * serve the prefix only when it is shown that proof, unless the source is etcd.
 *
 * A target has one record, its *own*, of the prefix that it receives. A source has a record for
 * each prefix that it gives up, its *moves*. */
#include "front/synod/internal.h"
#include "replica/feed.h"
#include "service/shard/command.h"
#include "store/import_leases.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#define PROOF_SIZE 40U /* the revision of the freeze, and an HMAC */

/* Any client may read a proof and present it. So it must not reveal the ticket, and it covers
 * everything that ACTIVATE takes from the request. */
static bool proof_of(struct bytes ticket, const struct shard *move, uint8_t proof[PROOF_SIZE])
{
    uint8_t claim[2 * sizeof(uint64_t) + 1];
    store_u64(proof, (uint64_t)move->last_revision);
    store_u64(claim, (uint64_t)move->last_revision);
    store_u64(claim + sizeof(uint64_t), (uint64_t)move->revision);
    claim[2 * sizeof(uint64_t)] = move->has_compaction_key;
    return HMAC(EVP_sha256(), ticket.data, (int)ticket.size, claim, sizeof claim,
                proof + sizeof(uint64_t), NULL) != NULL;
}

/* --- Responses -------------------------------------------------------------------------------- */

static Synod__V1__ShardRecord *record_of(struct call *call, const struct shard *shard, bool count)
{
    struct arena *arena = &call->front->arena;
    Synod__V1__ShardRecord *record = message_new(arena, &synod__v1__shard_record__descriptor);
    uint8_t buffer[FENCE_PREFIX_MAX];
    struct key_range range = shard_range(shard->prefix, buffer);
    record->phase = (Synod__V1__ShardRecord__Phase)shard->phase;
    record->prefix = message_data(shard->prefix);
    record->cluster = shard->cluster;
    record->number = shard->number;
    record->revision = shard->revision;
    record->has_compaction_key = shard->has_compaction_key;
    record->from_etcd = shard->from_etcd;
    record->endpoints = message_texts(arena, &shard->endpoints, 1)[0];
    record->keys = count ? store_count(front_store(call->front), &range) : 0;
    record->local_keys = arena_alloc(arena, SHARD_LOCAL_KEYS_MAX * sizeof *record->local_keys);
    for (struct reader keys = reader_of(shard->local_keys); reader_left(&keys) > 0;)
        record->local_keys[record->n_local_keys++] = message_data(read_sized(&keys));
    uint8_t *proof = arena_alloc(arena, PROOF_SIZE);
    if (shard->phase >= SHARD_MOVED && proof_of(shard->ticket, shard, proof))
        record->proof = message_data(bytes_of(proof, PROOF_SIZE));
    return record;
}

/* What a response shows. */
struct view {
    bool all; /* list all moves, not only those that cover the prefix */
    bool count;
    bool ticket;
    bool anonymous; /* authentication is enabled, and the caller has not logged in */
    size_t prefix_size;
    uint8_t prefix[FENCE_PREFIX_MAX];
};

/* Hides this cluster's own prefix from an anonymous caller that has asked about another one.
 * Without any record, the caller would conclude that this cluster serves the prefix it asked about.
 * So the placeholder names a longer prefix, which cannot cover that one. */
static Synod__V1__ShardRecord *placeholder(struct call *call, struct bytes asked,
                                           enum shard_phase phase)
{
    struct arena *arena = &call->front->arena;
    Synod__V1__ShardRecord *record = message_new(arena, &synod__v1__shard_record__descriptor);
    uint8_t *longer = arena_zero(arena, asked.size + 1);
    bytes_copy(longer, asked);
    record->phase = (Synod__V1__ShardRecord__Phase)phase;
    record->prefix = message_data(bytes_of(longer, asked.size + 1));
    return record;
}

static void reply_view(struct call *call, const struct view *view)
{
    const struct machine *machine = front_machine(call->front);
    Synod__V1__ShardResponse response = SYNOD__V1__SHARD_RESPONSE__INIT;
    Synod__V1__ShardRecord *moves[SHARD_MOVES_MAX + 1];
    struct shard shard;
    struct bytes asked = bytes_of(view->prefix, view->prefix_size);
    response.moves = moves;
    response.disk_full = front_status(call->front)->journal.full;
    response.never_restored = replica_generation(call->front->replica) == 0;
    if (shard_own(machine, &shard)) {
        response.own = view->anonymous && !bytes_begin(asked, shard.prefix)
                           ? placeholder(call, asked, shard.phase)
                           : record_of(call, &shard, view->count);
        if (view->ticket)
            response.own->ticket = message_data(shard.ticket);
    }
    for (uint32_t i = 0; shard_move_at(machine, i, &shard); i++) {
        if (view->all || bytes_begin(asked, shard.prefix))
            moves[response.n_moves++] = record_of(call, &shard, view->count);
    }
    reply_now(call, &response.base);
}

static bool view_prefix(struct call *call, struct view *view, struct bytes prefix)
{
    if (!call_passes(call, prefix.size > FENCE_PREFIX_MAX ? REFUSAL_SHARD_INVALID : REFUSAL_NONE))
        return false;
    view->prefix_size = bytes_copy(view->prefix, prefix).size;
    return true;
}

/* --- Reads ------------------------------------------------------------------------------------ */

/* Only the target of a live import has a use for these, and it has served no client yet. */
static void note_etcd_leases(struct front *front, const Synod__V1__ShardRecord *request)
{
    if (store_revision(front_store(front)) > 1 && !fence_receiving(front_machine(front)))
        return;
    for (size_t i = 0; i < request->n_etcd_leases; i++)
        lease_uses_note_at_etcd(front, request->etcd_leases[i]);
}

static void call_locate(struct call *call, const void *message)
{
    const Synod__V1__ShardRecord *request = message;
    struct view view = {.anonymous = access_any_user(call) != REFUSAL_NONE};
    note_etcd_leases(call->front, request);
    if (call_passes(call, call_check_corrupt(call)) &&
        view_prefix(call, &view, message_bytes(request->prefix)))
        reply_view(call, &view);
}

static void call_list(struct call *call, struct bytes message)
{
    (void)message;
    reply_view(call, &(struct view){.all = true, .count = true});
}

/* The lease's ID marks it as the prefix's, so the source would stop renewing it after the move. But
 * its keys are outside the prefix, so the target would not get it. FREEZE cannot check marks,
 * because a logged FREEZE must keep its result. So the listing of leases fails instead, which
 * `synod shard split` requests before and during the freeze. */
static void refuse_torn_lease(struct call *call, int64_t id)
{
    char text[256];
    snprintf(text, sizeof text,
             "synod: lease %016" PRIx64 " was granted through the prefix's proxy, but has keys "
             "outside the prefix: give those keys a lease that is granted directly, or revoke it",
             (uint64_t)id);
    call_fail_text(call, GRPC_FAILED_PRECONDITION,
                   arena_string(&call->front->arena, bytes_text(text)));
}

static void reply_lease_uses(struct call *call, struct bytes prefix)
{
    struct front *front = call->front;
    struct lease_uses *uses = &direct_clients_of(front)->leases;
    Synod__V1__ShardLeases response = SYNOD__V1__SHARD_LEASES__INIT;
    response.has_uses = true;
    response.uses =
        message_list(&front->arena, &synod__v1__lease_use__descriptor, uses->by_lease.count);
    list_each (at, &uses->all) {
        const struct lease_use *use = container_of(at, struct lease_use, link);
        struct bytes origin = bytes_of(use->origin, use->size);
        if (!shard_lease_moves(front_machine(front), use->lease.id, prefix))
            continue;
        Synod__V1__LeaseUse *listed = response.uses[response.n_uses++];
        listed->lease = use->lease.id;
        listed->age_ms = uv_now(front->loop) - use->at_ms;
        listed->renewal = use->renewal;
        listed->follows = use->proxied && bytes_begin(origin, prefix);
        if (!use->proxied)
            listed->host = arena_string(&front->arena, origin);
    }
    reply_now(call, &response.base);
}

static void call_leases(struct call *call, const void *message)
{
    const Synod__V1__ShardListRequest *request = message;
    struct arena *arena = &call->front->arena;
    struct bytes prefix = message_bytes(request->prefix);
    Synod__V1__ShardLeases response = SYNOD__V1__SHARD_LEASES__INIT;
    uint32_t count;
    if (!call_passes(call, call_check_corrupt(call)) ||
        (request->check &&
         !call_passes(call, shard_check_move(front_machine(call->front), prefix))))
        return;
    if (request->uses) {
        reply_lease_uses(call, prefix);
        return;
    }
    const struct lease_info *leases = store_lease_list(front_store(call->front), arena, &count);
    response.prefix = request->prefix;
    response.ids = arena_alloc(arena, count * sizeof *response.ids);
    response.ttls = arena_alloc(arena, count * sizeof *response.ttls);
    for (uint32_t i = 0; i < count; i++) {
        if (lease_is_reserved(leases[i].id))
            continue;
        bool moves = shard_lease_moves(front_machine(call->front), leases[i].id, prefix);
        if (!moves && fence_has_mark(leases[i].id, prefix)) {
            refuse_torn_lease(call, leases[i].id);
            return;
        }
        if (!moves)
            continue;
        response.ids[response.n_ids++] = leases[i].id;
        response.ttls[response.n_ttls++] = leases[i].ttl;
    }
    reply_now(call, &response.base);
}

/* --- Commands --------------------------------------------------------------------------------- */

/* This runs right after the command was applied, so the state is its result. */
static void on_applied(struct call *call, const struct result *result)
{
    (void)result;
    reply_view(call, call->state);
}

static void submit(struct call *call, enum command_kind kind, struct command_shard asked)
{
    struct view *view = call_state(call, sizeof *view);
    view->ticket = kind == COMMAND_SHARD_RECEIVE;
    view->count = kind == COMMAND_SHARD_DROP;
    const struct command command = {.kind = kind,
                                    .payload = PAYLOAD_OF(struct command_shard, asked)};
    if (view_prefix(call, view, asked.shard.prefix))
        call_submit(call, &command, on_applied);
}

static void call_receive(struct call *call, const void *message)
{
    const Synod__V1__ShardRecord *request = message;
    uint8_t ticket[SHARD_TICKET_SIZE];
    uint8_t buffer[SHARD_LOCAL_KEYS_MAX * (FENCE_PREFIX_MAX + 2)];
    struct buffer keys = buffer_over(buffer, sizeof buffer);
    for (size_t i = 0; i < request->n_local_keys; i++)
        buffer_sized(&keys, message_bytes(request->local_keys[i]));
    if (!call_passes(call, keys.failed ? REFUSAL_SHARD_INVALID : REFUSAL_NONE))
        return;
    if (RAND_bytes(ticket, sizeof ticket) != 1) {
        call_fail_text(call, GRPC_INTERNAL, "synod: the system has no random numbers");
        return;
    }
    submit(call, COMMAND_SHARD_RECEIVE,
           (struct command_shard){.shard = {.prefix = message_bytes(request->prefix),
                                            .cluster = request->cluster,
                                            .ticket = bytes_of(ticket, sizeof ticket),
                                            .from_etcd = request->from_etcd,
                                            .local_keys = buffer_bytes(&keys)}});
}

static void call_set_leases(struct call *call, const void *message)
{
    const Synod__V1__ShardLeases *request = message;
    if (request->n_ids != request->n_ttls || request->n_ids > SHARD_LEASES_MAX) {
        call_refuse(call, REFUSAL_SHARD_INVALID);
        return;
    }
    struct lease_info *leases = arena_alloc(&call->front->arena, request->n_ids * sizeof *leases);
    for (size_t i = 0; i < request->n_ids; i++)
        leases[i] = (struct lease_info){.id = request->ids[i], .ttl = request->ttls[i]};
    submit(call, COMMAND_SHARD_LEASES,
           (struct command_shard){{.number = request->number}, leases, (uint32_t)request->n_ids});
}

static bool proof_holds(const struct shard *own, const struct shard *asked, struct bytes proof)
{
    uint8_t expected[PROOF_SIZE];
    return proof.size == PROOF_SIZE && proof_of(own->ticket, asked, expected) &&
           CRYPTO_memcmp(expected, proof.data, PROOF_SIZE) == 0;
}

/* Activate needs no login. So once the prefix is active, a repeated request is answered without a
 * log entry: otherwise any client could fill the log. */
static void activate(struct call *call, const Synod__V1__ShardRecord *request, bool from_etcd)
{
    struct shard own;
    struct shard asked = {.number = request->number,
                          .revision = request->revision,
                          .has_compaction_key = request->has_compaction_key};
    if (from_etcd)
        asked.last_revision = request->revision;
    else if (request->proof.len == PROOF_SIZE)
        asked.last_revision = (int64_t)load_u64(request->proof.data);
    if (!shard_own(front_machine(call->front), &own)) {
        call_refuse(call, REFUSAL_SHARD_NOT_RECEIVING);
    } else if (own.from_etcd != from_etcd ||
               (!from_etcd && !proof_holds(&own, &asked, message_bytes(request->proof)))) {
        call_refuse(call, REFUSAL_SHARD_TICKET);
    } else if (own.phase == SHARD_ACTIVE) {
        reply_view(call, &(struct view){0});
    } else {
        asked.ticket = arena_copy(&call->front->arena, own.ticket);
        submit(call, COMMAND_SHARD_ACTIVATE, (struct command_shard){.shard = asked});
    }
}

static void call_activate(struct call *call, const void *message)
{
    activate(call, message, false);
}

static void call_take_over(struct call *call, const void *message)
{
    activate(call, message, true);
}

static void call_source(struct call *call, const void *message)
{
    static const struct {
        const char *method;
        enum command_kind kind;
    } kinds[] = {{"Prepare", COMMAND_SHARD_PREPARE},   {"Freeze", COMMAND_SHARD_FREEZE},
                 {"Thaw", COMMAND_SHARD_THAW},         {"Commit", COMMAND_SHARD_COMMIT},
                 {"Redirect", COMMAND_SHARD_REDIRECT}, {"Drop", COMMAND_SHARD_DROP}};
    const Synod__V1__ShardRecord *request = message;
    const struct command_shard asked = {.shard = {.prefix = message_bytes(request->prefix),
                                                  .cluster = request->cluster,
                                                  .ticket = message_bytes(request->ticket),
                                                  .number = request->number,
                                                  .endpoints = bytes_text(request->endpoints)}};
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if (strcmp(kinds[i].method, call_method(call)->name) == 0)
            submit(call, kinds[i].kind, asked);
    }
}

const struct method shard_methods[] = {
    {"Locate", NULL, ACCESS_ANYBODY, .fresh = true, .unfenced = true, .request = call_locate},
    {"List", "/synod/v1/shard/list", ACCESS_USER, .fresh = true, .message = call_list},
    {"Leases", NULL, ACCESS_ROOT, .fresh = true, .request = call_leases},
    {"Receive", NULL, ACCESS_ROOT, .fresh = true, .request = call_receive},
    {"SetLeases", NULL, ACCESS_ROOT, .request = call_set_leases},
    {"Activate", NULL, ACCESS_ANYBODY, .fresh = true, .request = call_activate},
    {"TakeOver", NULL, ACCESS_ROOT, .fresh = true, .request = call_take_over},
    {"Prepare", NULL, ACCESS_ROOT, .request = call_source},
    {"Freeze", NULL, ACCESS_ROOT, .request = call_source},
    {"Thaw", NULL, ACCESS_ROOT, .request = call_source},
    {"Commit", NULL, ACCESS_ROOT, .request = call_source},
    {"Redirect", NULL, ACCESS_ROOT, .request = call_source},
    {"Drop", NULL, ACCESS_ROOT, .request = call_source},
    {0},
};
