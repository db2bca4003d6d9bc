/* The high-water mark: a file that says how long the log is at least. A log that ends in zeros, or
 * lacks its newest segments, looks complete, and only this file reveals the loss.
 *
 * The mark counts only for the log and the file "origin" that it names. So it is void in a copy,
 * and after any program that does not update it has started, recovered or replaced the log.
 * Format: doc/formats/journal.md.
 *
 * Invariant: the mark names only records that were durable before its write began. So a write may
 * fail, be torn or be lost, and no message waits for it. */
#include "replica/recovery/origin.h"

#include "replica/small_file.h"

#define MARK_MAGIC UINT64_C(0x315748444f4e5953) /* "SYNODHW1" */
#define MARK_LSN_AT 32
#define MARK_CHECK_AT 40

/* Between writes, the disk gets this many times the duration of the last one for itself. */
#define PAUSE_FACTOR 100
#define PAUSE_MIN_NS SECOND
#define PAUSE_MAX_NS (30 * SECOND)

/* The steps of a write. The file is overwritten in place, which costs a single sync. */
enum step {
    OPEN_ORIGIN,
    CLOSE_ORIGIN,
    OPEN_MARK,
    WRITE_MARK,
    CLOSE_MARK,
};

static uint64_t log_id(const struct identity *identity)
{
    uint64_t owner = hash_fold(identity->cluster, identity_log_owner(identity));
    return hash_fold(hash_fold(owner, identity->generation), identity->disk);
}

static void encode(uint8_t *contents, uint64_t log, struct file_origin origin, uint64_t lsn)
{
    store_u64(contents, MARK_MAGIC);
    store_u64(contents + 8, log);
    store_u64(contents + 16, origin.inode);
    store_u64(contents + 24, origin.birth_ns);
    store_u64(contents + MARK_LSN_AT, lsn);
    store_u32(contents + MARK_CHECK_AT, crc32c(0, bytes_of(contents, MARK_CHECK_AT)));
}

uint64_t high_water_decode(struct bytes contents, const struct identity *identity,
                           struct file_origin origin)
{
    const uint8_t *at = contents.data;
    if (contents.size != HIGH_WATER_SIZE || load_u64(at) != MARK_MAGIC ||
        load_u32(at + MARK_CHECK_AT) != crc32c(0, bytes_of(at, MARK_CHECK_AT)))
        return 0;
    struct file_origin named = {load_u64(at + 16), load_u64(at + 24)};
    if (load_u64(at + 8) != log_id(identity) || !origin_is_same(named, origin))
        return 0;
    return load_u64(at + MARK_LSN_AT);
}

uint64_t high_water_read(struct replica *r, struct file_origin origin)
{
    uint8_t buffer[HIGH_WATER_SIZE];
    struct bytes contents;
    if (small_file_read(r->world, HIGH_WATER_NAME, buffer, sizeof buffer, &contents, NULL) !=
        STATUS_OK)
        return 0;
    return high_water_decode(contents, r->config.identity, origin);
}

void high_water_start(struct replica *r)
{
    r->origin->mark = (struct high_water){
        .log = log_id(r->config.identity), .due_ns = TIME_NEVER, .pause_ns = PAUSE_MIN_NS};
}

static void finish(void *owner, enum status status)
{
    struct replica *r = owner;
    struct high_water *mark = &r->origin->mark;
    if (status == STATUS_OK)
        mark->lsn = load_u64(mark->contents + MARK_LSN_AT);
    mark->done(r);
}

static void submit(struct replica *r, enum step step, enum disk_op op)
{
    struct high_water *mark = &r->origin->mark;
    mark->step = step;
    mark->job.op = op;
    r->world->ops->disk_submit(r->world, DISK_QUEUE_BULK, &mark->job);
}

static void on_opened(struct replica *r, enum status status)
{
    struct high_water *mark = &r->origin->mark;
    struct small_file file = {HIGH_WATER_NAME, .contents = mark->part};
    if (status == STATUS_OK)
        submit(r, WRITE_MARK, DISK_WRITE);
    else
        small_file_write_later(r->world, r->mem, &file, finish, r);
}

static void on_step(struct disk_job *job)
{
    struct replica *r = job->owner;
    struct high_water *mark = &r->origin->mark;
    switch ((enum step)mark->step) {
    case OPEN_ORIGIN:
        if (job->status != STATUS_OK) {
            finish(r, job->status);
            return;
        }
        encode(mark->contents, mark->log, job->origin, journal_high_water(r->journal));
        submit(r, CLOSE_ORIGIN, DISK_CLOSE);
        break;
    case CLOSE_ORIGIN:
        bytes_to_string(bytes_text(HIGH_WATER_NAME), job->name, sizeof job->name);
        submit(r, OPEN_MARK, DISK_OPEN);
        break;
    case OPEN_MARK:
        on_opened(r, job->status);
        break;
    case WRITE_MARK:
        mark->status = job->status;
        mark->pause_ns = min_u64(max_u64(PAUSE_FACTOR * job->took_ns, PAUSE_MIN_NS), PAUSE_MAX_NS);
        submit(r, CLOSE_MARK, DISK_CLOSE);
        break;
    case CLOSE_MARK:
        finish(r, mark->status);
        break;
    }
}

void high_water_write(struct replica *r, void (*done)(struct replica *r))
{
    struct high_water *mark = &r->origin->mark;
    mark->done = done;
    mark->due_ns = TIME_NEVER;
    mark->part = bytes_of(mark->contents, sizeof mark->contents);
    mark->job = (struct disk_job){.name = ORIGIN_NAME,
                                  .parts = &mark->part,
                                  .parts_count = 1,
                                  .sync = true,
                                  .done = on_step,
                                  .owner = r};
    submit(r, OPEN_ORIGIN, DISK_OPEN);
}

bool high_water_is_due(struct replica *r, uint64_t now)
{
    struct high_water *mark = &r->origin->mark;
    if (mark->due_ns == TIME_NEVER && journal_high_water(r->journal) > mark->lsn)
        mark->due_ns = now + mark->pause_ns;
    return now >= mark->due_ns;
}
