/* Preloaded into synod: certificates are issued and checked as if the time were $FIXTURE_TIME, in
 * seconds since 1970. Timers and commit timestamps use other clocks, which keep running. */
#include <stdlib.h>
#include <time.h>

time_t time(time_t *ret)
{
    const char *text = getenv("FIXTURE_TIME");
    if (text == NULL)
        abort();
    time_t now = (time_t)strtoll(text, NULL, 10);
    if (ret != NULL)
        *ret = now;
    return now;
}
