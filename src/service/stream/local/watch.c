/* Name watches map the name of a stream or channel, or a queue's signature, to the queues and
 * subscriptions that depend on it. */
#include "service/stream/local/internal.h"

static int64_t name_hash(struct bytes name)
{
    return (int64_t)hash_bytes(0, name);
}

static bool is_unused(const struct name_watch *watch)
{
    return list_empty(&watch->interests) && list_empty(&watch->subscriptions);
}

struct name_watch *name_watch_find(struct waiting *w, struct bytes name)
{
    struct id_node *node = id_tree_find(&w->watches, name_hash(name));
    return node != NULL ? container_of(node, struct name_watch, node) : NULL;
}

struct name_watch *name_watch_open(struct waiting *w, struct bytes name)
{
    struct name_watch *watch = name_watch_find(w, name);
    if (watch != NULL)
        return watch;
    watch = mem_zero(w->mem, sizeof *watch);
    watch->node.id = name_hash(name);
    list_init(&watch->dirty_link);
    list_init(&watch->interests);
    list_init(&watch->subscriptions);
    id_tree_add(&w->watches, &watch->node);
    return watch;
}

void name_watch_mark_dirty(struct waiting *w, struct name_watch *watch)
{
    if (list_empty(&watch->dirty_link))
        list_push(&w->dirty_watches, &watch->dirty_link);
}

void name_watch_leave(struct waiting *w, struct name_watch *watch, struct list *link)
{
    list_remove(link);
    if (watch != NULL && is_unused(watch))
        name_watch_mark_dirty(w, watch);
}

void name_watches_flush(struct waiting *w)
{
    list_each (at, &w->dirty_watches) {
        struct name_watch *watch = container_of(at, struct name_watch, dirty_link);
        list_remove(at);
        list_each (interest, &watch->interests)
            queue_mark_dirty(container_of(interest, struct interest, link)->queue);
        if (is_unused(watch)) {
            id_tree_remove(&w->watches, &watch->node);
            mem_free(w->mem, watch, sizeof *watch);
        }
    }
}
