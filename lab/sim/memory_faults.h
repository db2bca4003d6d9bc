/* Injects bit flips into the memory of single members (option `bit_flip`). */
#ifndef SYNOD_SIM_MEMORY_FAULTS_H
#define SYNOD_SIM_MEMORY_FAULTS_H

struct disk_job;
struct sim;
struct sim_member;

/* Call before any member starts. */
void memory_faults_start(struct sim *sim);
/* Calls job->done. If that begins to fill a snapshot, a stored value may be damaged meanwhile. */
void memory_faults_finish_job(struct sim_member *m, struct disk_job *job);

#endif
