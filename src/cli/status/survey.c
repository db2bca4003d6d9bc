/* Collects the members' status documents, and picks the best-informed one (survey.h). */
#include "cli/status/survey.h"

#include <stdlib.h>
#include <time.h>

#define SETTLE_MS 250  /* for reports of recent events to arrive */
#define REPORT_MS 1000 /* between two reports of a member; it is missed after three */

const char *survey_health(const struct survey *survey, const char *key)
{
    return field_text(json_object_get(survey->best, "verdict"), key);
}

static json_t *answer_of(const struct survey *survey, const json_t *member)
{
    return json_object_get(survey->answers, field_text(member, "id"));
}

bool survey_is_up(const struct survey *survey, uint64_t id)
{
    return status_is_up(survey->best, id,
                        answer_of(survey, status_member(survey->best, id)) != NULL);
}

static void release_one(struct survey *survey)
{
    json_decref(survey->answers);
    json_decref(survey->unanswered);
    json_decref(survey->causes);
    json_decref(survey->foreign);
    json_decref(survey->rivals);
    json_decref(survey->best);
    json_decref(survey->earlier);
    json_decref(survey->round);
    json_decref(survey->split[0]);
    json_decref(survey->split[1]);
    json_decref(survey->overall);
}

void survey_release(struct survey *survey)
{
    for (struct survey *other; (other = survey->next) != NULL; free(other)) {
        survey->next = other->next;
        release_one(other);
    }
    release_one(survey);
    *survey = (struct survey){0};
}

Synod__HealthRequest survey_question(struct survey *survey)
{
    Synod__HealthRequest request = SYNOD__HEALTH_REQUEST__INIT;
    unsigned long long running = 0;
    time_t now = time(NULL);
    struct tm local = {0};
    localtime_r(&now, &local);
    for (size_t i = 0; status_member_at(survey->best, i) != NULL; i++)
        running |= answer_of(survey, status_member_at(survey->best, i)) != NULL ? 1ULL << i : 0;
    snprintf(survey->query, sizeof survey->query, "zone=%ld&era=%lld&running=%llu",
             local.tm_gmtoff / 60, json_integer_value(json_object_get(survey->best, "era")),
             running);
    request.query = survey->query;
    return request;
}

static void find_split(struct survey *survey, json_t *document)
{
    for (void *at = json_object_iter(survey->answers); at != NULL && survey->split[0] == NULL;
         at = json_object_iter_next(survey->answers, at)) {
        if (split_between(json_object_iter_value(at), document)) {
            survey->split[0] = json_incref(json_object_iter_value(at));
            survey->split[1] = json_incref(document);
        }
    }
}

void survey_add(struct survey *survey, const char *endpoint, const struct rpc *rpc)
{
    json_t *document = status_parse(rpc->response);
    const char *problem = rpc->response == NULL ? rpc->status.message
                          : document == NULL    ? "malformed status response"
                                                : NULL;
    bool foreign = document != NULL && survey->best != NULL &&
                   field_id(document, "cluster") != field_id(survey->best, "cluster");
    if (survey->answers == NULL) {
        survey->answers = json_object();
        survey->unanswered = json_object();
        survey->causes = json_object();
        survey->foreign = json_object();
        survey->rivals = json_object();
        survey->round = json_object();
    }
    if (rival_warning(document) != NULL)
        json_object_set(survey->rivals, endpoint, document);
    else
        json_object_del(survey->rivals, endpoint);
    if (foreign) {
        problem = "it belongs to another cluster";
        json_object_set_new(survey->foreign, endpoint,
                            json_string(field_text(document, "cluster")));
        survey->other_shard |= json_is_object(json_object_get(document, "shards")) ||
                               json_is_object(json_object_get(survey->best, "shards"));
    }
    if (rpc->status.code == GRPC_UNIMPLEMENTED) {
        survey->is_etcd = true;
        problem = "it runs etcd, not Synod";
    }
    if (problem != NULL) {
        json_object_set_new(survey->unanswered, endpoint, json_string(problem));
        json_object_set_new(survey->causes, endpoint, json_integer(rpc->status.cause));
        json_decref(document);
        return;
    }
    find_split(survey, document);
    stores_note(survey->round, endpoint, document);
    json_object_set_new(survey->answers, field_text(document, "member"), document);
    if (status_is_as_informed(document, survey->best) ||
        strcmp(field_text(document, "member"), field_text(survey->best, "member")) == 0) {
        json_decref(survey->best);
        survey->best = json_incref(document);
    }
}

