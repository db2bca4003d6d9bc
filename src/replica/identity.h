/* The identity file: which cluster and which member a data directory belongs to. It is written
 * at bootstrap or on joining. Afterwards flags can change only the member's name, and the list
 * of members follows the log. Format: doc/formats/identity.md.
 *
 * `disk` is a random ID that is drawn before the first log record. The cluster records the
 * disk IDs of its initial members, so a member that returns with another one is known to have
 * lost its data and its promises. `log` is drawn again whenever a damaged or missing log is
 * abandoned, so that files of the earlier log are recognised. */
#ifndef SYNOD_REPLICA_IDENTITY_H
#define SYNOD_REPLICA_IDENTITY_H

#include "quorum/quorum.h"
#include "world/world.h"

#define IDENTITY_NAME_MAX 254 /* a DNS name, and the terminator */
#define IDENTITY_URL_MAX 272  /* such a name with a final dot, a scheme and a port */
/* The same bounds in version 4 of the encoding. A longer name is stored abbreviated, because the
 * log and --name have all of it. A longer URL needs version 5. */
#define IDENTITY_V4_NAME_MAX 128
#define IDENTITY_V4_URL_MAX 256
#define IDENTITY_URLS_MAX 4

/* The maximum size of an encoded identity. */
#define IDENTITY_SIZE_MAX                                                                          \
    (80 + MEMBERS_MAX * (16 + IDENTITY_NAME_MAX + IDENTITY_URLS_MAX * (2 + IDENTITY_URL_MAX)))

struct identity_member {
    uint64_t id;
    uint16_t node;
    char name[IDENTITY_NAME_MAX];
    uint32_t peer_urls_count;
    char peer_urls[IDENTITY_URLS_MAX][IDENTITY_URL_MAX];
};

struct identity {
    uint64_t cluster;
    uint64_t disk;
    uint64_t log;        /* the ID of the current log; 0: the first one */
    uint64_t generation; /* random after a disaster recovery, else 0; peers must have the same */
    uint32_t era;        /* the first configuration */
    uint16_t engine;     /* of that configuration: engine_ops.id */
    uint16_t self;       /* node number */
    uint32_t initial_members; /* how many of `members`, from index 0, are initial members */
    uint32_t members_count;
    struct identity_member members[MEMBERS_MAX];
    bool outdated; /* it was read from a file of an older format */
    bool existed;  /* identity_open found the file, instead of creating it */
};

/* NOT_FOUND if the directory has no identity yet. Any other failure, such as CORRUPT,
 * UNSUPPORTED or INVALID, is described in `error`. */
enum status identity_load(struct world *world, struct text *error,
                          struct identity *ret_identity) MUST_CHECK;
/* The encoding of the file, which is also sent to a joining member. False if `out` is too small. */
bool identity_encode(struct buffer *out, const struct identity *identity);
bool identity_equal(const struct identity *a, const struct identity *b);
enum status identity_decode(struct bytes file, struct identity *ret_identity) MUST_CHECK;
/* Replaces the file atomically: after a crash it is the old one, the new one or still absent. */
enum status identity_write(struct world *world, struct mem *mem, const struct identity *identity,
                           struct text *error) MUST_CHECK;
/* The same in the background. At most one write may be in progress. */
void identity_write_later(struct world *world, struct mem *mem, const struct identity *identity,
                          void (*done)(void *owner, enum status status), void *owner);
/* Whether the flags may mean another member or cluster than the directory, so that the peers in
 * them should be asked which member has this address. */
bool identity_in_doubt(const struct identity *found, const struct identity *wanted);
/* Compares the directory's identity with the one that a peer has reported for this address.
 * False: the directory belongs to another member or cluster. If the peer confirms it, it
 * replaces `wanted`. */
bool identity_check_with_peer(const struct identity *found, const struct identity *reported,
                              struct identity *wanted, struct text *error) MUST_CHECK;
/* Returns the directory's identity. An empty directory gets `wanted` and a new log. If the log
 * or the identity is damaged, a member with peers starts a new log; a sole member fails.
 * `segment_bytes`: as in replica_config. MISMATCH: the directory belongs to another member. */
enum status identity_open(struct world *world, struct mem *mem, const struct identity *wanted,
                          uint64_t segment_bytes, struct text *error,
                          struct identity *ret_identity) MUST_CHECK;
/* For a directory whose log has no record. A member announces its disk ID only after its first
 * record is durable, so peers can know the stored ID only from another copy of this directory,
 * which may have voted. With a new ID, this copy cannot claim that vote. */
enum status identity_renew_disk(struct world *world, struct mem *mem, struct identity *identity,
                                struct text *error) MUST_CHECK;
/* A question that begins with this asks for the peer URL of the member whose name follows. */
#define QUESTION_BY_NAME '?'
/* A question that begins with this has no answer. It says that the cluster whose ID follows, in
 * hexadecimal, has a member at the receiver's address. */
#define QUESTION_EXPECTED '!'
/* This question has no further text. A member that belongs to a cluster answers with the same
 * character, followed by the cluster's ID in hexadecimal. */
#define QUESTION_CLUSTER '#'
/* Gives up the identity of a member without data, in one step, so that a crash cannot make its log
 * look lost. */
enum status identity_retire(struct world *world, struct text *error) MUST_CHECK;
/* For a directory without an identity: if it was retired, sets its log aside. */
enum status identity_clear_retired(struct world *world, struct mem *mem,
                                   struct text *error) MUST_CHECK;
/* Gives this member another name, which it publishes when it starts. */
enum status identity_rename(struct world *world, struct mem *mem, struct identity *identity,
                            const char *name, struct text *error) MUST_CHECK;
/* Equal as the file stores them: either may be abbreviated. */
bool identity_same_name(const char *a, const char *b);
/* The commit point of a migration: rewrites an outdated file, so that the release that wrote it
 * refuses the directory from then on. Call it after all data was read, and before any record is
 * appended to the log. */
enum status identity_migrate(struct world *world, struct mem *mem, struct identity *identity,
                             struct text *error) MUST_CHECK;
/* Follows the description of damage in an outdated directory of a member that has peers. */
#define IDENTITY_NOT_MIGRATED                                                                      \
    " This directory is from an earlier release, and was not migrated. Upgrade the other "         \
    "members, move the directory away, and start this member with an empty one."
/* Abandons the log: draws a new log ID, so that the existing files no longer count. */
enum status identity_abandon_log(struct world *world, struct mem *mem, struct identity *identity,
                                 struct text *error) MUST_CHECK;
/* Draws a new generation. Members that have the previous one can no longer connect. */
enum status identity_separate(struct world *world, struct mem *mem, struct identity *identity,
                              struct text *error) MUST_CHECK;
/* The member with this node number; never NULL for identity->self. */
const struct identity_member *identity_member(const struct identity *identity, uint16_t node);
/* The node's index among the initial members; -1 if it joined later. */
int identity_initial_index(const struct identity *identity, uint16_t node);
/* The owner ID that the log's files carry. It changes when the log is abandoned. */
uint64_t identity_log_owner(const struct identity *identity);
/* The value that two members must share to connect: a hash of the cluster ID, the generation,
 * the initial engine and the message format. */
uint64_t identity_link(const struct identity *identity);
/* The cluster's first configuration: all initial members vote, with majority quorums. */
struct era identity_era(const struct identity *identity);

#endif
