/* Values: random bytes, and imitations of Kubernetes pods.
 *
 * A pod draws on three random sequences: its workload's (names, images, environment), its own (IDs
 * and addresses) and its revision's (status). What is drawn from the first two never depends on the
 * third, so versions of one pod differ only where a real update would change them.
 * test/unit/cli/values_test.c pins the compression ratios. */
#include "cli/bench/values.h"

#include <string.h>

#define WORKLOADS 4096
#define CONTAINERS 2
#define VARIABLES 14 /* per container */
#define VOLUMES 4
#define LABELS 5
#define EPOCH 1750000000u

struct word {
    char text[31];
    uint8_t size;
};

/* clang-format off */
#define W(text) {text, sizeof(text) - 1}
static const struct word nouns[] = {
    W("account"), W("agent"), W("alert"), W("archive"), W("audit"), W("auth"), W("backend"),
    W("batch"), W("billing"), W("broker"), W("bucket"), W("cache"), W("cart"), W("catalog"),
    W("checkout"), W("cluster"), W("collector"), W("console"), W("coupon"), W("crawler"),
    W("database"), W("delivery"), W("edge"), W("email"), W("export"), W("feature"), W("feed"),
    W("fraud"), W("gateway"), W("graph"), W("identity"), W("index"), W("ingest"), W("inventory"),
    W("invoice"), W("ledger"), W("login"), W("media"), W("metrics"), W("mobile"), W("notify"),
    W("order"), W("partner"), W("payment"), W("policy"), W("pricing"), W("profile"), W("proxy"),
    W("queue"), W("ranking"), W("render"), W("report"), W("router"), W("schema"), W("search"),
    W("session"), W("shipping"), W("storage"), W("stream"), W("tenant"), W("tracing"), W("upload"),
    W("webhook"), W("worker"),
};
static const struct word subjects[] = {
    W("API_"), W("AUTH_"), W("BROKER_"), W("CACHE_"), W("CLIENT_"), W("DATABASE_"), W("EXPORTER_"),
    W("FEATURE_"), W("GRPC_"), W("HTTP_"), W("JVM_"), W("LOG_"), W("METRICS_"), W("QUEUE_"),
    W("TRACE_"), W("UPSTREAM_"),
};
static const struct word settings[] = {
    W("ADDRESS"), W("BATCH_SIZE"), W("ENABLED"), W("ENDPOINT"), W("HOST"), W("INTERVAL"),
    W("MAX_RETRIES"), W("MODE"), W("NAMESPACE"), W("PASSWORD"), W("POOL_LIMIT"), W("PORT"),
    W("REGION"), W("TIMEOUT_MS"), W("TOKEN"), W("URL"),
};
static const struct word labels[LABELS] = {
    W("app.kubernetes.io/component"), W("app.kubernetes.io/instance"), W("app.kubernetes.io/name"),
    W("app.kubernetes.io/part-of"), W("team"),
};
static const struct word conditions[] = {
    W("PodReadyToStartContainers"), W("Initialized"), W("Ready"), W("ContainersReady"),
    W("PodScheduled"),
};
/* clang-format on */

struct pod {
    uint8_t *at;
    uint8_t *end;      /* nothing is appended once `at` has reached it */
    uint64_t workload; /* seeds */
    uint64_t self;
    uint64_t update;
    uint64_t created; /* seconds */
    uint64_t revision;
};

