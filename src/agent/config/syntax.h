/* Parses a Consul configuration file, in JSON or HCL 1, into a tree that keeps line numbers. */
#ifndef SYNOD_AGENT_CONFIG_SYNTAX_H
#define SYNOD_AGENT_CONFIG_SYNTAX_H

#include "base/base.h"

#define HCL_DEPTH_MAX 32U

enum hcl_kind {
    HCL_NULL,
    HCL_SCALAR, /* a string, a number or a boolean: the reader decides which it needs */
    HCL_LIST,
    HCL_OBJECT, /* its keys can repeat; `a "b" {}` is the same as `a { b {} }` */
};

struct hcl_node {
    enum hcl_kind kind;
    unsigned line;
    const char *key;  /* an element of a list has the list's key */
    const char *text; /* UTF-8; empty unless it is a scalar */
    struct hcl_node *first;
    struct hcl_node *next;
};

struct hcl_file {
    const char *path;
    struct arena *arena;
    struct text *error;
};

/* The file is JSON if its name ends in .json, or if it begins with a brace. Returns an object, or
 * NULL after an error. Errors never quote values, which can be secrets. */
struct hcl_node *hcl_parse(const struct hcl_file *file, struct bytes contents);
/* Writes "FILE:LINE: message" as the error, and returns false. */
bool hcl_fail(const struct hcl_file *file, unsigned line, const char *format, ...) PRINTF_LIKE(3);
/* Each problem has a line of its own. Returns `error`. */
struct text *hcl_next_problem(struct text *error);

#endif
