/* The checks and the comparison of a ZooKeeper import (survey.h). */
#include "migrate/zookeeper/survey.h"
#include "migrate/copy/record.h"
#include "migrate/zookeeper/ensemble.h"

#define NODE_BYTES_MIN 10u /* that the cluster stores for a node besides its data */

static const struct rpc_method rpc_read_nodes = {"/synod.v1.Tree/ReadNodes",
                                                 &synod__v1__read_nodes_response__descriptor, NULL};

/* The nodes that one finding is about. */
struct tally {
    uint64_t count;
    struct check_name first;
};

/* What is compared of a node. */
struct summary {
    struct znode_stat stat;
    uint64_t data_hash;
    uint64_t acl_hash;
    uint32_t mode;
    uint64_t ttl_ms;
};

struct survey {
    struct import *import;
    const struct survey_source *source;
    uint64_t packet_bytes_max; /* of the cluster's ZooKeeper clients; 0: unknown */
    bool skips_acls;           /* the cluster does */

    uint64_t bytes;
    uint64_t largest_bytes;
    struct znode_key largest;
    struct tally unreadable, beyond_limits, beyond_packet, ephemeral;
    struct tally restricted, sasl, x509, unknown_scheme;

    struct arena arena; /* holds the paths of the batch: */
    ProtobufCBinaryData paths[SURVEY_BATCH_MAX];
    struct summary summaries[SURVEY_BATCH_MAX];
    size_t count;
};

static void tally_if(struct tally *tally, bool applies, struct bytes path)
{
    if (applies && tally->count++ == 0)
        tally->first = check_name(path);
}

const Synod__V1__ReadNodesResponse *survey_read_nodes(struct import *import,
                                                      const Synod__V1__ReadNodesRequest *request)
{
    if (import->code != EXIT_CODE_OK)
        return NULL;
    enum exit_code code = session_try(import->session, &rpc_read_nodes, &request->base);
    session_explain(import->session, &rpc_read_nodes, code);
    import_note(import, import->session, code);
    return session_response(import->session);
}

/* --- Comparing -------------------------------------------------------------------------------- */

static uint64_t hash_entry(uint64_t hash, uint32_t rights, struct bytes scheme, struct bytes id)
{
    return hash_bytes(hash_bytes(hash_bytes(hash, bytes_of(&rights, sizeof rights)), scheme), id);
}

/* NULL if they are equal. cversion and pzxid are left out, because they change when an ephemeral
 * child expires. */
static const char *difference(const struct survey *s, const struct summary *theirs,
                              const Synod__V1__TreeNode *ours)
{
    const struct znode_stat *stat = &theirs->stat;
    uint64_t acl_hash = 0;
    if (ours->gone)
        return theirs->mode == ZNODE_PERSISTENT ? "is missing in this cluster"
                                                : "is missing in this cluster, or has expired";
    if (is_quota_usage(bytes_pb(ours->path)))
        return NULL;
    if (hash_bytes(ours->null_data != 0, bytes_pb(ours->data)) != theirs->data_hash)
        return "has different data";
    for (size_t i = 0; i < ours->n_acl; i++)
        acl_hash = hash_entry(acl_hash, ours->acl[i]->rights, bytes_pb(ours->acl[i]->scheme),
                              bytes_pb(ours->acl[i]->id));
    if (acl_hash != theirs->acl_hash)
        return "has a different ACL";
    if ((s->source->files || ours->mode == ZNODE_EPHEMERAL) &&
        (ours->mode != theirs->mode ||
         (ours->mode == ZNODE_TTL && ours->ttl_ms != theirs->ttl_ms) ||
         (ours->mode == ZNODE_EPHEMERAL && ours->owner != stat->owner)))
        return "has a different type, TTL or owner";
    if (ours->version != stat->version || ours->aversion != stat->aversion ||
        ours->czxid != stat->czxid || ours->mzxid != stat->mzxid || ours->ctime != stat->ctime ||
        ours->mtime != stat->mtime)
        return "has a different version, zxid or time";
    if (((uint32_t)ours->cversion + ours->children) / 2 !=
        ((uint32_t)stat->cversion + stat->children) / 2)
        return "has a different sequence counter";
    return NULL;
}

static void compare_batch(struct survey *s)
{
    for (size_t done = 0; done < s->count;) {
        Synod__V1__ReadNodesRequest request = SYNOD__V1__READ_NODES_REQUEST__INIT;
        request.paths = s->paths + done;
        request.n_paths = s->count - done;
        const Synod__V1__ReadNodesResponse *page = survey_read_nodes(s->import, &request);
        if (page == NULL)
            break;
        for (size_t i = 0; i < page->n_nodes && done < s->count; i++, done++) {
            const char *how = difference(s, &s->summaries[done], page->nodes[i]);
            if (how != NULL)
                check_difference(s->import, bytes_pb(s->paths[done]), how);
            check_compared(s->import);
        }
    }
    s->count = 0;
    arena_reset(&s->arena);
}

