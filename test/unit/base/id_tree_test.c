/* The id tree against a plain array. */
#include "base/containers.h"
#include "test.h"

#include "base/hash.h"

#include <stdbool.h>
#include <stdlib.h>

#define IDS 3000

static void check(const struct id_tree *tree, const struct id_node *all, const bool *in,
                  size_t count)
{
    size_t seen = 0;
    const struct id_node *at = NULL;
    while ((at = id_tree_next(tree, at)) != NULL) {
        assert_true(in[at - all]);
        seen++;
    }
    assert_int_equal(seen, count);
    assert_int_equal(tree->count, count);
    for (size_t i = 0; i < IDS; i++)
        assert_ptr_equal(id_tree_find(tree, all[i].id), in[i] ? &all[i] : NULL);
}

static void random_histories_find_what_is_there(void **state)
{
    (void)state;
    struct prng prng = prng_seed(7);
    struct id_node *all = calloc(IDS, sizeof *all);
    bool *in = calloc(IDS, sizeof *in);
    size_t count = 0;
    struct id_tree tree = {0};
    for (size_t i = 0; i < IDS; i++) /* in a row as we give them, far apart as clients do */
        all[i].id = i % 2 == 0 ? (int64_t)i : (int64_t)(i * UINT64_C(0xd1b54a32d192ed03));
    for (int step = 0; step < 20000; step++) {
        size_t i = prng_below(&prng, IDS);
        if (in[i])
            id_tree_remove(&tree, &all[i]);
        else
            id_tree_add(&tree, &all[i]);
        count = in[i] ? count - 1 : count + 1;
        in[i] = !in[i];
        if (step % 1000 == 0)
            check(&tree, all, in, count);
    }
    for (; count > 0; count--)
        id_tree_remove(&tree, id_tree_next(&tree, NULL));
    assert_null(tree.root);
    free(all);
    free(in);
}

static size_t depth_of(const struct id_node *node)
{
    if (node == NULL)
        return 0;
    size_t left = depth_of(node->child[0]);
    size_t right = depth_of(node->child[1]);
    return 1 + (left > right ? left : right);
}

/* The product of the two factors is 1: this is where the turns of the tree are undone. */
static int64_t id_with_turns(uint64_t turns)
{
    return (int64_t)(turns * UINT64_C(0xf1de83e19937733d));
}

static void no_choice_of_ids_makes_a_long_way(void **state)
{
    (void)state;
    static struct id_node all[4096];
    struct id_tree tree = {0};
    for (uint64_t i = 0; i < 64; i++) { /* the worst: each one turn further than the one before */
        all[i].id = id_with_turns(UINT64_C(1) << (63 - i));
        id_tree_add(&tree, &all[i]);
    }
    for (uint64_t i = 64; i < 4096; i++) {
        all[i].id = id_with_turns(i * 2 + 1);
        if (id_tree_find(&tree, all[i].id) == NULL)
            id_tree_add(&tree, &all[i]);
    }
    assert_in_range(depth_of(tree.root), 32, 65);
    tree = (struct id_tree){0};
    for (uint64_t i = 0; i < 4096; i++) { /* the usual */
        all[i].id = (int64_t)i;
        id_tree_add(&tree, &all[i]);
    }
    assert_in_range(depth_of(tree.root), 12, 18);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_histories_find_what_is_there),
        cmocka_unit_test(no_choice_of_ids_makes_a_long_way),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
