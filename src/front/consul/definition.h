/* Decoding and validating the definitions of services and checks. A function that returns false has
 * failed the call. */
#ifndef SYNOD_FRONT_CONSUL_DEFINITION_H
#define SYNOD_FRONT_CONSUL_DEFINITION_H

#include "front/consul/decode.h"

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
/* Fills in the definition, the notes and the status of a check that the caller registers. */
bool decode_check(struct decoder *d, json_t *object, const struct consul_node *caller,
                  struct consul_check *check);
/* The field "Output", cut to its limit. */
struct bytes decode_output(struct decoder *d, json_t *object);

#endif
