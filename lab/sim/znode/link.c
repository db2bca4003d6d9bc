/* Checks the answers, events and session changes of one connection against the model (oracle.h). */
#include "sim/znode/oracle.h"

#define require(link, holds, name, what)                                                           \
    demand((link)->oracle, holds, name, "session %" PRIx64 " at member %u: %s",                    \
           (link)->client.session.id, (link)->member + 1, what)

static struct tree_link *link_of(struct znode_client *client)
{
    return container_of(client, struct tree_link, client);
}

static bool may(const struct tree_link *link, uint32_t rights, uint32_t needed)
{
    return link->client.ids.count > 0 || (rights & needed) != 0;
}

static bool is_below(const struct tree_node *node, const struct tree_node *top)
{
    while (node->depth > top->depth)
        node = node->parent;
    return node == top;
}

/* --- Watches --------------------------------------------------------------------------------- */

static struct tree_watch *watch_at(struct tree_link *link, const struct tree_node *node)
{
    struct tree_watch *watch = link->watches;
    while (watch < link->watches + link->watches_count && watch->node != node)
        watch++;
    if (watch == link->watches + link->watches_count) {
        ensure(link->watches_count++ < TREE_WATCHES_MAX);
        watch->node = node;
    }
    return watch;
}

static bool fires(struct tree_watch *watch, const struct tree_change *change)
{
    unsigned had = watch->kinds;
    bool of_node = change->event != ZNODE_CHILDREN_CHANGED;
    bool recursive =
        of_node && (had & ZNODE_WATCH_RECURSIVE) && is_below(change->node, watch->node);
    if (watch->node != change->node)
        return recursive;
    if (of_node)
        watch->kinds &= ~(unsigned)ZNODE_WATCH_DATA;
    if (!of_node || change->event == ZNODE_DELETED)
        watch->kinds &= ~(unsigned)ZNODE_WATCH_CHILDREN;
    return recursive || watch->kinds != had || (had & ZNODE_WATCH_PERSISTENT);
}

/* The next event that the connection must receive, up to that zxid; or NULL. */
static const struct tree_change *next_event(struct tree_link *link, uint64_t zxid)
{
    const struct tree_model *m = link->oracle->model;
    while (link->change < m->changes_count && m->changes[link->change].zxid <= zxid) {
        const struct tree_change *change = &m->changes[link->change++];
        bool fired = false;
        for (uint32_t i = 0; i < link->watches_count; i++)
            fired |= fires(&link->watches[i], change);
        if (fired && may(link, change->rights, ZNODE_MAY_READ))
            return change;
    }
    return NULL;
}

static void on_event(struct znode_client *client, enum znode_event event, struct bytes path,
                     uint64_t zxid)
{
    struct tree_link *link = link_of(client);
    sim_trace(link->oracle->sim, link->member, "znode event", zxid, event);
    link->oracle->w->counts.znode_events++;
    if (zxid == UINT64_MAX) {
        link->missed = hash_bytes(link->missed + event, path);
        return;
    }
    const struct tree_change *owed = next_event(link, zxid);
    require(link,
            owed != NULL && owed->zxid == zxid && owed->event == event &&
                bytes_equal(owed->node->path, path),
            "event", "an event is not the one that is owed");
}

/* Returns the event that the client missed. If there is none, sets the watch and returns 0. */
static unsigned rewatch(struct tree_watch *watch, enum znode_read_verb verb,
                        const struct tree_version *v, uint64_t since)
{
    if (verb == ZNODE_REWATCH_EXISTS && v != NULL)
        return ZNODE_CREATED;
    if (verb != ZNODE_REWATCH_EXISTS && v == NULL)
        return ZNODE_DELETED;
    if (verb == ZNODE_REWATCH_DATA && v->stat.mzxid > since)
        return ZNODE_DATA_CHANGED;
    if (verb == ZNODE_REWATCH_CHILDREN && v->stat.pzxid > since)
        return ZNODE_CHILDREN_CHANGED;
    watch->kinds |= verb == ZNODE_REWATCH_CHILDREN ? ZNODE_WATCH_CHILDREN : ZNODE_WATCH_DATA;
    watch->missing = v == NULL;
    return 0;
}

