/* Notifications to systemd, one datagram each. */
#include "cli/serve/serve.h"

#include <sys/un.h>

#define PINGS_PER_TIMEOUT 4

void serve_notify(const char *state)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    const char *path = getenv("NOTIFY_SOCKET");
    if (path == NULL || strlen(path) >= sizeof to.sun_path)
        return;
    size_t size = strlen(path);
    memcpy(to.sun_path, path, size + 1);
    if (path[0] == '@') /* in the abstract namespace */
        to.sun_path[0] = '\0';
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return;
    (void)sendto(fd, state, strlen(state), MSG_NOSIGNAL, (const struct sockaddr *)&to,
                 (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size));
    close(fd);
}

static void on_due(uv_timer_t *timer)
{
    (void)timer;
    serve_notify("WATCHDOG=1");
}

void serve_watchdog(uv_loop_t *loop, uv_timer_t *timer)
{
    const char *text = getenv("WATCHDOG_USEC");
    int64_t timeout_us;
    uv_timer_init(loop, timer);
    if (text != NULL && number_parse(text, &timeout_us) && timeout_us > 0)
        uv_timer_start(timer, on_due, 0, (uint64_t)timeout_us / 1000 / PINGS_PER_TIMEOUT + 1);
}
