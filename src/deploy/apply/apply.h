/*
 * `synod apply`: makes a cluster's members and users match its description.
 *
 * It works in rounds. Each round observes the hosts and the cluster anew, and then makes the next
 * change, so a failed call, an unknown outcome and a second run all take the same path.
 *
 * Invariant: DIR/bootstrapped names the hosts before any of them is asked for a bootstrap, and
 * names the cluster before authentication is enabled, and so before a client can store data.
 */
#ifndef SYNOD_DEPLOY_APPLY_APPLY_H
#define SYNOD_DEPLOY_APPLY_APPLY_H

#include "deploy/apply/history.h"
#include "deploy/apply/plan.h"
#include "session/session.h"

#include <limits.h>

#define ASK_TIMEOUT_MS 3000    /* a host that takes longer to report its state is silent */
#define APPLIED_LINE "applied" /* in DIR/bootstrapped */
#define REVOKED_LINE "revoked" /* there too */
#define HOOK_GRACE_MS 5000     /* longer than an election */

enum round {
    ROUND_OK,       /* go on; after a whole round, nothing is left to do */
    ROUND_PROGRESS, /* observe again at once */
    ROUND_WAIT,     /* `why` completes "waiting for" */
    ROUND_FAILED,   /* `why` has the reason */
};

struct lines {
    const char **of;
    size_t count;
};

enum access_verb {
    ACCESS_ADD_USER,
    ACCESS_SET_PASSWORD,
    ACCESS_GRANT_ROLE,
    ACCESS_ADD_ROLE,
    ACCESS_GRANT,
    ACCESS_REVOKE,
    ACCESS_ENABLE,
    ACCESS_REVOKE_ROLE,
    ACCESS_DELETE_USER,
    ACCESS_DELETE_ROLE,
};

/* A change of users, roles or authentication. */
struct access_change {
    enum access_verb verb;
    const char *name;  /* of the user or role */
    const char *value; /* the password, or the user's role */
    struct bytes key;
    struct bytes end;
    Authpb__Permission__Type type;
    const char *text; /* for the operator */
};

enum password_state {
    PASSWORD_UNTRIED, /* or no member gave a verdict */
    PASSWORD_WORKS,
    PASSWORD_FAILS,
    PASSWORD_NONE, /* the user was created without a password */
    PASSWORD_UNREADABLE,
};

/* copies.c */
struct copies {
    struct history history; /* the newest copy, and later this run's record */
    const char *text;       /* of `history`; NULL: it has no entry */
    uint64_t taken;         /* the highest number of a copy that must be replaced */
    member_set lacking;     /* the listed hosts whose members have another text */
};

/* checkout.c */
struct checkout {
    struct facts secrets;
    struct lines previous; /* the text hashes of --previous, in its order; "": it is invalid */
    bool is_allowed;
    bool is_restoring; /* the hosts must not start */
    bool is_restored;  /* this run replaces the data of all hosts but `gone` */
    bool keeps_users;  /* and the restored cluster has the old one's users */
};

struct apply {
    const char *directory;
    struct description description;
    bool bootstrap;
    bool prune;
    enum plan_scope scope;
    bool dry_run;
    bool json;
    bool ssh;
    bool force;
    bool overwrite;
    bool restores;   /* --restore was given */
    bool unattended; /* --yes was given */
    bool set_passwords;
    bool passwords_asked; /* by --set-passwords, and not only by --restore */
    bool old_users;
    member_set gone; /* hosts that a restore has left out: they count as silent former members */
    bool hook;       /* --leaving was given */
    uint64_t timeout_ms;
    char root_password[PASSWORD_MAX]; /* empty: there is none */
    char record_path[PATH_MAX];

    struct session session;
    /* The listed hosts, and then the leaving ones. */
    struct grpc_endpoint endpoints[2 * MEMBERS_MAX];
    size_t endpoints_count;
    size_t link_index;   /* of the endpoint that the session uses */
    bool clusters_match; /* the hosts were checked for two clusters with one ID */

