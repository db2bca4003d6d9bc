/* The state of an import or a move, its first failure, and its progress reports. */
#ifndef SYNOD_MIGRATE_COPY_PROGRESS_H
#define SYNOD_MIGRATE_COPY_PROGRESS_H

#include "session/session.h"

/* See check.h. */
struct import_check {
    bool only;         /* --check */
    bool split;        /* `synod shard`, whose --endpoints name the source */
    bool compares;     /* the target is filled, so --check compares it with the source */
    uint32_t accepted; /* --accept: one bit for each `enum risk` */
    uint64_t problems;
    uint64_t warnings;
    uint64_t compared;
    uint64_t differences;
};

/* What the target has recorded about earlier imports from this kind of source (record.h). */
struct import_earlier {
    bool finished;
    bool unfinished;
    bool resumes; /* the unfinished one is of this path or prefix */
};

struct import {
    const struct import_source *source; /* import.h */
    void *owner;                        /* the source's own state */
    struct session *session;            /* with the target */
    struct session *source_session;     /* if the copier reads the source */
    const struct options *options;
    struct bytes scope;  /* the path or prefix that is copied; empty: everything */
    enum exit_code code; /* of the first failure; nothing is written after it */
    char failure[512];   /* the message for `code`, if it is known */
    bool refused;        /* by guard_source: another run would fail too */
    struct import_check check;
    struct import_earlier earlier;
    bool replaces;   /* existing data may be replaced */
    bool recorded;   /* the run has begun to write, with its record */
    bool unrecorded; /* the target cannot keep a record */
    int64_t record;  /* the ID of its lease; 0: it has none */
    bool superseded; /* that lease is gone */
    bool expiring;   /* imported leases may expire, after which no other run can resume */
    uint64_t read;   /* entries, in the last pass over all */
    uint64_t written;
    uint64_t deleted;
    bool switched;        /* a live move is complete, */
    uint64_t pause_ms;    /* and writes had to wait this long */
    const char *state;    /* that was reported last, */
    uint64_t reported_ns; /* and when */
    struct arena arena;   /* holds the request that is being built */
};

/* Until import_release, the last report is also repeated during a slow call to the target. */
void import_init(struct import *import, const struct import_source *source, struct session *target,
                 const struct options *options);
/* Records and prints the first failure. */
void import_fail(struct import *import, enum exit_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Records the outcome of that side's last call, without printing it. */
void import_note(struct import *import, const struct session *side, enum exit_code code);
/* Asks at the terminal, and fails the import without a yes. `otherwise` says what that means. */
void import_confirm(struct import *import, const char *otherwise);
/* session_try at the target, for a call that is safe to repeat. While `expiring`, it waits for the
 * cluster without limit. */
enum exit_code import_try(struct import *import, const struct rpc_method *method,
                          const ProtobufCMessage *request);
/* Did the last call fail because of the member's --max-request-bytes? */
bool import_too_large(const struct import *import);
/* Like session_explain for the last call to the target, but true after earlier writes too. */
void import_explain(const struct import *import, const struct rpc_method *method,
                    enum exit_code code);
/* Prints the counts so far. `state` is one word; `more` is omitted from JSON. */
void import_report(struct import *import, const char *state, const char *more);
/* Repeats the report if the last one is a second old. */
void import_progress(struct import *import);
/* Also repeats it during a slow call to the source. */
void import_tick(struct import *import, struct session *source);
void import_release(struct import *import);

#endif
