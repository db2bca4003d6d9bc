/* Users and roles: what each change does, what it is refused for, and that the whole survives being
 * saved. The answers are etcd's. */
#include "machine/state.h"
#include "service/support_machine.h"

#include <string.h>

struct fixture {
    struct mem mem;
    struct users users;
};

static void fixture_init(struct fixture *f)
{
    test_mem_init(&f->mem);
    users_init(&f->users, &f->mem);
}

static void fixture_release(struct fixture *f)
{
    users_release(&f->users);
    assert_int_equal(f->mem.used, 0);
}

static enum refusal change(struct fixture *f, enum users_verb verb, const char *name,
                           const char *value)
{
    struct users_change change = {
        .verb = verb, .name = bytes_text(name), .value = bytes_text(value)};
    uint64_t revision = f->users.revision;
    enum refusal refusal = users_apply(&f->users, &change);
    if (refusal != REFUSAL_NONE)
        assert_int_equal(f->users.revision, revision);
    return refusal;
}

static enum refusal change_range(struct fixture *f, enum users_verb verb, const char *role,
                                 const char *key, const char *end, uint32_t kind)
{
    struct users_change change = {
        .verb = verb,
        .name = bytes_text(role),
        .permission = {{bytes_text(key), bytes_text(end)}, kind},
    };
    return users_apply(&f->users, &change);
}

static void users_are_only_asked_for_who_they_are_if_one_of_them_is_root(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f);
    assert_int_equal(change(&f, USERS_ENABLE, "", ""), REFUSAL_ROOT_MISSING);
    assert_int_equal(change(&f, USERS_ADD, "root", "hash"), REFUSAL_NONE);
    assert_int_equal(change(&f, USERS_ENABLE, "", ""), REFUSAL_ROOT_POWERLESS);
    assert_int_equal(change(&f, USERS_GRANT, "root", "root"), REFUSAL_NONE);
    assert_int_equal(change(&f, ROLES_ADD, "root", ""), REFUSAL_NONE);
    assert_int_equal(change(&f, USERS_ENABLE, "", ""), REFUSAL_NONE);
    assert_true(f.users.enabled);
    /* And it stays so. */
    assert_int_equal(change(&f, USERS_DELETE, "root", ""), REFUSAL_USERS_INVALID);
    assert_int_equal(change(&f, USERS_REVOKE, "root", "root"), REFUSAL_USERS_INVALID);
    assert_int_equal(change(&f, ROLES_DELETE, "root", ""), REFUSAL_USERS_INVALID);
    assert_int_equal(change(&f, USERS_DISABLE, "", ""), REFUSAL_NONE);
    assert_int_equal(change(&f, USERS_REVOKE, "root", "root"), REFUSAL_NONE);
    assert_int_equal(change(&f, USERS_DELETE, "root", ""), REFUSAL_NONE);
    fixture_release(&f);
}

static void every_change_names_what_is_missing_or_there(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f);
    assert_int_equal(change(&f, USERS_ADD, "u", "hash"), REFUSAL_NONE);
    assert_int_equal(change(&f, USERS_ADD, "u", "hash"), REFUSAL_USER_EXISTS);
    assert_int_equal(change(&f, USERS_SECRET + 1, "u", ""), REFUSAL_UNKNOWN_COMMAND);
    assert_int_equal(change(&f, USERS_DELETE, "x", ""), REFUSAL_USER_NOT_FOUND);
    assert_int_equal(change(&f, USERS_PASSWORD, "x", "hash"), REFUSAL_USER_NOT_FOUND);
    assert_int_equal(change(&f, USERS_GRANT, "x", "r"), REFUSAL_USER_NOT_FOUND);
    assert_int_equal(change(&f, USERS_GRANT, "u", "r"), REFUSAL_ROLE_NOT_FOUND);
    assert_int_equal(change(&f, ROLES_ADD, "r", ""), REFUSAL_NONE);
    assert_int_equal(change(&f, ROLES_ADD, "r", ""), REFUSAL_ROLE_EXISTS);
    assert_int_equal(change(&f, USERS_REVOKE, "u", "r"), REFUSAL_ROLE_NOT_GRANTED);
    assert_int_equal(change(&f, USERS_GRANT, "u", "r"), REFUSAL_NONE);
    assert_int_equal(change_range(&f, ROLES_REVOKE, "r", "a", "", 0),
                     REFUSAL_PERMISSION_NOT_GRANTED);
    assert_int_equal(change_range(&f, ROLES_GRANT, "x", "a", "", 0), REFUSAL_ROLE_NOT_FOUND);
    assert_int_equal(change(&f, ROLES_DELETE, "x", ""), REFUSAL_ROLE_NOT_FOUND);
    struct users_change empty = {.verb = USERS_ADD};
    assert_int_equal(users_change_check(&empty), REFUSAL_USER_EMPTY);
    empty.verb = ROLES_ADD;
    assert_int_equal(users_change_check(&empty), REFUSAL_ROLE_EMPTY);
    empty.verb = ROLES_GRANT;
    assert_int_equal(users_change_check(&empty), REFUSAL_USERS_INVALID);
    fixture_release(&f);
}

