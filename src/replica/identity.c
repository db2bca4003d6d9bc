/* Reads and writes the identity file (identity.h), and checks that the command-line flags mean
 * the member to which the data directory belongs. A member that ran on another's directory would
 * vote in that member's name.
 *
 * The file is a fixed header, the members, and a CRC-32C of both. It is read and written whole,
 * so a read returns exactly what was written, or an error. */
#include "replica/identity.h"

#include "journal/journal.h"
#include "replica/identity_peers.h"
#include "replica/small_file.h"

#define RETIRED_NAME "identity.retired"
#define IDENTITY_MAGIC UINT64_C(0x314449444f4e5953) /* "SYNODID1" */
#define IDENTITY_VERSION 4           /* 1 had no `log`, 2 no `founders`, 3 no `generation` */
#define IDENTITY_VERSION_LONG_URLS 5 /* the same layout; written only if a URL needs it */
/* The format of peer messages. It must never change, or no running cluster could be upgraded.
 * New features are gated by the cluster version instead (quorum/quorum.h). */
#define LINK_FORMAT 3

/* A name that is too long for the file is stored as a prefix and a checksum. */
static void abbreviate(const char *name, char ret_stored[IDENTITY_V4_NAME_MAX])
{
    struct bytes whole = bytes_text(name);
    struct text stored = text_of(ret_stored, IDENTITY_V4_NAME_MAX);
    if (whole.size < IDENTITY_V4_NAME_MAX) {
        text_add(&stored, name);
        return;
    }
    size_t kept = IDENTITY_V4_NAME_MAX - sizeof "~18446744073709551615";
    while (kept > 0 && (whole.data[kept] & 0xc0) == 0x80) /* inside a UTF-8 character */
        kept--;
    text_bytes(&stored, bytes_of(name, kept));
    text_add(&stored, "~");
    text_u64(&stored, hash_fold(crc32c(0, whole), whole.size));
}

bool identity_same_name(const char *a, const char *b)
{
    char stored[2][IDENTITY_V4_NAME_MAX];
    abbreviate(a, stored[0]);
    abbreviate(b, stored[1]);
    return strcmp(stored[0], stored[1]) == 0;
}

static uint32_t version_for(const struct identity *identity)
{
    for (uint32_t i = 0; i < identity->members_count && i < MEMBERS_MAX; i++) {
        const struct identity_member *member = &identity->members[i];
        for (uint32_t u = 0; u < member->peer_urls_count && u < IDENTITY_URLS_MAX; u++) {
            if (strlen(member->peer_urls[u]) >= IDENTITY_V4_URL_MAX)
                return IDENTITY_VERSION_LONG_URLS;
        }
    }
    return IDENTITY_VERSION;
}

static void code_member(struct codec *c, struct identity_member *member)
{
    char stored[IDENTITY_V4_NAME_MAX];
    if (!codec_reads(c))
        abbreviate(member->name, stored);
    code_u64(c, &member->id);
    code_u16(c, &member->node);
    code_string(c, codec_reads(c) ? member->name : stored, IDENTITY_V4_NAME_MAX);
    code_u32(c, &member->peer_urls_count);
    code_check(c, member->peer_urls_count <= IDENTITY_URLS_MAX);
    for (uint32_t u = 0; !c->in.failed && u < member->peer_urls_count; u++)
        code_string(c, member->peer_urls[u], sizeof member->peer_urls[u]);
}

static void code_identity(struct codec *c, uint32_t version, struct identity *identity)
{
    bool has_self = false;
    code_u64(c, &identity->cluster);
    code_u64(c, &identity->disk);
    if (version > 1)
        code_u64(c, &identity->log);
    if (version > 3)
        code_u64(c, &identity->generation);
    code_u32(c, &identity->era);
    code_u16(c, &identity->engine);
    code_u16(c, &identity->self);
    code_u32(c, &identity->initial_members);
    if (version > 2)
        code_u32(c, &identity->members_count);
    else
        identity->members_count = identity->initial_members;
    code_check(c, identity->initial_members > 0 &&
                      identity->initial_members <= identity->members_count &&
                      identity->members_count <= MEMBERS_MAX);
    for (uint32_t i = 0; !c->in.failed && i < identity->members_count; i++) {
        code_member(c, &identity->members[i]);
        has_self |= identity->members[i].node == identity->self;
    }
    code_check(c, has_self);
}

