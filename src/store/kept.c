/* The versions that a backup keeps (kept.h). */
#include "store/kept.h"

struct kept_item {
    struct heap_item item;
    struct version *version;
};

void kept_init(struct kept *kept, struct mem *mem)
{
    heap_init(&kept->ahead, mem);
    heap_init(&kept->behind, mem);
    kept->given = NULL;
}

static void let_go(struct mem *mem, struct version *v)
{
    if (v == NULL || --v->key->keepers > 0)
        return;
    key_free(mem, v->key);
    version_free(mem, v);
}

static void release_heap(struct heap *heap)
{
    for (uint32_t i = 0; i < heap->count; i++) {
        struct kept_item *item = container_of(heap->items[i], struct kept_item, item);
        let_go(heap->mem, item->version);
        mem_free(heap->mem, item, sizeof *item);
    }
    heap->count = 0;
    heap_release(heap);
}

void kept_release(struct kept *kept)
{
    struct mem *mem = kept->ahead.mem;
    let_go(mem, kept->given);
    release_heap(&kept->ahead);
    release_heap(&kept->behind);
    kept_init(kept, mem);
}

void kept_detach(struct version *v, struct mem *from, struct mem *to)
{
    ensure(from->parent == to->parent);
    from->used -= version_size(v);
    to->used += version_size(v);
    v->key = key_new(to, key_bytes(v->key));
    v->key->keepers = 0;
    v->prev = NULL;
}

void kept_add(struct kept *kept, struct version *v, bool passed)
{
    struct kept_item *item = mem_alloc(kept->ahead.mem, sizeof *item);
    heap_item_init(&item->item);
    item->version = v;
    v->key->keepers++;
    heap_set(passed ? &kept->behind : &kept->ahead, &item->item, (uint64_t)v->mod, v->sub);
}

const struct version *kept_take(struct kept *kept, const struct version *bound, bool again)
{
    struct heap_item *top = heap_top(&kept->ahead);
    let_go(kept->ahead.mem, kept->given);
    kept->given = NULL;
    if (top == NULL)
        return NULL;
    struct kept_item *item = container_of(top, struct kept_item, item);
    struct version *v = item->version;
    if (bound != NULL && version_precedes(bound, v->mod, v->sub))
        return NULL;
    heap_remove(&kept->ahead, top);
    if (again) {
        heap_set(&kept->behind, top, (uint64_t)v->mod, v->sub);
    } else {
        mem_free(kept->ahead.mem, item, sizeof *item);
        kept->given = v;
    }
    return v;
}

void kept_rewind(struct kept *kept)
{
    ensure(kept->ahead.count == 0);
    struct heap empty = kept->ahead;
    kept->ahead = kept->behind;
    kept->behind = empty;
}
