/* What the commands of streams share while one is applied. A command reads the rows of its stream
 * and its group once, changes them in memory, and saves them at its end. */
#ifndef SYNOD_SERVICE_STREAM_APPLY_H
#define SYNOD_SERVICE_STREAM_APPLY_H

#include "machine/state.h"
#include "service/stream/rows.h"

struct apply {
    struct machine *machine;
    struct keyspace *keys;
    struct arena *arena;
    uint64_t now;  /* the log's clock */
    uint64_t wall; /* the time of day of the batch */
    struct stream_result *result;
    int64_t budget;            /* for what is neither named by the command nor delivered */
    bool lean;                 /* the batch has done its STREAM_BATCH_WORK */
    uint64_t ceiling;          /* the command's */
    struct stream_info stream; /* number 0: none is open */
    struct group_info group;   /* the same */
    struct codec value;        /* of the row that is being written */
};

#define ROW_COST 96u /* bytes, at most, beside names and fields */
/* What it takes from the budget to copy an entry. */
#define COPY_COST(fields) ((int64_t)((fields).encoded.size / (STREAM_WORK_BYTES / STREAM_WORK_MAX)))

/* apply.c */
struct apply apply_begin(struct machine *machine);
/* NO_STREAM, NO_GROUP. */
enum refusal apply_open(struct apply *a, struct bytes stream, struct bytes group);
/* Saves what is open. */
void apply_close(struct apply *a);
/* For a new stream, group or consumer: short in keys, and never used twice. */
uint64_t apply_number(struct apply *a);
/* Puts a row with what was written to a->value, and empties that. */
void apply_put(struct apply *a, struct bytes key);
/* Tells those who wait at this member to look at a stream again. */
void apply_notify(const struct apply *a, struct bytes stream);
void apply_save_stream(struct apply *a, struct stream_info *stream);
void apply_save_group(struct apply *a, struct group_info *group);
/* Opens a consumer of the open group, and makes it if it is missing (true). */
bool apply_open_consumer(struct apply *a, struct bytes name, struct consumer_info *ret_consumer);
void apply_save_consumer(struct apply *a, struct consumer_info *consumer);

/* add.c */
enum refusal apply_add(struct apply *a, const struct stream_command *command);
/* Appends with the next id and the present time, whatever the settings say. False: no id is left.
 */
bool entry_append(struct apply *a, struct stream_info *stream, struct stream_entry entry);
/* Takes the open stream's timer out, or puts it in: around each change of its delayed entries. */
void delayed_set_timer(struct apply *a, bool set);
/* When the first delayed entry of all streams is due; STREAM_NEVER. And: lets that one enter. */
uint64_t delayed_due(const struct keyspace *keys);
void delayed_enter(struct apply *a);

/* cut.c */
enum refusal apply_cut(struct apply *a, const struct stream_command *command);
/* False: there is no such entry. */
bool entry_delete(struct apply *a, struct stream_info *stream, struct stream_id id);
/* These act on the open stream. */
enum stream_fate entry_cut(struct apply *a, struct stream_id id, enum stream_references references);
uint64_t entries_trim(struct apply *a, const struct stream_trim *trim);
void entries_retain(struct apply *a);
/* May this command look up the references of all groups to so many entries? */
bool references_affordable(const struct apply *a, enum stream_references references,
                           uint32_t count);
/* The open group has settled it: a queue deletes it, unless another group needs it. */
void entry_settled(struct apply *a, struct stream_id id);

/* Work that may be too much for one command. The command does what its budget allows; the rest is
 * noted in a row, and goes on with the timers. Part of the format of snapshots. */
enum cleanup {
    CLEANUP_STREAM,  /* the rows of a deleted stream */
    CLEANUP_GROUP,   /* of a destroyed group */
    CLEANUP_TRIMMED, /* entries before the first */
    CLEANUP_SETTLED, /* entries of a queue that no group needs any more */
};

/* Of the open stream; CLEANUP_SETTLED begins behind `after`. */
void cleanup_run(struct apply *a, enum cleanup kind, uint64_t group, struct stream_id after);
bool cleanup_waits(const struct keyspace *keys);
void cleanup_continue(struct apply *a);

/* take.c */
enum refusal apply_take(struct apply *a, const struct stream_command *command);
enum refusal apply_claim(struct apply *a, const struct stream_command *command);

/* settle.c. A pending entry is changed by removing it and inserting it again. */
enum refusal apply_settle(struct apply *a, const struct stream_command *command);
void pending_insert(struct apply *a, struct pending_info *pending);
void pending_remove(struct apply *a, struct group_info *group, const struct pending_info *pending);
/* Of one that was removed: inserts it without an owner; makes it a dead letter. */
void pending_return(struct apply *a, struct pending_info *pending, uint64_t due_ms);
void pending_bury(struct apply *a, struct pending_info *pending);
void dead_revive(struct apply *a, const struct stream_group *change);

/* configure.c */
enum refusal apply_group(struct apply *a, const struct stream_command *command);
enum refusal apply_change(struct apply *a, const struct stream_command *command);
/* Makes the group that apply_open missed. */
void group_create(struct apply *a, const struct group_settings *settings);

#endif
