/* Recognises a data directory that was copied file by file.
 *
 * The file "origin" contains its own inode number and birth time, which no copying tool preserves.
 * It is replaced each time the member starts, so an older copy is also recognised when it is
 * written over the existing files. A copy may lack votes (Paxos promises) that the original cast
 * later, and could contradict them. So it votes only once it is confirmed: vote.c has found
 * that no other voter has seen a later state of this member. Format: doc/formats/identity.md.
 *
 * Invariant: the file of a copy is replaced only after the member is confirmed, or after its log
 * durably says that it has no vote. A restart therefore never skips the confirmation. */
#include "replica/recovery/state.h"

#include "replica/small_file.h"

#define ORIGIN_NAME "origin"
#define ORIGIN_MAGIC UINT64_C(0x31524f444f4e5953) /* "SYNODOR1" */
#define ORIGIN_CHECKED_SIZE 24
#define ORIGIN_SIZE (ORIGIN_CHECKED_SIZE + 4)
#define ORIGIN_RETRY_NS (5 * SECOND)

static void origin_encode(uint8_t *contents, struct file_origin origin)
{
    store_u64(contents, ORIGIN_MAGIC);
    store_u64(contents + 8, origin.inode);
    store_u64(contents + 16, origin.birth_ns);
    store_u32(contents + ORIGIN_CHECKED_SIZE, crc32c(0, bytes_of(contents, ORIGIN_CHECKED_SIZE)));
}

static struct small_file origin_file(void)
{
    static const uint8_t blank[ORIGIN_SIZE];
    return (struct small_file){ORIGIN_NAME, bytes_of(blank, sizeof blank), origin_encode};
}

/* Birth times decide where both are known: file systems reuse inode numbers, and some renumber
 * their files at each mount. */
static bool origin_matches(struct bytes contents, struct file_origin found)
{
    if (contents.size != ORIGIN_SIZE || load_u64(contents.data) != ORIGIN_MAGIC ||
        load_u32(contents.data + ORIGIN_CHECKED_SIZE) !=
            crc32c(0, bytes_of(contents.data, ORIGIN_CHECKED_SIZE)))
        return false;
    uint64_t birth_ns = load_u64(contents.data + 16);
    if (birth_ns != 0 && found.birth_ns != 0)
        return birth_ns == found.birth_ns;
    return load_u64(contents.data + 8) == found.inode;
}

enum status origin_boot(struct replica *r, struct text *error)
{
    uint8_t buffer[ORIGIN_SIZE + 1];
    struct bytes contents;
    struct file_origin found;
    r->origin = arena_zero(&r->parts, sizeof *r->origin);
    enum status status =
        small_file_read(r->world, ORIGIN_NAME, buffer, sizeof buffer, &contents, &found);
    if (status != STATUS_OK && status != STATUS_NOT_FOUND) {
        text_print(error,
                   "cannot read the file \"origin\" in the data directory: %s; check the disk, and "
                   "that the file has this process's user as its owner and mode 0600",
                   status_text(status));
        return status;
    }
    bool copied = status == STATUS_OK && !origin_matches(contents, found);
    r->origin->copied = copied && !r->config.moved && !r->config.alone;
    if (r->config.moved)
        replica_log(r, LOG_WARN,
                    copied ? "the data directory was copied, and --data-dir-moved declares it "
                             "current; remove the flag before the next start"
                           : "--data-dir-moved has no effect, because the data directory was not "
                             "copied; remove the flag, since it would let an old copy vote");
    /* The flag is given only once, so it must last even if the member is killed at once. */
    struct small_file file = origin_file();
    if (copied && r->config.moved && small_file_write(r->world, r->mem, &file) == STATUS_OK)
        *r->origin = (struct origin){.write_ns = TIME_NEVER, .recorded = true};
    return STATUS_OK;
}

static void on_written(void *owner, enum status status)
{
    struct replica *r = owner;
    r->origin->recorded = status == STATUS_OK;
    r->origin->write_ns = r->origin->recorded ? TIME_NEVER : replica_now(r) + ORIGIN_RETRY_NS;
}

void origin_tick(struct replica *r, uint64_t now)
{
    struct origin *origin = r->origin;
    if (now < origin->write_ns || r->metadata->vote.copy || !metadata_is_durable(r))
        return;
    struct small_file file = origin_file();
    origin->write_ns = TIME_NEVER;
    small_file_write_later(r->world, r->mem, &file, on_written, r);
}
