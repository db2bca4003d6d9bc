/* Turns the tree of one configuration file into settings and definitions. A function that returns
 * false has written the error. */
#ifndef SYNOD_AGENT_CONFIG_TRANSLATE_H
#define SYNOD_AGENT_CONFIG_TRANSLATE_H

#include "agent/config/files.h"
#include "agent/config/syntax.h"

struct translation {
    struct hcl_file file;
    struct agent_files *files;
};

/* settings.c */
bool translate_settings(const struct translation *t, const struct hcl_node *root);
/* definitions.c */
bool translate_definitions(const struct translation *t, const struct hcl_node *root);

/* values.c */

/* Iterates over a list, starting with `previous` NULL. Any other value is a list of one, and nulls
 * are skipped. */
const struct hcl_node *hcl_next(const struct hcl_node *list, const struct hcl_node *previous);
/* Compares keys without regard to case and underscores. */
bool hcl_key_is(const char *key, const char *name);
/* Requires a scalar or an object. */
bool hcl_expect(const struct translation *t, const struct hcl_node *node, enum hcl_kind kind);
bool hcl_bool(const struct translation *t, const struct hcl_node *node, bool *ret_value);
bool hcl_integer(const struct translation *t, const struct hcl_node *node, int min, int max,
                 int *ret_value);
/* Requires a token's secret, or an empty string. */
bool hcl_token(const struct translation *t, const struct hcl_node *node);
/* Adds an object of strings to `map`. */
bool hcl_map(const struct translation *t, const struct hcl_node *node, json_t *map);
/* FILE:LINE, in valid UTF-8. */
json_t *hcl_source(const struct translation *t, const struct hcl_node *node);
void hcl_warn_ignored(const struct translation *t, const struct hcl_node *node, const char *name);
/* The same, with what happens instead. `effect` may be NULL. */
void hcl_warn_effect(const struct translation *t, const struct hcl_node *node, const char *name,
                     const char *effect);

#endif
