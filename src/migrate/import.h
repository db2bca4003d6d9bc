/* What differs between the sources of `synod import`. README.md says how to add one. */
#ifndef SYNOD_MIGRATE_IMPORT_H
#define SYNOD_MIGRATE_IMPORT_H

#include "migrate/copy/check.h"
#include "store/import_leases.h"

struct import_source {
    const char *word;  /* the first argument; NULL: any that no other source has */
    int arguments_min; /* with that word */
    int arguments_max;
    const char *product;    /* in messages */
    const char *entry_name; /* such as "key" */
    const char *scope_name; /* of import->scope, such as "prefix" */

    /* Prints any error in the flags and arguments. */
    enum exit_code (*check_usage)(const struct options *options);
    /* Sets import->owner, checks, copies, and returns import_finish. */
    enum exit_code (*run)(struct import *import);
    /* Ends a progress report: with the source's own fields in `json`, or else with all counts. */
    void (*report)(const struct import *import, struct json *json);

    /* For guard_start. The first reports a target that has data and no --replace. The second
     * returns whether it has clients; if not, it may name a member that could have some. */
    void (*refuse_filled)(struct import *import);
    bool (*has_clients)(struct import *import, struct check_name *ret_silent);

    enum import_record unfinished_record;
    uint32_t finished_slot;
    enum exit_code same_cluster_code; /* if the source turns out to be the target */
    uint32_t quota_quarters;          /* that its data may fill, if not all; */
    const char *quota_note;           /* a finding then adds this */
    bool advises_after_failure;       /* `run` itself says how to finish the import */
};

extern const struct import_source etcd_source, zookeeper_source, consul_source;

/* Refuses any flag of `synod import` besides --check, --accept and those in `allowed`, which ends
 * with NULL. `what` names the source. */
enum exit_code import_check_flags(const struct options *options, const char *what,
                                  const char *const *allowed);
/* Prints the result of --check, or removes the record of an unfinished import and reports it. */
enum exit_code import_finish(struct import *import);

#endif
