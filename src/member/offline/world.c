/* Opens and locks a data directory on a private loop, without network, for restore and recovery. */
#include "member/internal.h"

bool offline_open(struct offline *offline, const char *directory, struct text *error)
{
    struct real_world_config config = {.loop = &offline->loop,
                                       .mem = mem_system(),
                                       .root = directory,
                                       .events = &offline->events,
                                       .log_level = LOG_ERROR,
                                       .log_format = LOG_CONSOLE};
    (void)raise_descriptor_limit(); /* each segment of the log is held open */
    uv_loop_init(&offline->loop);
    return real_world_open(&config, error, &offline->real) == STATUS_OK;
}

static void on_drained(void *replica)
{
    replica_close(replica);
}

void offline_close(struct offline *offline)
{
    if (offline->replica != NULL)
        replica_halt(offline->replica);
    if (offline->real != NULL)
        real_world_close(offline->real, on_drained, NULL, offline->replica);
    while (uv_run(&offline->loop, UV_RUN_DEFAULT) != 0)
        continue;
    uv_loop_close(&offline->loop);
}
