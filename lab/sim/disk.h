/*
 * One member's simulated disk. Data that was written but not synced is a set of sectors, and any
 * subset of them may survive a power cut. Directory entries are separate from file contents: a new
 * name is durable only after its directory is synced. If only the process dies, what it had written
 * so far stays in the page cache.
 *
 * The disk also has visible faults (I/O errors, no space, slowness) and silent ones: bit rot, and
 * writes that are acknowledged but lost or misdirected. A "lie" is a sector whose content on the
 * medium differs from what the disk has acknowledged.
 *
 * Invariant: every silent fault is detectable. A lost write becomes visible (is evicted from the
 * page cache) only after a later write of the same queue is durable. A disk that loses only its
 * very last write looks like one that never received it, and no protocol can tolerate that.
 */
#ifndef SYNOD_SIM_DISK_H
#define SYNOD_SIM_DISK_H

#include "world/world.h"

#define DISK_SECTOR 512u
#define DISK_QUEUES 2

struct disk_file;

/* The content of a sector on the medium, kept while it differs from what reads return. */
struct disk_sector {
    struct disk_sector *next;
    struct disk_file *file;
    uint64_t number;
    uint32_t queue; /* for a lie: the queue of the faulty write */
    bool armed;     /* for a lie: a later write is durable, so it may become visible */
    bool zero;      /* all zeros; `data` is not allocated */
    uint8_t data[];
};

struct disk_name {
    char name[DISK_NAME_MAX];
    struct disk_file *live; /* NULL: removed */
    struct disk_file *media;
};

/* Fault rates, in parts per million of the jobs that each fault applies to. */
struct disk_faults {
    uint32_t error;
    uint32_t read_error;
    uint32_t misdirect;
    uint32_t lost_write;
    uint32_t keep; /* chance that an unsynced sector survives a power cut */
    bool full;
};

struct sim_disk {
    struct mem *mem;
    struct prng *prng;
    struct disk_faults faults;
    bool lazy;          /* nothing is written back before its sync */
    bool copy_on_write; /* when it is full, overwrites fail too */
    /* Called before each lost or misdirected write; returns whether permanent damage is allowed. */
    void *owner;
    bool (*may_damage)(void *owner);
    struct disk_name *names;
    uint32_t names_count;
    uint32_t names_capacity;
    struct disk_file **handles;
    uint32_t handles_capacity;
    uint32_t handles_open;
    struct disk_sector *lies; /* over all files */
    uint64_t births;          /* files created so far */
    uint64_t faults_struck;   /* faults injected so far */
};

void disk_init(struct sim_disk *disk, struct mem *mem, struct prng *prng);
/* Removes every file and name. No process may have the disk open. */
void disk_wipe(struct sim_disk *disk);
/* Replaces the disk's content with what reads of `from` return, all of it durable. No process may
 * have either disk open. */
void disk_copy(struct sim_disk *disk, const struct sim_disk *from);
/* The same for a running process, whose open files stay open under the same handles. False, and
 * nothing is copied, if one of them has no name. */
bool disk_copy_open(struct sim_disk *disk, const struct sim_disk *from);
/* disk_copy() works like a volume snapshot. After this, the files are new ones, as after `cp`. */
void disk_renew_files(struct sim_disk *disk);
/* Runs the whole job at once. */
enum status disk_perform(struct sim_disk *disk, enum disk_queue queue, struct disk_job *job);
/* The two halves of disk_perform(): disk_begin() changes what reads return, and disk_finish() makes
 * that durable. Call the second only if the first succeeded. */
enum status disk_begin(struct sim_disk *disk, struct disk_job *job);
enum status disk_finish(struct sim_disk *disk, enum disk_queue queue, struct disk_job *job);
/* The process dies during this job: a prefix of the job takes effect, possibly all of it. */
void disk_interrupt(struct sim_disk *disk, struct disk_job *job);
/* The process has died: closes its files. The page cache survives. */
void disk_close_all(struct sim_disk *disk);
/* Closes all files, then keeps or loses each unsynced sector and name at random. */
void disk_power_cut(struct sim_disk *disk);
/* Flips bits in a random durable sector. Returns false if the draw finds none. */
bool disk_rot(struct sim_disk *disk);
/* Evicts the page cache: every armed lie becomes visible to reads. */
void disk_evict(struct sim_disk *disk);

/* The file that currently has this name, or NULL. */
struct disk_file *disk_find(const struct sim_disk *disk, const char *name);
/* Creates a durable file of `size` zero bytes, replacing any file of that name. */
struct disk_file *disk_put(struct sim_disk *disk, const char *name, uint64_t size);

#endif
