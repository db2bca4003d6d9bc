/* The record of applied descriptions, which hosts and members keep (doc/formats/applied.md).
 *
 * An entry identifies a description and its secrets, by a hash of their facts. The record keeps
 * only some kinds of facts, each with the entries during which it held. */
#ifndef SYNOD_DEPLOY_APPLY_HISTORY_H
#define SYNOD_DEPLOY_APPLY_HISTORY_H

#include "deploy/description.h"

#define HISTORY_SIZE_MAX ((size_t)1 << 20)
#define RESTORE_FACT "a restore is unfinished"
#define HISTORY_ENTRIES_MAX 1000
#define HISTORY_NUMBER_MAX UINT64_C(1000000000000000)

/* The hashes of entries depend on this order. */
enum fact_kind {
    FACT_RESTORE, /* a restore is unfinished. No description has this kind or the next two */
    FACT_HOST,    /* a host may have the secrets of a member or of the archiver (former.h) */
    FACT_GONE,    /* a host that a restore has left out */
    FACT_CAS,
    FACT_SIGNER,
    FACT_ARCHIVE_KEY,
    FACT_PASSWORD,
    FACT_MEMBER, /* from here on: text of the description. In the record: it has joined */
    FACT_SETTING,
    FACT_BALANCER,
    FACT_ARCHIVE,
    FACT_USER, /* or one of its roles. In the record: apply has made it */
    FACT_PERMISSION,
    FACT_KINDS
};

struct fact {
    enum fact_kind kind;
    const char *text; /* one line for the operator; a secret's ends with " (FINGERPRINT)" */
    uint64_t from;    /* the entry that began it */
    uint64_t until;   /* the entry that ended it; 0: it holds */
    bool is_doubtful; /* a user or grant may have been made by hand; init has made up a password */
};

struct facts {
    struct fact *of;
    size_t count;
};

struct history_entry {
    uint64_t number;
    uint64_t time_s;
    const char *hash;      /* of all facts */
    const char *text_hash; /* of those that are no secrets */
    const char *stamp;
};

struct history {
    const char *cluster;           /* a hash of the token */
    const char *author;            /* of the newest entry; "": release 0.7 wrote it */
    struct history_entry *entries; /* the oldest first */
    size_t entries_count;
    struct facts facts; /* sorted */
};

/* --- history.c -------------------------------------------------------------------------------- */

/* The number in the first line, even if the rest is damaged. 0: there is none. */
uint64_t history_number(struct bytes text);
/* False: it is damaged. Otherwise it has an entry. */
bool history_parse(struct bytes text, struct arena *arena, struct history *ret);
/* It must have an entry. Beyond the limits, it leaves out the oldest entries, and ended facts. */
const char *history_format(const struct history *history, struct arena *arena);
/* Sets the entries and facts of `ret` to the history's after this entry, from which on only the
 * sorted `holding` hold. False: the entry repeats the newest, and changes no fact. */
bool history_extend(const struct history *history, const struct history_entry *entry,
                    const struct facts *holding, struct arena *arena, struct history *ret);
bool history_holds(const struct history *history, enum fact_kind kind, const char *text);
/* Without entries, one with the number 0 and empty texts. */
const struct history_entry *history_newest(const struct history *history);
/* Also true for an entry that is older than all that it has. */
bool history_has(const struct history *history, const struct history_entry *entry);
/* For the operator. */
const char *history_time(const struct history_entry *entry, struct arena *arena);

void facts_add(struct facts *facts, struct arena *arena, struct fact fact);
/* Also drops repetitions. */
void facts_sort(struct facts *facts);
/* The sorted facts' own with this kind and text, or NULL. */
struct fact *facts_find(const struct facts *facts, enum fact_kind kind, const char *text);

/* --- facts.c ---------------------------------------------------------------------------------- */

/* 16 hexadecimal digits. */
const char *short_hash(struct arena *arena, const char *text);
/* Of the sorted facts of this kind and all later ones. */
const char *facts_hash(const struct facts *facts, enum fact_kind first, struct arena *arena);
/* The sorted facts of the text. */
struct facts facts_of_text(const struct description *description, struct arena *arena);

/* The texts of these two kinds. `role` is NULL for the user itself. */
const char *fact_of_member(const struct described_member *member, struct arena *arena);
const char *fact_of_user(const char *user, const char *role, struct arena *arena);

/* These add the facts of secrets. If one cannot be read, its fingerprint is "". */
void facts_add_recorded(struct facts *facts, const struct description *description,
                        struct arena *arena);
void facts_add_cas(struct facts *facts, const char *directory, struct arena *arena);
/* `password` may be NULL. */
void facts_add_password(struct facts *facts, const struct description *description,
                        const char *user, const char *password, struct arena *arena);
/* The length of a secret's text without its fingerprint. */
size_t fact_subject_size(const struct fact *fact);
/* The same secret, with the fingerprint that holds; or NULL. */
const struct fact *facts_holding_like(const struct facts *facts, const struct fact *secret);

#endif
