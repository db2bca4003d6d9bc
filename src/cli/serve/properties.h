/* Java properties: files in the syntax of java.util.Properties, and -D options of a JVM. */
#ifndef SYNOD_CLI_SERVE_PROPERTIES_H
#define SYNOD_CLI_SERVE_PROPERTIES_H

#include "base/base.h"

#define PROPERTIES_FILE_MAX ((size_t)1 << 20)
#define PROPERTIES_MAX 4096

struct property {
    const char *key;
    const char *value; /* without surrounding white space */
    bool from_jvm;     /* a -D option */
    bool used;
};

struct properties {
    struct arena arena; /* owns all strings */
    size_t count;
    struct property of[PROPERTIES_MAX];
};

/* Reads into the arena, up to one byte more than a file may have. False: see errno. */
bool properties_read_file(struct properties *properties, const char *path,
                          struct bytes *ret_contents);
/* Adds the file's properties; a later one replaces an earlier one with the same key. Returns NULL,
 * or the reason why the file cannot be used. */
const char *properties_parse(struct properties *properties, struct bytes file);

enum jvm_syntax {
    JVM_UNQUOTED,      /* a variable that a script splits at white space */
    JVM_QUOTED,        /* a variable of Java's own, or -XX:VMOptionsFile */
    JVM_ARGUMENT_FILE, /* @FILE: it also has comments, and escapes between quotes */
};

/* Cuts the next option, which may be empty, out of `*rest`. NULL at the end. */
char *properties_next_option(char **rest, enum jvm_syntax syntax);
/* Adds a -D option, unless `key_of` maps its name to NULL. Modifies and borrows the option. */
void properties_add_option(struct properties *properties, char *option,
                           const char *(*key_of)(const char *name));
/* Marks the property as used. NULL if it is not set. */
const struct property *properties_find(struct properties *properties, const char *key);

#endif