bool identity_encode(struct buffer *out, const struct identity *identity)
{
    size_t before = out->size;
    buffer_u64(out, IDENTITY_MAGIC);
    buffer_u32(out, version_for(identity));
    code_identity(&(struct codec){.out = out}, IDENTITY_VERSION, (struct identity *)identity);
    buffer_u32(out, crc32c(0, bytes_from(buffer_bytes(out), before)));
    return !out->failed;
}

enum status identity_decode(struct bytes file, struct identity *identity)
{
    if (file.size < 16 || load_u64(file.data) != IDENTITY_MAGIC)
        return STATUS_INVALID;
    uint32_t version = load_u32(file.data + 8);
    *identity = (struct identity){.outdated = version > 0 && version < IDENTITY_VERSION};
    file.size -= 4;
    if (load_u32(file.data + file.size) != crc32c(0, file))
        return STATUS_CORRUPT;
    struct codec c = {.in = reader_of(bytes_from(file, 12))};
    if (version == 0 || version > IDENTITY_VERSION_LONG_URLS)
        return STATUS_UNSUPPORTED;
    code_identity(&c, version, identity);
    return reader_done(&c.in) ? STATUS_OK : STATUS_INVALID;
}

static struct bytes file_of(const struct identity *identity, uint8_t buffer[IDENTITY_SIZE_MAX])
{
    struct buffer out = buffer_over(buffer, IDENTITY_SIZE_MAX);
    bool fits = identity_encode(&out, identity);
    ensure(fits);
    return buffer_bytes(&out);
}

bool identity_equal(const struct identity *a, const struct identity *b)
{
    uint8_t buffer[2][IDENTITY_SIZE_MAX];
    return bytes_equal(file_of(a, buffer[0]), file_of(b, buffer[1]));
}

enum status identity_load(struct world *world, struct text *error, struct identity *ret_identity)
{
    uint8_t file[IDENTITY_SIZE_MAX];
    struct bytes contents;
    enum status status = small_file_read(world, "identity", file, sizeof file, &contents, NULL);
    if (status == STATUS_NOT_FOUND)
        return status;
    if (status == STATUS_OK)
        status = identity_decode(contents, ret_identity);
    if (status != STATUS_OK)
        text_print(error, "the file \"identity\" in the data directory cannot be used: %s%s",
                   status_text(status),
                   status == STATUS_UNSUPPORTED
                       ? "; it was written by another version of synod: start it with that version"
                       : "");
    return status;
}

enum status identity_write(struct world *world, struct mem *mem, const struct identity *identity,
                           struct text *error)
{
    uint8_t buffer[IDENTITY_SIZE_MAX];
    struct small_file file = {"identity", .contents = file_of(identity, buffer)};
    enum status status = small_file_write(world, mem, &file);
    if (status != STATUS_OK)
        text_print(error, "cannot write the file \"identity\" in the data directory: %s",
                   status_text(status));
    return status;
}

void identity_write_later(struct world *world, struct mem *mem, const struct identity *identity,
                          void (*done)(void *owner, enum status status), void *owner)
{
    uint8_t buffer[IDENTITY_SIZE_MAX];
    struct small_file file = {"identity", .contents = file_of(identity, buffer)};
    small_file_write_later(world, mem, &file, done, owner);
}

enum status identity_migrate(struct world *world, struct mem *mem, struct identity *identity,
                             struct text *error)
{
    if (!identity->outdated)
        return STATUS_OK;
    enum status status = identity_write(world, mem, identity, error);
    if (status != STATUS_OK) {
        text_add(error, "; check the disk and its free space, then start the member again");
        return status;
    }
    identity->outdated = false;
    world->ops->log(world, LOG_INFO,
                    "migrated the data directory from an earlier format; upgrade all members "
                    "together, because the two releases cannot connect",
                    "");
    return STATUS_OK;
}

enum status identity_abandon_log(struct world *world, struct mem *mem, struct identity *identity,
                                 struct text *error)
{
    identity->log = world->ops->random(world) | 1;
    return identity_write(world, mem, identity, error);
}

