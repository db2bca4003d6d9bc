#include "base/mem.h"

#include "base/bytes.h"
#include "base/panic.h"

#include <string.h>

void *mem_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    ensure(mem->used >= size_old);
    void *result = mem->resize(mem, at, size_old, size_new);
    if (result == NULL && size_new > 0)
        panic("out of memory: what is stored must fit, so start with more memory; a lower quota "
              "helps only from the beginning");
    mem->used += size_new - size_old;
    return result;
}

void *mem_alloc(struct mem *mem, size_t size)
{
    return mem_resize(mem, NULL, 0, size);
}

void *mem_zero(struct mem *mem, size_t size)
{
    void *at = mem_alloc(mem, size);
    if (size > 0)
        memset(at, 0, size);
    return at;
}

void *mem_grow(struct mem *mem, void *items, uint32_t *capacity, size_t needed, size_t size)
{
    size_t before = *capacity;
    if (needed <= before)
        return items;
    ensure(needed <= INT32_MAX);
    *capacity = (uint32_t)max_u64(needed, before == 0 ? 16 : before * 2);
    return mem_resize(mem, items, before * size, *capacity * size);
}

void mem_free(struct mem *mem, void *at, size_t size)
{
    if (at != NULL)
        mem_resize(mem, at, size, 0);
}
