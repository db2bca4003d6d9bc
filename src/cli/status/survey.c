/*
 * Collects the members' status documents, and picks the best-informed one (survey.h).
 *
 * Jansson's getters accept NULL and values of the wrong type, so no document needs validation
 * first.
 */
#include "cli/status/survey.h"

#include "quorum/quorum.h"

#include <time.h>

#define TIMEOUT_MS 2000 /* for discovered members; the others report on them */
#define SETTLE_MS 250   /* for reports of recent events to arrive */
#define REPORT_MS 1000  /* between two reports of a member; it is missed after three */

const struct rpc_method rpc_health = {"/synod.Cluster/Health", &synod__health_response__descriptor,
                                      NULL};

const char *survey_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

const char *survey_health(const struct survey *survey, const char *key)
{
    return survey_text(json_object_get(survey->best, "verdict"), key);
}

static json_t *member_at(const json_t *document, size_t index)
{
    return index < MEMBERS_MAX ? json_array_get(json_object_get(document, "members"), index) : NULL;
}

json_t *survey_member(const json_t *document, const char *id)
{
    json_t *member;
    for (size_t i = 0; (member = member_at(document, i)) != NULL; i++) {
        if (strcmp(survey_text(member, "id"), id) == 0)
            break;
    }
    return member;
}

static json_t *answer_of(const struct survey *survey, const json_t *member)
{
    return json_object_get(survey->answers, survey_text(member, "id"));
}

void survey_release(struct survey *survey)
{
    json_decref(survey->answers);
    json_decref(survey->unanswered);
    json_decref(survey->best);
    json_decref(survey->earlier);
    json_decref(survey->round);
    json_decref(survey->split[0]);
    json_decref(survey->split[1]);
    *survey = (struct survey){0};
}

Synod__HealthRequest survey_question(struct survey *survey)
{
    Synod__HealthRequest request = SYNOD__HEALTH_REQUEST__INIT;
    unsigned long long running = 0;
    time_t now = time(NULL);
    struct tm local = {0};
    localtime_r(&now, &local);
    for (size_t i = 0; member_at(survey->best, i) != NULL; i++)
        running |= answer_of(survey, member_at(survey->best, i)) != NULL ? 1ULL << i : 0;
    snprintf(survey->query, sizeof survey->query, "zone=%ld&era=%lld&running=%llu",
             local.tm_gmtoff / 60, json_integer_value(json_object_get(survey->best, "era")),
             running);
    request.query = survey->query;
    return request;
}

static json_int_t weight_of(const json_t *document)
{
    return json_integer_value(json_object_get(json_object_get(document, "verdict"), "weight"));
}

/* Of equally informed members, one of a release with `summary` has checked more. */
static bool is_as_informed(const json_t *document, const json_t *best)
{
    if (weight_of(document) != weight_of(best))
        return weight_of(document) > weight_of(best);
    return json_object_get(document, "summary") != NULL || json_object_get(best, "summary") == NULL;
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
    const Synod__HealthResponse *response = (const void *)rpc->response;
    json_t *document = response == NULL ? NULL
                                        : json_loadb((const char *)response->json.data,
                                                     response->json.len, 0, NULL);
    const char *problem = response == NULL           ? rpc->status.message
                          : weight_of(document) == 0 ? "malformed status response"
                                                     : NULL;
    if (survey->answers == NULL) {
        survey->answers = json_object();
        survey->unanswered = json_object();
        survey->round = json_object();
    }
    if (problem == NULL && survey->best != NULL &&
        strcmp(survey_text(document, "cluster"), survey_text(survey->best, "cluster")) != 0) {
        problem = SURVEY_OTHER_CLUSTER;
        survey->other_shard |= json_is_object(json_object_get(document, "shards")) ||
                               json_is_object(json_object_get(survey->best, "shards"));
    }
    if (rpc->status.code == GRPC_UNIMPLEMENTED) {
        survey->older = true;
        problem = "it runs etcd or an older version of Synod";
    }
    if (problem != NULL) {
        json_object_set_new(survey->unanswered, endpoint, json_string(problem));
        json_decref(document);
        return;
    }
    find_split(survey, document);
    stores_note(survey->round, endpoint, document);
    json_object_set_new(survey->answers, survey_text(document, "member"), document);
    if (is_as_informed(document, survey->best) ||
        strcmp(survey_text(document, "member"), survey_text(survey->best, "member")) == 0) {
        json_decref(survey->best);
        survey->best = json_incref(document);
    }
}