enum status identity_renew_disk(struct world *world, struct mem *mem, struct identity *identity,
                                struct text *error)
{
    if (!identity->existed || identity->log != 0) /* the ID is new, or gives no vote */
        return STATUS_OK;
    identity->disk = world->ops->random(world) | 1;
    /* An outdated file is rewritten only by identity_migrate. */
    return identity->outdated ? STATUS_OK : identity_write(world, mem, identity, error);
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

static bool same_member(const struct identity_member *a, const struct identity_member *b)
{
    return identity_same_name(a->name, b->name) || same_address(a, b);
}

/* Is `member` one of the others in this list, by its name or an address? */
static bool is_peer_in(const struct identity *list, const struct identity_member *member)
{
    for (uint32_t i = 0; i < list->members_count; i++) {
        if (list->members[i].node != list->self && same_member(&list->members[i], member))
            return true;
    }
    return false;
}

/* Do the flags list peers, none of which the directory knows? */
static bool lists_other_cluster(const struct identity *found, const struct identity *wanted)
{
    for (uint32_t i = 0; i < wanted->members_count; i++) {
        if (wanted->members[i].node != wanted->self && is_peer_in(found, &wanted->members[i]))
            return false;
    }
    return wanted->members_count > 1;
}

/* Do the flags list peers, none of which has an address that the directory knows? */
static bool lists_other_addresses(const struct identity *found, const struct identity *wanted)
{
    for (uint32_t i = 0; i < wanted->members_count; i++) {
        for (uint32_t k = 0; k < found->members_count; k++) {
            if (wanted->members[i].node != wanted->self && found->members[k].node != found->self &&
                same_address(&wanted->members[i], &found->members[k]))
                return false;
        }
    }
    return wanted->members_count > 1;
}

static bool is_renamed(const struct identity *found, const struct identity *wanted)
{
    return wanted->members_count > 0 &&
           !identity_same_name(self_of(wanted)->name, self_of(found)->name);
}

/* After a restore or a recovery, the flags often still describe the former cluster. */
static bool was_recovered(const struct identity *found)
{
    return found->generation != 0;
}

/* A recovery erases the addresses of the members that it removes. */
member_set identity_peers(const struct identity *identity)
{
    member_set peers = 0;
    for (uint32_t i = 0; i < identity->members_count; i++) {
        const struct identity_member *member = &identity->members[i];
        bool erased = was_recovered(identity) && member->peer_urls_count == 0 &&
                      self_of(identity)->peer_urls_count > 0;
        if (member->node != identity->self && !erased)
            peers |= (member_set)1 << i;
    }
    return peers;
}

bool identity_in_doubt(const struct identity *found, const struct identity *wanted)
{
    if (is_renamed(found, wanted))
        return wanted->members_count > 1;
    return lists_other_addresses(found, wanted) && !was_recovered(found);
}

static void name_owner(const struct identity *found, const struct identity *wanted,
                       struct text *error)
{
    text_print(
        error,
        "the data directory belongs to the member \"%s\", not to \"%s\": keep the directory, "
        "and either start it under its own name, or give this member its own --data-dir",
        self_of(found)->name, self_of(wanted)->name);
}

bool identity_check_with_peer(const struct identity *found, const struct identity *reported,
                              struct identity *wanted, struct text *error)
{
    if (reported->cluster != found->cluster)
        return text_fail(error,
                         "the data directory belongs to the member \"%s\" of cluster %" PRIx64
                         ", but the members in --initial-cluster belong to cluster %" PRIx64
                         ": keep the directory, and either give this member its own --data-dir, or "
                         "correct --initial-cluster. If you have just restored the other members, "
                         "move the directory aside, and restore this member like the others",
                         self_of(found)->name, found->cluster, reported->cluster);
    if (reported->self != found->self && is_renamed(found, wanted)) {
        name_owner(found, wanted, error);
        return false;
    }
    /* A name that another member has stays an error. */
    if (reported->self == found->self && !is_peer_in(found, self_of(wanted)))
        *wanted = *found;
    return true;
}

/* A new name alone is a rename. With a new address or only unknown peers too, nothing in the flags
 * shows that they mean this directory. */
static bool is_foreign(const struct identity *found, const struct identity *wanted,
                       struct text *error)
{
    if (!is_renamed(found, wanted))
        return false;
    bool moved = !same_address(self_of(found), self_of(wanted));
    bool foreign = lists_other_cluster(found, wanted);
    bool another = is_peer_in(found, self_of(wanted)) ||
                   (moved && (foreign || is_peer_in(wanted, self_of(found))));
    bool unconfirmed = (foreign || (moved && wanted->members_count > 1)) && !was_recovered(found);
    if (another || unconfirmed)
        name_owner(found, wanted, error);
    if (unconfirmed && !another)
        text_add(error, "; if the directory does belong to this member, rename the member by "
                        "starting it once with only itself in --initial-cluster");
    return another || unconfirmed;
}

enum status identity_rename(struct world *world, struct mem *mem, struct identity *identity,
                            const char *name, struct text *error)
{
    struct identity_member *self = &identity->members[self_of(identity) - identity->members];
    bool stored = identity_same_name(self->name, name);
    memset(self->name, 0, sizeof self->name);
    bool fits = bytes_to_string(bytes_text(name), self->name, sizeof self->name);
    ensure(fits);
    /* An outdated file is rewritten only by identity_migrate. */
    return stored || identity->outdated ? STATUS_OK : identity_write(world, mem, identity, error);
}

/* Creates the log before the identity, so an identity without a log always means a lost log. */
static enum status create(struct world *world, struct mem *mem, const struct identity *identity,
                          uint64_t segment_bytes, struct text *error)
{
    enum status status = journal_create(world, mem, identity->cluster, identity_log_owner(identity),
                                        segment_bytes, error);
    return status == STATUS_OK ? identity_write(world, mem, identity, error) : status;
}

static enum status retire_step(struct world *world, struct disk_job *job, struct text *error)
{
    enum status status = world->ops->disk_run(world, job);
    if (status != STATUS_OK)
        text_print(error, "cannot remove the file \"%s\" from the data directory: %s", job->name,
                   status_text(status));
    return status;
}

enum status identity_retire(struct world *world, struct text *error)
{
    struct disk_job job = {.op = DISK_RENAME, .name = "identity", .to = RETIRED_NAME};
    return retire_step(world, &job, error);
}

enum status identity_clear_retired(struct world *world, struct mem *mem, struct text *error)
{
    uint8_t first;
    struct bytes contents;
    struct disk_job job = {.op = DISK_REMOVE, .name = RETIRED_NAME};
    if (small_file_read(world, RETIRED_NAME, &first, 1, &contents, NULL) == STATUS_NOT_FOUND)
        return STATUS_OK;
    enum status status = damaged_set_aside(world, mem, 0, error);
    return status == STATUS_OK ? retire_step(world, &job, error) : status;
}

enum status identity_open(struct world *world, struct mem *mem, const struct identity *wanted,
                          uint64_t segment_bytes, struct text *error, struct identity *ret_identity)
{
    char line[1024];
    struct text why = text_of(line, sizeof line);
    ret_identity->outdated = false;
    enum status status = identity_load(world, &why, ret_identity);
    bool outdated = ret_identity->outdated;
    if (status == STATUS_OK) {
        if (is_foreign(ret_identity, wanted, error))
            return STATUS_MISMATCH;
        ret_identity->existed = true;
        status = journal_expect(world, &why);
    } else {
        *ret_identity = *wanted;
        ret_identity->existed = false;
        if (status == STATUS_NOT_FOUND && wanted->members_count > 0)
            status = create(world, mem, wanted, segment_bytes, &why);
    }
    bool damaged =
        status == STATUS_CORRUPT || status == STATUS_INVALID || status == STATUS_MISMATCH;
    if (damaged && identity_peers(ret_identity) != 0) {
        if (outdated) {
            text_print(error, "%s" IDENTITY_NOT_MIGRATED, line);
            return status;
        }
        world->ops->log(world, LOG_ERROR, line, "");
        return identity_abandon_log(world, mem, ret_identity, error);
    }
    if (status != STATUS_OK)
        text_add(error, line);
    if (damaged)
        text_add(error,
                 "; a single member needs a copy of its data directory from before the damage");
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

int identity_initial_index(const struct identity *identity, uint16_t node)
{
    const struct identity_member *member = identity_member(identity, node);
    return member != NULL && member < identity->members + identity->initial_members
               ? (int)(member - identity->members)
               : -1;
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
    struct era era = {.number = identity->era, .cluster_version = 1, .engine = identity->engine};
    struct configuration *configuration = &era.configuration;
    configuration->count = identity->initial_members;
    for (uint32_t i = 0; i < identity->initial_members; i++) {
        configuration->members[i] = (struct member){
            .id = identity->members[i].id, .node = identity->members[i].node, .rank = RANK_DEFAULT};
        if (era.node_last < identity->members[i].node)
            era.node_last = identity->members[i].node;
    }
    configuration->quorums = quorum_majority(identity->initial_members);
    return era;
}
