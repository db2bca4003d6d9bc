/* The identity file: a fixed header, the members, and a CRC-32C over all before it. It is small
 * enough to be read and written whole. Invariant: what is read is exactly what was written,
 * or an error. */
#include "replica/identity.h"

#include "journal/journal.h"

#define IDENTITY_MAGIC UINT64_C(0x314449444f4e5953) /* "SYNODID1" */
#define IDENTITY_VERSION 4 /* 1 had no `log`, 2 no `founders`, 3 no `generation` */
/* Of the messages between members. It is never raised again, or no cluster could be upgraded while
 * it runs: what is new comes with a level (quorum/era.h). */
#define LINK_FORMAT 3

static void write_string(struct writer *w, const char *string)
{
    write_sized(w, bytes_text(string));
}

static void read_string(struct reader *r, char *into, size_t capacity)
{
    struct bytes bytes = read_sized(r);
    if (r->failed || bytes.size >= capacity) {
        r->failed = true;
        return;
    }
    if (bytes.size > 0)
        memcpy(into, bytes.data, bytes.size);
    into[bytes.size] = '\0';
}

bool identity_encode(struct writer *w, const struct identity *identity)
{
    write_u64(w, IDENTITY_MAGIC);
    write_u32(w, IDENTITY_VERSION);
    write_u64(w, identity->cluster);
    write_u64(w, identity->disk);
    write_u64(w, identity->log);
    write_u64(w, identity->generation);
    write_u32(w, identity->era);
    write_u16(w, identity->engine);
    write_u16(w, identity->self);
    write_u32(w, identity->founders);
    write_u32(w, identity->members_count);
    for (uint32_t i = 0; i < identity->members_count; i++) {
        const struct identity_member *member = &identity->members[i];
        write_u64(w, member->id);
        write_u16(w, member->node);
        write_string(w, member->name);
        write_u32(w, member->peer_urls_count);
        for (uint32_t u = 0; u < member->peer_urls_count; u++)
            write_string(w, member->peer_urls[u]);
    }
    write_u32(w, crc32c(0, writer_bytes(w)));
    return !w->failed;
}

static bool members_equal(const struct identity_member *a, const struct identity_member *b)
{
    if (a->id != b->id || a->node != b->node || strcmp(a->name, b->name) != 0 ||
        a->peer_urls_count != b->peer_urls_count)
        return false;
    for (uint32_t i = 0; i < a->peer_urls_count; i++) {
        if (strcmp(a->peer_urls[i], b->peer_urls[i]) != 0)
            return false;
    }
    return true;
}

bool identity_equal(const struct identity *a, const struct identity *b)
{
    if (a->cluster != b->cluster || a->disk != b->disk || a->log != b->log ||
        a->generation != b->generation || a->era != b->era || a->engine != b->engine ||
        a->self != b->self || a->founders != b->founders || a->members_count != b->members_count)
        return false;
    for (uint32_t i = 0; i < a->members_count; i++) {
        if (!members_equal(&a->members[i], &b->members[i]))
            return false;
    }
    return true;
}

static void decode_member(struct reader *r, struct identity_member *member)
{
    member->id = read_u64(r);
    member->node = read_u16(r);
    read_string(r, member->name, sizeof member->name);
    member->peer_urls_count = read_u32(r);
    if (member->peer_urls_count > IDENTITY_URLS_MAX)
        r->failed = true;
    for (uint32_t u = 0; !r->failed && u < member->peer_urls_count; u++)
        read_string(r, member->peer_urls[u], sizeof member->peer_urls[u]);
}

enum status identity_decode(struct bytes file, struct identity *identity)
{
    if (file.size < 16 || load_u64(file.data) != IDENTITY_MAGIC)
        return STATUS_INVALID;
    if (load_u32(file.data + file.size - 4) != crc32c(0, bytes_of(file.data, file.size - 4)))
        return STATUS_CORRUPT;
    struct reader r = reader_of(bytes_of(file.data, file.size - 4));
    read_u64(&r);
    uint32_t version = read_u32(&r);
    if (version == 0 || version > IDENTITY_VERSION)
        return STATUS_UNSUPPORTED;
    memset(identity, 0, sizeof *identity);
    identity->cluster = read_u64(&r);
    identity->disk = read_u64(&r);
    identity->log = version > 1 ? read_u64(&r) : 0;
    identity->generation = version > 3 ? read_u64(&r) : 0;
    identity->outdated = version < IDENTITY_VERSION;
    identity->era = read_u32(&r);
    identity->engine = read_u16(&r);
    identity->self = read_u16(&r);
    identity->founders = version > 2 ? read_u32(&r) : UINT32_MAX;
    identity->members_count = read_u32(&r);
    if (identity->members_count == 0 || identity->members_count > MEMBERS_MAX)
        return STATUS_INVALID;
    if (version < 3)
        identity->founders = identity->members_count;
    if (identity->founders == 0 || identity->founders > identity->members_count)
        return STATUS_INVALID;
    for (uint32_t i = 0; !r.failed && i < identity->members_count; i++)
        decode_member(&r, &identity->members[i]);
    if (!reader_done(&r))
        return STATUS_INVALID;
    for (uint32_t i = 0; i < identity->members_count; i++) {
        if (identity->members[i].node == identity->self)
            return STATUS_OK;
    }
    return STATUS_INVALID;
}