static void compare_node(struct survey *s, const struct znode_op *op)
{
    struct summary summary = {.stat = *op->stat,
                              .data_hash = hash_bytes(op->null, op->data),
                              .mode = op->mode,
                              .ttl_ms = op->ttl_ms};
    for (uint32_t i = 0; i < op->acl_count; i++)
        summary.acl_hash = hash_entry(summary.acl_hash, op->acl[i].rights, op->acl[i].who.scheme,
                                      op->acl[i].who.id);
    s->paths[s->count] = pb_bytes(arena_copy(&s->arena, op->path));
    s->summaries[s->count++] = summary;
    if (s->count == SURVEY_BATCH_MAX)
        compare_batch(s);
}

/* --- Checking --------------------------------------------------------------------------------- */

static void check_acl(struct survey *s, const struct znode_op *op)
{
    const uint32_t data_rights = ZNODE_MAY_READ | ZNODE_MAY_WRITE;
    uint32_t open = 0;
    size_t bytes = 0;
    bool sasl = false;
    bool x509 = false;
    bool unknown = false;
    for (uint32_t i = 0; i < op->acl_count; i++) {
        struct bytes scheme = op->acl[i].who.scheme;
        bytes += scheme.size + op->acl[i].who.id.size + 3;
        if (bytes_is(scheme, "world"))
            open |= op->acl[i].rights;
        else if (bytes_is(scheme, "sasl"))
            sasl = true;
        else if (bytes_is(scheme, "x509"))
            x509 = true;
        else
            unknown |= !bytes_is(scheme, "digest") && !bytes_is(scheme, "ip");
    }
    tally_if(&s->restricted, (open & data_rights) != data_rights, op->path);
    tally_if(&s->sasl, sasl, op->path);
    tally_if(&s->x509, x509, op->path);
    tally_if(&s->unknown_scheme, unknown, op->path);
    tally_if(&s->beyond_limits,
             !znode_path_valid(op->path) || op->acl_count > ZNODE_ACL_MAX ||
                 bytes > ZNODE_ACL_BYTES_MAX,
             op->path);
}

void survey_node(struct survey *s, const struct znode_op *op)
{
    struct import *import = s->import;
    uint64_t request_bytes = graft_node_bytes(op);
    import->read++;
    if (op->mode == ZNODE_EPHEMERAL && !s->source->sessions) {
        tally_if(&s->ephemeral, true, op->path);
        return;
    }
    check_acl(s, op);
    tally_if(&s->beyond_packet, s->packet_bytes_max > 0 && op->data.size > s->packet_bytes_max,
             op->path);
    s->bytes += op->data.size + NODE_BYTES_MIN;
    if (request_bytes > s->largest_bytes) {
        s->largest_bytes = request_bytes;
        s->largest.size = 0;
        (void)znode_key_add(&s->largest, op->path);
    }
    if (import->check.compares)
        compare_node(s, op);
    else
        import_progress(import);
}

void survey_unreadable(struct survey *s, struct bytes path)
{
    tally_if(&s->unreadable, true, path);
}

static void report(const struct survey *s, const struct tally *tally, enum finding_level level,
                   const char *kind, const char *what, const char *remedy)
{
    if (tally->count > 0)
        check_finding(s->import, level, kind, "%s (%" PRIu64 " node%s, such as %s): %s", what,
                      tally->count, tally->count == 1 ? "" : "s", tally->first.text, remedy);
}

static void report_risk(const struct survey *s, const struct tally *tally, enum risk risk,
                        const char *what, const char *remedy)
{
    if (tally->count > 0)
        check_risk(s->import, risk, "%s (%" PRIu64 " node%s, such as %s): %s", what, tally->count,
                   tally->count == 1 ? "" : "s", tally->first.text, remedy);
}

struct members {
    bool in_place;       /* they were started on the source's hosts, with its zoo.cfg */
    bool etcd_port_open; /* at any of them, also if this import uses a socket */
};

static struct members survey_members(struct import *import)
{
    struct members members = {.etcd_port_open = !import->session->endpoints[0].url.local};
    json_t *document = ensemble_status(import);
    const json_t *member;
    for (size_t i = 0; (member = status_member_at(document, i)) != nullptr; i++) {
        members.in_place |= ensemble_is_in_place(member);
        members.etcd_port_open |= ensemble_may_serve_etcd(member);
    }
    json_decref(document);
    return members;
}

/* Whether the members offer SASL or TLS is not asked: an import from files often runs before their
 * ZooKeeper ports have the final settings. */
