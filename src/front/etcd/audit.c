/* What a change is about is written down when it is asked for, because the request is gone when the
 * outcome is known. */
#include "front/etcd/audit.h"

#include "front/etcd/call.h"
#include "front/etcd/method.h"

#include <string.h>

#define FIELDS_MAX 2816
#define KEYS_MAX 8U
#define VALUE_MAX 300U /* of one value, as it is written; there are at most so many keys */

/* What is too long is cut: nobody hides what he does behind the length of a key. */
static void add_value(struct text *fields, struct bytes value)
{
    size_t at = fields->size;
    value.size = value.size < VALUE_MAX ? value.size : VALUE_MAX;
    text_json(fields, value);
    for (; fields->size - at > VALUE_MAX + 2; text_json(fields, value)) {
        value.size /= 2;
        text_cut(fields, at);
    }
}

static void add_text(struct text *fields, const char *name, struct bytes value)
{
    text_add(fields, ",\"");
    text_add(fields, name);
    text_add(fields, "\":");
    add_value(fields, value);
}

static void add_range(struct text *fields, const struct key_range *range)
{
    add_text(fields, "key", range->key);
    if (range->end.size > 0)
        add_text(fields, "range_end", range->end);
}

struct writes {
    uint32_t count;
    uint32_t ranges; /* of them, deletions of more than one key */
};

/* Names the first keys that a transaction may write, and counts all. */
static void add_keys(struct text *fields, const struct command *commands, uint32_t count,
                     struct writes *writes)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct command *command = &commands[i];
        writes->ranges += command->kind == COMMAND_DELETE && command->delete.range.end.size > 0;
        if (command->kind == COMMAND_TXN) {
            add_keys(fields, command->txn.success, command->txn.success_count, writes);
            add_keys(fields, command->txn.failure, command->txn.failure_count, writes);
        } else if (command->kind != COMMAND_RANGE && writes->count++ < KEYS_MAX) {
            text_add(fields, writes->count == 1 ? "" : ",");
            add_value(fields,
                      command->kind == COMMAND_PUT ? command->put.key : command->delete.range.key);
        }
    }
}

static void add_users(struct text *fields, const struct users_change *change)
{
    bool of_role = change->verb >= ROLES_ADD && change->verb <= ROLES_REVOKE;
    if (change->name.size > 0)
        add_text(fields, of_role ? "role" : "name", change->name);
    if (change->verb == USERS_GRANT || change->verb == USERS_REVOKE)
        add_text(fields, "role", change->value);
    if (change->verb == ROLES_GRANT || change->verb == ROLES_REVOKE)
        add_range(fields, &change->permission.range);
}

static void describe(struct text *fields, const struct command *command)
{
    struct writes writes = {0};
    if (command->kind == COMMAND_PUT) {
        add_text(fields, "key", command->put.key);
    } else if (command->kind == COMMAND_DELETE) {
        add_range(fields, &command->delete.range);
    } else if (command->kind == COMMAND_TXN) {
        text_add(fields, ",\"keys\":[");
        add_keys(fields, command, 1, &writes);
        text_add(fields, "],\"writes\":");
        text_u64(fields, writes.count);
        text_add(fields, ",\"range_deletions\":");
        text_u64(fields, writes.ranges);
    } else if (command->kind == COMMAND_COMPACT) {
        text_add(fields, ",\"revision\":");
        text_i64(fields, command->compact.revision);
    } else if (command->kind == COMMAND_LEASE_GRANT || command->kind == COMMAND_LEASE_REVOKE) {
        text_add(fields, ",\"lease\":\"");
        text_hex(fields, (uint64_t)command->lease.id);
        text_add(fields, "\"");
    } else if (command->kind == COMMAND_USERS) {
        add_users(fields, &command->users);
    }
}

static bool of_keys(const struct command *command)
{
    return command->kind == COMMAND_PUT || command->kind == COMMAND_DELETE ||
           command->kind == COMMAND_TXN || command->kind == COMMAND_LEASE_GRANT ||
           command->kind == COMMAND_LEASE_REVOKE;
}

void audit_command(struct call *call, const struct command *command)
{
    char room[FIELDS_MAX];
    struct text fields = text_of(room, sizeof room);
    enum audit_mode mode = call_front(call)->config.audit;
    if (mode == AUDIT_NONE || (mode == AUDIT_ADMIN && of_keys(command)))
        return;
    describe(&fields, command);
    audit_fields(call, &fields);
}

void audit_fields(struct call *call, const struct text *fields)
{
    struct etcd_front *front = call_front(call);
    if (front->config.audit == AUDIT_NONE || call->audit != NULL)
        return;
    /* Half a field is none, and half a line no JSON. */
    size_t size = fields->truncated ? 0 : fields->size;
    call->audit = mem_alloc(front->mem, size + 1);
    memcpy(call->audit, fields->data, size);
    call->audit[size] = '\0';
}

void audit_end(struct call *call, enum grpc_code code)
{
    struct etcd_front *front = call_front(call);
    const struct method *method = call_method(call);
    char room[FIELDS_MAX + 512];
    struct text line = text_of(room, sizeof room);
    if (front->config.audit == AUDIT_NONE || (call->audit == NULL && method->access != ACCESS_ROOT))
        return;
    add_text(&line, "user", call->who.name);
    add_text(&line, "from", bytes_text(call->stream.session->remote));
    add_text(&line, "method", bytes_text(method->name));
    if (call->audit != NULL) {
        text_add(&line, call->audit);
        mem_free(front->mem, call->audit, strlen(call->audit) + 1);
        call->audit = NULL;
    }
    /* A change is not called back when its client leaves, or nobody waits for it any longer. */
    bool open = code == GRPC_CANCELED || code == GRPC_DEADLINE_EXCEEDED || code == GRPC_UNAVAILABLE;
    add_text(&line, "outcome", bytes_text(open ? "InDoubt" : grpc_code_name(code)));
    front_log(front, LOG_INFO, "audit", room);
}
