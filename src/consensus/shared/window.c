/* The ring buffer of log slots that an engine keeps in memory (window.h), and the byte counts that
 * bound its undelivered entries and its delivered tail. */
#include "consensus/shared/window.h"

static uint32_t capacity_of(const struct engine_config *config, uint32_t spare)
{
    uint64_t beyond = max_u64(spare, max_u64(config->window_slots, config->tail_slots));
    uint32_t capacity = 2;
    while (capacity < config->window_slots + beyond)
        capacity *= 2;
    return capacity;
}

size_t window_size(const struct engine_config *config, uint32_t spare)
{
    return capacity_of(config, spare) * sizeof(struct window_cell);
}

void window_init(struct window *w, const struct engine_config *config, uint32_t spare,
                 struct window_cell *cells)
{
    *w = (struct window){.config = config, .capacity = capacity_of(config, spare), .cells = cells};
    w->base = w->delivered_upto = w->last = config->begin_slot;
    w->base_term = config->begin_round;
}

static struct window_cell *cell_of(const struct window *w, uint64_t slot)
{
    return &w->cells[slot & (w->capacity - 1)];
}

struct window_cell *window_find(const struct window *w, uint64_t slot)
{
    struct window_cell *cell = cell_of(w, slot);
    return slot != 0 && cell->slot == slot ? cell : NULL;
}

bool window_fits(const struct window *w, uint64_t slot)
{
    return slot > w->delivered_upto && slot <= w->delivered_upto + w->config->window_slots;
}

static void clear(struct window *w, struct window_cell *cell)
{
    if (cell->accepted) {
        uint64_t size = blob_bytes(cell->entry).size;
        if (cell->slot > w->delivered_upto)
            w->undelivered_bytes -= size;
        else
            w->tail_bytes -= size;
    }
    blob_drop(cell->entry);
    blob_drop(cell->reported_entry);
    memset(cell, 0, sizeof *cell);
}

static void forget_first(struct window *w)
{
    struct window_cell *cell = window_find(w, w->base + 1);
    ensure(cell != NULL);
    w->base_term = cell->term;
    clear(w, cell);
    w->base++;
}

uint32_t window_left(const struct window *w, uint64_t next)
{
    uint64_t end = w->delivered_upto + w->config->window_slots + 1;
    return end > next && w->undelivered_bytes < w->config->window_bytes ? (uint32_t)(end - next)
                                                                        : 0;
}

bool window_reach(struct window *w, uint64_t slot)
{
    while (slot > w->base + w->capacity && w->base < w->delivered_upto)
        forget_first(w);
    return slot > w->base && slot <= w->base + w->capacity;
}

struct window_cell *window_claim(struct window *w, uint64_t slot)
{
    bool fits = window_reach(w, slot);
    ensure(fits);
    struct window_cell *cell = cell_of(w, slot);
    ensure(cell->slot == 0 || cell->slot == slot);
    cell->slot = slot;
    w->last = max_u64(w->last, slot);
    return cell;
}

void window_store(struct window *w, struct window_cell *cell, struct blob *entry)
{
    ensure(cell->slot > w->delivered_upto);
    if (cell->accepted)
        w->undelivered_bytes -= blob_bytes(cell->entry).size;
    w->undelivered_bytes += blob_bytes(entry).size;
    blob_keep(entry); /* before the drop: it may be the same one */
    blob_drop(cell->entry);
    cell->entry = entry;
    cell->accepted = true;
    cell->spared = 0;
}

void window_note_spared(struct window *w, uint64_t slot, const struct input *input)
{
    struct window_cell *cell = window_find(w, slot);
    if (cell != NULL && cell->entry == input->entry)
        cell->spared = input->spared;
}

void window_report(struct window *w, struct window_cell *cell, struct ballot vbal,
                   struct blob *entry)
{
    ensure(cell->slot > w->delivered_upto);
    if (cell->reported && ballot_compare(vbal, cell->reported_vbal) <= 0)
        return;
    blob_drop(cell->reported_entry);
    cell->reported = true;
    cell->reported_vbal = vbal;
    cell->reported_entry = blob_keep(entry);
}

