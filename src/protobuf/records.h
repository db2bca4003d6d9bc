/* The messages that are both in etcd's API and in its database file: pairs and permissions. */
#ifndef SYNOD_PROTOBUF_RECORDS_H
#define SYNOD_PROTOBUF_RECORDS_H

#include "machine/service.h"
#include "protobuf/protobuf.h"

#include <etcd_rpc.pb-c.h>

/* Borrows the key's and the value's bytes. */
void message_kv(Mvccpb__KeyValue *into, const struct kv *kv);

Authpb__Permission **message_permissions(struct arena *arena, const struct permission *all,
                                         size_t count);
/* Borrows the keys of the range. */
struct permission convert_permission(const Authpb__Permission *message);
/* Does it end at or before its first key? */
bool range_is_empty(const struct key_range *range);

#endif
