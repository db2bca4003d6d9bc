/* Decoding and validating the definitions of services and checks. A function that returns false has
 * failed the call. */
#ifndef SYNOD_FRONT_CONSUL_DEFINITION_H
#define SYNOD_FRONT_CONSUL_DEFINITION_H

#include "front/consul/decode.h"

/* The type of a decoded script check, which only an agent accepts and which is never stored. Its
 * `body` is the list of arguments. */
#define CONSUL_CHECK_SCRIPT CONSUL_CHECK_MANUAL

/* The objects in "Check" and "Checks", and space for their records. */
struct check_list {
    json_t **objects;
    struct consul_check *checks;
    uint32_t count;
};

/* Also reports any earlier error of the decoder. */
bool decode_check_list(struct decoder *d, json_t *object, struct check_list *ret_list);
/* The agent's API has the name in the field "Name", and the catalog's in "Service". */
bool decode_instance(struct decoder *d, json_t *object, const char *name_field,
                     struct consul_instance *ret_instance);
/* The bodies of agent/service/register and agent/check/register. */
bool decode_service_registration(struct decoder *d, json_t *root, const struct consul_node *caller,
                                 struct consul_instance *ret_instance, struct check_list *ret_list);
bool decode_check_registration(struct decoder *d, json_t *root, const struct consul_node *caller,
                               struct consul_check *ret_check);
/* Refuses a namespace, partition or peer other than the default. */
bool decode_scope(struct decoder *d, json_t *object);
/* Joins three parts in the decoder's arena. */
struct bytes decode_joined(struct decoder *d, const char *before, struct bytes middle,
                           const char *after);
/* The field "Output", cut to its limit. */
struct bytes decode_output(struct decoder *d, json_t *object);

#endif
