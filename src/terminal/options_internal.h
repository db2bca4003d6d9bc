/* Shared by options.c and options_help.c, and private to them. */
#ifndef SYNOD_TERMINAL_OPTIONS_INTERNAL_H
#define SYNOD_TERMINAL_OPTIONS_INTERNAL_H

#include "terminal/options.h"

/* Appends a flag's allowed values: "one, two or three". */
void choices_text(const struct option *option, struct text *out);

/* The flag at `index` over all tables; NULL past the end. */
const struct option *spec_option(const struct options_spec *spec, size_t index);
/* The environment variable of a flag under `name` (its name or alias); "" if there is none. */
void option_env_name(const struct options_spec *spec, const struct option *option, const char *name,
                     char *ret_name, size_t capacity);

#endif