/* --- Answers --------------------------------------------------------------------------------- */

/* Checks a listing of children or ephemeral nodes, or a count of descendants. */
static bool listed_right(const struct tree_link *link, const struct znode_found *found,
                         const struct tree_node *node, uint64_t zxid)
{
    enum znode_read_verb verb = found->read.verb;
    struct znode_names names = found->names;
    uint64_t descendants = 0;
    bool same = true;
    for (const struct tree_node *p = node; p != NULL && bytes_begin(p->path, node->path);
         p = p->next) {
        const struct tree_version *v = tree_version(p, zxid);
        struct bytes name;
        if (v == NULL)
            continue;
        if (verb == ZNODE_GET_CHILDREN && p->parent == node)
            same &= znode_names_next(&names, &name) &&
                    bytes_equal(name, bytes_from(p->path, node->path.size + (node->depth > 0)));
        if (verb == ZNODE_GET_EPHEMERALS && v->stat.owner == link->client.session.id)
            same &= znode_names_next(&names, &name) && bytes_equal(name, p->path);
        descendants += verb == ZNODE_GET_DESCENDANTS && p != node && is_below(p, node);
    }
    return same && names.count == 0 && descendants == found->number;
}

/* The error that the read must return. Also updates the watches that it sets or removes. */
static enum znode_error expect(struct tree_link *link, const struct znode_read *read,
                               const struct tree_node *node, const struct tree_version *v)
{
    enum znode_read_verb verb = read->verb;
    if (link->client.read_only &&
        (verb == ZNODE_SYNC || (verb < ZNODE_SYNC && link->client.linearizable)))
        return ZNODE_NOT_READ_ONLY;
    if (verb == ZNODE_ADD_WATCH)
        watch_at(link, node)->kinds |= read->watch;
    if (verb == ZNODE_CHECK_WATCHES || verb == ZNODE_REMOVE_WATCHES) {
        unsigned had = watch_at(link, node)->kinds & read->watch;
        watch_at(link, node)->kinds -= verb == ZNODE_REMOVE_WATCHES ? had : 0;
        return had != 0 ? ZNODE_OK : ZNODE_NO_WATCHER;
    }
    if (verb > ZNODE_GET_DESCENDANTS)
        return ZNODE_OK;
    if (v != NULL && !may(link, v->rights, ZNODE_MAY_READ) &&
        (verb != ZNODE_GET_ACL || !may(link, v->rights, ZNODE_MAY_ADMIN)))
        return ZNODE_NO_AUTH;
    if (read->watch != 0 && (v != NULL || verb == ZNODE_EXISTS)) {
        struct tree_watch *watch = watch_at(link, node);
        watch->kinds |= verb == ZNODE_GET_CHILDREN ? ZNODE_WATCH_CHILDREN : ZNODE_WATCH_DATA;
        watch->missing = v == NULL;
    }
    return v != NULL ? ZNODE_OK : ZNODE_NO_NODE;
}

static void check_reads(struct tree_link *link, const struct tree_asked *asked,
                        const struct znode_answer *answer)
{
    uint64_t missed = 0;
    for (const struct znode_found *f = answer->found; f < answer->found + answer->count; f++) {
        const struct tree_node *node = tree_node(link->oracle->model, f->read.path);
        const struct tree_version *v = tree_version(node, answer->zxid);
        bool right = f->error == expect(link, &f->read, node, v);
        if (right && f->error == ZNODE_OK)
            right = (f->read.verb > ZNODE_GET_ACL || tree_node_equal(&f->node, v)) &&
                    listed_right(link, f, node, answer->zxid);
        require(link, right, "tree", "a read finds something else than there is");
        if (f->read.verb >= ZNODE_REWATCH_DATA) {
            unsigned event = rewatch(watch_at(link, node), f->read.verb, v, asked->since);
            bool is_hidden = v != NULL && !may(link, v->rights, ZNODE_MAY_READ);
            if (event != 0 && !is_hidden)
                missed = hash_bytes(missed + event, node->path);
        }
    }
    require(link, missed == link->missed, "event", "setWatches does not tell what was missed");
    link->missed = 0;
    require(link, !asked->round || answer->zxid >= asked->acknowledged, "line",
            "a sync or a linearizable read misses an acknowledged write");
}