void window_clear_reports(struct window *w)
{
    for (uint64_t slot = w->base + 1; slot <= w->last; slot++) {
        struct window_cell *cell = cell_of(w, slot);
        if (!cell->reported)
            continue;
        blob_drop(cell->reported_entry);
        cell->reported = false;
        cell->reported_entry = NULL;
        cell->reported_vbal = (struct ballot){0};
        if (!cell->accepted)
            clear(w, cell);
    }
}

void window_deliver(struct window *w)
{
    struct window_cell *cell = window_find(w, w->delivered_upto + 1);
    ensure(cell != NULL);
    ensure(cell->accepted);
    ensure(cell->chosen);
    uint64_t size = blob_bytes(cell->entry).size;
    w->undelivered_bytes -= size;
    w->tail_bytes += size;
    w->delivered_upto++;
    while (w->base < w->delivered_upto && (w->delivered_upto - w->base > w->config->tail_slots ||
                                           w->tail_bytes > w->config->tail_bytes))
        forget_first(w);
}

void window_cut(struct window *w, uint64_t slot)
{
    ensure(slot > w->delivered_upto);
    for (; w->last >= slot; w->last--)
        clear(w, cell_of(w, w->last));
}

struct undelivered window_undelivered(const struct window *w, bool terms, uint64_t round)
{
    struct undelivered found = {0, round};
    for (uint64_t slot = w->delivered_upto + 1; slot <= w->last; slot++) {
        const struct window_cell *cell = window_find(w, slot);
        if (cell == NULL || !cell->accepted)
            continue;
        uint64_t accepted_in = terms ? cell->term : cell->vbal.round;
        found.count += cell->chosen || accepted_in >= round;
        found.round = max_u64(found.round, accepted_in);
    }
    return found;
}

static void clear_upto(struct window *w, uint64_t upto)
{
    for (uint64_t slot = w->base + 1; slot <= upto && slot <= w->last; slot++)
        clear(w, cell_of(w, slot));
}

void window_jump(struct window *w, uint64_t slot)
{
    ensure(slot > w->delivered_upto);
    clear_upto(w, slot);
    w->base = slot;
    w->delivered_upto = slot;
    w->last = max_u64(w->last, slot);
}

void window_release(struct window *w)
{
    clear_upto(w, w->last);
}

void window_check(const struct window *w)
{
    uint64_t bytes = 0;
    uint64_t tail_bytes = 0;
    ensure(w->base <= w->delivered_upto);
    ensure(w->delivered_upto <= w->last);
    for (uint32_t i = 0; i < w->capacity; i++) {
        const struct window_cell *cell = &w->cells[i];
        if (cell->slot == 0)
            continue;
        ensure(cell_of(w, cell->slot) == cell);
        ensure(cell->slot > w->base);
        ensure(cell->slot <= w->base + w->capacity);
        ensure(cell->slot <= w->last);
        ensure(cell->accepted || cell->reported);
        ensure(cell->accepted || (cell->entry == NULL && !cell->chosen));
        ensure(cell->reported || cell->reported_entry == NULL);
        if (cell->slot > w->delivered_upto)
            bytes += blob_bytes(cell->entry).size;
        else
            tail_bytes += blob_bytes(cell->entry).size;
    }
    for (uint64_t slot = w->base + 1; slot <= w->delivered_upto; slot++) {
        const struct window_cell *cell = window_find(w, slot);
        ensure(cell != NULL);
        ensure(cell->chosen);
    }
    ensure(bytes == w->undelivered_bytes);
    ensure(tail_bytes == w->tail_bytes);
}

uint64_t window_bytes_from(const struct window *window, uint64_t slot, member_set unless_acked)
{
    uint64_t bytes = 0;
    uint64_t end = min_u64(window->last, window->base + window->capacity);
    for (slot = max_u64(slot, window->base + 1); slot <= end; slot++) {
        const struct window_cell *cell = window_find(window, slot);
        if (cell != NULL && (cell->acks & unless_acked) == 0)
            bytes += blob_bytes(cell->entry).size;
    }
    return bytes;
}
