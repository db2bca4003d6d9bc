/* YAML's spellings of null, booleans and numbers. */
#include "terminal/yaml_values.h"

#include <math.h>
#include <strings.h>

const char *scalar_of(const yaml_node_t *node)
{
    if (node->type != YAML_SCALAR_NODE)
        return NULL;
    const char *text = (const char *)node->data.scalar.value;
    bool plain = node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
    return plain && (strcmp(text, "~") == 0 || strcasecmp(text, "null") == 0) ? "" : text;
}

const char *boolean_of(const char *text)
{
    static const char *const words[] = {"no", "yes", "off", "on", "n", "y"};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (strcasecmp(text, words[i]) == 0)
            return i % 2 == 1 ? "true" : "false";
    return text;
}

void number_in_digits(struct text *value)
{
    const char *buffer = value->data;
    char bare[64];
    char *end;
    size_t size = 0;
    if (value->size >= sizeof bare || strpbrk(buffer, "_.eE") == NULL)
        return;
    for (size_t i = 0; i <= value->size; i++)
        if (buffer[i] != '_')
            bare[size++] = buffer[i];
    double number = strtod(bare, &end);
    if (end == bare || *end != '\0' || !(fabs(number) < 0x1p63) ||
        fabs(number) > (double)(uint64_t)fabs(number))
        return;
    text_cut(value, 0);
    text_i64(value, (int64_t)number);
}
