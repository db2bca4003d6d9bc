/* Identity: who this member is, on its disk, decided at bootstrap. Flags change only its name
 * afterwards, and the list of members in it follows the log. The file "identity" in the data
 * directory; format: doc/formats/identity.md.
 *
 * `disk` is a random number made with the directory: the cluster remembers with which disks it
 * began, so a member that comes back with another one has lost its memory, and its promises with
 * it. `log` is drawn anew whenever a log is given up because it is damaged or gone; files of an
 * earlier one are told by it. */
#ifndef SYNOD_REPLICA_IDENTITY_H
#define SYNOD_REPLICA_IDENTITY_H

#include "quorum/quorum.h"
#include "world/world.h"

#define IDENTITY_NAME_MAX 254 /* a DNS name, and the terminator */
#define IDENTITY_URL_MAX 272  /* such a name with a final dot, a scheme and a port */
/* The same bounds in version 4 of the encoding. A longer name is stored abbreviated, because the
 * log and --name have all of it. A longer URL needs version 5, which earlier releases refuse. */
#define IDENTITY_V4_NAME_MAX 128
#define IDENTITY_V4_URL_MAX 256
#define IDENTITY_URLS_MAX 4

/* Of its encoding. */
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
    uint64_t log;        /* 0: the first */
    uint64_t generation; /* 0; drawn when the cluster goes on with a part of its members after the
                          * others were given up: they may not come back */
    uint32_t era;        /* in which the cluster began, */
    uint16_t engine;     /* and with which engine: engine_ops.id */
    uint16_t self;       /* node number */
    uint32_t founders;   /* the first so many members were there when the cluster began; the others
                          * are those that a new member was told of when it came */
    uint32_t members_count;
    struct identity_member members[MEMBERS_MAX];
    bool outdated; /* it was read from a file of an older format */
};

/* NOT_FOUND if the directory has none yet. CORRUPT, UNSUPPORTED or INVALID with a text. */
enum status identity_load(struct world *world, struct text *error,
                          struct identity *ret_identity) MUST_CHECK;
/* The same bytes, for a member that is about to join: `self` is its number. False if they do not
 * fit, or are none. */
bool identity_encode(struct buffer *out, const struct identity *identity);
bool identity_equal(const struct identity *a, const struct identity *b);
enum status identity_decode(struct bytes file, struct identity *ret_identity) MUST_CHECK;
/* Written beside, synced, renamed: there is a whole file, the old one or none. */
enum status identity_write(struct world *world, struct mem *mem, const struct identity *identity,
                           struct text *error) MUST_CHECK;
/* The same without waiting for the disk. One at a time. */
void identity_write_later(struct world *world, struct mem *mem, const struct identity *identity,
                          void (*done)(void *owner, enum status status), void *owner);
/* Whether the flags may mean another member or cluster than the directory, so that the peers in
 * them should be asked which member has this address. */
bool identity_in_doubt(const struct identity *found, const struct identity *wanted);
/* Judges the directory by the identity that a peer has `told` for this address. False: it is
 * another member's or cluster's. If the peer confirms it, it replaces `wanted`. */
bool identity_check_with_peer(const struct identity *found, const struct identity *told,
                              struct identity *wanted, struct text *error) MUST_CHECK;
/* Who lives in this directory: whoever did, or else `wanted`, which is made. A member that others
 * can teach comes back from the loss of its log or its identity; one that is alone does not.
 * `segment_bytes`: as in replica_config.
 * MISMATCH: somebody else's directory. */
enum status identity_open(struct world *world, struct mem *mem, const struct identity *wanted,
                          uint64_t segment_bytes, struct text *error,
                          struct identity *ret_identity) MUST_CHECK;
/* A question that begins with this asks for the peer URL of the member whose name follows. */
#define QUESTION_BY_NAME '?'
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
/* Gives the log up: whatever it holds does not count any more, and the member begins anew. */
enum status identity_begin_anew(struct world *world, struct mem *mem, struct identity *identity,
                                struct text *error) MUST_CHECK;
/* Makes a new generation: whoever has the one before is a stranger from then on. */
enum status identity_separate(struct world *world, struct mem *mem, struct identity *identity,
                              struct text *error) MUST_CHECK;
/* The member with this node number; never NULL for identity->self. */
const struct identity_member *identity_member(const struct identity *identity, uint16_t node);
/* Its place among the members with which the cluster began; -1: it came later. */
int identity_founder(const struct identity *identity, uint16_t node);
/* Whose log this is, as its files say: this member's, since it last began anew. */
uint64_t identity_log_owner(const struct identity *identity);
/* By what the links of members know each other: of one cluster and one generation of it, which
 * began with one engine, and with one format of messages. */
uint64_t identity_link(const struct identity *identity);
/* The first era of the cluster, in which all of its members vote, by majority. */
struct era identity_era(const struct identity *identity);

#endif