static enum status disk_op(struct world *world, struct disk_job *job, enum disk_op op)
{
    job->op = op;
    return world->ops->disk_run(world, job);
}

enum status identity_load(struct world *world, struct text *error, struct identity *ret_identity)
{
    uint8_t file[IDENTITY_SIZE_MAX];
    struct disk_job job = {.name = "identity"};
    enum status status = disk_op(world, &job, DISK_OPEN);
    if (status == STATUS_NOT_FOUND)
        return status;
    if (status == STATUS_OK) {
        job.offset = 0;
        job.size = sizeof file;
        job.into = file;
        status = disk_op(world, &job, DISK_READ);
        size_t size = (size_t)job.moved;
        disk_op(world, &job, DISK_CLOSE);
        if (status == STATUS_OK)
            status = identity_decode(bytes_of(file, size), ret_identity);
    }
    if (status != STATUS_OK) {
        text_add(error, "the file \"identity\" in the data directory cannot be used: ");
        text_add(error, status_text(status));
        text_add(error, status == STATUS_UNSUPPORTED
                            ? "; it was written by another version of synod: use that one"
                            : "");
    }
    return status;
}

/* A file that is written beside, step by step, and then takes the name. */
struct writing {
    struct disk_job job;
    uint32_t steps; /* begun */
    enum status status;
    struct bytes bytes;
    uint8_t file[IDENTITY_SIZE_MAX];
    struct world *world;
    struct mem *mem;
    void (*done)(void *owner, enum status status);
    void *owner;
};

static struct writing *writing_new(struct world *world, struct mem *mem,
                                   const struct identity *identity)
{
    struct writing *writing = mem_zero(mem, sizeof *writing);
    struct writer w = writer_of(writing->file, sizeof writing->file);
    bool fits = identity_encode(&w, identity);
    ensure(fits);
    writing->world = world;
    writing->mem = mem;
    writing->bytes = writer_bytes(&w);
    writing->job = (struct disk_job){.name = "identity.tmp",
                                     .to = "identity",
                                     .parts = &writing->bytes,
                                     .parts_count = 1,
                                     .sync = true};
    return writing;
}

/* Prepares the next job, when the one before is done; false: there is none. */
static bool writing_next(struct writing *writing)
{
    static const enum disk_op steps[] = {DISK_REMOVE, /* what an interrupted one left */
                                         DISK_CREATE, DISK_WRITE, DISK_CLOSE, DISK_RENAME};
    struct disk_job *job = &writing->job;
    bool matters = writing->steps > 0 && job->op != DISK_REMOVE && job->op != DISK_CLOSE;
    if (matters && writing->status == STATUS_OK)
        writing->status = job->status;
    if (writing->steps == sizeof steps / sizeof steps[0])
        return false;
    job->op = steps[writing->steps++];
    return writing->status == STATUS_OK || job->op == DISK_CLOSE;
}

enum status identity_write(struct world *world, struct mem *mem, const struct identity *identity,
                           struct text *error)
{
    struct writing *writing = writing_new(world, mem, identity);
    while (writing_next(writing))
        writing->job.status = world->ops->disk_run(world, &writing->job);
    enum status status = writing->status;
    mem_free(mem, writing, sizeof *writing);
    if (status != STATUS_OK) {
        text_add(error, "cannot write the file \"identity\" in the data directory: ");
        text_add(error, status_text(status));
    }
    return status;
}

static void writing_go_on(struct writing *writing)
{
    if (writing_next(writing)) {
        writing->world->ops->disk_submit(writing->world, DISK_QUEUE_BULK, &writing->job);
        return;
    }
    writing->done(writing->owner, writing->status);
    mem_free(writing->mem, writing, sizeof *writing);
}

static void on_written(struct disk_job *job)
{
    writing_go_on(job->owner);
}

void identity_write_later(struct world *world, struct mem *mem, const struct identity *identity,
                          void (*done)(void *owner, enum status status), void *owner)
{
    struct writing *writing = writing_new(world, mem, identity);
    writing->job.done = on_written;
    writing->job.owner = writing;
    writing->done = done;
    writing->owner = owner;
    writing_go_on(writing);
}

enum status identity_begin_anew(struct world *world, struct mem *mem, struct identity *identity,
                                struct text *error)
{
    identity->log = world->ops->random(world) | 1;
    return identity_write(world, mem, identity, error);
}

