/* What a member may take of its machine: shares of the memory and of the descriptors that there
 * are. Invariant: what the member itself needs comes first, and clients get the rest. */
#include "cli/serve/serve.h"

#include "world/real.h"

#include <sys/resource.h>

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

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* As many as the system lets us have. */
static uint64_t raise_descriptor_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return 0;
    rlim_t before = limit.rlim_cur;
    limit.rlim_cur = limit.rlim_max;
    return setrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_max : before;
}

struct serve_limits serve_limits_find(const struct options *options)
{
    int64_t quota = options_number(options, "quota-backend-bytes");
    struct serve_limits limits = {
        .memory_bytes = memory_limit(""),
        .descriptors = raise_descriptor_limit(),
    };
    limits.quota_bytes = quota > 0   ? (uint64_t)quota
                         : quota < 0 ? QUOTA_OFF
                                     : least(limits.memory_bytes / QUOTA_PART, QUOTA_DEFAULT);
    limits.input_bytes = least(limits.memory_bytes / INPUT_PART, INPUT_BYTES_MAX);
    limits.request_bytes =
        least((uint64_t)options_number(options, "max-request-bytes"), REPLICA_WRITE_BYTES_MAX);
    uint64_t threads = (uint64_t)options_number(options, "front-threads");
    uint64_t own = OWN_DESCRIPTORS + threads * THREAD_DESCRIPTORS +
                   limits.quota_bytes / LOG_BYTES_A_DESCRIPTOR;
    uint64_t clients = limits.descriptors - least(own, limits.descriptors / 4 * 3);
    limits.connections = (uint32_t)least(clients, CONNECTIONS_MAX);
    return limits;
}

const char *serve_limits_warning(const struct serve_limits *limits)
{
    if (limits->quota_bytes > limits->memory_bytes / QUOTA_PART)
        return "the quota is more than a quarter of the memory: a full store may not fit, and then "
               "this member ends and cannot start";
    if (limits->connections < CONNECTIONS_MAX / 16)
        return "few files may be open: most of them are kept for the log, and few clients can be "
               "served; raise the limit (ulimit -n, or LimitNOFILE of systemd)";
    return NULL;
}

void serve_limits_describe(const struct serve_limits *limits, struct text *fields)
{
    text_add(fields, ",\"memory-bytes\":");
    text_u64(fields, limits->memory_bytes);
    text_add(fields, ",\"quota-backend-bytes\":");
    text_u64(fields, limits->quota_bytes);
    text_add(fields, ",\"descriptors\":");
    text_u64(fields, limits->descriptors);
    text_add(fields, ",\"connections\":");
    text_u64(fields, limits->connections);
}