    /* What this round has observed and computed. */
    struct arena round;
    struct plan_view view;
    bool usable[2 * MEMBERS_MAX]; /* by endpoint: it is a member of the cluster */
    member_set gone_members;      /* those of `gone` that answer as members */
    bool has_quorum;
    bool auth_enabled;
    uint64_t cluster_id;
    uint32_t era;
    bool can_roll_back; /* the cluster version is the floor */
    struct access_change *changes;
    size_t changes_count;
    struct facts granted; /* the users and role grants that apply has made, or is about to make */
    bool knows_granted;
    struct lines unlisted;      /* access that outlives the description, with its remedy */
    struct lines unset;         /* passwords in DIR that the cluster lacks, with their remedy */
    struct lines kept;          /* differences that this run leaves */
    struct lines notes;         /* what else the operator should know */
    struct lines unchecked;     /* what could not be compared, and why */
    const char *archiver_state; /* as in the status; "": it has not reported */
    struct text why;

    /* For the whole run. */
    struct arena arena;
    struct lines difference; /* the changes, as first planned */
    struct lines made;
    struct lines installed;     /* the folders that --ssh has installed */
    struct lines next;          /* what the operator must do afterwards, also after a failure */
    struct lines retired;       /* the facts of former hosts that this run has ended */
    struct ssh_host *ssh_hosts; /* ssh.c */
    struct copies copies;
    struct checkout checkout;
    enum password_state passwords[DESCRIPTION_USERS_MAX + 1]; /* by passwords_user's index */
    uint64_t passwords_spent_ms;
    bool archiver_enabled; /* this run has given it its login or its role */
    bool archiver_moves;   /* this run sets its password, which no former host has */
    bool archiver_reached; /* its host is about to get the folder */
    bool had_quorum;
    bool is_excused;   /* the run succeeds with the warning in `why`, and prints no summary */
    bool root_refused; /* the cluster has refused the password in the secrets */
    bool shown;        /* `difference` is complete */
    bool sent;         /* a change may have reached the cluster */
};

/* --- rounds.c --------------------------------------------------------------------------------- */

uint64_t now_ms(void);
/* Fills the view and `has_quorum`, as far as the hosts answer, and changes nothing. False: the
 * cluster has a quorum and contradicts the description; `why` says how. */
bool rounds_observe(struct apply *apply);
/* Runs rounds until nothing is left to do. With `verifies`, the cluster must then pass
 * verify_cluster. A failure is reported; after a success, call report_end. */
enum exit_code rounds_run(struct apply *apply, bool verifies);
/* Reports `why`, and ends the output. */
enum exit_code rounds_fail(struct apply *apply, bool timed_out);

/* --- report.c --------------------------------------------------------------------------------- */

void lines_add(struct arena *arena, struct lines *lines, const char *line);
bool lines_have(const struct lines *lines, const char *line);
/* Prints `apply->difference`. */
void report_difference(struct apply *apply);
void report_made(struct apply *apply, const char *change);
/* Prints "synod apply: ", `lead` and the lines of `why` on standard error. */
void report_why(const struct apply *apply, const char *lead);
/* Adds the command that finishes an upgrade to `apply->next`, if the cluster still needs it. */
void report_upgrade(struct apply *apply);
/* Prints `apply->next`, which the JSON output has already. */
void report_next(const struct apply *apply);
/* Prints the end of a run. `result` is the JSON field of that name. */
void report_end(const struct apply *apply, const char *result);

/* --- link.c ----------------------------------------------------------------------------------- */

/* Reads DIR/secrets/NAME.password. False: `why` has the reason. */
bool secret_read(struct apply *apply, const char *name, char ret_password[PASSWORD_MAX]);
/* The names in DIR/secrets that begin so. They live as long as the run. */
struct lines secrets_named(struct apply *apply, const char *start);
/* Loads the secrets, and creates the client. An `anonymous` one has no password, and verifies no
 * server. False: `why` has the reason. */
bool link_init(struct apply *apply, bool anonymous);
/* Ends the connection and the login. */
void link_close(struct apply *apply);
/* Connects to this endpoint, unless it is in use, and logs in if that is needed. */
enum round link_open(struct apply *apply, size_t index);
/* Until authentication is first enabled, root's login is valid only for etcd's API. */
bool link_is_limited(const struct apply *apply);
/* Does a wrong password keep this run from checking its work? It then only renews certificates and
 * starts stopped members with their own settings. */
