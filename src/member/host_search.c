/* Finds this member's host name when its own line in zoo.cfg says 0.0.0.0.
 *
 * Container ensembles write that line so, and only the other members' files name this host. The
 * cluster ID is derived from all peer URLs, so the member asks the others for its URL before it
 * bootstraps, and answers the same question for them. It stores the URL and is opened again.
 * A wrong answer cannot split a cluster: it gives another cluster ID, which the others refuse. */
#include "member/internal.h"

#include "replica/small_file.h"

#define ASK_MS 2000
#define PAUSE_MS 100
#define COMPLAINT_ROUNDS 50

struct search {
    struct local_member *member;
    struct identity listed; /* from --initial-cluster */
    uv_work_t work;
    bool done;
    char url[IDENTITY_URL_MAX];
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

/* On a thread of its own, while the loop answers the others. */
static void ask_round(uv_work_t *work)
{
    struct search *search = work->data;
    const struct identity *listed = &search->listed;
    for (uint32_t i = 0; i < listed->members_count; i++) {
        if (listed->members[i].node != listed->self && ask(search, listed->members[i].peer_urls[0]))
            return;
    }
    search->url[0] = '\0';
    uv_sleep(PAUSE_MS);
}

static void round_done(uv_work_t *work, int status)
{
    (void)status;
    ((struct search *)work->data)->done = true;
}

bool host_search(struct local_member *m)
{
    struct search search = {.member = m};
    search.work.data = &search;
    m->events = (struct world_events){.owner = &search, .on_question = on_question};
    uv_timer_stop(&m->tls_timer); /* no certificate is reloaded under the other thread */
    if (!bootstrap_identity(&m->config.bootstrap, &search.listed, &m->error))
        return false;
    real_world_set_self(m->real, identity_link(&search.listed), search.listed.self);
    if (real_world_start_links(m->real, &m->error) != STATUS_OK)
        return false;
    for (uint32_t round = 0; search.url[0] == '\0'; round++) {
        if (round % COMPLAINT_ROUNDS == 0)
            member_log(m, LOG_INFO,
                       "this member's server line in zoo.cfg has a wildcard address; waiting to "
                       "learn its host name from another member",
                       "");
        search.done = false;
        uv_queue_work(m->config.loop, &search.work, ask_round, round_done);
        while (!search.done)
            uv_run(m->config.loop, UV_RUN_ONCE);
    }
    struct small_file file = {m->config.peer_url_file, .contents = bytes_text(search.url)};
    enum status status = small_file_write(real_world_world(m->real), mem_system(), &file);
    return status == STATUS_OK ||
           text_fail(&m->error, "cannot write \"%s\" in the data directory: %s", file.name,
                     status_text(status));
}