static void report_access(const struct survey *s)
{
    struct import *import = s->import;
    struct members members = {};
    if (s->restricted.count > 0)
        members = survey_members(import);
    report_risk(s, &s->unknown_scheme, RISK_ACL_SCHEME,
                "ACLs use a custom scheme, whose clients lose their access",
                "change these ACLs to digest, ip, sasl or x509 at the source");
    report(s, &s->sasl, FINDING_WARNING, "acl_sasl", "ACLs name SASL users",
           "they keep their access only if the members run with --zoo-cfg and ZooKeeper's JAAS "
           "file");
    report(s, &s->x509, FINDING_WARNING, "acl_x509", "ACLs name certificates",
           "they keep their access only if the members have a zks:// address, and their CA in "
           "--trusted-ca-file");
    const char *skipped = "this cluster runs with skipACL, so every client bypasses the ACLs";
    const char *remedy = "remove that setting, unless the source has it too";
    if (s->skips_acls && members.in_place) /* the setting is from the source's own zoo.cfg */
        report(s, &s->restricted, FINDING_WARNING, risk_name(RISK_ACL_SKIPPED), skipped, remedy);
    else if (s->skips_acls)
        report_risk(s, &s->restricted, RISK_ACL_SKIPPED, skipped, remedy);
    if (check_target_authenticates(import))
        check_finding(import, FINDING_WARNING, "authentication",
                      "this cluster has authentication enabled, so a ZooKeeper client is refused "
                      "unless it logs in, by its certificate or with `addauth synod "
                      "USER:PASSWORD`: give each one a user with permission for its paths, or run "
                      "`synod auth disable`");
    else if (members.etcd_port_open)
        report_risk(
            s, &s->restricted, RISK_AUTHENTICATION,
            "authentication is disabled, so clients of this cluster's etcd port can bypass the "
            "ACLs",
            "enable authentication, or block that port");
}

/* Any ephemeral node may be a lock. A running source still has its clients when the import starts,
 * so only its last step needs them gone. */
static void report_ephemeral(const struct survey *s)
{
    const char *what =
        "ephemeral nodes are not copied, so their locks would be free in this cluster";
    if (s->source->files)
        report_risk(s, &s->ephemeral, RISK_HELD_LOCKS, what, "use a --grace above 0 to copy them");
    else if (s->import->check.compares)
        report_risk(s, &s->ephemeral, RISK_HELD_LOCKS, what, "stop their clients");
    else
        report(s, &s->ephemeral, FINDING_WARNING, "ephemeral", "ephemeral nodes are not copied",
               "the import finishes only after their sessions have ended. To keep them, import the "
               "source's files");
}

static void report_all(const struct survey *s)
{
    struct import *import = s->import;
    char limits[128];
    snprintf(limits, sizeof limits,
             "the limits are %u bytes per path, and %u entries or %u bytes per ACL", ZNODE_PATH_MAX,
             ZNODE_ACL_MAX, (unsigned)ZNODE_ACL_BYTES_MAX);
    report(s, &s->unreadable, FINDING_PROBLEM, "unreadable",
           "no permission to read a node and its ACL",
           "set --digest to the super user or to a user with READ and ADMIN, or import the "
           "source's files");
    report(s, &s->beyond_limits, FINDING_PROBLEM, "node_limit", limits,
           "change these nodes at the source");
    check_fits(import, import->check.compares ? 0 : s->bytes, s->largest_bytes,
               bytes_of(s->largest.data, s->largest.size));
    report(s, &s->beyond_packet, FINDING_WARNING, "value_size",
           "some data is larger than this cluster lets a ZooKeeper client write",
           "raise --zookeeper-max-packet-bytes, up to 3145728");
    report_access(s);
    report_ephemeral(s);
    if (!s->source->files && import->check.only && !import->check.compares)
        check_finding(import, FINDING_WARNING, "node_types",
                      "a running ZooKeeper does not show which nodes are containers or have a TTL, "
                      "so any such nodes become persistent: to keep their type, import the "
                      "source's files");
}

bool survey_tree(struct graft *g, const struct survey_source *source)
{
    struct import *import = g->import;
    const Synod__V1__ReadNodesRequest nothing = SYNOD__V1__READ_NODES_REQUEST__INIT;
    struct survey s = {.import = import, .source = source};
    struct evidence evidence = {.filled = graft_locate(g)};
    import->check.compares = evidence.filled && import->check.only;
    (void)record_load(import);
    const Synod__V1__ReadNodesResponse *settings = survey_read_nodes(import, &nothing);
    if (settings == NULL)
        return false;
    s.packet_bytes_max = settings->packet_bytes_max;
    s.skips_acls = settings->skips_acls;
    arena_init(&s.arena, session_mem());
    import->state = "checking";
    source->walk(source->owner, &s);
    compare_batch(&s);
    bool audits = import->check.compares || (evidence.filled && import->replaces);
    if (source->identify != NULL)
        source->identify(source->owner, &evidence, audits);
    else if (audits)
        survey_audit(g, source, &evidence);
    if (source->check != nullptr)
        source->check(source->owner);
    report_all(&s);
    arena_release(&s.arena);
    guard_start(import, &evidence);
    import->state = "copying";
    if (!check_conclude(import))
        return false;
    record_begin(import);
    graft_prepare(g);
    return import->code == EXIT_CODE_OK;
}