static void check_write(struct tree_link *link, const struct znode_answer *answer)
{
    struct tree_oracle *o = link->oracle;
    const struct tree_write *w = tree_write(o->model, &link->client.session, (uint8_t)answer->tag);
    require(link, answer->error != ZNODE_OK ? w == NULL : w != NULL && w->zxid == answer->zxid,
            "line", "a write is not answered with its own zxid");
    if (w == NULL || answer->error != ZNODE_OK)
        return;
    const struct znode_result *result = answer->written;
    bool right = result->error == w->error && result->failed == w->failed;
    for (uint32_t i = 0; right && w->error == ZNODE_OK && i < answer->count; i++)
        right = bytes_equal(result->outcomes[i].path, w->outcomes[i].path) &&
                tree_stat_equal(&result->outcomes[i].stat, &w->outcomes[i].stat);
    require(link, right, "tree", "a write gets the wrong answer");
    o->acknowledged = w->zxid > o->acknowledged ? w->zxid : o->acknowledged;
}

/* After an answered ping, the session must last its timeout on the fastest clock, less rounding. */
static void promise(struct tree_link *link)
{
    struct tree_oracle *o = link->oracle;
    struct tree_session *s = tree_session(o->model, link->client.session.id);
    uint64_t lifetime =
        (link->client.session.timeout_ms - 2) * (WORKLOAD_MS - o->w->options->drift);
    uint64_t until = link->ping_ns + lifetime;
    link->ping_ns = 0;
    if (s == NULL)
        return;
    if (until > s->promised_ns) {
        s->promised_ns = until;
        s->lifetime_ns = lifetime;
    }
    tree_check_promise(o->sim, s);
}

static void on_answer(struct znode_client *client, const struct znode_answer *answer)
{
    struct tree_link *link = link_of(client);
    struct tree_oracle *o = link->oracle;
    sim_trace(o->sim, link->member, "znode answer", answer->zxid, answer->tag);
    o->w->counts.znode_answers++;
    require(link, answer->zxid >= link->seen, "zxid", "it falls");
    require(link, next_event(link, answer->zxid) == NULL, "event", "an answer overtakes an event");
    link->seen = answer->zxid;
    if (answer->kind == ZNODE_REQUEST_PING) {
        promise(link);
        return;
    }
    require(link, answer->tag == link->answered, "line", "an answer is out of turn");
    for (uint32_t later = ++link->answered; later < link->asked; later++) {
        const struct tree_write *w = tree_write(o->model, &client->session, (uint8_t)later);
        require(link, w == NULL || w->zxid > answer->zxid, "line",
                "a write overtakes an earlier request");
    }
    if (answer->kind == ZNODE_REQUEST_READ)
        check_reads(link, &link->pipeline[answer->tag % TREE_PIPELINE_MAX], answer);
    else if (answer->kind == ZNODE_REQUEST_WRITE)
        check_write(link, answer);
}

/* --- The session ----------------------------------------------------------------------------- */

static void on_open(struct znode_client *client)
{
    struct tree_link *link = link_of(client);
    const struct tree_session *s = tree_session(link->oracle->model, client->session.id);
    sim_trace(link->oracle->sim, link->member, "znode open", client->session.id, client->read_only);
    require(link, link->wanted == 0 || link->wanted == client->session.id, "session",
            "it is not the one that was asked for");
    require(link,
            client->read_only ? link->wanted == 0
                              : s != NULL && client->session.epoch <= s->connected.epoch,
            "session", "it is welcomed after its end, or with a wrong password");
    link->open = true;
    promise(link);
}

