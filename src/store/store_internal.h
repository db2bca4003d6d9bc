/* The store's internal state and functions, shared by its source files. Other modules use
 * store.h. */
#ifndef SYNOD_STORE_STORE_INTERNAL_H
#define SYNOD_STORE_STORE_INTERNAL_H

#include "store/history.h"
#include "store/store.h"
#include "store/watch_index.h"

/* A tombstone is a version with one word, plus its pointer in the history. */
#define DELETION_COST (sizeof(struct version) + sizeof(uint64_t) + sizeof(struct version *))

struct lease {
    struct id_node by_id;
    struct lease_info info;
    struct list link;
    struct tree keys; /* attached, in key order */
};

#define COMPACTION_HASHES 10u /* as many as etcd remembers */

/* The background part of compaction, which frees memory. A pass visits the versions up to `target`
 * from the newest to the oldest, so for each key it first meets the version that stays. */
struct compaction {
    bool active;
    int64_t floor;  /* the target of the last finished pass */
    int64_t target; /* a revision that was compacted */
    int64_t oldest; /* the first compaction to arrive since the last pass began, if above `floor` */
    int64_t mod;    /* the pass resumes before (mod, sub) */
    uint32_t sub;
    uint32_t boost; /* see store_work_boost */
    /* A revision is hashed before its pass frees anything. Revision 0 marks an unused hasher. */
    struct store_hasher latest; /* for the last compaction, until its hashing starts */
    struct store_hasher hashes[COMPACTION_HASHES]; /* newest first; that one may be unfinished */
};

struct compression {
    struct store_compressor host; /* all zero: none */
    bool enabled;
    bool distrusts;    /* see store_distrust_snapshot */
    bool fast;         /* see store_prefer_fast_compression */
    bool recompresses; /* see store_recompress_puts */
    int64_t mod;       /* the cursor is before (mod, sub) */
    uint32_t sub;
    uint64_t backlog;     /* kept also while it is not enabled */
    uint64_t saved;       /* the sum of version_saving */
    struct arena scratch; /* empty between calls */
};

#define RANGE_COUNTS 128U /* lists whose next page is counted quickly */

struct store {
    struct mem mem;      /* counts what the store takes */
    struct mem kept_mem; /* counts what backups keep (kept.h) */
    struct tree keys;
    struct history history;
    int64_t revision;
    int64_t compacted;
    uint64_t digest;
    uint64_t content;      /* sum of the hashes of all current versions */
    uint64_t last_hash;    /* that hash of the last version; 0 for a deletion */
    bool folds_checksums;  /* see store_fold_checksums */
    uint64_t generation;   /* how often a snapshot has replaced the store */
    uint64_t garbage;      /* bytes that compaction could free */
    bool open;             /* between begin and commit */
    bool vacant;           /* see store_vacate */
    uint32_t sub;          /* changes in the open revision */
    struct mem leases_mem; /* the part of `mem` that leases take */
    struct id_tree leases;
    struct list leases_list;
    uint64_t leases_granted;
    struct lease_events lease_events;
    struct compaction compaction;
    struct compression compression;
    struct tree_finger deleted; /* where the last key was deleted */
    struct list savers;         /* the active savers */
    struct list readers;        /* the open readers (reader.h) */
    uint32_t key_pins;          /* see store_pin_keys */
    struct watch_index watches;
    struct store_counts counts;
    struct prefix_counter *counters; /* sorted; not part of the state (counters.h) */
    uint32_t counters_count;
    struct range_count *range_counts[RANGE_COUNTS]; /* not part of the state */
};

/* The key's current version; NULL if it is missing or deleted. */
const struct version *store_live_version(const struct store *store, struct bytes key);
/* Makes the change the newest version of its key, and updates the links, the live counts and
 * `garbage`. `key` and `path` are from tree_find. */
const struct version *store_append(struct store *store, struct key *key, struct tree_path *path,
                                   const struct store_change *change);
