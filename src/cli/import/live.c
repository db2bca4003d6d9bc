/* Copies the tree of a running ZooKeeper, and follows it. Every node is read with one-shot watches,
 * which all versions have, and read again in the next round when one fires. So the copy converges,
 * but does not pass through the source's states. No watch tells of a new ACL: at the switch, and
 * after a lost connection, everything is read again, and written if it differs.
 *
 * The protocol does not show which nodes are containers or have a TTL, nor the timeouts of
 * sessions. So ephemeral nodes stay behind, as if their sessions had ended, and all others are
 * persistent. */
#include "cli/import/client.h"
#include "cli/import/import.h"

#include <signal.h>

#define PIPELINE 128u  /* nodes that are asked for at once */
#define LAST_ROUNDS 5u /* at the switch, until one finds nothing changed */
#define RECONNECT_MS 60000u
#define PAUSE_MS 100u

/* The sets of paths have the tree's own keys, so parents come before their children. */
struct live {
    struct import *import;
    struct source source;
    const char *name;
    struct keyspace *copied; /* to a hash of what was written */
    struct keyspace *round;
    struct keyspace *changed; /* for the next round */
};

static volatile sig_atomic_t switching;

static void on_signal(int number)
{
    (void)number;
    switching = 1;
}

static bool going(const struct live *l)
{
    return l->import->code == EXIT_CODE_OK && l->source.why[0] == '\0';
}

static void add(struct keyspace *set, struct bytes path)
{
    struct znode_key key;
    keyspace_put(set, znode_key_node(&key, path), BYTES_EMPTY);
}

/* 0: it is not copied. */
static uint64_t copied(const struct live *l, struct bytes path)
{
    struct znode_key key;
    struct bytes hash;
    return keyspace_get(l->copied, znode_key_node(&key, path), &hash) ? load_u64(hash.data) : 0;
}

static void on_event(struct source *source, struct bytes path)
{
    add(container_of(source, struct live, source)->changed, path);
}

static void doubt_all(struct live *l)
{
    struct row row;
    add(l->changed, l->import->top);
    for (bool more = keyspace_seek(l->copied, BYTES_EMPTY, &row); more; more = keyspace_next(&row))
        add(l->changed, znode_key_path(row.key));
}

/* --- One node -------------------------------------------------------------------------------- */

/* With all below it, one leaf at a time. */
static void prune(struct live *l, struct bytes path)
{
    struct znode_key key;
    struct row row;
    while (copied(l, path) != 0) {
        struct znode_op op = {.verb = ZNODE_PRUNE, .path = path};
        while (keyspace_seek(l->copied, znode_key_below(&key, op.path, 1), &row) &&
               bytes_begin(row.key, bytes_of(key.data, key.size)))
            op.path = znode_key_path(row.key);
        import_node(l->import, &op);
        (void)keyspace_delete(l->copied, znode_key_node(&key, op.path));
    }
}

static void add_children(struct live *l, struct bytes path, struct reader *names)
{
    struct znode_key key;
    for (uint32_t left = jute_read_count(names, sizeof(int32_t)); left > 0; left--) {
        (void)znode_key_below(&key, path, 1);
        struct bytes child = znode_key_path(znode_key_add(&key, jute_read_bytes(names, NULL)));
        if (child.size > ZNODE_PATH_MAX && import_wants(l->import, child)) /* which says so */
            import_node(l->import, &(struct znode_op){.verb = ZNODE_PRUNE, .path = child});
        else if (import_wants(l->import, child) && copied(l, child) == 0)
            add(l->round, child);
    }
}

/* Without the ADMIN right, the hashes of passwords are shown as "x". */
static bool is_masked(const struct znode_op *op)
{
    bool masked = false;
    for (uint32_t i = 0; i < op->acl_count; i++) {
        const struct znode_id *who = &op->acl[i].who;
        masked |= bytes_equal(who->scheme, bytes_text("digest")) &&
                  bytes_equal(bytes_from(who->id, who->id.size - 2), bytes_text(":x"));
    }
    return masked;
}