static void a_role_that_is_deleted_is_taken_from_its_users(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f);
    change(&f, USERS_ADD, "u", "hash");
    change(&f, ROLES_ADD, "r", "");
    change(&f, USERS_GRANT, "u", "r");
    assert_true(user_has_role(users_find(&f.users, bytes_text("u")), bytes_text("r")));
    change(&f, ROLES_DELETE, "r", "");
    change(&f, ROLES_ADD, "r", "");
    assert_false(user_has_role(users_find(&f.users, bytes_text("u")), bytes_text("r")));
    fixture_release(&f);
}

static void a_permission_is_one_for_each_range(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f);
    change(&f, ROLES_ADD, "r", "");
    change_range(&f, ROLES_GRANT, "r", "b", "", PERMISSION_READ);
    change_range(&f, ROLES_GRANT, "r", "a", "c", PERMISSION_READ);
    change_range(&f, ROLES_GRANT, "r", "b", "", PERMISSION_BOTH);
    const struct user_role *role = users_role(&f.users, bytes_text("r"));
    assert_int_equal(role->permissions_count, 2);
    assert_true(bytes_equal(role->permissions[0].range.key, bytes_text("a")));
    assert_int_equal(role->permissions[1].kind, PERMISSION_BOTH);
    assert_int_equal(change_range(&f, ROLES_REVOKE, "r", "a", "", 0),
                     REFUSAL_PERMISSION_NOT_GRANTED);
    assert_int_equal(change_range(&f, ROLES_REVOKE, "r", "a", "c", 0), REFUSAL_NONE);
    assert_int_equal(role->permissions_count, 1);
    fixture_release(&f);
}

/* Whoever proved to be a user before is he no more when the password, or the user, is another. */
static void what_makes_a_user_another_one_has_a_revision(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f);
    change(&f, USERS_ADD, "root", "hash");
    change(&f, USERS_GRANT, "root", "root");
    uint64_t first = users_find(&f.users, bytes_text("root"))->since;
    assert_int_equal(first, 2);
    change(&f, USERS_PASSWORD, "root", "other");
    assert_int_equal(users_find(&f.users, bytes_text("root"))->since, 4);
    change(&f, USERS_ENABLE, "", "");
    change(&f, USERS_SECRET, "", "first");
    change(&f, USERS_SECRET, "", "second");
    assert_true(bytes_equal(f.users.secret, bytes_text("first")));
    assert_int_equal(f.users.revision, 4);
    change(&f, USERS_DISABLE, "", "");
    assert_int_equal(f.users.secret.size, 0);
    assert_int_equal(users_find(&f.users, bytes_text("root"))->since, 5);
    fixture_release(&f);
}

static void users_that_are_saved_and_loaded_are_the_same(void **state)
{
    (void)state;
    struct prng prng = prng_seed(5);
    struct fixture f;
    fixture_init(&f);
    for (int round = 0; round < 3000; round++) {
        struct users_change random = random_users_change(&prng);
        if (prng_below(&prng, 20) == 0)
            random.verb = USERS_ENABLE;
        if (users_change_check(&random) == REFUSAL_NONE)
            (void)users_apply(&f.users, &random);
        struct buffer saved;
        struct users loaded;
        uint64_t sizes[2];
        buffer_init(&saved, &f.mem, SIZE_MAX / 2);
        users_init(&loaded, &f.mem);
        code_users(&(struct codec){.out = &saved}, &f.users);
        struct codec c = {.in = reader_of(buffer_bytes(&saved))};
        code_users(&c, &loaded);
        assert_true(reader_done(&c.in));
        assert_int_equal(users_digest(&f.users, &sizes[0]), users_digest(&loaded, &sizes[1]));
        assert_int_equal(sizes[0], saved.size);
        assert_int_equal(loaded.revision, f.users.revision);
        users_release(&loaded);
        /* Damage is noticed, or it makes other users: never worse. */
        saved.data[prng_below(&prng, saved.size)] = (uint8_t)prng_next(&prng);
        c.in = reader_of(buffer_bytes(&saved));
        code_users(&c, &loaded);
        users_release(&loaded);
        buffer_release(&saved);
    }
    fixture_release(&f);
}

/* The last change that is accepted may exceed the limit. */
static void users_over_the_size_limit_are_not_imported(void **state)
{
    (void)state;
    static uint8_t hash[(size_t)USERS_BYTES_MAX];
    const struct users_change add = {USERS_ADD, .name = bytes_text("u"),
                                     .value = bytes_of(hash, sizeof hash)};
    struct feed feed;
    feed_init(&feed);
    assert_int_equal(users_apply(&feed.machine->users, &add), REFUSAL_NONE);

    struct machine *other = machine_new(&feed.mem, machine_era(feed.machine));
    assert_int_equal(machine_take_users(other, machine_users(feed.machine)), STATUS_TOO_LARGE);
    machine_free(other);
    feed_release(&feed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(users_are_only_asked_for_who_they_are_if_one_of_them_is_root),
        cmocka_unit_test(every_change_names_what_is_missing_or_there),
        cmocka_unit_test(a_role_that_is_deleted_is_taken_from_its_users),
        cmocka_unit_test(a_permission_is_one_for_each_range),
        cmocka_unit_test(what_makes_a_user_another_one_has_a_revision),
        cmocka_unit_test(users_that_are_saved_and_loaded_are_the_same),
        cmocka_unit_test(users_over_the_size_limit_are_not_imported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
