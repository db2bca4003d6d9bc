/* Remembers that this member's log has held a protected znode. The log and the snapshots that an
 * archiver reads reach into the past, so they can have such a node after the tree has lost it. A
 * restart replays only the end of the log, so the fact is kept in a file. */
#include "front/synod/internal.h"

#include "replica/small_file.h"
#include "service/znode/read.h"

#define FILE_NAME "protected-znodes"
#define NOTE "The log has held protected znodes, so an archiver needs permission to read it.\n"

static constexpr uint64_t CHECK_MS = 1000;

struct protected_log {
    struct front *front;
    struct saved_text *file;
    struct timer timer;
    bool marked;
};

bool protected_log_is_marked(struct front *front)
{
    struct protected_log *log = etcd_of(front)->protected_log;
    bool seen = znode_was_protected(front_machine(front));
    if (log == nullptr)
        return seen;
    log->marked |= seen;
    if (log->marked)
        saved_text_set(log->file, bytes_text(NOTE));
    return log->marked;
}

static void on_check(struct timer *timer)
{
    struct protected_log *log = container_of(timer, struct protected_log, timer);
    (void)protected_log_is_marked(log->front);
    timer_set(front_timers(log->front), timer, CHECK_MS);
}

void protected_log_open(struct front *front, struct world *world)
{
    struct protected_log *log = mem_zero(front->mem, sizeof *log);
    enum status status;
    log->front = front;
    log->file = saved_text_open(world, front->mem, FILE_NAME, sizeof NOTE,
                                "cannot write the file \"" FILE_NAME "\" in the data directory; "
                                "repair the disk or free space on it",
                                &status);
    log->marked = status != STATUS_NOT_FOUND;
    etcd_of(front)->protected_log = log;
    timer_init(&log->timer, on_check);
    timer_set(front_timers(front), &log->timer, CHECK_MS);
}

void protected_log_close(struct front *front)
{
    struct protected_log *log = etcd_of(front)->protected_log;
    if (log == nullptr)
        return;
    (void)protected_log_is_marked(front);
    timer_clear(front_timers(front), &log->timer);
    saved_text_close(log->file);
    mem_free(front->mem, log, sizeof *log);
    etcd_of(front)->protected_log = nullptr;
}
