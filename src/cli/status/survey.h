/* A survey: the status documents (/status.json, src/monitor/README.md) collected from a cluster's
 * members. The health that is shown is that of the best-informed member. The client itself detects
 * only what no member can see: a split cluster, separate stores, a prefix without exactly one
 * owner, or an endpoint that is not a member. */
#ifndef SYNOD_CLI_STATUS_SURVEY_H
#define SYNOD_CLI_STATUS_SURVEY_H

#include "cli/cli.h"

/* Starts zeroed. */
struct survey {
    json_t *answers;    /* documents, by the ID of the member that sent them */
    json_t *unanswered; /* error messages, by endpoint */
    json_t *causes;     /* their enum net_cause, likewise */
    json_t *foreign;    /* the cluster IDs of those endpoints that belong to another cluster */
    json_t *rivals;     /* the documents of members that know of a rival cluster, by endpoint */
    json_t *best;       /* of the answers; NULL: there is none */
    json_t *earlier;    /* the previous `best`: lists members to ask if none answers */
    json_t *split[2];   /* answers from two separate clusters; NULL: there are none */
    json_t *round;      /* the processes that have answered: see stores_note */
    bool listed_serves; /* a listed endpoint has a quorum */
    bool is_etcd;       /* an endpoint lacks the Health method */
    bool other_shard;   /* another cluster has answered, and one of the two took part in a split */
    char query[96];
    /* Set by shards_survey. */
    struct survey *next; /* of the next cluster among the endpoints; owned, or NULL */
    json_t *overall;     /* the health status of all shards; NULL: this cluster's says it all */
};

void survey_release(struct survey *survey);
/* The request for the next member, which lists those that have answered. Borrows from the
 * survey. */
Synod__HealthRequest survey_question(struct survey *survey);
/* Takes the outcome of a call of rpc_health. */
void survey_add(struct survey *survey, const char *endpoint, const struct rpc *rpc);
/* Asks the session's endpoints, and all members that they name or that the survey has held before.
 */
void survey_take(struct survey *survey, struct session *session);
/* The same for other endpoints than the session's. */
void survey_take_at(struct survey *survey, struct session *session,
                    const struct grpc_endpoint *endpoints, size_t count);
/* Does the best-informed member, or one that it hears, hear this member? */
bool survey_is_up(const struct survey *survey, uint64_t id);
/* The best document, with each member's own report merged in. Borrowed. */
json_t *survey_document(struct survey *survey);
/* A field of the best document's health status: its "health" or "text". */
const char *survey_health(const struct survey *survey, const char *key);

/* split.c */
/* Do these documents, which have the same cluster ID, come from two clusters that both serve? */
bool split_between(const json_t *document, const json_t *other);
/* Makes the split between them the headline and the first warning of the health status. */
void split_report(json_t *health, const json_t *document, const json_t *other);

/* stores.c */
/* Puts a warning first, and takes its reference. A cluster that is unavailable stays so. */
void survey_degrade(json_t *health, const char *headline, json_t *warning);
/* Adds an answer to a round: an object that maps member IDs to processes, and those to endpoints.
 */
void stores_note(json_t *round, const char *endpoint, const json_t *document);
/* Have several processes answered for one member? */
bool stores_suspected(json_t *round);
/* Warns in the document of members for which several processes have answered in both rounds. The
 * second round must begin after the first has ended. */
void stores_report(json_t *document, json_t *first, const json_t *second);
/* Warns of the session's endpoints that belong to another cluster, unless the clusters are shards.
 */
void stores_report_foreign(struct survey *survey, const struct session *session);
/* Warns of endpoints that consider themselves members, although the serving members do not. */
void stores_report_unlisted(struct survey *survey);

/* rivals.c */
/* The warning that the document's own member knows of a rival cluster. Borrowed; or NULL. */
json_t *rival_warning(const json_t *document);
/* Adds those warnings to the best document, in place of its guesses about the same members. */
void rivals_report(struct survey *survey);

/* shards.c */
/* Follows survey_take. Surveys the other shards among the endpoints, adds the prefixes and
 * endpoints that the documents hide if the session may list them, and checks that each prefix has
 * one owner. */
void shards_survey(struct survey *survey, struct session *session);
/* survey_document, with the other clusters and the warnings about owners. Call it once. */
json_t *shards_document_of(struct survey *survey);
/* Takes a document's field `shards`, which may be NULL. */
void shards_print(const json_t *shards, size_t columns, FILE *out);

/* show.c */
/* Prints the members, the warnings and the health status of each cluster, in 80 columns. */
void survey_print(struct survey *survey, FILE *out);

/* A survey that is shown repeatedly. Starts zeroed. */
struct live {
    size_t lines; /* on the terminal now */
    char health[1024];
};

/* On a terminal, redraws it over the last one, with `footer` below. Elsewhere, prints it whenever
 * the health status changes. */
void survey_print_live(struct survey *survey, struct live *live, const char *footer);
/* The same for any text. A pipe gets it only if its summary differs from the last one. */
void live_print(struct live *live, const char *text, const char *health);

/* endpoints.c */
/* Prints a row for each of the session's endpoints, or with `cluster` for each member. `live` is
 * NULL unless the table is shown repeatedly. */
enum exit_code endpoints_status(struct session *session, bool cluster, struct live *live);

#endif