/* What a current version adds to the store's `content`. */
uint64_t content_hash(const struct version *v);
/* Deletes a live key. With `keep_lease` it stays attached, because its lease is being revoked. */
void store_delete_key(struct store *store, struct key *key, bool keep_lease);
/* The bytes that freeing a version releases, including its pointer in the history. */
uint64_t version_cost(const struct version *version);
uint64_t key_cost(const struct key *key);

/* Whether a compressed value matches its checksum. Unless it is sealed, this decompresses and seals
 * it and its bases, and adds their sizes to `*decompressed`. */
bool value_verify(const struct store *store, const struct version *v,
                  uint64_t *decompressed) MUST_CHECK;
/* Whether the value was already damaged when it was loaded. Background work must not read such a
 * value, or the member would stop again after every restart. */
bool value_loaded_damaged(const struct store *store, const struct version *v);
/* Calls on_old_damage. */
void value_report_old_damage(const struct store *store, const struct version *v);
/* version_kv with store_value. */
struct kv store_kv(const struct store *store, const struct version *v, struct arena *arena);

/* Replaces `old` with `moved`, which has the same content, and frees `old`. `next` is its
 * successor, or NULL. */
void version_replace(struct store *store, struct version *old, struct version *moved,
                     struct version *next);
void compression_on_append(struct store *store, const struct version *v);
/* The largest output for which it is worth replacing so many stored bytes; 0: none. */
size_t compression_capacity(size_t size);
/* Describes the version with a compressed value in the arena, as a delta if `base` is not NULL. If
 * that exceeds `capacity`, returns false and describes it with its plain value. */
bool compression_encode(const struct store *store, const struct version *v,
                        const struct version *base, size_t capacity, struct arena *arena,
                        struct store_change *ret_change);

/* `v` has just become the newest version of its key. */
void counters_on_append(struct store *store, const struct version *v);

void range_counts_release(struct store *store);

struct lease *lease_find(const struct store *store, int64_t id);
void lease_attach(struct store *store, int64_t id, struct key *key);
void lease_detach(struct store *store, int64_t id, struct key *key);
/* Adds a lease without changing the digest, as the loader needs. */
struct lease *lease_add(struct store *store, const struct lease_info *info);
/* Leaves the tree of lease IDs as it is. */
void lease_free(struct store *store, struct lease *lease);
void lease_free_all(struct store *store);

/* Detaches all savers, because the store is about to be freed. */
void savers_abandon(struct store *store);
/* The version is no longer current. */
void savers_on_superseded(struct store *store, const struct version *v);
/* Must a compaction pass up to this revision wait for a saver? */
bool savers_need(const struct store *store, int64_t revision);
/* A compaction pass has ended. */
void savers_on_compacted(struct store *store);
/* A pass has removed the version. True: a backup keeps it, so it must not be freed. */
bool savers_keep(struct store *store, struct version *v);
/* Would a backup keep this delta without its base? `base_leaves`: the pass removes that too. */
bool savers_lose_base(const struct store *store, const struct version *delta, bool base_leaves);

/* Does an open reader have an older revision than this one? */
bool readers_below(const struct store *store, int64_t revision);
/* Moves the readers to a later state of the same history, unless it has compacted their revision.
 */
void readers_adopt(struct store *to, struct store *from);
/* Detaches all readers, because the store is about to be freed. */
void readers_abandon(struct store *store);

/* Like store_hash_next, if none of the hash's versions has been freed. */
void hash_slice(const struct store *store, struct store_hasher *hasher, uint64_t budget);

/* The oldest revision of which no pass has freed anything. */
int64_t compaction_intact(const struct store *store);
/* The revision up to which the next pass will free. */
int64_t compaction_next_target(const struct store *store);
/* One bounded step of compaction. True while the pass goes on. */
bool compaction_slice(struct store *store, uint32_t budget);

#endif
