/* Recognizes the keys with which Kubernetes elects leaders. They have no etcd lease, and an earlier
 * value names an earlier winner, who would lead beside the current one. */
#include "undo/internal.h"

#define DEFAULT_LEASES "/registry/leases/"
#define LEASES "/leases/" /* after any --etcd-prefix of the API server */
#define PROTOBUF "k8s\0"
/* The start of a stored Lease, in both encodings. */
#define PROTOBUF_LEASE                                                                             \
    PROTOBUF "\n\x1f\n\x16"                                                                        \
             "coordination.k8s.io/v1\x12\x05Lease"
#define JSON_LEASE "{\"kind\":\"Lease\",\"apiVersion\":\"coordination.k8s.io/"
/* Older controllers keep their election in this annotation of a ConfigMap or an Endpoints. */
#define LEADER_ANNOTATION "control-plane.alpha.kubernetes.io/leader"

#define LITERAL(text) bytes_of(text, sizeof(text) - 1)

/* The position after the first occurrence of `part`; 0 if there is none. */
static size_t end_of(struct bytes whole, struct bytes part)
{
    if (whole.size < part.size)
        return 0;
    const uint8_t *found = memmem(whole.data, whole.size, part.data, part.size);
    return found != NULL ? (size_t)(found - whole.data) + part.size : 0;
}

static bool is_lease(struct bytes value)
{
    return bytes_begin(value, LITERAL(PROTOBUF_LEASE)) || bytes_begin(value, LITERAL(JSON_LEASE));
}

static bool has_leader_annotation(struct bytes value)
{
    /* With its tag and length, or with unescaped quotes. A mention in other text has neither. */
    if (bytes_begin(value, LITERAL(PROTOBUF)))
        return end_of(value, LITERAL("\n\x28" LEADER_ANNOTATION "\x12")) > 0;
    return bytes_begin(value, LITERAL("{")) &&
           end_of(value, LITERAL("\"" LEADER_ANNOTATION "\":")) > 0;
}

const char *undo_election_reason(const struct undo *undo, const struct key_change *change)
{
    struct bytes key = change->now.key;
    size_t prefix_size = strlen(undo->prefix);
    if (undo->model != &undo_etcd)
        return NULL;
    /* The path also identifies values that are encrypted at rest. */
    size_t directory_size = end_of(key, LITERAL(DEFAULT_LEASES));
    if (directory_size == 0 && (is_lease(change->then.value) || is_lease(change->now.value)))
        directory_size = end_of(key, LITERAL(LEASES));
    if (prefix_size < directory_size)
        return "it is a Kubernetes Lease, and PREFIX is not within leases/";
    bool elects =
        has_leader_annotation(change->then.value) || has_leader_annotation(change->now.value);
    if (elects && prefix_size < key.size)
        return "it names a Kubernetes leader, and PREFIX is not its whole key";
    return NULL;
}
