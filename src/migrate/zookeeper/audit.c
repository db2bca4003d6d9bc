/* Identifies a ZooKeeper (survey.h): compares the Stat of each node in the cluster with the
 * source's.
 *
 * An imported node keeps its zxids and times, which only grow at its source. The cluster's own zxid
 * jumps by ZXID_BUMP, so what its clients have written is far above anything that was imported. */
#include "migrate/zookeeper/survey.h"

struct audit {
    struct evidence *evidence;
    uint64_t zxid;  /* the source's */
    uint64_t limit; /* higher zxids are the cluster's own */
};

/* The number of children ever created. */
static uint32_t creates(int32_t cversion, uint32_t children)
{
    return ((uint32_t)cversion + children) / 2;
}

/* For a node that the source still has. */
static bool has_gone_back(const struct audit *a, const Synod__V1__TreeNode *ours,
                          const struct znode_stat *theirs)
{
    int32_t sets = (int32_t)((uint32_t)theirs->version - (uint32_t)ours->version);
    bool data = theirs->mzxid == ours->mzxid ? theirs->mtime != ours->mtime
                                             : theirs->mzxid < ours->mzxid || sets <= 0;
    bool children = theirs->pzxid < ours->pzxid || creates(theirs->cversion, theirs->children) <
                                                       creates(ours->cversion, ours->children);
    return (ours->mzxid <= a->limit && data) || (ours->pzxid <= a->limit && children);
}

static void judge(struct audit *a, const Synod__V1__TreeNode *ours,
                  const struct survey_stat *theirs)
{
    struct evidence *evidence = a->evidence;
    struct bytes path = bytes_pb(ours->path);
    if (ours->gone || theirs->unreadable || bytes_is(path, ZNODE_CONFIG_PATH) ||
        is_quota_usage(path))
        return;
    bool same =
        theirs->found && theirs->stat.czxid == ours->czxid && theirs->stat.ctime == ours->ctime;
    bool newer = ours->mzxid > a->limit || (same && ours->aversion > theirs->stat.aversion);
    evidence->newer += newer;
    evidence->changed |= newer || ours->pzxid > a->limit;
    if (znode_permanent(path) || ours->czxid > a->limit || ours->mode == ZNODE_EPHEMERAL)
        return;
    evidence->held++;
    evidence->confirmed += same;
    if (same ? has_gone_back(a, ours, &theirs->stat)
             : ours->czxid > a->zxid || (theirs->found && theirs->stat.czxid <= ours->czxid))
        evidence_contradict(evidence, "has another history of the node %s", check_name(path).text);
}

/* Returns how many of the paths it has judged. */
static size_t judge_some(struct graft *g, const struct survey_source *source,
                         struct evidence *evidence, ProtobufCBinaryData *fields, size_t count)
{
    struct import *import = g->import;
    Synod__V1__ReadNodesRequest request = SYNOD__V1__READ_NODES_REQUEST__INIT;
    struct bytes paths[SURVEY_BATCH_MAX];
    struct survey_stat stats[SURVEY_BATCH_MAX];
    request.paths = fields;
    request.n_paths = count;
    if (survey_read_nodes(import, &request) == NULL)
        return count;
    Synod__V1__ReadNodesResponse *page = session_take_response(import->session);
    count = min_u64(count, page->n_nodes);
    for (size_t i = 0; i < count; i++)
        paths[i] = bytes_pb(fields[i]);
    source->find(source->owner, paths, count, stats);
    struct audit a = {evidence, g->zxid, g->zxid + ZXID_BUMP / 2};
    for (size_t i = 0; import->code == EXIT_CODE_OK && i < count; i++) {
        judge(&a, page->nodes[i], &stats[i]);
        if (import->check.compares && !stats[i].found && !znode_permanent(paths[i])) {
            check_difference(import, paths[i], "is only in this cluster");
            check_compared(import);
        }
    }
    synod__v1__read_nodes_response__free_unpacked(page, NULL);
    return max_u64(count, 1);
}

void survey_audit(struct graft *g, const struct survey_source *source, struct evidence *evidence)
{
    Synod__V1__ReadNodesRequest request = SYNOD__V1__READ_NODES_REQUEST__INIT;
    const Synod__V1__ReadNodesResponse *list;
    ProtobufCBinaryData fields[SURVEY_BATCH_MAX];
    struct znode_key after = {0};
    struct arena arena;
    arena_init(&arena, session_mem());
    request.subtree = pb_bytes(g->path);
    while ((list = survey_read_nodes(g->import, &request)) != NULL && list->n_nodes > 0) {
        size_t count = (size_t)min_u64(list->n_nodes, SURVEY_BATCH_MAX);
        for (size_t i = 0; i < count; i++)
            fields[i] = pb_bytes(arena_copy(&arena, bytes_pb(list->nodes[i]->path)));
        for (size_t done = 0; done < count;)
            done += judge_some(g, source, evidence, fields + done, count - done);
        after.size = 0;
        request.after = pb_bytes(znode_key_add(&after, bytes_pb(fields[count - 1])));
        arena_reset(&arena);
    }
    arena_release(&arena);
}
