/* Reads the values of a configuration file with weak typing: "80" is a number, 80 is a string, and
 * a single value is a list. */
#include "agent/config/translate.h"
#include "base/unicode.h"

#include <ctype.h>
#include <limits.h>
#include <stdlib.h>

const struct hcl_node *hcl_next(const struct hcl_node *list, const struct hcl_node *previous)
{
    if (list->kind != HCL_LIST)
        return previous == NULL && list->kind != HCL_NULL ? list : NULL;
    const struct hcl_node *next = previous == NULL ? list->first : previous->next;
    while (next != NULL && next->kind == HCL_NULL)
        next = next->next;
    return next;
}

bool hcl_key_is(const char *key, const char *name)
{
    for (;; key++, name++) {
        key += strspn(key, "_");
        name += strspn(name, "_");
        if (*key == '\0' || tolower((unsigned char)*key) != tolower((unsigned char)*name))
            return *key == *name;
    }
}

bool hcl_expect(const struct translation *t, const struct hcl_node *node, enum hcl_kind kind)
{
    return node->kind == kind || node->kind == HCL_NULL ||
           hcl_fail(&t->file, node->line, "%.64s: expected %s", node->key,
                    kind == HCL_OBJECT ? "an object in { }" : "a string, not a list or an object");
}

bool hcl_bool(const struct translation *t, const struct hcl_node *node, bool *ret_value)
{
    *ret_value = strcasecmp(node->text, "true") == 0 || strcmp(node->text, "1") == 0;
    return *ret_value || strcasecmp(node->text, "false") == 0 || strcmp(node->text, "0") == 0 ||
           hcl_fail(&t->file, node->line, "%.64s must be true or false", node->key);
}

bool hcl_integer(const struct translation *t, const struct hcl_node *node, int min, int max,
                 int *ret_value)
{
    char *end;
    double value = strtod(node->text, &end);
    bool valid = end > node->text && *end == '\0' && value >= min && value <= max;
    *ret_value = valid ? (int)value : 0;
    if (node->text[0] == '0' && isdigit((unsigned char)node->text[1]))
        return hcl_fail(&t->file, node->line, "%.64s could be octal; remove its leading zeros",
                        node->key);
    return (valid && *ret_value == value) ||
           hcl_fail(&t->file, node->line, "%.64s must be a whole number from %d to %d", node->key,
                    min, max);
}

bool hcl_token(const struct translation *t, const struct hcl_node *node)
{
    return hcl_expect(t, node, HCL_SCALAR) &&
           (node->text[0] == '\0' || token_valid(bytes_text(node->text)) ||
            hcl_fail(&t->file, node->line, "a token has at most %u ASCII characters, and no spaces",
                     TOKEN_MAX));
}

bool hcl_map(const struct translation *t, const struct hcl_node *node, json_t *map)
{
    for (const struct hcl_node *block = NULL; (block = hcl_next(node, block)) != NULL;) {
        if (!hcl_expect(t, block, HCL_OBJECT))
            return false;
        for (const struct hcl_node *at = block->first; at != NULL; at = at->next) {
            if (!hcl_expect(t, at, HCL_SCALAR))
                return false;
            json_object_set_new(map, at->key, json_string(at->text));
        }
    }
    return true;
}

json_t *hcl_source(const struct translation *t, const struct hcl_node *node)
{
    char path[4 * PATH_MAX];
    struct text text = text_of(path, sizeof path);
    text_escaped(&text, bytes_text(t->file.path));
    return allocated(json_sprintf("%s:%u", path, node->line));
}

void hcl_warn_ignored(const struct translation *t, const struct hcl_node *node, const char *name)
{
    hcl_warn_effect(t, node, name, NULL);
}

void hcl_warn_effect(const struct translation *t, const struct hcl_node *node, const char *name,
                     const char *effect)
{
    char line[LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    json_t *source = hcl_source(t, node);
    log_field_text(&fields, "setting", name);
    log_field_text(&fields, "source", json_string_value(source));
    if (effect != NULL)
        log_field_text(&fields, "effect", effect);
    log_write(t->files->log, LOG_WARN, "cli/agent", "ignoring an unsupported setting", line);
    json_decref(source);
}
