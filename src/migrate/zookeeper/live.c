/*
 * Copies the tree of a running ZooKeeper, and follows it. Every node is read with one-shot watches,
 * which all versions have, and read again in the next round when one fires. So the copy converges,
 * but does not pass through the source's states. No watch reports an ACL change: at the switch, and
 * after a lost connection, everything is read again, and written if it differs.
 *
 * The protocol does not show which nodes are containers or have a TTL, nor the timeouts of
 * sessions. So all nodes become persistent, except the ephemeral ones. Those are skipped, and the
 * switch waits until they are gone, because any of them may be a lock.
 */
#include "migrate/copy/locks.h"
#include "migrate/zookeeper/survey.h"
#include "session/dial.h"
#include "session/signals.h"

#include <signal.h>

#define PIPELINE SURVEY_BATCH_MAX /* nodes that are asked for at once */
#define LAST_ROUNDS 5u            /* at the switch, until one finds nothing changed */
#define SERVERS_MAX 32u
#define RECONNECT_MS 60000u /* no limit applies while following */
#define HANDSHAKE_MS 10000U /* of one attempt to reconnect, so that there is time for more */
#define SESSION_MS 40000
#define PAUSE_MS 100u
#define QUIET_MS 500u /* the source must not change for this long at the switch */

/* The sets of paths have the tree's own keys, so parents come before their children. */
struct live {
    struct import *import;
    struct graft *graft;
    struct grpc_endpoint servers[SERVERS_MAX];
    size_t servers_count;
    const struct grpc_endpoint *server; /* the current one */
    bool following;
    struct net_tls *tls;
    struct dial dial;
    size_t taken; /* bytes consumed of its input */
    struct buffer output;
    struct arena answers;
    int32_t xid;
    uint64_t session;
    uint8_t password[ZNODE_PASSWORD_SIZE];
    uint64_t zxid;        /* the highest seen */
    uint64_t answer_zxid; /* of the last answer */
    uint64_t reconnects;
    struct keyspace *copied;    /* maps a path to a hash of what was written */
    struct keyspace *ephemeral; /* the nodes that were skipped */
    struct keyspace *round;
    struct keyspace *changed; /* for the next round */
};

static volatile sig_atomic_t switching;

static void on_signal(int number)
{
    (void)number;
    switching = 1;
    signals_keep_fatal();
}