enum status identity_separate(struct world *world, struct mem *mem, struct identity *identity,
                              struct text *error)
{
    identity->generation = world->ops->random(world) | 1;
    return identity_write(world, mem, identity, error);
}

static const struct identity_member *self_of(const struct identity *identity)
{
    return identity_member(identity, identity->self);
}

static bool same_address(const struct identity_member *a, const struct identity_member *b)
{
    for (uint32_t i = 0; i < a->peer_urls_count; i++) {
        for (uint32_t k = 0; k < b->peer_urls_count; k++) {
            if (strcmp(a->peer_urls[i], b->peer_urls[k]) == 0)
                return true;
        }
    }
    return false;
}

/* Whoever is asked for is another member here, by its name or its address. */
static bool is_anothers(const struct identity *found, const struct identity *wanted,
                        struct text *error)
{
    const struct identity_member *self = self_of(found);
    if (wanted->members_count == 0 || strcmp(self_of(wanted)->name, self->name) == 0)
        return false;
    bool moved = same_address(self, self_of(wanted));
    for (uint32_t i = 0; i < found->members_count; i++) {
        const struct identity_member *other = &found->members[i];
        if (moved && (other == self || (strcmp(other->name, self_of(wanted)->name) != 0 &&
                                        !same_address(other, self_of(wanted)))))
            continue;
        text_add(error, "the data directory is that of the member \"");
        text_add(error, self->name);
        text_add(error, "\", and this is to be \"");
        text_add(error, self_of(wanted)->name);
        text_add(error, "\": start it with the directory of its own, or with an empty one; then it "
                        "learns everything from the others");
        return true;
    }
    return false;
}

/* The log comes first: a member with an identity and no log has lost one. */
static enum status make(struct world *world, struct mem *mem, const struct identity *identity,
                        uint64_t segment_bytes, struct text *error)
{
    enum status status = journal_create(world, mem, identity->cluster, identity_log_owner(identity),
                                        segment_bytes, error);
    return status == STATUS_OK ? identity_write(world, mem, identity, error) : status;
}

enum status identity_open(struct world *world, struct mem *mem, const struct identity *wanted,
                          uint64_t segment_bytes, struct text *error, struct identity *ret_identity)
{
    char line[1024];
    struct text why = text_of(line, sizeof line);
    enum status status = identity_load(world, &why, ret_identity);
    if (status == STATUS_OK) {
        if (is_anothers(ret_identity, wanted, error))
            return STATUS_MISMATCH;
        status = journal_expect(world, &why);
        /* So that no older program, which would misread the log, takes the directory again. */
        if (status == STATUS_OK && ret_identity->outdated)
            status = identity_write(world, mem, ret_identity, &why);
    } else {
        *ret_identity = *wanted;
        if (status == STATUS_NOT_FOUND && wanted->members_count > 0)
            status = make(world, mem, wanted, segment_bytes, &why);
    }
    bool damaged =
        status == STATUS_CORRUPT || status == STATUS_INVALID || status == STATUS_MISMATCH;
    if (damaged && ret_identity->members_count > 1) {
        world->ops->log(world, LOG_ERROR, line, "");
        return identity_begin_anew(world, mem, ret_identity, error);
    }
    if (status != STATUS_OK)
        text_add(error, line);
    if (damaged)
        text_add(error, "; a member that is alone needs a copy of its data directory from before "
                        "the damage");
    return status;
}

const struct identity_member *identity_member(const struct identity *identity, uint16_t node)
{
    for (uint32_t i = 0; i < identity->members_count; i++) {
        if (identity->members[i].node == node)
            return &identity->members[i];
    }
    ensure(node != identity->self);
    return NULL;
}

bool identity_founds(const struct identity *identity)
{
    return self_of(identity) - identity->members < identity->founders;
}

uint64_t identity_log_owner(const struct identity *identity)
{
    uint64_t id = self_of(identity)->id;
    return identity->log == 0 ? id : hash_fold(id, identity->log);
}

uint64_t identity_link(const struct identity *identity)
{
    uint64_t link = hash_fold(hash_fold(identity->cluster, identity->engine), LINK_FORMAT);
    return identity->generation == 0 ? link : hash_fold(link, identity->generation);
}

struct era identity_era(const struct identity *identity)
{
    struct era era = {.number = identity->era, .level = 1, .engine = identity->engine};
    struct configuration *configuration = &era.configuration;
    configuration->count = identity->founders;
    for (uint32_t i = 0; i < identity->founders; i++) {
        configuration->members[i] = (struct member){
            .id = identity->members[i].id, .node = identity->members[i].node, .rank = RANK_USUAL};
        if (era.node_last < identity->members[i].node)
            era.node_last = identity->members[i].node;
    }
    configuration->quorums = quorum_majority(identity->founders);
    return era;
}
