/* Survey: what the members say of their cluster, each in its /status.json (src/monitor/README.md).
 * The verdict that is shown is that of the member that knows most. Only a split is judged here. */
#ifndef SYNOD_CLI_STATUS_SURVEY_H
#define SYNOD_CLI_STATUS_SURVEY_H

#include "cli/cli.h"

#include "synod.pb-c.h"

#include <jansson.h>

extern const struct rpc_method rpc_health;

#define SURVEY_OTHER_CLUSTER "it belongs to another cluster" /* a reason in `unanswered` */

/* All zero is an empty one. */
struct survey {
    json_t *answers;    /* documents, by the id of who gave them */
    json_t *unanswered; /* why, by endpoint */
    json_t *best;       /* of the answers; NULL: there is none */
    json_t *earlier;    /* the last best before this round: whom to ask if nobody answers */
    json_t *split[2];   /* answers from two separate clusters; NULL: there are none */
    bool older;         /* some endpoint answers, and knows no such question */
    bool other_shard;   /* another cluster has answered, and one of the two took part in a split */
    char query[96];
};

void survey_release(struct survey *survey);
/* The question for the next member: it tells who has answered so far. Borrows from the survey. */
Synod__HealthRequest survey_question(struct survey *survey);
/* Takes the outcome of a call of rpc_health. */
void survey_add(struct survey *survey, const char *endpoint, const struct rpc *rpc);
/* Asks the session's endpoints, and all members that they name or that the survey has held before.
 */
void survey_take(struct survey *survey, struct session *session);
/* A member as a document has it; NULL: it has none with this id. */
json_t *survey_member(const json_t *document, const char *id);
/* The best document, and in it the reports of members that only the asker has heard. Borrowed. */
json_t *survey_document(struct survey *survey);
/* A field that is a text; empty if it is none. */
const char *survey_text(const json_t *object, const char *key);
/* The same of the best verdict: its "health" or "text". */
const char *survey_verdict(const struct survey *survey, const char *key);

/* split.c */
/* Do these documents, which have the same cluster ID, come from two clusters that both serve? */
bool split_between(const json_t *document, const json_t *other);
/* Makes the split between them the headline and the first finding of the verdict. */
void split_report(json_t *verdict, const json_t *document, const json_t *other);

/* shards.c */
/* Adds the prefixes and endpoints that the best document hides, if the session may list them. */
void shards_name(struct survey *survey, struct session *session);
/* Reports prefixes with two owners in the verdict, if the endpoints belong to several clusters. */
void shards_compare(struct survey *survey, struct session *session);
/* Takes a document's field `shards`, which may be NULL. */
void shards_print(const json_t *shards, size_t columns, FILE *out);

/* show.c */
/* The members, the findings and the verdict, in 80 columns. */
void survey_print(struct survey *survey, FILE *out);

/* A survey that is shown again and again. All zero at first. */
struct live {
    size_t lines; /* that stand on the terminal */
    char verdict[1024];
};

/* On a terminal, draws it in the place of the last one, with `footer` below. Elsewhere prints it
 * whenever the verdict is another. */
void survey_print_live(struct survey *survey, struct live *live, const char *footer);
/* The same for any text. A pipe gets it only if `verdict` differs from the last one. */
void live_print(struct live *live, const char *text, const char *verdict);

/* endpoints.c */
/* Prints a row for each of the session's endpoints, or with `cluster` for each member. `live` is
 * NULL unless the table is shown repeatedly. */
enum exit_code endpoints_status(struct session *session, bool cluster, struct live *live);

#endif
