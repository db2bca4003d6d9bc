/* Shows why a member refuses clients when it knows of a rival cluster. Only that member has the
 * cause: the other side does not talk to it, and usually has the best document. */
#include "cli/status/survey.h"

static bool is_about(const json_t *warning, const char *kind, const json_t *id)
{
    const json_t *members = json_object_get(warning, "members");
    bool named = false;
    for (size_t i = 0; i < json_array_size(members); i++)
        named |= json_equal(json_array_get(members, i), id) != 0;
    return named && strcmp(field_text(warning, "kind"), kind) == 0;
}

static json_t *warnings_of(const json_t *document)
{
    return json_object_get(json_object_get(document, "verdict"), "findings");
}

json_t *rival_warning(const json_t *document)
{
    json_t *warning;
    for (size_t i = 0; (warning = json_array_get(warnings_of(document), i)) != NULL; i++) {
        if (is_about(warning, "rival", json_object_get(document, "member")))
            return warning;
    }
    return NULL;
}

/* A restored member has a new ID, so it is recognized by its address. */
static json_t *find_listed(const json_t *best, const json_t *document)
{
    uint64_t id = field_id(document, "member");
    const char *url = status_client_url(document, id);
    json_t *member;
    for (size_t i = 0; url[0] != '\0' && (member = status_member_at(best, i)) != NULL; i++) {
        if (strcmp(field_text(member, "client_url"), url) == 0)
            return member;
    }
    return status_member(best, id);
}

static void report(json_t *best, const json_t *document)
{
    json_t *warnings = warnings_of(best);
    json_t *warning = rival_warning(document);
    json_t *listed = find_listed(best, document);
    bool known = false;
    for (size_t i = json_array_size(warnings); i-- > 0;) {
        known |= json_equal(json_array_get(warnings, i), warning) != 0;
        if (is_about(json_array_get(warnings, i), "rejected", json_object_get(listed, "id")))
            json_array_remove(warnings, i);
    }
    if (listed != NULL)
        json_object_set_new(listed, "state", json_string("rival"));
    if (!known)
        survey_degrade(json_object_get(best, "verdict"),
                       "Degraded: a member refuses clients, because it knows of a rival cluster",
                       json_incref(warning));
}

void rivals_report(struct survey *survey)
{
    for (void *at = json_object_iter(survey->rivals); at != NULL;
         at = json_object_iter_next(survey->rivals, at)) {
        /* Another shard gets a survey of its own. */
        if (!survey->other_shard ||
            json_object_get(survey->foreign, json_object_iter_key(at)) == NULL)
            report(survey->best, json_object_iter_value(at));
    }
}
