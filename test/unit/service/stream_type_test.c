/* Commands that are meant only for a queue, or only for a topic. */
#include "service/stream/read.h"
#include "service/support_machine.h"

#define T(text) bytes_text(text)
#define RUN(what, ...)                                                                             \
    apply(&(struct command){.kind = COMMAND_STREAM_##what,                                         \
                            .payload = STREAM_PAYLOAD(.name = T("s"), __VA_ARGS__)})

static struct feed feed;

static void on_result(void *, uint64_t, uint32_t, const struct result *result)
{
    feed.result = *result;
}

static enum refusal apply(const struct command *command)
{
    struct batch_header header = {
        .origin = 9, .incarnation = 1, .sequence = ++feed.sequence, .count = 1};
    buffer_clear(&feed.buffer);
    encode_batch(&feed.buffer, &header, command);
    machine_apply(feed.machine, ++feed.slot, buffer_bytes(&feed.buffer));
    return feed.result.refusal;
}

static void upgrade(void)
{
    apply(&(struct command){.kind = COMMAND_CLUSTER_VERSION,
                            .cluster_version = {CLUSTER_VERSION_STREAM_KINDS}});
}

static int setup(void **)
{
    feed_init(&feed);
    struct era era = *machine_era(feed.machine);
    era.cluster_version = CLUSTER_VERSION_STREAM_KINDS - 1; /* until upgrade() */
    machine_free(feed.machine);
    feed.machine = machine_new(&feed.mem, &era);
    machine_listen(feed.machine,
                   &(struct machine_events){.node = 9, .incarnation = 1, .on_result = on_result});
    return 0;
}

static int teardown(void **)
{
    feed_release(&feed);
    return 0;
}

/* Its number is 0 if it does not exist. */
static struct stream_info stream(void)
{
    struct stream_info info;
    (void)streams_find(machine_keyspace(feed.machine, KEYSPACE_STREAMS), T("s"), &info);
    return info;
}

static void publish(bool queue)
{
    const struct stream_new_entry entry = {.fields = {1, T("$1\r\na\r\n$1\r\nb\r\n")}};
    assert_int_equal(RUN(PUBLISH, .add = {.entries = &entry, .entries_count = 1, .queue = queue}),
                     REFUSAL_NONE);
}

static enum refusal purge(enum stream_type type)
{
    return RUN(TYPED_REMOVE, .meant_for = type, .cut.trim.by = TRIM_LENGTH);
}

static enum refusal limit(enum stream_type type)
{
    return RUN(
        TYPED_CHANGE, .meant_for = type,
        .change = {STREAM_CONFIGURE, .changes = SETTING_MAX_LENGTH, .settings.max_length = 1});
}

static enum refusal delete_stream(enum stream_type type)
{
    return RUN(TYPED_CHANGE, .meant_for = type, .change.verb = STREAM_DELETE);
}

static void check_type(enum stream_type right, enum stream_type wrong, enum refusal refusal)
{
    publish(right == STREAM_TYPE_QUEUE);
    assert_int_equal(purge(wrong), refusal);
    assert_int_equal(limit(wrong), refusal);
    assert_int_equal(delete_stream(wrong), refusal);
    assert_int_equal(stream().length, 1);
    assert_int_equal(stream().settings.max_length, 0);

    assert_int_equal(purge(right), REFUSAL_NONE);
    assert_int_equal(limit(right), REFUSAL_NONE);
    assert_int_equal(stream().length, 0);
    assert_int_equal(stream().settings.max_length, 1);
    assert_int_equal(delete_stream(wrong), refusal); /* even without entries */
    assert_int_equal(delete_stream(right), REFUSAL_NONE);
    assert_int_equal(stream().number, 0);
}

static void a_command_changes_only_its_type_of_stream(void **)
{
    upgrade();
    check_type(STREAM_TYPE_QUEUE, STREAM_TYPE_TOPIC, REFUSAL_IS_QUEUE);
    check_type(STREAM_TYPE_TOPIC, STREAM_TYPE_QUEUE, REFUSAL_IS_TOPIC);
}

static void before_the_upgrade_such_a_command_has_no_effect(void **)
{
    publish(true);
    assert_int_not_equal(purge(STREAM_TYPE_QUEUE), REFUSAL_NONE);
    assert_int_not_equal(delete_stream(STREAM_TYPE_QUEUE), REFUSAL_NONE);
    assert_int_equal(stream().length, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_command_changes_only_its_type_of_stream, setup, teardown),
        cmocka_unit_test_setup_teardown(before_the_upgrade_such_a_command_has_no_effect, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
