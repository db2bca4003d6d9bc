/* The spellings of text and list values that etcd accepts, rewritten to the one that the rest of
 * `synod serve` reads. Numbers and durations are handled by the rules in the flag table. */
#ifndef SYNOD_CLI_SERVE_VALUES_H
#define SYNOD_CLI_SERVE_VALUES_H

#include "cli/serve/serve.h"

void serve_values_normalize(struct options *options);
/* Logs each value that does not have the effect that it suggests. */
void serve_values_warn(struct serve *s);

#endif
