/* See support_consul.h. */
#include "service/support_consul.h"

#include "machine/service.h"

struct feed consul_feed;
const struct principal *consul_user;
static struct stamp stamp;

static void tick(void)
{
    feed_apply(&consul_feed, &(struct command){.kind = COMMAND_TICK, .tick = stamp});
}

void pass_ms(uint64_t ms)
{
    stamp.ms += ms;
    tick();
}

void change_leader(void)
{
    stamp = (struct stamp){.owner = stamp.owner + 1, .epoch = stamp.epoch + 1};
    tick();
}

int consul_setup(void **state)
{
    (void)state;
    feed_init(&consul_feed);
    consul_user = NULL;
    stamp = (struct stamp){0};
    change_leader();
    return 0;
}

int consul_teardown(void **state)
{
    (void)state;
    feed_release(&consul_feed);
    return 0;
}

/* As the quota's estimates count rows. */
static uint64_t rows_size(const struct keyspace *rows)
{
    return keyspace_content(rows) + keyspace_rows(rows) * KEYSPACE_ROW_OVERHEAD;
}

enum refusal consul_submit(enum command_kind kind, struct consul_command command)
{
    const struct keyspace *rows = machine_keyspace(MACHINE, KEYSPACE_CONSUL);
    struct command whole = {
        .kind = kind, .who = consul_user, .payload = PAYLOAD_OF(struct consul_command, command)};
    struct consul_indexes indexes = *consul_indexes(MACHINE);
    uint64_t digest = keyspace_digest(rows);
    uint64_t size = rows_size(rows);
    enum refusal refusal = feed_apply(&consul_feed, &whole)->refusal;
    if (refusal != REFUSAL_NONE || RESULT->failures_count > 0) {
        assert_int_equal(keyspace_digest(rows), digest);
        assert_memory_equal(consul_indexes(MACHINE), &indexes, sizeof indexes);
    } else if (indexes.latest > 0 && command_cost(&whole) > 0) { /* the first adds the indexes */
        assert_in_range(rows_size(rows), 0, size + command_cost(&whole));
    }
    return refusal;
}

enum consul_cause consul_transact(struct consul_command command)
{
    assert_int_equal(consul_submit(COMMAND_CONSUL_KV, command), REFUSAL_NONE);
    return RESULT->failures_count > 0 ? RESULT->failures[0].cause : CONSUL_CAUSE_NONE;
}

void set_key(const char *key, const char *value)
{
    assert_int_equal(TXN({CONSUL_SET, T(key), .value = T(value)}), CONSUL_CAUSE_NONE);
}

struct bytes session_id(unsigned number)
{
    static uint8_t ids[10][CONSUL_UUID_SIZE];
    memset(ids[number], (int)(0xa0 + number), CONSUL_UUID_SIZE);
    return bytes_of(ids[number], CONSUL_UUID_SIZE);
}

struct bytes session_text(unsigned number)
{
    static char texts[10][CONSUL_UUID_TEXT];
    return consul_uuid_format(session_id(number).data, texts[number]);
}

enum refusal create_session(unsigned number, struct consul_session session)
{
    struct consul_node node = {.name = T("n"), .address = T("10.0.0.9")};
    session.id = session_id(number);
    return SUBMIT(SESSION_CREATE, .node = &node, .session = &session, .agent = true);
}

bool session_lives(unsigned number)
{
    return consul_session(MACHINE, session_id(number), &(struct consul_session){0});
}

enum refusal register_service(const char *node, const char *id, const char *name,
                              const struct consul_check *check)
{
    struct consul_node record = {.name = T(node), .address = T("10.0.0.9")};
    struct consul_instance instance = {.id = T(id), .name = T(name), .port = 80};
    struct consul_check own = check != NULL ? *check : (struct consul_check){0};
    own.service_id = T(id);
    return SUBMIT(REGISTER, .node = &record, .instance = &instance, .checks = &own,
                  .checks_count = check != NULL, .agent = true);
}

struct consul_check check_on(const char *node, const char *id)
{
    struct consul_check check;
    assert_true(consul_check(MACHINE, T(node), T(id), &check));
    return check;
}

enum refusal heartbeat(uint64_t member, const char *name, const char *address)
{
    struct consul_node node = {.name = T(name), .address = T(address), .member = member};
    struct consul_instance instance = {.id = T(CONSUL_MEMBER_SERVICE),
                                       .name = T(CONSUL_MEMBER_SERVICE)};
    return SUBMIT(HEARTBEAT, .node = &node, .instance = &instance);
}
