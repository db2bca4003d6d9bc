/* Writing JSON responses, with Consul's field names. Every function that writes a value or a field
 * first adds a comma if one is needed. */
#ifndef SYNOD_FRONT_CONSUL_ENCODE_H
#define SYNOD_FRONT_CONSUL_ENCODE_H

#include "front/consul/api.h"

extern const char *const consul_health_names[CONSUL_CRITICAL + 1];
bool consul_health_parse(struct bytes name, enum consul_health *ret_health);

/* Appends JSON text that begins a value or a field. */
void encode_raw(struct buffer *out, const char *json);
/* A name that a client chose, with its colon. */
void encode_name(struct buffer *out, struct bytes name);
/* `name` may be NULL, for an element of an array. */
void encode_string(struct buffer *out, const char *name, struct bytes value);
void encode_number(struct buffer *out, const char *name, uint64_t value);
void encode_bool(struct buffer *out, const char *name, bool value);
/* Copies JSON, with Consul's indentation for ?pretty. */
void encode_indented(struct buffer *out, struct bytes json);

void encode_entry(struct buffer *out, const struct consul_entry *entry);
void encode_session(struct buffer *out, const struct consul_session *session);
void encode_node(struct buffer *out, const struct query *query, const struct consul_node *node);
/* The views of an instance: in health results; of the agent; and flat, together with its node. */
void encode_instance(struct buffer *out, const struct consul_instance *instance);
void encode_agent_instance(struct buffer *out, const struct consul_instance *instance,
                           bool with_hash);
void encode_flat_instance(struct buffer *out, const struct query *query,
                          const struct consul_node *node, const struct consul_instance *instance);
void encode_check(struct buffer *out, const struct query *query, const struct consul_check *check);
/* The checks of the cursor, as elements of an array. */
void encode_checks(struct buffer *out, const struct query *query, struct consul_cursor checks);

#endif
