/* The agent's local side: its callers, the changes that they make, and the catalog's repair. */
#ifndef SYNOD_AGENT_LOCAL_H
#define SYNOD_AGENT_LOCAL_H

#include "agent/registry.h"
#include "front/consul/agent_node.h"

struct answer;
struct message;

struct outage {
    json_t *self; /* the last agent/self; NULL unless authentication is known to be disabled */
    json_t *description;  /* the same, whether it is or not; only in memory */
    struct list grants;   /* the least recently confirmed comes first */
    json_t *confirmed;    /* the records before the first change without the cluster; or NULL */
    uint64_t describe_ms; /* when to read agent/self again */
    uint64_t changed_ms;  /* of the last change without the cluster */
    bool rejected;        /* the members work, but refuse the node */
};

struct sync {
    struct timer timer;
    struct timer tick;
    struct outage outage;
    struct list reloads; /* changes that wait until the catalog has the files' definitions */
    bool compared;       /* since the last reload */
    bool busy;           /* a request or a save is in progress */
    bool callers_next;
    struct entry *entry; /* that the request concerns; or NULL */
    json_t *strays;      /* the node's contents, without what the registry has */
    uint64_t index;      /* of those contents */
    uint64_t restore_index;
    uint64_t compare_ms;
    uint64_t save_ms;        /* a failed save is not repeated before this time */
    uint64_t warning_ms;     /* no refusal is logged before this time */
    char token_refusal[256]; /* the members' reason for the configured token; or empty */
};

/* --- callers.c, changes.c, transfer.c: the local ports ---------------------------------------- */

/* The state of a caller's call. */
struct relay {
    struct agent_request *request; /* NULL after its answer, and for a change */
    struct change *change;
    struct transfer *transfer;
    struct ttl_report *report;
    bool prefers_text;
    struct bytes path; /* decoded, in `storage` */
    uint8_t storage[];
};

extern const struct http_route agent_routes[];
dns_forward_fn agent_forward_dns;
void caller_respond(struct call *call, const struct answer *answer);
/* Sends only the answer's header, for a body of this size. */
void caller_respond_header(struct call *call, const struct answer *answer, uint64_t size);
/* Responds to a request for a snapshot. Returns the transfer, or NULL if the call has ended. */
struct transfer *transfer_begin(struct call *call, const struct answer *answer);
/* Its caller has read some output. */
void transfer_continue(struct transfer *transfer);
/* Accepts NULL. */
void transfer_free(struct transfer *transfer);
/* Takes the request if it changes the agent's own state. */
bool change_accept(struct agent *agent, struct call *call, struct bytes path,
                   const struct message *message);
/* Its caller has gone. */
void change_detach(struct change *change);
/* Starts the oldest change, which ends with sync_resume. */
void changes_start_next(struct agent *agent);
/* Answers the reloads that wait. `problem` is NULL on success. */
void changes_end_reloads(struct agent *agent, const char *problem);
/* If the route ends with a slash, a name follows it in the path. */
bool route_matches(const char *route, struct bytes path, struct bytes *ret_name);

/* --- ttl_reports.c ---------------------------------------------------------------------------- */

/* Takes the request if it reports on a TTL check of the registry. */
bool ttl_report_accept(struct agent *agent, struct call *call, const struct message *message);
/* Its caller has gone. */
void ttl_report_detach(struct ttl_report *report);
/* The check's report, if it has one, is not repeated any more. */
void ttl_report_drop(struct entry *check);
/* The catalog has this status for the check. */
void ttl_report_compare(struct entry *check, enum consul_health stored);
/* Repeats the reports that the catalog lacks, and drops those whose TTL has ended. */
void ttl_reports_tick(struct agent *agent);

/* --- outage.c, own_state.c, grants.c: working without the cluster ----------------------------- */

/* Is there no permission to check, as far as the agent knows? */
bool outage_may_act(const struct agent *agent);
/* The same, and the registry now answers instead of a member. */
bool outage_acts_alone(const struct agent *agent);
/* Call this before a change that no member has accepted. */
void outage_begin_change(struct agent *agent);
/* `node` is the body of the renewal's response, or NULL. */
void outage_on_renewal(struct agent *agent, unsigned status, const json_t *node);
/* True: no other step may start now. */
bool outage_step(struct agent *agent);
/* Does the registry have the answer to this GET request, and may its token get that? */
bool own_state_can_answer(struct agent *agent, struct bytes path, const struct message *message);
/* For a GET request, asks a member what its token may read, if an outage would need that. */
void own_state_prepare(struct agent *agent, struct bytes path, const struct message *message);
/* The last response to synod/permissions for the token. NULL: there is none, or it is too old. */
const json_t *grant_of(const struct agent *agent, struct bytes token);
/* Asks for that response if it is some seconds old, or older than a registration. */
void grant_refresh(struct agent *agent, struct bytes token);
/* No request may be in progress. */
void grants_free(struct agent *agent);
/* Takes a GET request if the registry answers it. */
bool own_state_respond(struct agent *agent, struct call *call, const struct message *message);

/* --- sync.c: makes the catalog match the registry --------------------------------------------- */

void sync_open(struct agent *agent);
/* There may be work. */
void sync_wake(struct agent *agent);
/* The step in progress has ended. */
void sync_resume(struct agent *agent);

/* --- data_dir.c ------------------------------------------------------------------------------- */

/* Locks the directory, and reads the node's ID and the registry. */
bool agent_data_open(struct agent *agent, struct text *error);
/* Saves the registry on another thread. `problem` is NULL on success. One save may run at a time.
 */
void agent_data_save(struct agent *agent, void (*done)(void *owner, const char *problem),
                     void *owner);

#endif
