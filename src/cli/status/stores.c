/* Recognizes endpoints that do not share their data: those of another cluster, former members, and
 * separate stores with the same cluster ID and member ID.
 *
 * Such stores are told apart by their processes. A member that restarts has two processes too, but
 * never at the same time. So the endpoints are asked in two rounds, and only processes that answer
 * in both count: all of those were running between the rounds. */
#include "cli/status/survey.h"

void stores_note(json_t *round, const char *endpoint, const json_t *document)
{
    const char *id = field_text(document, "member");
    const char *process = field_text(document, "process");
    if (json_object_get(round, id) == NULL)
        json_object_set_new(round, id, json_object());
    json_object_set_new(json_object_get(round, id), process, json_string(endpoint));
}

/* The endpoints of one member's processes that are in both rounds, as "A, B". Returns how many. */
static size_t list_lasting(json_t *first, const json_t *second, struct text *text)
{
    size_t count = 0;
    for (void *at = json_object_iter(first); at != NULL; at = json_object_iter_next(first, at)) {
        if (json_object_get(second, json_object_iter_key(at)) != NULL)
            text_print(text, "%s%s", count++ > 0 ? ", " : "",
                       json_string_value(json_object_iter_value(at)));
    }
    return count;
}

bool stores_suspected(json_t *round)
{
    for (void *at = json_object_iter(round); at != NULL; at = json_object_iter_next(round, at)) {
        if (json_object_size(json_object_iter_value(at)) > 1)
            return true;
    }
    return false;
}

void survey_degrade(json_t *health, const char *headline, json_t *warning)
{
    json_array_insert_new(json_object_get(health, "findings"), 0, warning);
    if (strcmp(field_text(health, "health"), "unavailable") == 0)
        return;
    json_object_set_new(health, "health", json_string("degraded"));
    json_object_set_new(health, "text", json_string(headline));
}

static bool is_from_init(const json_t *document)
{
    return field_text(document, "stamp")[0] != '\0';
}

void stores_report(json_t *document, json_t *first, const json_t *second)
{
    static const char alone[] =
        "Each is a cluster of one, usually because it was first started with other settings. Run "
        "`synod snapshot save FILE --endpoints ENDPOINT` for each. To make them one cluster, stop "
        "all, move their data directories aside, and start them with an --initial-cluster that "
        "lists them all. To keep the data of one, run `synod snapshot restore` with its backup on "
        "every member before that start (`synod help snapshot`).";
    static const char copied[] =
        "Run `synod snapshot save FILE --endpoints ENDPOINT` for each. Then stop the one that was "
        "started from a copy or with another member's settings, and move its data directory aside. "
        "If they are meant to be separate clusters, check one at a time.";
    json_t *health = json_object_get(document, "verdict");
    for (void *at = json_object_iter(first); at != NULL; at = json_object_iter_next(first, at)) {
        const char *id = json_object_iter_key(at);
        char list[4096];
        struct text text = text_of(list, sizeof list);
        if (list_lasting(json_object_iter_value(at), json_object_get(second, id), &text) < 2)
            continue;
        survey_degrade(
            health, "Degraded: the endpoints are separate stores, not one cluster",
            json_pack("{ss s[s] so ss}", "kind", "separate stores", "members", id, "text",
                      json_sprintf("separate stores have the same cluster ID and member ID, "
                                   "but each has its own data: %s",
                                   list),
                      "advice",
                      json_array_size(json_object_get(document, "members")) == 1 ? alone : copied));
        json_object_set_new(health, "failures_tolerated", json_integer(0));
    }
}

void stores_report_foreign(struct survey *survey, const struct session *session)
{
    static const char advice[] =
        "If it is meant to be another cluster, remove it from --endpoints, also at your clients. "
        "Otherwise run `synod snapshot save FILE --endpoints ENDPOINT` for each side. Then stop "
        "the members of the side that you give up, move their data directories aside, and ";
    const char *add = is_from_init(survey->best)
                          ? "run `synod apply DIR --ssh --prune`."
                          : "add them to the other side (`synod help member`). If it still lists "
                            "them, remove them first.";
    json_t *health = json_object_get(survey->best, "verdict");
    char list[4096];
    struct text text = text_of(list, sizeof list);
    for (size_t i = 0; i < session->endpoints_count && !survey->other_shard; i++) {
        const char *endpoint = session->endpoints[i].text;
        if (json_object_get(survey->foreign, endpoint) != NULL)
            text_print(&text, "%s%s", text.size > 0 ? ", " : "", endpoint);
    }
    if (text.size > 0)
        survey_degrade(health, "Degraded: the endpoints belong to different clusters",
                       json_pack("{ss s[] so ss+}", "kind", "other cluster", "members", "text",
                                 json_sprintf("another cluster answers at %s", list), "advice",
                                 advice, add));
}

#define RECOVERED                                                                                  \
    "If `synod recover` has removed it, stop it and move its data directory aside, because such "  \
    "members serve stale reads unless they reach the new cluster. "
#define OTHERWISE                                                                                  \
    "Otherwise keep its data, which may be the newest: check whether the members that serve were " \
    "started on old or empty data directories."

/* The documents cannot show which side is outdated, so the advice covers both. */
void stores_report_unlisted(struct survey *survey)
{
    static const char advice[] =
        "If it has no data yet, add it (`synod help member`). " RECOVERED OTHERWISE;
    static const char described[] =
        "If it has no data, `synod apply DIR --ssh --prune` adds it. " RECOVERED
        "Then run that command. " OTHERWISE;
    if (strcmp(survey_health(survey, "health"), "unavailable") == 0)
        return; /* the member list may be outdated */
    for (void *at = json_object_iter(survey->round); at != NULL;
         at = json_object_iter_next(survey->round, at)) {
        const char *id = json_object_iter_key(at);
        const json_t *answer = json_object_get(survey->answers, id);
        const json_t *self = status_member(answer, field_id(answer, "member"));
        if (self == NULL || status_member(survey->best, field_id(answer, "member")) != NULL)
            continue;
        const char *remedy = is_from_init(answer) ? described : advice;
        if (rival_warning(answer) != NULL)
            remedy = field_text(rival_warning(answer), "advice");
        const json_t *endpoint =
            json_object_iter_value(json_object_iter(json_object_iter_value(at)));
        survey_degrade(
            json_object_get(survey->best, "verdict"),
            "Degraded: an endpoint is not a member of the cluster that serves",
            json_pack(
                "{ss s[s] so ss}", "kind", "not a member", "members", id, "text",
                json_sprintf("%s is not a member of the cluster that serves, but answers at %s",
                             field_text(self, "name"), json_string_value(endpoint)),
                "advice", remedy));
    }
}