/* An advertised URL that fails is left out if its member answers elsewhere. */
static void collect(struct survey *survey, struct roster *roster)
{
    roster_settle(roster);
    for (size_t i = 0; i < roster->contacts_count; i++) {
        const struct contact *contact = &roster->contacts[i];
        bool counts = contact->listed || contact->document != NULL;
        for (size_t m = 0; m < roster->count; m++)
            counts |= roster->members[m].contact == contact;
        survey->listed_serves |=
            contact->listed && contact->document != NULL && status_serves(contact->document);
        if (counts)
            survey_add(survey, contact->endpoint.text, &contact->health);
    }
}

static bool is_healthy(const struct survey *survey)
{
    return strcmp(survey_health(survey, "health"), "healthy") == 0;
}

/* A member has not answered us, and the others are about to miss it too. */
static bool is_fading(const struct survey *survey)
{
    const json_t *member;
    for (size_t i = 0; (member = status_member_at(survey->best, i)) != NULL; i++) {
        if (answer_of(survey, member) == NULL &&
            json_integer_value(json_object_get(member, "silent_ms")) > REPORT_MS)
            return true;
    }
    return false;
}

/* Asks again with the list of members that answered, so that the server can tell a partition from a
 * crash. */
static void ask_again(struct survey *survey, struct roster *roster)
{
    struct contact *source = NULL;
    uint64_t waited_ms = 0;
    for (size_t i = 0; i < roster->contacts_count; i++)
        source =
            json_equal(roster->contacts[i].document, survey->best) ? &roster->contacts[i] : source;
    while (source != NULL) {
        uv_sleep(SETTLE_MS);
        roster->query = survey_question(survey).query;
        contact_identify(source);
        while (!roster_step(roster) && source->pending != NULL)
            uv_run(roster->loop, UV_RUN_ONCE);
        survey_add(survey, source->endpoint.text, &source->health);
        if (!is_healthy(survey) || !is_fading(survey) || (waited_ms += SETTLE_MS) >= 3 * REPORT_MS)
            return;
    }
}

void survey_take(struct survey *survey, struct session *session)
{
    session_resolve(session);
    survey_take_at(survey, session, session->endpoints, session->endpoints_count);
}

void survey_take_at(struct survey *survey, struct session *session,
                    const struct grpc_endpoint *endpoints, size_t count)
{
    json_t *earlier = json_incref(survey->best != NULL ? survey->best : survey->earlier);
    survey_release(survey);
    survey->earlier = earlier;
    struct roster roster = {&session->client.loop, session->client.grpc, session->synod->timeout_ms,
                            .query = survey_question(survey).query,
                            .document = json_incref(earlier)};
    roster_open(&roster, endpoints, count);
    collect(survey, &roster);
    if (survey->best != NULL && (!is_healthy(survey) || json_object_size(survey->unanswered) > 0))
        ask_again(survey, &roster);
    if (survey->split[0] == NULL && stores_suspected(survey->round)) {
        json_t *first = survey->round;
        survey->round = json_object();
        roster_refresh(&roster);
        collect(survey, &roster);
        stores_report(survey->best, first, survey->round);
        json_decref(first);
    }
    roster_close(&roster);
    stores_report_foreign(survey, session);
    if (survey->split[0] != NULL)
        split_report(json_object_get(survey->best, "verdict"), survey->split[0], survey->split[1]);
    else
        stores_report_unlisted(survey);
    rivals_report(survey);
}

/* The best answer may come from a member that lags. */
static void take_cluster_version(json_t *best, const json_t *answer)
{
    if (field_number(answer, "cluster_version") <= field_number(best, "cluster_version"))
        return;
    json_object_set(best, "cluster_version", json_object_get(answer, "cluster_version"));
    json_object_set(best, "oldest_release", json_object_get(answer, "oldest_release"));
}

json_t *survey_document(struct survey *survey)
{
    json_t *member;
    for (size_t i = 0; (member = status_member_at(survey->best, i)) != NULL; i++) {
        if (rival_warning(answer_of(survey, member)) != NULL &&
            json_object_get(member, "report") == NULL)
            continue; /* its role and figures are those of another cluster */
        json_t *own = status_member(answer_of(survey, member), field_id(member, "id"));
        json_t *report = json_object_get(own, "report");
        json_object_set(member, "report", report);
        /* Only a member that has the file knows the commands. */
        if (json_integer_value(json_object_get(report, "server_lines_differ")) != 0)
            json_object_set(survey->best, "notices",
                            json_object_get(answer_of(survey, member), "notices"));
        take_cluster_version(survey->best, answer_of(survey, member));
    }
    json_object_set(survey->best, "unanswered", survey->unanswered);
    return survey->best;
}