static const enum jute_opcode questions[] = {JUTE_GET_CHILDREN, JUTE_GET_DATA, JUTE_GET_ACL};
#define QUESTIONS (sizeof questions / sizeof *questions)

static void take_answers(struct live *l, struct bytes path)
{
    struct import *import = l->import;
    struct reader answers[QUESTIONS];
    struct znode_stat stat;
    struct znode_op op = {.verb = ZNODE_COPY, .path = path, .stat = &stat};
    struct znode_key key;
    int32_t error = ZNODE_OK;
    uint64_t hash = 0;
    for (size_t i = 0; i < QUESTIONS; i++) {
        int32_t next = source_answer(&l->source, &answers[i]);
        error = error != ZNODE_OK ? error : next;
        if (questions[i] != JUTE_GET_CHILDREN)
            hash = hash_bytes(hash, bytes_of(answers[i].at, reader_left(&answers[i]))) | 1;
    }
    bool top = bytes_equal(path, import->top);
    if (!going(l) || (!top && copied(l, znode_parent(path)) == 0))
        return;
    import->zxid = l->source.zxid;
    op.data = jute_read_bytes(&answers[1], &op.null);
    jute_read_stat(&answers[1], false, &stat);
    jute_read_acl(&answers[2], &l->source.answers, &op);
    if (!top && (error == ZNODE_NO_NODE || stat.owner != 0)) {
        prune(l, path);
    } else if (error == ZNODE_NO_AUTH || is_masked(&op)) {
        import_fail(import, EXIT_CODE_FAILED,
                    "%.*s: no right to read it with its ACL: give --digest of a user with READ and "
                    "ADMIN there or of the super user, or import the source's files",
                    (int)path.size, (const char *)path.data);
    } else if (error != ZNODE_OK || stat.owner != 0 || answers[1].failed || answers[2].failed) {
        import_fail(import, EXIT_CODE_FAILED,
                    "%.*s is gone, ephemeral or unreadable at the source (ZooKeeper's error %d)",
                    (int)path.size, (const char *)path.data, error);
    } else {
        uint8_t value[sizeof hash];
        store_u64(value, hash);
        if (copied(l, path) != hash)
            import_node(import, &op);
        keyspace_put(l->copied, znode_key_node(&key, path), bytes_of(value, sizeof value));
        add_children(l, path, &answers[0]);
    }
}

/* --- Rounds ---------------------------------------------------------------------------------- */

static void visit_some(struct live *l)
{
    struct bytes paths[PIPELINE];
    struct row row;
    uint32_t count = 0;
    for (; count < PIPELINE && keyspace_seek(l->round, BYTES_EMPTY, &row); count++) {
        paths[count] = arena_copy(&l->source.answers, znode_key_path(row.key));
        (void)keyspace_delete(l->round, row.key);
        for (size_t i = 0; i < QUESTIONS; i++)
            source_ask(&l->source, questions[i], paths[count], true);
    }
    for (uint32_t i = 0; i < count; i++)
        take_answers(l, paths[i]);
    arena_reset(&l->source.answers);
}

static void fail_unreachable(struct live *l)
{
    import_fail(l->import, EXIT_CODE_UNREACHABLE,
                "%s: %s: is it a directory, or the client port of a ZooKeeper that has a quorum?",
                l->name, l->source.why);
}

/* True if nothing had changed. The sync brings the events, and keeps the session alive. */
static bool try_round(struct live *l)
{
    struct reader answer;
    struct keyspace *spare = l->round;
    source_ask(&l->source, JUTE_SYNC, bytes_text("/"), false);
    (void)source_answer(&l->source, &answer);
    arena_reset(&l->source.answers);
    l->round = l->changed;
    l->changed = spare;
    bool still = keyspace_rows(l->round) == 0;
    while (going(l) && keyspace_rows(l->round) > 0)
        visit_some(l);
    import_flush(l->import);
    return still;
}

