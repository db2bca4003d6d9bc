/* Recognizes two clusters that share a cluster ID. Their members do not talk to each other, so only
 * a client that reaches both sides can tell. The dashboard applies the same rule. */
#include "cli/status/survey.h"

/* A side is the members that report to the one that answered, and the leaders that they follow. */
static bool is_on_side(const json_t *members, const json_t *member)
{
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *reporter = json_array_get(members, i);
        json_int_t leader = field_number(json_object_get(reporter, "report"), "leader");
        if (json_object_get(reporter, "hears") != NULL &&
            (reporter == member || leader == field_number(member, "node")))
            return true;
    }
    return false;
}

/* A copy of a data directory that was recovered elsewhere has the ID of the original. */
static bool is_copy(const json_t *member, const json_t *other)
{
    const char *url = field_text(member, "client_url");
    const char *other_url = field_text(other, "client_url");
    return url[0] != '\0' && other_url[0] != '\0' && strcmp(url, other_url) != 0;
}

/* Two leaders alone prove nothing: a deposed one counts on its followers for another 3 s. But then
 * the two sides share a member. */
bool split_between(const json_t *document, const json_t *other)
{
    const json_t *members = json_object_get(document, "members");
    const json_t *others = json_object_get(other, "members");
    bool resized = json_array_size(members) != json_array_size(others);
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        const json_t *same = status_member(other, field_id(member, "id"));
        if (same != NULL && is_on_side(members, member) && is_on_side(others, same) &&
            !(resized && is_copy(member, same)))
            return false;
    }
    return status_serves(document) && status_serves(other);
}

/* "m1 (URL), m2 (URL)"; their IDs are added to `ids`. */
static void describe_side(const json_t *document, struct text *text, json_t *ids)
{
    const json_t *members = json_object_get(document, "members");
    const char *separator = "";
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if (!is_on_side(members, member))
            continue;
        text_print(text, "%s%s (%s)", separator, field_text(member, "name"),
                   field_text(member, "client_url"));
        json_array_append(ids, json_object_get(member, "id"));
        separator = ", ";
    }
}

void split_report(json_t *health, const json_t *document, const json_t *other)
{
    static const char advice[] =
        "Each side accepts writes that the other never sees. Run `synod snapshot save FILE` "
        "against each side. Then stop the side that you want to discard. To use its machines "
        "again, add them as new members with empty data directories (`synod help member`).";
    char line[32768]; /* holds the names and URLs of two full clusters */
    struct text text = text_of(line, sizeof line);
    json_t *ids = json_array();
    text_add(&text, "two clusters have the same ID: one is ");
    describe_side(document, &text, ids);
    text_add(&text, "; the other is ");
    describe_side(other, &text, ids);
    json_array_insert_new(json_object_get(health, "findings"), 0,
                          json_pack("{ss so ss ss}", "kind", "split", "members", ids, "text", line,
                                    "advice", advice));
    json_object_set_new(health, "health", json_string("degraded"));
    json_object_set_new(health, "failures_tolerated", json_integer(0));
    json_object_set_new(health, "text",
                        json_string("Degraded: the cluster is split in two, and both sides serve"));
}
