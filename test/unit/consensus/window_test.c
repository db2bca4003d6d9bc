/* The ring of slots against a model: an array indexed by slot that never forgets. */
#include "consensus/shared/window.h"
#include "libc_mem.h"
#include "test.h"

#include "base/hash.h"

#include <stdlib.h>

struct ring {
    struct engine_config config;
    struct window window;
    struct window_cell *cells;
};

static struct window *ring_new(struct ring *ring, uint32_t window_slots, uint32_t tail_slots)
{
    ring->config = (struct engine_config){.window_slots = window_slots,
                                          .window_bytes = 1000,
                                          .tail_slots = tail_slots,
                                          .tail_bytes = 200};
    ring->cells = calloc(1, window_size(&ring->config, 0));
    window_init(&ring->window, &ring->config, 0, ring->cells);
    return &ring->window;
}

static void ring_free(struct ring *ring)
{
    window_release(&ring->window);
    free(ring->cells);
}

static void the_window_is_what_a_plain_array_says(void **state)
{
    (void)state;
    enum {
        SLOTS = 3000
    };
    struct mem mem = {.resize = libc_resize};
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct prng prng = prng_seed(seed);
        uint32_t window_slots = 1u << prng_below(&prng, 6);
        struct ring ring;
        struct window *w = ring_new(&ring, window_slots, (uint32_t)prng_below(&prng, 20));
        static uint8_t model[SLOTS]; /* size + 1 of what is stored */
        for (uint32_t i = 0; i < SLOTS; i++)
            model[i] = 0;
        while (w->delivered_upto < SLOTS - 200) {
            uint64_t slot = w->delivered_upto + 1 + prng_below(&prng, window_slots);
            assert_true(window_fits(w, slot));
            assert_true(window_reach(w, slot));
            struct window_cell *cell = window_claim(w, slot);
            struct blob *entry = blob_new(&mem, prng_below(&prng, 50));
            window_store(w, cell, entry);
            model[slot] = (uint8_t)(entry->size + 1);
            blob_drop(entry);
            if (prng_below(&prng, 100) == 0) {
                window_jump(w, w->delivered_upto + 1 + prng_below(&prng, 40));
                assert_int_equal(w->base, w->delivered_upto);
            }
            if (prng_below(&prng, 100) == 0) {
                uint64_t end = w->delivered_upto + 1 + prng_below(&prng, window_slots);
                window_cut(w, end);
                assert_true(w->last < end);
                for (uint64_t s = end; s < SLOTS; s++)
                    model[s] = 0;
            }
            while (model[w->delivered_upto + 1] != 0 && prng_below(&prng, 3) > 0) {
                window_find(w, w->delivered_upto + 1)->chosen = true;
                window_deliver(w);
            }
            window_check(w);
            uint64_t bytes = 0;
            for (uint64_t s = w->base + 1; s <= w->delivered_upto + window_slots; s++) {
                cell = window_find(w, s);
                assert_int_equal(cell != NULL, model[s] != 0);
                if (cell != NULL)
                    assert_int_equal(blob_bytes(cell->entry).size + 1, model[s]);
                bytes += s > w->delivered_upto && cell != NULL ? blob_bytes(cell->entry).size : 0;
            }
            assert_int_equal(w->undelivered_bytes, bytes);
            assert_true(w->delivered_upto - w->base <= ring.config.tail_slots);
            assert_true(w->tail_bytes <= ring.config.tail_bytes);
            assert_null(window_find(w, w->base));
        }
        ring_free(&ring);
        assert_int_equal(mem.used, 0);
    }
}

static void the_highest_report_of_a_slot_wins(void **state)
{
    (void)state;
    struct mem mem = {.resize = libc_resize};
    struct ring ring;
    struct window *w = ring_new(&ring, 8, 4);
    struct blob *low = blob_copy(&mem, bytes_text("low"));
    struct blob *high = blob_copy(&mem, bytes_text("high"));
    struct window_cell *cell = window_claim(w, 3);
    window_report(w, cell, (struct ballot){2, 1, 1}, low);
    window_report(w, cell, (struct ballot){4, 1, 1}, high);
    window_report(w, cell, (struct ballot){3, 1, 1}, low);
    assert_ptr_equal(cell->reported_entry, high);
    window_clear_reports(w);
    assert_null(window_find(w, 3)); /* nothing was accepted there */
    blob_drop(low);
    blob_drop(high);
    ring_free(&ring);
    assert_int_equal(mem.used, 0);
}

static void a_slot_too_far_ahead_has_no_place(void **state)
{
    (void)state;
    struct ring ring;
    struct window *w = ring_new(&ring, 8, 4);
    assert_int_equal(w->capacity, 16);
    assert_false(window_fits(w, 0));
    assert_true(window_fits(w, 8));
    assert_false(window_fits(w, 9));
    assert_true(window_reach(w, 16));
    assert_false(window_reach(w, 17));
    assert_false(window_reach(w, UINT64_MAX / 4));
    ring_free(&ring);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_window_is_what_a_plain_array_says),
        cmocka_unit_test(the_highest_report_of_a_slot_wins),
        cmocka_unit_test(a_slot_too_far_ahead_has_no_place),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
