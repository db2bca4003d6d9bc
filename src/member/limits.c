/* The member and its machine: its shares of the memory and of the descriptors, and what systemd is
 * told. Invariant: what the member itself needs comes first, and clients get the rest. */
#include "cli/serve/serve.h"

#include <sys/resource.h>
#include <sys/un.h>

#define SIGNS_PER_TIMEOUT 4
#define MIB (UINT64_C(1024) * 1024)
/* etcd's, where there is four times as much memory: a second store is made beside the first when a
 * snapshot is installed, and work under way has its share as well. */
#define QUOTA_DEFAULT (2048 * MIB)
#define QUOTA_PART 4
#define QUOTA_OFF (65536 * MIB)
#define INPUT_BYTES_MAX (256 * MIB) /* of requests that are still arriving */
#define INPUT_PART 8
/* Descriptors: the loop, links, strangers at the peer port, files on their way out; what a thread
 * for connections has; and segments of the log, which grows to twice the size of the store. */
#define OWN_DESCRIPTORS 192
#define THREAD_DESCRIPTORS 8
#define LOG_BYTES_A_DESCRIPTOR (8 * MIB)
#define CONNECTIONS_MAX 16384

uint64_t raise_descriptor_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return 0;
    rlim_t before = limit.rlim_cur;
    limit.rlim_cur = limit.rlim_max;
    return setrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_max : before;
}

void serve_find_limits(struct server *s)
{
    int64_t quota = options_number(s->options, "quota-backend-bytes");
    uint64_t request = (uint64_t)options_number(s->options, "max-request-bytes");
    uint64_t threads = (uint64_t)options_number(s->options, "front-threads");
    uint64_t memory = memory_limit("");
    uint64_t descriptors = raise_descriptor_limit();
    s->quota_bytes = quota > 0   ? (uint64_t)quota
                     : quota < 0 ? QUOTA_OFF
                                 : min_u64(memory / QUOTA_PART, QUOTA_DEFAULT);
    s->input_bytes = min_u64(memory / INPUT_PART, INPUT_BYTES_MAX);
    s->request_bytes = min_u64(request, REPLICA_WRITE_BYTES_MAX);
    uint64_t own =
        OWN_DESCRIPTORS + threads * THREAD_DESCRIPTORS + s->quota_bytes / LOG_BYTES_A_DESCRIPTOR;
    s->connections =
        (uint32_t)min_u64(descriptors - min_u64(own, descriptors / 4 * 3), CONNECTIONS_MAX);

    char line[256];
    struct text fields = text_of(line, sizeof line);
    const char *warning = NULL;
    log_field_u64(&fields, "memory-bytes", memory);
    log_field_u64(&fields, "quota-backend-bytes", s->quota_bytes);
    log_field_u64(&fields, "descriptors", descriptors);
    log_field_u64(&fields, "connections", s->connections);
    if (s->quota_bytes > memory / QUOTA_PART)
        warning = "the quota is more than a quarter of the memory: a full store may not fit, and "
                  "then this member ends and cannot start";
    else if (s->connections < CONNECTIONS_MAX / 16)
        warning = "few files may be open: most of them are kept for the log, and few clients can "
                  "be served; raise the limit (ulimit -n, or LimitNOFILE of systemd)";
    serve_log(s, warning == NULL ? LOG_INFO : LOG_WARN,
              warning == NULL ? "what this member may take of its machine" : warning, line);
    if (request > s->request_bytes)
        serve_log(s, LOG_WARN, "--max-request-bytes counts as 32 MiB: no write can be larger", "");
}

/* One datagram for each piece of news, to the socket that systemd names. */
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
        uv_timer_start(timer, on_due, 0, (uint64_t)timeout_us / 1000 / SIGNS_PER_TIMEOUT + 1);
}