static bool going(const struct live *l)
{
    return l->import->code == EXIT_CODE_OK && l->dial.why[0] == '\0';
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

static void doubt(struct live *l, struct keyspace *set)
{
    struct row row;
    for (bool more = keyspace_seek(set, BYTES_EMPTY, &row); more; more = keyspace_next(&row))
        add(l->changed, znode_key_path(row.key));
}

static void doubt_all(struct live *l)
{
    add(l->changed, l->graft->top);
    doubt(l, l->copied);
    doubt(l, l->ephemeral);
}

/* --- The source: requests are pipelined, and their answers read in order --------------------- */

/* Empty after a failure. */
static struct reader next_packet(struct live *l, uint64_t limit_ms)
{
    struct dial *dial = &l->dial;
    for (dial->heard_ns = uv_hrtime(); dial->why[0] == '\0';) {
        struct reader r = reader_of(bytes_from(buffer_bytes(&dial->input), l->taken));
        struct bytes packet = jute_read_bytes(&r, NULL);
        dial_send(dial, &l->output);
        if (!r.failed) {
            l->taken += sizeof(int32_t) + packet.size;
            return reader_of(arena_copy(&l->answers, packet));
        }
        if (l->taken > 0)
            buffer_consume(&dial->input, l->taken);
        l->taken = 0;
        uv_run(&l->import->session->client.loop, UV_RUN_ONCE);
        if (uv_hrtime() - dial->heard_ns > l->import->session->timeout_ms * MILLISECOND)
            dial_give_up(dial, "no answer within --timeout");
        else if (!dial->looking_up && (uv_hrtime() - dial->heard_ns) / MILLISECOND > limit_ms)
            dial_give_up(dial, "no answer to the handshake");
    }
    return reader_of(BYTES_EMPTY);
}

/* Returns the next answer's error, and its body. Events before it are noted. */
static int32_t source_answer(struct live *l, struct reader *ret_body)
{
    for (;;) {
        *ret_body = next_packet(l, UINT64_MAX);
        int32_t xid = jute_read_int(ret_body);
        uint64_t zxid = jute_read_long(ret_body);
        int32_t error = jute_read_int(ret_body);
        if (ret_body->failed)
            dial_give_up(&l->dial, "the server does not speak ZooKeeper's protocol");
        if ((int64_t)zxid > (int64_t)l->zxid)
            l->zxid = zxid;
        l->answer_zxid = zxid;
        if (xid != JUTE_XID_EVENT)
            return error;
        (void)jute_read_long(ret_body); /* type and state */
        add(l->changed, jute_read_bytes(ret_body, NULL));
    }
}

static void begin_request(struct live *l, enum jute_opcode opcode, size_t body_size)
{
    l->xid = l->xid % INT32_MAX + 1;
    jute_int(&l->output, (int32_t)(2 * sizeof(int32_t) + body_size));
    jute_int(&l->output, opcode == JUTE_AUTH ? JUTE_XID_AUTH : l->xid);
    jute_int(&l->output, opcode);
}

static void source_ask(struct live *l, enum jute_opcode opcode, struct bytes path, bool watch)
{
    bool can_watch = opcode != JUTE_GET_ACL && opcode != JUTE_SYNC;
    begin_request(l, opcode, sizeof(int32_t) + path.size + can_watch);
    jute_bytes(&l->output, path);
    if (can_watch)
        buffer_u8(&l->output, watch);
}

/* Opens a new session. Call source_close even after a failure. */
static void source_connect(struct live *l, uint64_t limit_ms)
{
    static const uint8_t no_password[ZNODE_PASSWORD_SIZE];
    struct bytes scheme = bytes_text("digest");
    struct buffer *out = &l->output;
    size_t digests_count;
    const char *const *digests = options_list(l->import->options, "digest", &digests_count);
    dial_open(&l->dial, &l->import->session->client, &l->server->url,
              l->server->url.tls ? l->tls : NULL);
    l->taken = 0;
    buffer_init(out, session_mem(), INT32_MAX);
    jute_int(out, 3 * sizeof(int32_t) + 2 * sizeof(uint64_t) + sizeof no_password + 1);
    jute_int(out, 0);  /* the protocol's version */
    jute_long(out, 0); /* the last zxid seen: a server that has gone back would only hang up */
    jute_int(out, SESSION_MS);
    jute_long(out, 0);
    jute_bytes(out, bytes_of(no_password, sizeof no_password));
    buffer_u8(out, false); /* read-only */
    struct reader answer = next_packet(l, limit_ms);
    (void)jute_read_long(&answer); /* version and timeout */
    l->session = jute_read_long(&answer);
    struct bytes password = jute_read_bytes(&answer, NULL);
    (void)bytes_copy(l->password, bytes_take(&password, sizeof l->password));
    for (size_t i = 0; i < digests_count; i++) {
        struct bytes secret = bytes_text(digests[i]);
        begin_request(l, JUTE_AUTH, 3 * sizeof(int32_t) + scheme.size + secret.size);
        jute_int(out, 0);
        jute_bytes(out, scheme);
        jute_bytes(out, secret);
        if (source_answer(l, &answer) != ZNODE_OK)
            dial_give_up(&l->dial, "the server rejected --digest");
    }
}

static void source_close(struct live *l)
{
    struct reader answer;
    begin_request(l, JUTE_CLOSE_SESSION, 0);
    (void)source_answer(l, &answer);
    dial_close(&l->dial);
    buffer_release(&l->output);
}

static void fail_unreachable(struct live *l)
{
    import_fail(
        l->import, EXIT_CODE_UNREACHABLE, "%s: %s: %s", l->server->text, l->dial.why,
        l->import->recorded
            ? "the import is unfinished. When ZooKeeper is back, run it again"
            : "SOURCE must be a directory, or the client port of a ZooKeeper that has a quorum. "
              "For TLS and logins, check --source-cacert, --source-cert and --digest");
}

static void try_next_server(struct live *l, uint32_t pause_ms)
{
    print_safely(stderr, "synod import: %s: %s; reconnecting\n", l->server->text, l->dial.why);
    source_close(l);
    uv_sleep(pause_ms);
    uv_run(&l->import->session->client.loop, UV_RUN_NOWAIT);
    l->server = &l->servers[(size_t)(l->server - l->servers + 1) % l->servers_count];
    source_connect(l, HANDSHAKE_MS);
}

/* A leader answers a sync by itself, even if it has been replaced. An empty multi needs the quorum,
 * but is written to the source's log, so it is not sent in every round while following. */
static void source_sync(struct live *l)
{
    struct reader answer;
    if (l->following && !switching) {
        source_ask(l, JUTE_SYNC, bytes_text("/"), false);
    } else {
        begin_request(l, JUTE_MULTI, 2 * sizeof(int32_t) + 1);
        jute_int(&l->output, -1); /* the header that ends the list: type, done, error */
        buffer_u8(&l->output, true);
        jute_int(&l->output, -1);
    }
    (void)source_answer(l, &answer);
}

/* The cluster has the import's session only if the source is one of its members. */
static bool source_is_target(struct live *l)
{
    Synod__V1__ImportClientsRequest request = SYNOD__V1__IMPORT_CLIENTS_REQUEST__INIT;
    struct session *target = l->import->session;
    request.zookeeper_session = l->session;
    request.zookeeper_password = pb_bytes(bytes_of(l->password, sizeof l->password));
    if (!going(l))
        return false;
    enum exit_code code = session_try(target, &rpc_import_clients, &request.base);
    const Synod__V1__ImportClientsResponse *response = session_response(target);
    if (response == NULL) {
        import_note(l->import, target, code);
        import_explain(l->import, &rpc_import_clients, code);
    }
    return response != NULL && response->has_zookeeper_session;
}

/* If the connection is lost, waits for a new one. Returns whether to repeat the last requests. */
static bool reconnects(struct live *l)
{
    bool lost = !going(l);
    uint64_t seen = l->zxid;
    for (uint64_t since_ns = uv_hrtime(); l->import->code == EXIT_CODE_OK && !going(l);) {
        if (l->following && !switching)
            since_ns = uv_hrtime();
        if (uv_hrtime() - since_ns > RECONNECT_MS * MILLISECOND) {
            fail_unreachable(l);
        } else {
            try_next_server(l, 10 * PAUSE_MS);
            source_sync(l);
        }
    }
    if (!lost || !going(l))
        return false;
    struct evidence evidence = {.is_target = source_is_target(l)};
    if (l->answer_zxid < seen)
        evidence_contradict(&evidence,
                            "is at zxid 0x%" PRIx64 ", but 0x%" PRIx64 " was already read",
                            l->answer_zxid, seen);
    guard_source(l->import, &evidence);
    l->reconnects++;
    return going(l);
}

/* --- One node -------------------------------------------------------------------------------- */

/* Deletes a node and its descendants, one leaf at a time. */
static void prune(struct live *l, struct bytes path)
{
    struct znode_key key;
    struct row row;
    while (copied(l, path) != 0) {
        struct znode_op op = {.verb = ZNODE_PRUNE, .path = path};
        while (keyspace_seek(l->copied, znode_key_below(&key, op.path, 1), &row) &&
               bytes_begin(row.key, bytes_of(key.data, key.size)))
            op.path = znode_key_path(row.key);
        graft_node(l->graft, &op);
        (void)keyspace_delete(l->copied, znode_key_node(&key, op.path));
    }
}

static void add_children(struct live *l, struct bytes path, struct reader *names,
                         struct survey *survey)
{
    struct znode_key key;
    for (uint32_t left = jute_read_count(names, sizeof(int32_t)); left > 0; left--) {
        (void)znode_key_below(&key, path, 1);
        struct bytes child = znode_key_path(znode_key_add(&key, jute_read_bytes(names, NULL)));
        if (!graft_wants(l->graft, child) || copied(l, child) != 0)
            continue;
        if (child.size <= ZNODE_PATH_MAX)
            add(l->round, child);
        else if (survey != NULL) /* both report the error */
            survey_node(survey, &(struct znode_op){.path = child, .stat = &(struct znode_stat){0}});
        else
            graft_node(l->graft, &(struct znode_op){.verb = ZNODE_PRUNE, .path = child});
    }
}

/* Without the ADMIN permission, the hashes of passwords are shown as "x". */
static bool is_masked(const struct znode_op *op)
{
    bool masked = false;
    for (uint32_t i = 0; i < op->acl_count; i++) {
        const struct znode_id *who = &op->acl[i].who;
        masked |= bytes_is(who->scheme, "digest") &&
                  bytes_is(bytes_from(who->id, who->id.size - 2), ":x");
    }
    return masked;
}

static const enum jute_opcode questions[] = {JUTE_GET_CHILDREN, JUTE_GET_DATA, JUTE_GET_ACL};
#define QUESTIONS (COUNT_OF(questions))

/* The source's answers about a node. They are in the arena `answers`. */
struct found {
    struct znode_op op;
    struct znode_stat stat;
    struct reader children;
    uint64_t hash;
    int32_t error;
    bool malformed;
};

static void read_answers(struct live *l, struct bytes path, struct found *ret_node)
{
    struct reader answers[QUESTIONS];
    *ret_node = (struct found){.op = {.verb = ZNODE_COPY, .path = path, .stat = &ret_node->stat}};
    for (size_t i = 0; i < QUESTIONS; i++) {
        int32_t error = source_answer(l, &answers[i]);
        ret_node->error = ret_node->error != ZNODE_OK ? ret_node->error : error;
        if (questions[i] != JUTE_GET_CHILDREN)
            ret_node->hash =
                hash_bytes(ret_node->hash, bytes_of(answers[i].at, reader_left(&answers[i]))) | 1;
    }
    ret_node->children = answers[0];
    ret_node->op.data = jute_read_bytes(&answers[1], &ret_node->op.null);
    jute_read_stat(&answers[1], false, &ret_node->stat);
    jute_read_acl(&answers[2], &l->answers, &ret_node->op);
    ret_node->op.mode = ret_node->stat.owner != 0 ? ZNODE_EPHEMERAL : ZNODE_PERSISTENT;
    ret_node->malformed = answers[1].failed || answers[2].failed;
}

static void fail_node(struct live *l, const struct found *node)
{
    import_fail(l->import, EXIT_CODE_FAILED,
                "%s is gone, ephemeral or unreadable at the source (ZooKeeper's error %d)",
                check_name(node->op.path).text, node->error);
}

static void take_answers(struct live *l, struct bytes path)
{
    struct import *import = l->import;
    struct found node;
    struct znode_key key;
    read_answers(l, path, &node);
    bool top = bytes_equal(path, l->graft->top);
    if (!going(l))
        return;
    if (node.stat.owner != 0)
        add(l->ephemeral, path);
    else
        (void)keyspace_delete(l->ephemeral, znode_key_node(&key, path));
    if (!top && copied(l, znode_parent(path)) == 0)
        return;
    l->graft->zxid = l->zxid;
    if (!top && (node.error == ZNODE_NO_NODE || node.stat.owner != 0)) {
        prune(l, path);
    } else if (node.error == ZNODE_NO_AUTH || is_masked(&node.op)) {
        import_fail(import, EXIT_CODE_FAILED,
                    "%.*s: no permission to read this node and its ACL: set --digest to the super "
                    "user or to a user with READ and ADMIN, or import the source's files",
                    (int)path.size, (const char *)path.data);
    } else if (node.error != ZNODE_OK || node.stat.owner != 0 || node.malformed) {
        fail_node(l, &node);
    } else {
        uint8_t value[sizeof node.hash];
        store_u64(value, node.hash);
        if (copied(l, path) != node.hash)
            graft_node(l->graft, &node.op);
        keyspace_put(l->copied, znode_key_node(&key, path), bytes_of(value, sizeof value));
        add_children(l, path, &node.children, NULL);
    }
}

/* --- The checks: one read of the tree, without watches ---------------------------------------- */

/* Takes the deepest paths first, so that `round` never holds a whole level of the tree. */
static size_t take_deepest(struct live *l, struct arena *arena, struct bytes *ret_paths)
{
    struct row row;
    size_t count = 0;
    while (count < PIPELINE && keyspace_seek_before(l->round, bytes_text("\377"), &row)) {
        (void)keyspace_seek(l->round, bytes_of(row.key.data, ZNODE_KEY_NODE), &row);
        ret_paths[count++] = arena_copy(arena, znode_key_path(row.key));
        (void)keyspace_delete(l->round, row.key);
    }
    return count;
}

static void survey_found(struct live *l, struct survey *survey, struct found *node)
{
    struct bytes path = node->op.path;
    bool skipped = node->stat.owner != 0 && !bytes_equal(path, l->graft->path);
    if (!skipped && (node->error == ZNODE_NO_AUTH || is_masked(&node->op)))
        survey_unreadable(survey, path);
    else if (skipped || (node->error == ZNODE_OK && !node->malformed && node->stat.owner == 0))
        survey_node(survey, &node->op);
    else if (node->error != ZNODE_NO_NODE)
        fail_node(l, node);
    add_children(l, path, &node->children, survey);
}

static void walk(void *owner, struct survey *survey)
{
    struct live *l = owner;
    struct bytes paths[PIPELINE];
    struct found nodes[PIPELINE];
    struct arena batch;
    arena_init(&batch, session_mem());
    add(l->round, l->graft->top);
    for (size_t count; going(l) && (count = take_deepest(l, &batch, paths)) > 0;) {
        do {
            arena_reset(&l->answers);
            for (size_t i = 0; i < count * QUESTIONS; i++)
                source_ask(l, questions[i % QUESTIONS], paths[i / QUESTIONS], false);
            for (size_t i = 0; i < count; i++)
                read_answers(l, paths[i], &nodes[i]);
        } while (reconnects(l));
        l->graft->zxid = l->zxid;
        for (size_t i = 0; going(l) && i < count; i++)
            survey_found(l, survey, &nodes[i]);
        arena_reset(&batch);
    }
    arena_release(&batch);
}

static void find_nodes(void *owner, const struct bytes *paths, size_t count,
                       struct survey_stat *ret_stats)
{
    struct live *l = owner;
    struct reader answer;
    do {
        for (size_t i = 0; i < count; i++)
            source_ask(l, JUTE_EXISTS, paths[i], false);
        for (size_t i = 0; i < count; i++) {
            int32_t error = source_answer(l, &answer);
            ret_stats[i].found = error != ZNODE_NO_NODE;
            ret_stats[i].unreadable = error != ZNODE_OK && error != ZNODE_NO_NODE;
            jute_read_stat(&answer, false, &ret_stats[i].stat);
        }
        arena_reset(&l->answers);
    } while (reconnects(l));
    l->graft->zxid = l->zxid;
}

/* All evidence comes from one connection, except for --check, which reports as it goes. */
static void identify(void *owner, struct evidence *evidence, bool audits)
{
    struct live *l = owner;
    const struct survey_source source = {.owner = l, .find = find_nodes};
    const struct evidence given = *evidence;
    uint64_t before;
    do {
        before = l->reconnects;
        *evidence = given;
        evidence->is_target = before == 0 && source_is_target(l);
        if (audits && !evidence->is_target)
            survey_audit(l->graft, &source, evidence);
    } while (before != l->reconnects && !l->import->check.only);
}

/* --- Rounds ---------------------------------------------------------------------------------- */

static void visit_some(struct live *l)
{
    struct bytes paths[PIPELINE];
    struct row row;
    uint32_t count = 0;
    for (; count < PIPELINE && keyspace_seek(l->round, BYTES_EMPTY, &row); count++) {
        paths[count] = arena_copy(&l->answers, znode_key_path(row.key));
        (void)keyspace_delete(l->round, row.key);
        for (size_t i = 0; i < QUESTIONS; i++)
            source_ask(l, questions[i], paths[count], true);
    }
    for (uint32_t i = 0; i < count; i++)
        take_answers(l, paths[i]);
    arena_reset(&l->answers);
}

/* True if nothing had changed. The sync brings the events, and keeps the session alive. */
static bool try_round(struct live *l)
{
    struct keyspace *spare = l->round;
    source_sync(l);
    arena_reset(&l->answers);
    l->round = l->changed;
    l->changed = spare;
    bool still = keyspace_rows(l->round) == 0;
    while (going(l) && keyspace_rows(l->round) > 0)
        visit_some(l);
    graft_flush(l->graft);
    return still;
}

static bool round_is_still(struct live *l)
{
    bool still = try_round(l);
    while (reconnects(l)) {
        struct evidence evidence = {0};
        identify(l, &evidence, true);
        guard_source(l->import, &evidence);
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
    l->following = true;
    while (going(l) && !switching) {
        if (round_is_still(l))
            uv_sleep(PAUSE_MS);
    }
    import_report(l->import, "comparing", "");
    doubt_all(l);
    (void)round_is_still(l);
}

/* A round can fit between two writes of a client that is still running. */
static bool stays_still(struct live *l)
{
    if (!round_is_still(l))
        return false;
    uv_sleep(QUIET_MS);
    return round_is_still(l);
}

/* False if there is no ephemeral node. */
static bool describe_ephemeral(const struct live *l, struct text *text)
{
    struct row first;
    uint64_t count = keyspace_rows(l->ephemeral);
    if (!keyspace_seek(l->ephemeral, BYTES_EMPTY, &first))
        return false;
    text_cut(text, 0);
    text_print(text,
               "the source has %" PRIu64 " ephemeral node%s, such as %s, and locks cannot be "
               "copied: stop the source's clients, and let their sessions expire",
               count, count == 1 ? "" : "s", check_name(znode_key_path(first.key)).text);
    return true;
}

/* The sessions of clients that were killed expire first, because that changes the tree. */
static void switch_over(struct live *l)
{
    struct import *import = l->import;
    struct lock_wait wait = {};
    char held[512];
    struct text text = text_of(held, sizeof held);
    bool waits = !risk_accepted(import, RISK_HELD_LOCKS);
    while (waits && describe_ephemeral(l, &text) && locks_wait(import, &wait, held))
        (void)round_is_still(l);
    for (uint32_t i = 0; going(l) && !stays_still(l); i++) {
        if (i == LAST_ROUNDS)
            import_fail(import, EXIT_CODE_FAILED,
                        "the source is still receiving writes, so the copy is inconsistent: stop "
                        "its clients, and import again");
    }
    if (describe_ephemeral(l, &text))
        locks_refuse(import, held);
}

static void copy(struct live *l)
{
    struct import *import = l->import;
    struct reader answer;
    const struct survey_source source = {l, walk, find_nodes, identify, .files = false};
    for (size_t i = 1; i < l->servers_count && !going(l); i++)
        try_next_server(l, 0);
    source_sync(l);
    source_ask(l, JUTE_EXISTS, l->graft->path, false);
    if (source_answer(l, &answer) == ZNODE_NO_NODE)
        import_fail(import, EXIT_CODE_NOTHING, "%s has no node %s", l->server->text,
                    (const char *)l->graft->path.data);
    if (!going(l))
        fail_unreachable(l);
    if (!survey_tree(l->graft, &source))
        return;
    doubt_all(l);
    (void)round_is_still(l);
    if (!options_bool(import->options, "once"))
        follow(l);
    switch_over(l);
}

/* A server without a port has ZooKeeper's default one. */
static bool parse_servers(struct live *l, struct bytes list, bool tls, struct text *error)
{
    do {
        struct bytes server = bytes_cut(&list, ',');
        char address[300];
        char problem[512];
        struct text text = text_of(address, sizeof address);
        text_bytes(&text, server);
        const char *colon = strrchr(address, ':');
        if (colon == NULL || strpbrk(colon, "]/") != NULL)
            text_add(&text, strncmp(address, "unix", 4) == 0 && colon != NULL ? "" : ":2181");
        if (server.size == 0 || text.truncated || l->servers_count == SERVERS_MAX)
            return text_fail(error, "SOURCE must list 1 to %u servers as HOST:PORT,HOST:PORT",
                             SERVERS_MAX);
        if (!grpc_endpoint_parse(address, tls, &l->servers[l->servers_count++], problem,
                                 sizeof problem))
            return text_fail(error, "%s", problem);
    } while (list.size > 0);
    return true;
}

void graft_from_servers(struct graft *g, struct bytes servers)
{
    struct import *import = g->import;
    const struct options *options = import->options;
    const struct net_tls_config tls = {.trusted = options_file(options, "source-cacert"),
                                       .certificate = options_file(options, "source-cert"),
                                       .key = options_file(options, "source-key")};
    struct live l = {.import = import, .graft = g, .server = l.servers};
    struct keyspace **sets[] = {&l.copied, &l.ephemeral, &l.round, &l.changed};
    char problem[512];
    struct text error = text_of(problem, sizeof problem);
    bool valid = parse_servers(&l, servers, tls.trusted != NULL || tls.key != NULL, &error);
    for (size_t i = 0; valid && l.tls == NULL && i < l.servers_count; i++)
        valid = !l.servers[i].url.tls || net_tls_open(&tls, &error, &l.tls) == STATUS_OK;
    if (!valid) {
        import->code = usage_error(options, "%s", problem);
        return;
    }
    arena_init(&l.answers, session_mem());
    for (size_t i = 0; i < COUNT_OF(sets); i++)
        *sets[i] = keyspace_new(session_mem());
    source_connect(&l, l.servers_count > 1 ? HANDSHAKE_MS : UINT64_MAX);
    copy(&l);
    source_close(&l);
    for (size_t i = 0; i < COUNT_OF(sets); i++)
        keyspace_free(*sets[i]);
    arena_release(&l.answers);
    net_tls_close(l.tls);
}