/* SplitMix64. Unlike struct prng it costs nothing to seed, and a pod needs about 100 sequences. */
static inline uint64_t draw(uint64_t *state)
{
    uint64_t bits = *state += UINT64_C(0x9e3779b97f4a7c15);
    bits = (bits ^ bits >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    bits = (bits ^ bits >> 27) * UINT64_C(0x94d049bb133111eb);
    return bits ^ bits >> 31;
}

/* The same property of the same seed always gives the same bits. */
static inline uint64_t derive(uint64_t seed, uint64_t property)
{
    seed ^= property * UINT64_C(0xd1342543de82ef95);
    return draw(&seed);
}

/* Each is the base of a range of properties. */
enum property {
    NAME = 100,
    LABEL = 200,
    VOLUME = 300,
    OWNER = 400,
    NODE = 500,
    CHECKSUM = 600,
    CONDITION = 700,
    CONTAINER = 1000,
};

void values_random(struct prng *prng, uint8_t *ret_value, size_t size)
{
    uint64_t state = prng_next(prng);
    for (size_t i = 0; i < size; i += 8)
        store_u64(ret_value + i, draw(&state));
}

/* --- Text and framing ------------------------------------------------------------------------- */

/* Copies `copied` bytes, a constant of at most VALUES_SLACK, and keeps `kept` of them. */
static inline void append(struct pod *pod, const void *data, size_t copied, size_t kept)
{
    uint8_t *at = pod->at;
    if (at >= pod->end)
        return;
    memcpy(at, data, copied);
    pod->at = at + kept;
}

#define TEXT(pod, text) append(pod, text, sizeof(text) - 1, sizeof(text) - 1)
#define PICK(pod, words, bits) word(pod, &(words)[(bits) % (sizeof(words) / sizeof *(words))])

static inline void word(struct pod *pod, const struct word *which)
{
    append(pod, which, sizeof *which, which->size);
}

/* Starts a length-delimited field, and returns the position of its length. */
static inline uint8_t *begin(struct pod *pod, unsigned field)
{
    uint8_t header[2] = {(uint8_t)(field << 3 | 2), 0};
    append(pod, header, 2, 2);
    return pod->at - 1;
}

/* Stores the low byte of the length only, so that nothing has to move. */
static inline void finish(struct pod *pod, uint8_t *length)
{
    if (pod->at < pod->end)
        *length = (uint8_t)(pod->at - length - 1);
}

/* At most 16 digits. */
static void hex(struct pod *pod, uint64_t bits, size_t count)
{
    char digits[16] = {0};
    for (size_t i = 0; i < count; i++, bits >>= 4)
        digits[i] = "0123456789abcdef"[bits & 15];
    append(pod, digits, sizeof digits, count);
}

static void number(struct pod *pod, uint64_t value)
{
    char digits[40] = {0};
    size_t first = 20;
    do
        digits[--first] = (char)('0' + value % 10);
    while ((value /= 10) != 0);
    append(pod, digits + first, 20, 20 - first);
}

static void digest(struct pod *pod, uint64_t seed)
{
    for (int i = 0; i < 4; i++)
        hex(pod, draw(&seed), 16);
}

static void uid(struct pod *pod, uint64_t seed)
{
    static const uint8_t groups[] = {8, 4, 4, 4, 12};
    for (size_t i = 0; i < sizeof groups; i++) {
        append(pod, "-", 1, i > 0);
        hex(pod, draw(&seed), groups[i]);
    }
}

static void timestamp(struct pod *pod, uint64_t seconds)
{
    uint8_t field[10] = {0x22, 8, 8, [8] = 0x10};
    for (unsigned i = 0; i < 5; i++)
        field[3 + i] = (uint8_t)((seconds >> 7 * i & 127) | (i < 4 ? 128 : 0));
    append(pod, field, sizeof field, sizeof field);
}

/* Two nouns, as in "billing-gateway". */
static void name(struct pod *pod, uint64_t bits)
{
    PICK(pod, nouns, bits);
    TEXT(pod, "-");
    PICK(pod, nouns, bits >> 8);
}

static void name_field(struct pod *pod, unsigned field, uint64_t bits)
{
    uint8_t *length = begin(pod, field);
    name(pod, bits);
    finish(pod, length);
}

static void address_field(struct pod *pod, unsigned field, uint64_t bits)
{
    uint8_t *length = begin(pod, field);
    TEXT(pod, "10");
    for (int i = 0; i < 3; i++, bits >>= 8) {
        TEXT(pod, ".");
        number(pod, bits & 255);
    }
    finish(pod, length);
}

static void variable_name(struct pod *pod, uint64_t bits)
{
    PICK(pod, subjects, bits);
    PICK(pod, settings, bits >> 4);
}

static void image(struct pod *pod, uint64_t container)
{
    TEXT(pod, "registry.example.com/");
    PICK(pod, nouns, container >> 16);
    TEXT(pod, "/");
    name(pod, container);
}

/* --- Metadata --------------------------------------------------------------------------------- */

static void replica_set(struct pod *pod)
{
    name(pod, derive(pod->workload, NAME));
    TEXT(pod, "-");
    hex(pod, derive(pod->workload, NAME + 1), 10);
}

static void metadata(struct pod *pod)
{
    TEXT(pod, "k8s\0\n\t\n\2v1\x12\3Pod\x12");
    uint8_t *length = begin(pod, 6);
    number(pod, pod->revision);
    finish(pod, length);
    TEXT(pod, "*$");
    uid(pod, pod->self);
    length = begin(pod, 1);
    replica_set(pod);
    TEXT(pod, "-");
    hex(pod, derive(pod->self, NAME), 5);
    finish(pod, length);
    name_field(pod, 3, derive(pod->workload, NAME + 2));
    timestamp(pod, pod->created);
    for (unsigned i = 0; i < LABELS; i++) {
        length = begin(pod, 11);
        word(pod, &labels[i]);
        name_field(pod, 2, derive(pod->workload, LABEL + i));
        finish(pod, length);
    }
    TEXT(pod, "bS\n\17checksum/config\x12@");
    digest(pod, derive(pod->workload, CHECKSUM));
    TEXT(pod, "bS\n\17checksum/secret\x12@");
    digest(pod, derive(pod->workload, CHECKSUM + 1));
    TEXT(pod, "b\\\n\30cni.example.com/sandbox\x12@");
    digest(pod, derive(pod->update, CHECKSUM));
    TEXT(pod, "b\x1c\n\x14prometheus.io/scrape\x12\4truej`\n\nReplicaSet\x1a");
    replica_set(pod);
    TEXT(pod, "\"$");
    uid(pod, derive(pod->workload, OWNER));
    TEXT(pod, "*\7apps/v10\0018\1");
}

static void managed_container(struct pod *pod, uint64_t container)
{
    TEXT(pod, "\"k:{\\\"name\\\":\\\"");
    name(pod, container);
    TEXT(pod, "\\\"}\":{\".\":{},\"f:args\":{},\"f:env\":{\".\":{}");
    for (unsigned i = 0; i < VARIABLES; i++) {
        uint64_t bits = derive(container, i);
        TEXT(pod, ",\"k:{\\\"name\\\":\\\"");
        variable_name(pod, bits);
        TEXT(pod, "\\\"}\":{\".\":{},\"f:name\":{},");
        if ((bits >> 8 & 7) == 0)
            TEXT(pod, "\"f:valueFrom\":{\".\":{},\"f:secretKeyRef\":{}}}");
        else
            TEXT(pod, "\"f:value\":{}}");
    }
    TEXT(pod,
         "},\"f:image\":{},\"f:imagePullPolicy\":{},\"f:name\":{},\"f:readinessProbe\":{\".\":{},"
         "\"f:failureThreshold\":{},\"f:httpGet\":{\".\":{},\"f:path\":{},\"f:port\":{},"
         "\"f:scheme\":{}},\"f:periodSeconds\":{},\"f:timeoutSeconds\":{}},\"f:resources\":{"
         "\".\":{},\"f:limits\":{\".\":{},\"f:memory\":{}},\"f:requests\":{\".\":{},"
         "\"f:cpu\":{},\"f:memory\":{}}},\"f:terminationMessagePath\":{},"
         "\"f:terminationMessagePolicy\":{},\"f:volumeMounts\":{\".\":{}");
    for (unsigned i = 0; i < VOLUMES; i++) {
        if ((container >> (32 + i) & 1) == 0)
            continue;
        TEXT(pod, ",\"k:{\\\"mountPath\\\":\\\"/etc/");
        name(pod, derive(pod->workload, VOLUME + i));
        TEXT(pod, "\\\"}\":{\".\":{},\"f:mountPath\":{},\"f:name\":{}}");
    }
    TEXT(pod, "}},");
}

static void managed_spec(struct pod *pod)
{
    TEXT(pod, "\x8a\1\n\x17kube-controller-manager\x12\6Update\x1a\2v1");
    timestamp(pod, pod->created);
    TEXT(pod, "2\10FieldsV1:{\"f:metadata\":{\"f:annotations\":{\".\":{},\"f:checksum/config\":{},"
              "\"f:prometheus.io/scrape\":{}},\"f:generateName\":{},\"f:labels\":{\".\":{}");
    for (unsigned i = 0; i < LABELS; i++) {
        TEXT(pod, ",\"f:");
        word(pod, &labels[i]);
        TEXT(pod, "\":{}");
    }
    TEXT(pod, "},\"f:ownerReferences\":{\".\":{},\"k:{\\\"uid\\\":\\\"");
    uid(pod, derive(pod->workload, OWNER));
    TEXT(pod, "\\\"}\":{}}},\"f:spec\":{\"f:containers\":{");
    for (unsigned i = 0; i < CONTAINERS; i++)
        managed_container(pod, derive(pod->workload, CONTAINER + i));
    TEXT(pod, "},\"f:dnsPolicy\":{},\"f:enableServiceLinks\":{},\"f:restartPolicy\":{},"
              "\"f:schedulerName\":{},\"f:securityContext\":{\".\":{},\"f:runAsNonRoot\":{}},"
              "\"f:serviceAccountName\":{},\"f:terminationGracePeriodSeconds\":{},\"f:volumes\":{");
    for (unsigned i = 0; i < VOLUMES; i++) {
        TEXT(pod, "\"k:{\\\"name\\\":\\\"");
        name(pod, derive(pod->workload, VOLUME + i));
        TEXT(pod, "\\\"}\":{\".\":{},\"f:configMap\":{\".\":{},\"f:defaultMode\":{},\"f:name\":{}},"
                  "\"f:name\":{}},");
    }
}

static bool condition_fails(const struct pod *pod, unsigned index)
{
    return index < 4 && derive(pod->update, CONDITION + index) % 3 == 0;
}

/* When something last changed in this revision. */
static uint64_t changed(const struct pod *pod, unsigned property)
{
    return pod->created + derive(pod->update, property) % 86400;
}

static void managed_status(struct pod *pod)
{
    TEXT(pod, "}}}B\0");
    if (pod->update % 2 == 0) {
        TEXT(pod, "\x8a\1\n\16network-plugin\x12\6Update\x1a\2v1");
        timestamp(pod, changed(pod, 20));
        TEXT(pod, "2\10FieldsV1:{\"f:metadata\":{\"f:annotations\":{"
                  "\"f:cni.example.com/sandbox\":{}}}}B\6status");
    }
    TEXT(pod, "\x8a\1\n\7kubelet\x12\6Update\x1a\2v1");
    timestamp(pod, changed(pod, 0));
    TEXT(pod, "2\10FieldsV1:{\"f:status\":{\"f:conditions\":{");
    for (unsigned i = 0; i < 4; i++) {
        TEXT(pod, "\"k:{\\\"type\\\":\\\"");
        word(pod, &conditions[i]);
        TEXT(pod, "\\\"}\":{\".\":{},\"f:lastProbeTime\":{},\"f:lastTransitionTime\":{},");
        if (condition_fails(pod, i))
            TEXT(pod, "\"f:message\":{},\"f:reason\":{},");
        TEXT(pod, "\"f:status\":{},\"f:type\":{}},");
    }
    TEXT(pod, "},\"f:containerStatuses\":{},\"f:hostIP\":{},\"f:phase\":{},\"f:podIP\":{},"
              "\"f:startTime\":{}}}B\6status");
}

/* --- Spec and status -------------------------------------------------------------------------- */

static void variable(struct pod *pod, uint64_t bits)
{
    uint8_t *whole = begin(pod, 7);
    uint8_t *length = begin(pod, 1);
    variable_name(pod, bits);
    finish(pod, length);
    length = begin(pod, 2);
    switch (bits >> 8 & 7) {
    case 0:
        name_field(pod, 4, bits >> 16);
        TEXT(pod, "\x12\6secret");
        break;
    case 1:
    case 2:
        TEXT(pod, "http://");
        name(pod, bits >> 16);
        TEXT(pod, ".svc.cluster.local:");
        number(pod, 1024 + (bits >> 51));
        break;
    case 3:
        hex(pod, hash_u64(bits), 16);
        break;
    case 4:
        number(pod, bits >> 52);
        break;
    case 5:
        TEXT(pod, "true");
        break;
    default:
        name(pod, bits >> 16);
    }
    finish(pod, length);
    finish(pod, whole);
}

static void container_spec(struct pod *pod, uint64_t container)
{
    uint8_t *whole = begin(pod, 2);
    name_field(pod, 1, container);
    uint8_t *length = begin(pod, 2);
    image(pod, container);
    TEXT(pod, ":v1.");
    number(pod, container >> 58);
    finish(pod, length);
    for (unsigned i = 0; i < 2; i++) {
        uint64_t bits = derive(container, NAME + i);
        length = begin(pod, 4);
        TEXT(pod, "--");
        name(pod, bits);
        TEXT(pod, "=");
        number(pod, bits >> 54);
        finish(pod, length);
    }
    for (unsigned i = 0; i < VARIABLES; i++)
        variable(pod, derive(container, i));
    TEXT(pod, "B0\n\x11\n\6memory\x12\7\n\5");
    number(pod, 64 * (1 + (container >> 24 & 15)));
    TEXT(pod, "Mi\x12\r\n\3cpu\x12\6\n\4");
    number(pod, 50 * (1 + (container >> 28 & 15)));
    for (unsigned i = 0; i < VOLUMES; i++) {
        if ((container >> (32 + i) & 1) == 0)
            continue;
        length = begin(pod, 9);
        name_field(pod, 1, derive(pod->workload, VOLUME + i));
        TEXT(pod, "\x10\1\x1a/etc/");
        name(pod, derive(pod->workload, VOLUME + i));
        finish(pod, length);
    }
    TEXT(pod, "JL\n\x15kube-api-access-");
    hex(pod, derive(pod->self, VOLUME), 5);
    TEXT(pod,
         "\x10\1\x1a-/var/run/secrets/kubernetes.io/serviceaccount\"\0002\0Z+\n\x1d\x12\x1b\n\10"
         "/healthz\x12\7\10\0\x10\x90?\x1a\0\"\4HTTP\x10\0\x18\1 \n(\0010\3j\x14"
         "/dev/termination-logr\14IfNotPresent\x80\1\0\x88\1\0\xa2\1\4File");
    finish(pod, whole);
}

static void spec(struct pod *pod)
{
    for (unsigned i = 0; i < VOLUMES; i++) {
        uint8_t *length = begin(pod, 1);
        name_field(pod, 1, derive(pod->workload, VOLUME + i));
        TEXT(pod, "\x12\x9a\1");
        name_field(pod, 1, derive(pod->workload, VOLUME + VOLUMES + i));
        TEXT(pod, "\x18\xa4\3");
        finish(pod, length);
    }
    for (unsigned i = 0; i < CONTAINERS; i++)
        container_spec(pod, derive(pod->workload, CONTAINER + i));
    TEXT(pod, "\x1a\6Always \x1e\x32\14ClusterFirstR\x14node-");
    hex(pod, derive(pod->self, NODE), 8);
    TEXT(pod, "\x9a\1\x11"
              "default-scheduler\xb2\0016\n\x1cnode.kubernetes.io/not-ready\x12\6Exists\x1a\0\"\t"
              "NoExecute(\xac\2\xb2\0018\n\x1enode.kubernetes.io/unreachable\x12\6Exists\x1a\0\"\t"
              "NoExecute(\xac\2\xfa\1\x14PreemptLowerPriority");
}

static void container_status(struct pod *pod, unsigned index)
{
    uint64_t container = derive(pod->workload, CONTAINER + index);
    uint64_t state = derive(pod->update, CONTAINER + index);
    bool restarted = state % 2 == 0;
    uint8_t *length = begin(pod, 8);
    name_field(pod, 1, container);
    timestamp(pod, restarted ? changed(pod, 1 + index) : pod->created);
    if (restarted) {
        TEXT(pod, "\x1a\x72\10\x89\1\x1a\tOOMKilled:Mcontainerd://");
        digest(pod, derive(pod->self, CONTAINER + index));
    }
    TEXT(pod, " \1(\0:");
    image(pod, container);
    TEXT(pod, "@sha256:");
    digest(pod, container);
    TEXT(pod, "BMcontainerd://");
    digest(pod, restarted ? state : derive(pod->self, CONTAINER + index));
    finish(pod, length);
}

static void status(struct pod *pod)
{
    TEXT(pod, "\x1a\n\7Running");
    for (unsigned i = 0; i < sizeof conditions / sizeof *conditions; i++) {
        uint8_t *length = begin(pod, 2);
        word(pod, &conditions[i]);
        if (condition_fails(pod, i)) {
            TEXT(pod, "\x12\5False*\x12"
                      "ContainersNotReady2containers with unready status: [");
            name(pod, derive(pod->workload, CONTAINER + i % CONTAINERS));
            TEXT(pod, "]");
        } else {
            TEXT(pod, "\x12\4True\x1a\0");
        }
        timestamp(pod, i < 4 ? changed(pod, 10 + i) : pod->created);
        finish(pod, length);
    }
    address_field(pod, 5, derive(pod->self, NODE));
    address_field(pod, 6, derive(pod->self, NODE + 1));
    for (unsigned i = 0; i < CONTAINERS; i++)
        container_status(pod, i);
    TEXT(pod, "J\tBurstable");
}

void values_pod(uint64_t seed, uint64_t key, uint64_t revision, uint8_t *ret_value, size_t size)
{
    uint64_t cluster = draw(&seed);
    uint64_t self = derive(cluster, key);
    struct pod pod = {.workload = derive(~cluster, self % WORKLOADS),
                      .self = self,
                      .update = derive(~self, revision),
                      .created = EPOCH + (self >> 40),
                      .revision = revision};
    if (size == 0)
        return;
    pod.at = ret_value;
    pod.end = ret_value + size;
    metadata(&pod);
    managed_spec(&pod);
    managed_status(&pod);
    spec(&pod);
    status(&pod);
    for (uint64_t i = CONTAINERS; pod.at < pod.end; i++) {
        container_spec(&pod, derive(pod.workload, CONTAINER + i));
        managed_container(&pod, derive(pod.workload, CONTAINER + i));
    }
}
