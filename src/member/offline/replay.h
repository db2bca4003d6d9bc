/* Rebuilds a member's state from a snapshot file and the log entries after it, without a data
 * directory. A function that fails has written the cause to `error`; then only replay_end is
 * allowed. */
#ifndef SYNOD_MEMBER_OFFLINE_REPLAY_H
#define SYNOD_MEMBER_OFFLINE_REPLAY_H

#include "backup/backup.h"
#include "journal/format.h"

struct replay {
    struct machine *machine;       /* the caller may take it, and set this to NULL */
    struct machine_loader *loader; /* until replay_load_end */

    /* Private. */
    struct snapshot_check check;
    struct buffer partial; /* a block that continues in the next piece */
};

/* `on_damage` is called if a stored value does not match its checksum, for as long as the machine
 * lives, and must not return. With `checks_values`, loading finds all such values instead. */
void replay_begin(struct replay *replay, bool checks_values,
                  void (*on_damage)(void *owner, int64_t revision));
/* Takes the next bytes of the snapshot file. */
bool replay_load(struct replay *replay, struct bytes piece, struct text *error);
/* Call at the end of the file, which must be of this cluster and slot. */
bool replay_load_end(struct replay *replay, uint64_t cluster, uint64_t slot, struct text *error);
/* Applies the entry of the next slot, and finishes any compaction that it starts. */
bool replay_apply(struct replay *replay, struct bytes entry, struct text *error);
/* The digests of the current slot. */
struct slot_digests replay_digests(const struct machine *machine);
/* Accepts a zeroed replay, and leaves one. */
void replay_end(struct replay *replay);

#endif
