/* Recognizes the keys without a lease in which barriers and state machines keep their progress. An
 * earlier value would close a phase that parties have passed, or name a snapshot that is gone.
 *
 * The values identify the keys, so it does not matter which of them PREFIX and --match select.
 * service/lock/keys.h and doc/formats/state-machine.md describe the layouts. */
#include "undo/internal.h"

#include "service/lock/keys.h"
#include "session/machine_record.h"
#include "store/store.h"

#include <openssl/evp.h>
#include <stdlib.h>

static constexpr char RECORD_SUFFIX[] = "/snapshot";
static constexpr char SEAL_SUFFIX[] = "/seal";

static bool remove_suffix(struct bytes key, const char *suffix, struct bytes *ret_name)
{
    size_t size = strlen(suffix);
    if (key.size < size)
        return false;
    *ret_name = bytes_of(key.data, key.size - size);
    return bytes_is(bytes_of(key.data + ret_name->size, size), suffix);
}

static struct bytes with_suffix(struct arena *arena, struct bytes name, const char *suffix)
{
    size_t capacity = name.size + strlen(suffix) + 1;
    struct text key = text_of(arena_alloc(arena, capacity), capacity);
    text_bytes(&key, name);
    text_add(&key, suffix);
    return bytes_of(key.data, key.size);
}

/* --- The seal --------------------------------------------------------------------------------- */

/* The key may be outside PREFIX, where the user may lack the permission to read. */
static bool had_record_at(struct undo *undo, struct bytes key, int64_t revision)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_bytes(key);
    request.revision = revision;
    enum exit_code code = try_patiently(undo->session, &rpc_range, &request.base);
    if (code != EXIT_CODE_OK) {
        if (undo->session->rpc.status.code != GRPC_PERMISSION_DENIED)
            undo_fail(undo, code);
        return false;
    }
    const Etcdserverpb__RangeResponse *found = session_response(undo->session);
    return found->n_kvs > 0 && machine_is_record(bytes_pb(found->kvs[0]->value));
}

static bool is_or_was_machine(struct undo *undo, struct arena *arena, struct bytes name)
{
    struct bytes key = with_suffix(arena, name, RECORD_SUFFIX);
    struct kv archived;
    if (had_record_at(undo, key, (int64_t)undo->revision))
        return true;
    if (undo->source.machine == nullptr)
        return undo->code == EXIT_CODE_OK && had_record_at(undo, key, undo->source.revision);
    return store_get(machine_store(undo->source.machine), key, arena, &archived) &&
           machine_is_record(archived.value);
}

/* --- A deleted record ------------------------------------------------------------------------- */

/* Waits for a read. Returns false if the topic is missing, forbidden, or was taken back by a
 * restore. Any other failure also ends the undo. */
static bool read_topic(struct undo *undo, struct synod_task *task,
                       const struct synod_reply **ret_reply)
{
    const struct synod_reply *reply = *ret_reply = session_wait(undo->session, task);
    if (reply->status != SYNOD_OK && reply->status != SYNOD_REFUSED && reply->status != SYNOD_LOST)
        undo_fail(undo, session_note(undo->session, reply));
    return reply->status == SYNOD_OK;
}

static bool log_continues(struct undo *undo, struct bytes log, const char *position)
{
    const struct synod_reply *reply;
    struct synod_task *task =
        synod_read(undo->session->synod, from_wire(pb_bytes(log)), position, 1);
    bool continues = read_topic(undo, task, &reply) && !reply->gap;
    synod_end(task);
    return continues;
}

static bool pieces_match(struct undo *undo, struct bytes topic, const char *sha256)
{
    EVP_MD_CTX *digest = allocated(EVP_MD_CTX_new());
    char after[MACHINE_POSITION_SIZE] = "";
    bool good = EVP_DigestInit_ex(digest, EVP_sha256(), nullptr) == 1;
    for (bool more = good; more;) {
        const struct synod_reply *reply;
        struct synod_task *task =
            synod_read(undo->session->synod, from_wire(pb_bytes(topic)), after, 0);
        good = read_topic(undo, task, &reply);
        more = good && reply->count > 0;
        for (size_t i = 0; more && i < reply->count; i++) {
            const struct synod_entry *piece = &reply->entries[i];
            (void)EVP_DigestUpdate(digest, piece->body.data, piece->body.size);
            snprintf(after, sizeof after, "%s", piece->id);
        }
        synod_end(task);
    }
    uint8_t sum[MACHINE_SHA256_SIZE];
    char digits[2 * MACHINE_SHA256_SIZE + 1] = "";
    good = good && EVP_DigestFinal_ex(digest, sum, nullptr) == 1;
    for (size_t i = 0; good && i < sizeof sum; i++)
        snprintf(digits + 2 * i, 3, "%02x", sum[i]);
    EVP_MD_CTX_free(digest);
    return good && strcmp(digits, sha256) == 0;
}

/* No replica can start without the record, so a deleted one must come back. It may do so only if
 * its snapshot and all later commands are still stored. */
static bool is_usable(struct undo *undo, struct arena *arena, struct bytes name,
                      const struct machine_record *record)
{
    if (record->format != 1 || (record->slot != 0 && record->slot != 1))
        return false;
    const char *pieces = record->slot == 0 ? "/pieces-0" : "/pieces-1";
    return log_continues(undo, with_suffix(arena, name, "/log"), record->position) &&
           pieces_match(undo, with_suffix(arena, name, pieces), record->sha256);
}

/* --- The rules -------------------------------------------------------------------------------- */

static const char *machine_reason(struct undo *undo, struct arena *arena,
                                  const struct key_change *change)
{
    static const char belongs[] = "it belongs to a state machine";
    struct bytes name;
    struct machine_record record;
    if (remove_suffix(change->now.key, SEAL_SUFFIX, &name))
        return is_or_was_machine(undo, arena, name) ? belongs : nullptr;
    if (!remove_suffix(change->now.key, RECORD_SUFFIX, &name))
        return nullptr;
    bool was_record = machine_record_parse(change->then.value, &record);
    bool was_usable = was_record && is_usable(undo, arena, name, &record);
    /* The current record may have been copied from another cluster, and name no snapshot here. */
    if (machine_record_parse(change->now.value, &record))
        return was_usable && !is_usable(undo, arena, name, &record) ? nullptr : belongs;
    if (was_record && !was_usable)
        return "it names a state machine's snapshot that is gone or unreadable; to bring the key "
               "back, choose the time just before it was lost";
    return nullptr;
}

static const char *barrier_reason(const struct undo *undo, const struct key_change *change)
{
    if (barrier_phase_of(change->then.value) != 0 || barrier_phase_of(change->now.value) != 0)
        return "it is a barrier's phase";
    /* Nothing else marks a single barrier. Deleting its key would let the waiting clients pass. */
    bool deletes_empty_key =
        undo->delete_new && !change->then.exists && change->now.value.size == 0;
    if (deletes_empty_key && strlen(undo->prefix) < change->now.key.size)
        return "it is empty, so it may be a closed barrier, and PREFIX is not its whole key";
    return nullptr;
}

const char *undo_pattern_reason(struct undo *undo, const struct key_change *change)
{
    if (undo->model != &undo_etcd)
        return nullptr;
    struct arena arena;
    arena_init(&arena, session_mem());
    const char *reason = machine_reason(undo, &arena, change);
    arena_release(&arena);
    return reason != nullptr ? reason : barrier_reason(undo, change);
}
