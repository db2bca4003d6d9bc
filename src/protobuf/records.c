#include "protobuf/records.h"

void message_kv(Mvccpb__KeyValue *into, const struct kv *kv)
{
    mvccpb__key_value__init(into);
    into->key = message_data(kv->key);
    into->value = message_data(kv->value);
    into->create_revision = kv->create_revision;
    into->mod_revision = kv->mod_revision;
    into->version = kv->version;
    into->lease = kv->lease;
}

Authpb__Permission **message_permissions(struct arena *arena, const struct permission *all,
                                         size_t count)
{
    Authpb__Permission **list = message_list(arena, &authpb__permission__descriptor, count);
    for (size_t i = 0; i < count; i++) {
        list[i]->permtype = (Authpb__Permission__Type)all[i].kind;
        list[i]->key = message_data(all[i].range.key);
        list[i]->range_end = message_data(all[i].range.end);
    }
    return list;
}

struct permission convert_permission(const Authpb__Permission *message)
{
    return (struct permission){{message_bytes(message->key), message_bytes(message->range_end)},
                               (uint32_t)message->permtype};
}

bool range_is_empty(const struct key_range *range)
{
    bool open_end = range->end.size == 1 && range->end.data[0] == 0;
    return range->end.size > 0 && !open_end && bytes_compare(range->key, range->end) >= 0;
}
