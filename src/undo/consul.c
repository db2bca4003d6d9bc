/* Undo for Consul keys. They have no history, so the earlier state comes from an archive. Each key
 * is written by its own check-and-set. */
#include "undo/internal.h"

#include "service/consul/read.h"

#include <stdlib.h>
#include <synod_consul.pb-c.h>
#include <synod_consul_browser.pb-c.h>

#define WRITES_MAX 64U /* in flight */
/* The flags with which Consul's client library marks its keys. */
#define LOCK_FLAGS UINT64_C(0x2ddccbc058a50c18)
#define SEMAPHORE_FLAGS UINT64_C(0xe0f69a2baa414de0)

static const struct rpc_method rpc_read_keys = {"/synod.v1.ConsulImport/ReadKeys",
                                                &synod__v1__read_keys_response__descriptor, NULL};
static const struct rpc_method rpc_get_key = {"/synod.v1.ConsulBrowser/GetKey",
                                              &synod__v1__consul_key_details__descriptor, NULL};
static const struct rpc_method rpc_write_key = {
    "/synod.v1.ConsulBrowser/WriteKey", &synod__v1__consul_changed__descriptor, "read the key"};

struct consul_keys {
    struct consul_cursor then;
    Synod__V1__ReadKeysResponse *page;
    size_t taken;
};

static const char *lock_of(uint64_t flags, uint64_t lock_index, bool held)
{
    if (flags == SEMAPHORE_FLAGS)
        return "it belongs to a semaphore";
    return held || lock_index > 0 || flags == LOCK_FLAGS ? "a session holds or has held it" : NULL;
}

static enum exit_code read_key(struct undo *undo, struct key_state *state)
{
    Synod__V1__GetConsulKeyRequest request = SYNOD__V1__GET_CONSUL_KEY_REQUEST__INIT;
    request.key = pb_bytes(state->key);
    request.allow_missing = true;
    enum exit_code code = try_patiently(undo->session, &rpc_get_key, &request.base);
    const Synod__V1__ConsulKeyDetails *details = session_response(undo->session);
    if (code != EXIT_CODE_OK)
        return code;
    bool exists = details->modify_index != 0;
    *state = (struct key_state){
        .exists = exists,
        .key = state->key,
        .value = bytes_pb(details->value),
        .flags = details->flags,
        .revision = exists ? details->modify_index : details->delete_index,
        .deletion_unknown = !exists && details->forgotten_index > undo->unchanged_since,
        .lock = lock_of(details->flags, details->lock_index, details->session[0] != '\0'),
    };
    return code;
}

static void open_keys(struct undo *undo)
{
    struct consul_keys *keys = undo->state = allocated(calloc(1, sizeof *keys));
    struct key_state any = {.key = bytes_pb(undo->range.key)};
    if (!undo->resumed)
        keys->then = consul_entries(undo->source.machine, bytes_text(undo->prefix));
    enum exit_code code = read_key(undo, &any);
    const Synod__V1__ConsulKeyDetails *details = session_response(undo->session);
    if (code == EXIT_CODE_OK && details->latest_index != 0) {
        undo->revision = details->latest_index;
    } else if (code == EXIT_CODE_OK) {
        fputs("synod undo: this member does not serve Consul's API: check --endpoints\n", stderr);
        undo->code = EXIT_CODE_FAILED;
    } else {
        undo_fail(undo, code);
    }
}

static void take_page(struct consul_keys *keys, Synod__V1__ReadKeysResponse *page)
{
    if (keys->page != NULL)
        synod__v1__read_keys_response__free_unpacked(keys->page, NULL);
    keys->page = page;
    keys->taken = 0;
}

static void close_keys(struct undo *undo)
{
    take_page(undo->state, NULL);
    free(undo->state);
}

static struct key_state next_then(struct undo *undo)
{
    struct consul_keys *keys = undo->state;
    struct consul_entry entry;
    if (!consul_entries_next(&keys->then, &entry))
        return (struct key_state){0};
    return (struct key_state){true, entry.key, entry.value, entry.flags,
                              .lock =
                                  lock_of(entry.flags, entry.lock_index, entry.session.size > 0)};
}

static struct key_state next_now(struct undo *undo)
{
    struct consul_keys *keys = undo->state;
    const Synod__V1__ReadKeysResponse *page = keys->page;
    if (undo->code == EXIT_CODE_OK &&
        (page == NULL || (page->more && page->n_keys > 0 && keys->taken == page->n_keys))) {
        Synod__V1__ReadKeysRequest request = SYNOD__V1__READ_KEYS_REQUEST__INIT;
        request.prefix = pb_text(undo->prefix);
        if (page != NULL)
            request.after = page->keys[page->n_keys - 1]->key;
        undo_fail(undo, try_patiently(undo->session, &rpc_read_keys, &request.base));
        take_page(keys, session_take_response(undo->session));
    }
    if (undo->code != EXIT_CODE_OK || keys->page == NULL || keys->taken == keys->page->n_keys)
        return (struct key_state){0};
    const Synod__V1__ConsulKey *key = keys->page->keys[keys->taken++];
    return (struct key_state){true, bytes_pb(key->key), bytes_pb(key->value), .flags = key->flags};
}

static void inspect(struct undo *undo, struct key_state *now)
{
    undo_fail(undo, read_key(undo, now));
}

static enum exit_code write_keys(struct undo *undo, struct key_change *changes, size_t count)
{
    struct synod_task *tasks[WRITES_MAX];
    struct grpc_status failure = {0};
    enum exit_code code = EXIT_CODE_OK;
    for (size_t i = 0; i < count; i++) {
        Synod__V1__WriteConsulKeyRequest request = SYNOD__V1__WRITE_CONSUL_KEY_REQUEST__INIT;
        const struct key_change *change = &changes[i];
        if (!change->then.exists)
            request.verb = SYNOD__V1__WRITE_CONSUL_KEY_REQUEST__VERB__DELETE;
        request.key = pb_bytes(change->now.key);
        request.value = pb_bytes(change->then.value);
        request.flags = change->then.flags;
        request.index = change->now.exists ? change->now.revision : 0;
        tasks[i] = session_start(undo->session, &rpc_write_key, &request.base, 0);
    }
    for (size_t i = 0; i < count; i++) {
        enum exit_code outcome = session_finish(undo->session, &rpc_write_key, tasks[i]);
        changes[i].settled = outcome == EXIT_CODE_OK;
        changes[i].in_doubt |= outcome == EXIT_CODE_IN_DOUBT;
        undo->batch.sent |= outcome != EXIT_CODE_UNREACHABLE;
        if (code == EXIT_CODE_OK) {
            code = outcome;
            failure = undo->session->rpc.status;
        }
    }
    undo->session->rpc.status = failure;
    return code;
}

const struct undo_model undo_consul = {WRITES_MAX, open_keys, close_keys, next_then,
                                       next_now,   inspect,   read_key,   write_keys};
