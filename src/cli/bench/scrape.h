/* Scrape: what members count, from their /metrics. */
#ifndef SYNOD_CLI_SCRAPE_H
#define SYNOD_CLI_SCRAPE_H

#include <stdbool.h>
#include <stddef.h>

/* Asks 127.0.0.1:port, and adds to values[i] all samples of names[i]. False if it does not answer.
 */
bool scrape_add(unsigned port, const char *const *names, size_t count, double *values);

#endif
