/* Key ranges as etcd writes them: one key, [key, end), or everything from a key on. */
#include "store/kv.h"

/* end = "\0": no end at all. */
static bool range_endless(const struct key_range *range)
{
    return range->end.size == 1 && range->end.data[0] == 0;
}

bool key_range_single(const struct key_range *range)
{
    return range->end.size == 0;
}

bool key_range_contains(const struct key_range *range, struct bytes key)
{
    if (key_range_single(range))
        return bytes_equal(range->key, key);
    return bytes_compare(range->key, key) <= 0 &&
           (range_endless(range) || bytes_compare(key, range->end) < 0);
}