static bool round_is_still(struct live *l)
{
    bool still = try_round(l);
    uint64_t limit_ns = uv_hrtime() + RECONNECT_MS * MILLISECOND;
    while (l->import->code == EXIT_CODE_OK && !going(l)) {
        if (uv_hrtime() > limit_ns) {
            fail_unreachable(l);
            break;
        }
        fprintf(stderr, "synod import: %s: %s; connecting again\n", l->name, l->source.why);
        source_close(&l->source);
        uv_sleep(10 * PAUSE_MS);
        uv_run(&l->source.host->loop, UV_RUN_NOWAIT);
        source_connect(&l->source);
        doubt_all(l);
        still = try_round(l);
    }
    return still;
}

static void follow(struct live *l)
{
    const struct sigaction once = {.sa_handler = on_signal, .sa_flags = (int)SA_RESETHAND};
    sigaction(SIGINT, &once, NULL);
    sigaction(SIGTERM, &once, NULL);
    import_report(l->import, "following",
                  "To switch: stop the source's clients, then press Ctrl-C here.\n");
    while (going(l) && !switching) {
        if (round_is_still(l))
            uv_sleep(PAUSE_MS);
    }
    import_report(l->import, "comparing", "");
    doubt_all(l);
}

static void copy(struct live *l)
{
    struct import *import = l->import;
    struct reader answer;
    source_ask(&l->source, JUTE_EXISTS, import->path, false);
    if (source_answer(&l->source, &answer) == ZNODE_NO_NODE)
        import_fail(import, EXIT_CODE_NOTHING, "%s has no node %s", l->name,
                    (const char *)import->path.data);
    if (!going(l))
        fail_unreachable(l);
    import_prepare(import);
    doubt_all(l);
    (void)round_is_still(l);
    if (!options_bool(import->options, "once"))
        follow(l);
    for (uint32_t i = 0; going(l) && !round_is_still(l); i++) {
        if (i == LAST_ROUNDS)
            import_fail(import, EXIT_CODE_FAILED,
                        "the source is still written to, so the copy is not of one moment: stop "
                        "its clients, and import again with --replace");
    }
}

void import_live(struct import *import, const char *address)
{
    const struct options *options = import->options;
    const struct net_tls_config tls = {.trusted = session_file(options, "source-cacert"),
                                       .certificate = session_file(options, "source-cert"),
                                       .key = session_file(options, "source-key")};
    struct live l = {.import = import,
                     .name = address,
                     .source = {.host = &import->session->client,
                                .timeout_ms = import->session->timeout_ms,
                                .on_event = on_event}};
    struct keyspace **sets[] = {&l.copied, &l.round, &l.changed};
    struct grpc_endpoint endpoint;
    char problem[512];
    struct text error = text_of(problem, sizeof problem);
    if (!grpc_endpoint_parse(address, tls.trusted != NULL || tls.key != NULL, &endpoint, problem,
                             sizeof problem) ||
        (endpoint.url.tls && net_tls_open(&tls, &error, &l.source.tls) != STATUS_OK)) {
        import->code = usage_error(options, "%s", problem);
        return;
    }
    l.source.address = endpoint.url;
    l.source.digests = options_list(options, "digest", &l.source.digests_count);
    arena_init(&l.source.answers, cli_mem());
    for (size_t i = 0; i < sizeof sets / sizeof *sets; i++)
        *sets[i] = keyspace_new(cli_mem());
    source_connect(&l.source);
    copy(&l);
    source_close(&l.source);
    for (size_t i = 0; i < sizeof sets / sizeof *sets; i++)
        keyspace_free(*sets[i]);
    arena_release(&l.source.answers);
    net_tls_close(l.source.tls);
}
