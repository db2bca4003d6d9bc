/* Restores of a backup, and the oracle that no counter that clients compare repeats. */
#ifndef SYNOD_SIM_RESTORE_H
#define SYNOD_SIM_RESTORE_H

#include "machine/service.h"

struct sim_member;

/* What a backup file holds. */
struct sim_backup {
    struct buffer store;
    struct buffer extras; /* empty: there are none */
};

void sim_backup_save(struct sim_backup *backup, struct mem *mem, struct machine *machine);
void sim_backup_release(struct sim_backup *backup);
/* Replaces the disk of a member that is down, as `synod snapshot restore` does. */
void member_restore_backup(struct sim_member *m, const struct sim_backup *backup);
/* Applies the first entry of a restored cluster to a machine that has applied nothing. */
void sim_raise(struct mem *mem, struct machine *machine, uint64_t wall_ms);

enum counter {
    COUNTER_REVISION,
    COUNTER_TERM,
    COUNTER_ZXID,
    COUNTER_INDEX,
    COUNTER_TOKEN,
    COUNTERS
};

/* It outlives the clusters that it watches. Zero it to begin. */
struct counters_oracle {
    uint64_t seen[COUNTERS]; /* the highest that any member could have served */
    uint64_t lost[COUNTERS]; /* `seen` at the last disaster */
    char violation[128];     /* empty: none was found */
};

/* History is lost from now on, so members may serve only values above those seen so far. */
void counters_on_disaster(struct counters_oracle *o);
/* Checks what the member would serve now. A repeated value sets `violation`. */
void counters_observe(struct counters_oracle *o, struct sim_member *m);

#endif
