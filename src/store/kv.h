/* The store's data types: key-value pairs, key ranges, queries and watch events. They are plain
 * structs that borrow their bytes from the store until the next command is applied or the loop
 * iteration ends. A value that had to be decompressed is in the reader's arena. A reader that asks
 * only for sizes gets values whose `data` is NULL, and may read them with store_copy_value. */
#ifndef SYNOD_STORE_KV_H
#define SYNOD_STORE_KV_H

#include "base/base.h"
#include "store/refusal.h"

/* One version of a key. A deletion in an event has only key and mod_revision. */
struct kv {
    struct bytes key;
    struct bytes value;
    int64_t create_revision;
    int64_t mod_revision;
    int64_t version;
    int64_t lease;                /* 0: none */
    const struct version *source; /* for store_copy_value; NULL if it is not from the store */
};

enum value_form {
    VALUE_PLAIN,
    VALUE_COMPRESSED,
    VALUE_DELTA, /* compressed against the value of the key's next version */
};

/* How a value is stored. The other fields are 0 for a plain one. */
struct stored_form {
    enum value_form form;
    uint32_t size;     /* of the logical value */
    uint32_t checksum; /* CRC-32C of the key and the logical value */
};

/* A version and its position in the history. */
struct store_change {
    struct kv kv; /* of a deletion: its key and its revision */
    uint32_t sub; /* order within the revision */
    bool deletion;
    struct stored_form stored; /* of kv.value; always plain outside the store */
};

/* A key range, as in etcd. An empty `end` means exactly `key`, and "\0" means every key >= `key`.
 * Otherwise it is [key, end), which is empty, not an error, if end <= key. */
struct key_range {
    struct bytes key;
    struct bytes end;
};

static inline bool key_range_single(const struct key_range *range)
{
    return range->end.size == 0;
}

static inline bool key_range_endless(const struct key_range *range)
{
    return range->end.size == 1 && range->end.data[0] == 0;
}

bool key_range_contains(const struct key_range *range, struct bytes key);

enum sort_order {
    SORT_NONE,
    SORT_ASCEND,
    SORT_DESCEND,
};

enum sort_target {
    SORT_KEY,
    SORT_VERSION,
    SORT_CREATE,
    SORT_MOD,
    SORT_VALUE,
};

struct range_query {
    struct key_range range;
    int64_t revision; /* <= 0: the current one */
    int64_t limit;    /* <= 0: none */
    enum sort_order order;
    enum sort_target target;
    bool keys_only;
    bool count_only;
    bool sizes_only;   /* of values, for measuring an answer; not part of a command */
    bool serializable; /* may be answered without asking the other members; used by fronts only */
    int64_t min_mod_revision; /* 0: no bound; bounds are inclusive */
    int64_t max_mod_revision;
    int64_t min_create_revision;
    int64_t max_create_revision;
};

struct range_result {
    struct kv *kvs; /* in the arena of the caller */
    uint32_t kvs_count;
    bool more;
    int64_t count; /* keys in the range at that revision, ignoring limit and bounds */
};

enum event_kind {
    EVENT_PUT,
    EVENT_DELETE,
};

struct event {
    enum event_kind kind;
    bool has_previous; /* asked for, and there was one that is not compacted */
    uint32_t sub;      /* order within the revision */
    struct kv kv;
    struct kv previous;
};

#endif