bool link_is_refused(const struct apply *apply);
/* Calls the member in use. The response lives until the end of the round. NULL: it failed. */
const void *link_call(struct apply *apply, const struct rpc_method *method,
                      const ProtobufCMessage *request);
/* Explains the failure of the last call, which was to do `what`, and closes the connection. */
enum round link_failure(struct apply *apply, const char *what);
/* Makes a change, and reports it. A change that this run has made before is an error. */
enum round link_change(struct apply *apply, const struct rpc_method *method,
                       const ProtobufCMessage *request, const char *what);

/* --- hosts.c ---------------------------------------------------------------------------------- */

/* Fills view.hosts and `usable`. */
void hosts_ask(struct apply *apply);
/* Asks one host, and leaves the view as it is. */
bool hosts_answers(struct apply *apply, size_t index);
/* Do the members say that the cluster can spare this one now? If not, `why` gets the reason. */
bool hosts_can_spare(struct apply *apply, size_t index);
/* Asks each host that waits for it for a bootstrap. */
enum round hosts_bootstrap(struct apply *apply);
/* Fails if two hosts serve with different members, as they do after a mistaken recovery. */
enum round hosts_compare(struct apply *apply);
/* The status document of this host, owned; NULL: it gave none. */
json_t *hosts_status(struct apply *apply, size_t index);

/* --- hook.c ----------------------------------------------------------------------------------- */

/* Can the pods restart with the template whose stamp is in DIR/next-stamp, without stopping a
 * needed member? Reports a refusal. Call it before link_init. */
bool hook_allows_restarts(struct apply *apply);
/* Why the change must not go on without a quorum; NULL: it may. */
const char *hook_problem(struct apply *apply);

/* --- record.c --------------------------------------------------------------------------------- */

/* `ret_cluster_id` is 0 if none is recorded. */
enum record_state record_read(const struct apply *apply, uint64_t *ret_cluster_id);
/* These return false, with the reason in `why`, if the file cannot be written. */
bool record_request(struct apply *apply);
/* Appends "KIND VALUE". Any kind but APPLIED_LINE forbids a bootstrap. */
bool record_append(struct apply *apply, const char *kind, const char *value);
/* The values of all lines of this kind, the oldest first. They live as long as the run. */
struct lines record_lines(struct apply *apply, const char *kind);

/* --- members.c -------------------------------------------------------------------------------- */

/* Fills view.members, `era` and `cluster_id` by linearizable reads. */
enum round members_read(struct apply *apply);
/* The text of a step that adds or removes. */
const char *members_step_text(struct apply *apply, struct plan_step step);
enum round members_change(struct apply *apply, struct plan_step step);
/* Adds to `kept` and `notes`. */
void members_note(struct apply *apply);

/* --- access.c --------------------------------------------------------------------------------- */

/* Computes `changes`, `granted`, `unlisted` and `unset`, and adds to `kept` and `notes`. Without
 * `exists`, for a new cluster. */
enum round access_plan(struct apply *apply, bool exists);
enum round access_change(struct apply *apply);

/* --- passwords.c ------------------------------------------------------------------------------ */

/* The listed users, then the archiver if there is one, and then NULL. */
const char *passwords_user(const struct apply *apply, size_t index);
/* Must this password be tried, however long that takes? */
bool passwords_must_try(struct apply *apply, size_t index);
/* Tries the untried passwords of the users that exist, and updates `passwords`. */
void passwords_try(struct apply *apply, const bool *exists);
/* Does DIR/secrets/root.hash exist, and belong to another password than root's? */
bool passwords_hash_is_stale(struct apply *apply);

/* --- drift.c ---------------------------------------------------------------------------------- */

/* The value for view.directory. */
const char *drift_directory(struct apply *apply);
/* Compares the folders, the hosts and the archiver with the description. Adds to `kept` and
 * `unchecked`. */
void drift_note(struct apply *apply);

#endif
