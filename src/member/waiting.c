/*
 * Two kinds of start with --zoo-cfg need an answer from the other servers first. The member waits
 * without a replica, answers `ruok` and queries by name, stores what it learns, and is reopened.
 *
 * In the first, its own server line says 0.0.0.0, as in container ensembles, and only the other
 * servers' files name its host. The cluster ID is derived from all peer URLs, so it asks them for
 * its URL. A wrong answer cannot split a cluster: it gives another ID, which the others refuse.
 *
 * In the second, it ran alone, and its file now lists other voters. It is still a quorum by itself,
 * and so is any other server that ran alone. So it continues only when none of them has a ZooKeeper
 * tree of its own.
 */
#include "member/internal.h"

#include "replica/small_file.h"

#define ASK_MS 2000
#define PAUSE_MS 100
#define COMPLAINT_ROUNDS 50

struct search {
    struct local_member *member;
    struct identity listed; /* from --initial-cluster */
    uv_work_t work;
    bool (*round)(struct search *search); /* true: the wait is over */
    bool round_done;
    bool over;
    char url[IDENTITY_URL_MAX];
    const char *awaited; /* a member that the last round was waiting for */
};

static bool on_question(void *owner, struct bytes question, struct buffer *answer)
{
    const struct identity *listed = &((struct search *)owner)->listed;
    if (question.size == 0 || question.data[0] != QUESTION_BY_NAME)
        return false;
    for (uint32_t i = 0; i < listed->members_count; i++) {
        if (bytes_is(bytes_from(question, 1), listed->members[i].name)) {
            buffer_text(answer, listed->members[i].peer_urls[0]);
            return true;
        }
    }
    return false;
}

static bool ask(struct search *search, const char *peer)
{
    const struct local_member *m = search->member;
    char question[IDENTITY_NAME_MAX + 1];
    char line[400];
    struct text ignored = text_of(line, sizeof line);
    struct net_address address;
    snprintf(question, sizeof question, "%c%s", QUESTION_BY_NAME, m->config.bootstrap.name);
    struct buffer reply;
    buffer_init(&reply, mem_system(), sizeof search->url);
    bool found =
        link_ask(peer, m->dial_tls, bytes_text(question), ASK_MS, &reply, &ignored) == STATUS_OK &&
        bytes_to_string(buffer_bytes(&reply), search->url, sizeof search->url) &&
        net_address_parse(search->url, &address) == NULL;
    buffer_release(&reply);
    return found;
}

static bool learn_url(struct search *search)
{
    const struct identity *listed = &search->listed;
    for (uint32_t i = 0; i < listed->members_count; i++) {
        if (listed->members[i].node != listed->self && ask(search, listed->members[i].peer_urls[0]))
            return true;
    }
    return false;
}

/* An empty server waits for the bootstrap of the listed cluster, and has no answer. A retained
 * volume belongs to this member's cluster; but standalone servers may all have the same ID. */
static bool has_no_other_tree(const struct search *search, const char *peer)
{
    const struct local_member *m = search->member;
    const struct identity *listed = &search->listed;
    char line[400];
    struct text ignored = text_of(line, sizeof line);
    struct buffer reply;
    uint64_t cluster = 0;
    buffer_init(&reply, mem_system(), IDENTITY_SIZE_MAX);
    enum status status = link_ask_which(
        peer, m->dial_tls, bytes_text(identity_member(listed, listed->self)->peer_urls[0]), ASK_MS,
        &reply, &ignored, &cluster);
    buffer_release(&reply);
    return (status == STATUS_NOT_FOUND && cluster == identity_link(listed)) ||
           (!identity_is_standalone(m) && cluster == identity_link(&m->identity));
}

static bool find_all_empty(struct search *search)
{
    const struct identity *listed = &search->listed;
    for (uint32_t i = 0; i < listed->members_count; i++) {
        const struct identity_member *other = &listed->members[i];
        search->awaited = other->name;
        if (other->node != listed->self && !has_no_other_tree(search, other->peer_urls[0]))
            return false;
    }
    return true;
}

/* On a thread of its own, while the loop answers the others. */
static void run_round(uv_work_t *work)
{
    struct search *search = work->data;
    search->over = search->round(search);
    if (!search->over)
        uv_sleep(PAUSE_MS);
}

static void on_round_done(uv_work_t *work, int status)
{
    (void)status;
    ((struct search *)work->data)->round_done = true;
}

static bool wait_for(struct search *search, const char *message)
{
    struct local_member *m = search->member;
    search->work.data = search;
    uv_timer_stop(&m->tls_timer); /* no certificate is reloaded under the other thread */
    if (!bootstrap_identity(&m->config.bootstrap, &search->listed, &m->error))
        return false;
    m->events = (struct world_events){.owner = search, .on_question = on_question};
    /* Under the ID of the listed cluster, it would pass for an empty server. */
    real_world_set_self(m->real, ~identity_link(&search->listed), search->listed.self);
    if (real_world_start_links(m->real, &m->error) != STATUS_OK)
        return false;
    struct ruok *ruok = ruok_start(&m->config);
    for (uint32_t round = 0; !search->over; round++) {
        if (round % COMPLAINT_ROUNDS == 1 && search->awaited != NULL)
            member_warn(m, "member", search->awaited, message);
        else if (round % COMPLAINT_ROUNDS == 1)
            member_log(m, LOG_INFO, message, "");
        search->round_done = false;
        uv_queue_work(m->config.loop, &search->work, run_round, on_round_done);
        while (!search->round_done)
            uv_run(m->config.loop, UV_RUN_ONCE);
    }
    ruok_stop(ruok);
    return true;
}

bool wait_for_host_name(struct local_member *m)
{
    struct search search = {.member = m, .round = learn_url};
    if (!wait_for(&search,
                  "this member's server line in zoo.cfg has a wildcard address; waiting to "
                  "learn its host name from another member"))
        return false;
    struct small_file file = {m->config.peer_url_file, .contents = bytes_text(search.url)};
    enum status status = small_file_write(real_world_world(m->real), mem_system(), &file);
    return status == STATUS_OK ||
           text_fail(&m->error, "cannot write \"%s\" in the data directory: %s", file.name,
                     status_text(status));
}

bool wait_for_empty_servers(struct local_member *m)
{
    struct search search = {.member = m, .round = find_all_empty};
    return wait_for(&search, "this member ran alone, and zoo.cfg now lists other voters; waiting "
                             "until each runs with the same server lines and without data of its "
                             "own. Start that member, and if it has its own data, move that away");
}
