/* One machine with the Consul service, and shorthands for its commands. */
#ifndef SYNOD_TEST_SUPPORT_CONSUL_H
#define SYNOD_TEST_SUPPORT_CONSUL_H

#include "service/consul/read.h"
#include "service/support_machine.h"

#define T(text) bytes_text(text)
#define assert_text(actual, text) assert_true(bytes_is(actual, text))

extern struct feed consul_feed;
extern const struct principal *consul_user; /* who submits; NULL: a member */

#define MACHINE (consul_feed.machine)
#define RESULT CONSUL_RESULT(&consul_feed.result)
#define LATEST (consul_indexes(MACHINE)->latest)

int consul_setup(void **state);
int consul_teardown(void **state);
#define CONSUL_TEST(name) cmocka_unit_test_setup_teardown(name, consul_setup, consul_teardown)

/* Also asserts that a refusal or a failed transaction changes nothing, and that a command with a
 * cost adds no more than that. */
enum refusal consul_submit(enum command_kind kind, struct consul_command command);
#define SUBMIT(kind, ...) consul_submit(COMMAND_CONSUL_##kind, (struct consul_command){__VA_ARGS__})
#define APPLY(kind, ...) assert_int_equal(SUBMIT(kind, __VA_ARGS__), REFUSAL_NONE)

#define OPS(...)                                                                                   \
    .ops = (const struct consul_op[]){__VA_ARGS__},                                                \
    .ops_count = sizeof((struct consul_op[]){__VA_ARGS__}) / sizeof(struct consul_op)
/* Runs a transaction, and returns the cause of its first failure. */
#define TXN(...) consul_transact((struct consul_command){OPS(__VA_ARGS__)})
enum consul_cause consul_transact(struct consul_command command);
void set_key(const char *key, const char *value);

/* Advances the log clock. */
void pass_ms(uint64_t ms);
void change_leader(void);

/* Sessions have one-digit numbers. */
struct bytes session_id(unsigned number);
struct bytes session_text(unsigned number);
/* On the caller's node "n". */
enum refusal create_session(unsigned number, struct consul_session session);
bool session_lives(unsigned number);

/* Registers an instance on a caller's node, with a check unless that is NULL. */
enum refusal register_service(const char *node, const char *id, const char *name,
                              const struct consul_check *check);
struct consul_check check_on(const char *node, const char *id);
enum refusal heartbeat(uint64_t member, const char *name, const char *address);

#endif