/* Updates the last argument to the endpoint that gave the best answer. */
static void ask(struct survey *survey, struct session *session,
                const struct grpc_endpoint *endpoints, size_t count, uint64_t timeout_ms,
                struct grpc_endpoint *source)
{
    Synod__HealthRequest request = survey_question(survey);
    struct target *targets =
        targets_call(session, &rpc_health, &request.base, timeout_ms, endpoints, count);
    for (size_t i = 0; i < count; i++) {
        json_t *before = json_incref(survey->best);
        survey_add(survey, endpoints[i].text, &targets[i].rpc);
        if (survey->best != before)
            *source = endpoints[i];
        json_decref(before);
    }
    targets_free(session, targets, count);
}

static bool is_healthy(const struct survey *survey)
{
    return strcmp(survey_health(survey, "health"), "healthy") == 0;
}

/* A member has not answered us, and the others are about to miss it too. */
static bool is_fading(const struct survey *survey)
{
    const json_t *member;
    for (size_t i = 0; (member = member_at(survey->best, i)) != NULL; i++) {
        if (answer_of(survey, member) == NULL &&
            json_integer_value(json_object_get(member, "silent_ms")) > REPORT_MS)
            return true;
    }
    return false;
}

/* Asks again with the list of members that answered, so that the server can tell a partition from a
 * crash. */
static void ask_again(struct survey *survey, struct session *session, struct grpc_endpoint *source)
{
    uint64_t waited_ms = 0;
    do {
        uv_sleep(SETTLE_MS);
        ask(survey, session, source, 1, TIMEOUT_MS, source);
    } while (is_healthy(survey) && is_fading(survey) && (waited_ms += SETTLE_MS) < 3 * REPORT_MS);
}

/* An answer with the member's ID but another address may come from another store. */
static bool has_answered(const struct survey *survey, const json_t *member)
{
    const json_t *answer = answer_of(survey, member);
    const char *url = survey_text(survey_member(answer, survey_text(member, "id")), "client_url");
    return answer != NULL &&
           (url[0] == '\0' || strcmp(url, survey_text(member, "client_url")) == 0);
}

void survey_take(struct survey *survey, struct session *session)
{
    struct grpc_endpoint others[MEMBERS_MAX];
    struct grpc_endpoint source;
    size_t count = 0;
    char error[400];
    json_t *earlier = json_incref(survey->best != NULL ? survey->best : survey->earlier);
    const json_t *member;
    survey_release(survey);
    session_resolve(session);
    ask(survey, session, session->endpoints, session->endpoints_count,
        earlier != NULL ? TIMEOUT_MS : session->timeout_ms, &source);
    for (size_t i = 0;
         (member = member_at(survey->best != NULL ? survey->best : earlier, i)) != NULL; i++) {
        const char *url = survey_text(member, "client_url");
        if (!has_answered(survey, member) && url[0] != '\0' &&
            grpc_endpoint_parse(url, false, &others[count], error, sizeof error) &&
            json_object_get(survey->unanswered, others[count].text) == NULL)
            count++;
    }
    survey->earlier = earlier;
    ask(survey, session, others, count, TIMEOUT_MS, &source);
    if (survey->best != NULL && (!is_healthy(survey) || json_object_size(survey->unanswered) > 0))
        ask_again(survey, session, &source);
    if (survey->split[0] == NULL && stores_suspected(survey->round)) {
        json_t *first = survey->round;
        survey->round = json_object();
        ask(survey, session, session->endpoints, session->endpoints_count, TIMEOUT_MS, &source);
        ask(survey, session, others, count, TIMEOUT_MS, &source);
        stores_report(survey->best, first, survey->round);
        json_decref(first);
    }
    stores_report_foreign(survey, session);
    if (survey->split[0] != NULL)
        split_report(json_object_get(survey->best, "verdict"), survey->split[0], survey->split[1]);
    else
        stores_report_unlisted(survey);
}

static json_int_t cluster_version(const json_t *document)
{
    return json_integer_value(json_object_get(document, "cluster_version"));
}

/* The best answer may come from a member that lags, or whose release does not report this. */
static void take_cluster_version(json_t *best, const json_t *answer)
{
    if (cluster_version(answer) <= cluster_version(best))
        return;
    json_object_set(best, "cluster_version", json_object_get(answer, "cluster_version"));
    json_object_set(best, "oldest_release", json_object_get(answer, "oldest_release"));
}

json_t *survey_document(struct survey *survey)
{
    json_t *member;
    for (size_t i = 0; (member = member_at(survey->best, i)) != NULL; i++) {
        json_t *own = survey_member(answer_of(survey, member), survey_text(member, "id"));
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