static void on_closed(struct znode_client *client, enum znode_closed why)
{
    struct tree_link *link = link_of(client);
    const struct tree_session *s = tree_session(link->oracle->model, client->session.id);
    sim_trace(link->oracle->sim, link->member, "znode closed", client->session.id, why);
    link->expired = why == ZNODE_CLOSED_UNKNOWN;
    require(link, why != ZNODE_CLOSED_AHEAD, "zxid", "it is turned away for what it has seen");
    require(link,
            (!link->expired && why != ZNODE_CLOSED_ENDED) || s == NULL || s->ended ||
                memcmp(s->connected.password, client->session.password, ZNODE_PASSWORD_SIZE) != 0,
            "session", "it is said to be gone, and lives on");
}

void tree_link_connect(struct tree_link *link)
{
    static const struct znode_callbacks callbacks = {on_open, on_answer, on_event,
                                                     .on_closed = on_closed};
    link->client.callbacks = &callbacks;
    link->client.sender = (struct sender){.connection = UINT64_MAX - sim_now(link->oracle->sim)};
    link->wanted = link->client.session.id;
    link->seen = link->client.zxid_seen;
    link->ping_ns = sim_now(link->oracle->sim);
    znode_connect(sim_replica(link->oracle->sim, link->member), &link->client);
}

void tree_link_ask(struct tree_link *link, struct znode_request *request)
{
    struct tree_oracle *o = link->oracle;
    const struct tree_session *s = tree_session(o->model, link->client.session.id);
    sim_trace(o->sim, link->member, "znode ask", link->client.session.id, request->kind);
    if (s != NULL && link->heard_ns <= s->touched_ns)
        link->heard_ns = sim_now(o->sim);
    if (request->kind == ZNODE_REQUEST_PING) {
        link->ping_ns = sim_now(o->sim);
    } else {
        bool round = request->kind == ZNODE_REQUEST_READ && !link->client.read_only &&
                     (link->client.linearizable ? request->reads[0].verb <= ZNODE_SYNC
                                                : request->reads[0].verb == ZNODE_SYNC);
        ensure(link->asked - link->answered < TREE_PIPELINE_MAX && link->asked <= UINT8_MAX);
        request->tag = link->asked++;
        link->pipeline[request->tag % TREE_PIPELINE_MAX] =
            (struct tree_asked){request->kind, request->since, round, o->acknowledged};
    }
    znode_submit(&link->client, request);
}

void tree_link_check(struct tree_link *link, const struct machine *machine)
{
    const struct znode_session *own = &link->client.session;
    const struct tree_session *s = tree_session(link->oracle->model, own->id);
    const struct tree_asked *first = &link->pipeline[link->answered % TREE_PIPELINE_MAX];
    require(link, next_event(link, znode_zxid(machine)) == NULL, "event", "an event does not come");
    require(link,
            link->answered == link->asked || first->kind != ZNODE_REQUEST_READ || first->round ||
                link->client.congested,
            "line", "a read waits for nothing");
    if (s == NULL)
        return;
    require(link,
            (!s->ended && s->connected.epoch == own->epoch) || s->slot > machine_slot(machine),
            "session", "its old connection is kept");
    /* Two touches of a third of the timeout, and a sixth between them; unless members pause. */
    bool late =
        link->heard_ns > s->touched_ns &&
        sim_now(link->oracle->sim) - link->heard_ns > own->timeout_ms * WORKLOAD_MS / 8 * 7 &&
        !sim_options_pause(link->oracle->w->options) && sim_blocked_ns(link->oracle->sim) == 0 &&
        !sim_was_starved(link->oracle->sim, link->member);
    require(link, !late, "session", "what it sends neither keeps it alive nor ends the connection");
}
