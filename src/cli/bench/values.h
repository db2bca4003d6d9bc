/* Values: generators for the contents of the bench's puts. They keep no state per key. */
#ifndef SYNOD_CLI_VALUES_H
#define SYNOD_CLI_VALUES_H

#include "base/base.h"

/* The generators may overwrite this many bytes after the value. The buffer must include them. */
#define VALUES_SLACK 1024

/* Incompressible bytes, different for each call. */
void values_random(struct prng *prng, uint8_t *ret_value, size_t size);

/* Bytes that compress like a Kubernetes pod, but do not parse as one. `seed` and `key` determine
 * the pod. `revision` determines what an update changes: the resource version, the status and some
 * managed fields. Calibrated for 10 KB: smaller values are cut short, larger ones have more
 * containers. */
void values_pod(uint64_t seed, uint64_t key, uint64_t revision, uint8_t *ret_value, size_t size);

#endif
