/* A process that has nothing but a disk: a world for whoever only writes files. The disk is the
 * simulator's (sim/disk.h); here are the jobs of the process, done and reported half by half and in
 * any order across queues, its memory, and faults that strike when a test wants them to.
 *
 * Invariant: what was synced stays, and nothing else is promised. */
#ifndef TEST_SUPPORT_DISK_H
#define TEST_SUPPORT_DISK_H

#include "sim/disk_file.h"
#include "sim/pool.h"

struct fake_queue {
    struct list waiting;
    struct list finished; /* done, not reported */
    bool half;            /* the first one has written and not yet synced */
};

/* How far a job has come. */
enum fake_stage {
    FAKE_BEGUN, /* reads see what it did */
    FAKE_SYNCED,
    FAKE_REPORTED,
};

struct fake_disk {
    struct world world;
    struct pool process; /* its memory */
    struct pool media;
    struct prng prng;
    struct sim_disk files;
    struct fake_queue queues[DISK_QUEUES];
    uint64_t steps;
    /* The n-th write, sync or creation from now on fails, and with `sticky` all later ones; 0:
     * none. */
    uint32_t fail_write;
    uint32_t fail_sync;
    uint32_t fail_directory_sync;
    uint32_t fail_create;
    bool sticky;
    /* The process dies in the middle of the n-th synchronous job from now on: it and all later ones
     * fail; 0: it lives. */
    uint32_t die;
    bool dead;
    enum status fail_status;
    bool hold_log; /* jobs of the log's queue wait until this is taken back */
    /* Sees every job at every stage. NULL: nobody does. */
    void (*on_stage)(void *owner, enum fake_stage stage, const struct disk_job *job);
    void *owner;
};

void fake_init(struct fake_disk *disk, uint64_t seed);
void fake_release(struct fake_disk *disk);
/* One step of one job, or one report. False: nothing is under way. */
bool fake_step(struct fake_disk *disk);
void fake_drain(struct fake_disk *disk);
/* The process dies: jobs, handles and all of its memory are gone, the page cache stays. */
void fake_kill(struct fake_disk *disk);
/* The power goes: besides, what was not synced is kept or lost, each sector and name by itself. */
void fake_crash(struct fake_disk *disk);
/* How long the file is; -1: there is none of that name. */
int64_t fake_size(const struct fake_disk *disk, const char *name);
/* A byte of a file that is there, and the rest of its sector: to look at or to damage. */
uint8_t *fake_at(struct fake_disk *disk, const char *name, uint64_t offset);
/* The beginning of a file. */
void fake_get(struct fake_disk *disk, const char *name, void *data, uint64_t size);
/* Makes or replaces a file, durable at once. */
void fake_put(struct fake_disk *disk, const char *name, const void *data, uint64_t size);
/* A disk of its own with the same files, for trying many endings of one story. */
void fake_copy(struct fake_disk *to, const struct fake_disk *from, uint64_t seed);

#endif
