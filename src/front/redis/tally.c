/* Members exchange their numbers of subscribers in bulletins, which bypass the log and may be lost.
 *
 * Channels are spread over buckets by their IDs. A member sends a bucket when it has changed, or
 * when a peer asks for it. Every bulletin has the digests of all buckets, so a peer notices what it
 * has missed. A member without subscribers falls silent, and a silent member's counts expire.
 *
 * A bulletin is a u64 with the buckets that the sender asks for. For each bucket follow a varint
 * digest (0: empty) and sized rows (none: not sent this time). A row is a u64 ID and a u32 count.
 * Rows are sorted by the bytes of their IDs. */
#include "front/redis/tally.h"

#include "replica/bulletin.h"

#include <openssl/sha.h>
#include <stdlib.h>

#define ID_SIZE 8u
#define ROW_SIZE 12u
#define REPEAT_MS 250u
#define PAUSE_MS_MIN 10u
#define BYTES_PER_MS 256u     /* bulletins share their links with the log */
#define BULLETIN_BYTES 32768u /* no further bucket is added beyond this size */
#define SILENCE_NS_MIN (2000 * NS_PER_MS)
#define NS_PER_MS UINT64_C(1000000)

static uint64_t bit_of(uint64_t bucket)
{
    return UINT64_C(1) << bucket;
}

static int row_compare(const void *left, const void *right)
{
    return memcmp(left, right, ID_SIZE);
}

/* The hash is cryptographic, so that a user cannot find a readable name with another's count. */
uint64_t tally_id(struct bytes name, bool shard)
{
    uint8_t hash[SHA256_DIGEST_LENGTH];
    if (SHA256(name.data, name.size, hash) == NULL)
        panic("out of memory");
    struct reader in = reader_of(bytes_of(hash, sizeof hash));
    return read_u64(&in) ^ shard;
}

/* --- Sending ---------------------------------------------------------------------------------- */

static void hurry(struct tally *tally)
{
    if (tally->carrier == NULL || tally->hurried || (tally->due | tally->wanted) == 0)
        return;
    uint64_t now = replica_now(tally->carrier->replica);
    tally->hurried = true;
    timer_set(front_timers(tally->carrier), &tally->timer,
              1 + (max_u64(tally->pause_ns, now) - now) / NS_PER_MS);
}

static uint64_t row_digest(const struct tally_row *row)
{
    return row->count == 0 ? 0 : hash_fold(row->id, row->count);
}

void tally_set(struct tally *tally, struct tally_row *row, uint32_t count)
{
    uint64_t bucket = row->id % TALLY_BUCKETS;
    if (row->count > 0)
        list_remove(&row->link);
    if (count > 0)
        list_push(&tally->rows[bucket], &row->link);
    tally->digests[bucket] -= row_digest(row);
    row->count = count;
    tally->digests[bucket] += row_digest(row);
    tally->due |= bit_of(bucket);
    hurry(tally);
}

/* Encodes the buckets that are due and fit. They take turns, so that changes starve none. */
static void encode_due(struct tally *tally, struct buffer *rows)
{
    size_t size = 0;
    for (uint32_t i = 0; i < TALLY_BUCKETS && size < BULLETIN_BYTES; i++) {
        uint32_t bucket = tally->next;
        struct buffer *out = &rows[bucket];
        tally->next = (bucket + 1) % TALLY_BUCKETS;
        if ((tally->due & bit_of(bucket)) == 0)
            continue;
        tally->due &= ~bit_of(bucket);
        list_each (at, &tally->rows[bucket]) {
            const struct tally_row *row = container_of(at, struct tally_row, link);
            buffer_u64(out, row->id);
            buffer_u32(out, row->count);
        }
        if (out->size > 0)
            qsort(out->data, out->size / ROW_SIZE, ROW_SIZE, row_compare);
        size += out->size;
    }
}

static void send_bulletin(struct tally *tally)
{
    struct replica *replica = tally->carrier->replica;
    struct buffer rows[TALLY_BUCKETS];
    struct buffer out;
    for (uint32_t i = 0; i < TALLY_BUCKETS; i++)
        buffer_init(&rows[i], tally->mem, INT32_MAX);
    encode_due(tally, rows);
    buffer_init(&out, tally->mem, INT32_MAX);
    buffer_u64(&out, tally->wanted);
    for (uint32_t i = 0; i < TALLY_BUCKETS; i++) {
        buffer_varint(&out, tally->digests[i]);
        buffer_sized(&out, buffer_bytes(&rows[i]));
        buffer_release(&rows[i]);
    }
    replica_bulletin(replica, buffer_bytes(&out));
    tally->wanted = 0;
    tally->pause_ns =
        replica_now(replica) + max_u64(PAUSE_MS_MIN, out.size / BYTES_PER_MS) * NS_PER_MS;
    buffer_release(&out);
}

/* --- Receiving -------------------------------------------------------------------------------- */

static void forget(struct tally_peer *peer)
{
    for (uint32_t i = 0; i < TALLY_BUCKETS; i++)
        blob_drop(peer->rows[i]);
    *peer = (struct tally_peer){0};
}

/* A new member takes an unused position, or else that of the longest silent one. */
static struct tally_peer *peer_of(struct tally *tally, uint64_t member)
{
    struct tally_peer *oldest = tally->peers;
    for (struct tally_peer *peer = tally->peers; peer < tally->peers + MEMBERS_MAX; peer++) {
        if (peer->member == member)
            return peer;
        if (peer->heard_ns < oldest->heard_ns)
            oldest = peer;
    }
    forget(oldest);
    oldest->member = member;
    return oldest;
}

static void on_bulletin(void *owner, uint64_t member, struct bytes body)
{
    struct tally *tally = owner;
    struct tally_peer *peer = peer_of(tally, member);
    struct reader in = reader_of(body);
    peer->heard_ns = replica_now(tally->carrier->replica);
    tally->due |= read_u64(&in);
    for (uint32_t i = 0; i < TALLY_BUCKETS; i++) {
        uint64_t digest = read_varint(&in);
        struct bytes rows = read_sized(&in);
        if (in.failed || digest == peer->digests[i])
            continue;
        if (digest != 0 && rows.size == 0) {
            tally->wanted |= bit_of(i);
            continue;
        }
        blob_drop(peer->rows[i]);
        peer->rows[i] = rows.size > 0 ? blob_copy(tally->mem, rows) : NULL;
        peer->digests[i] = digest;
    }
    hurry(tally);
}

uint64_t tally_elsewhere(const struct tally *tally, uint64_t id)
{
    uint8_t key[ID_SIZE];
    struct buffer out = buffer_over(key, sizeof key);
    uint64_t count = 0;
    buffer_u64(&out, id);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        struct bytes rows = blob_bytes(tally->peers[i].rows[id % TALLY_BUCKETS]);
        const uint8_t *row = NULL;
        if (rows.size > 0)
            row = bsearch(key, rows.data, rows.size / ROW_SIZE, ROW_SIZE, row_compare);
        if (row != NULL) {
            struct reader in = reader_of(bytes_of(row + ID_SIZE, ROW_SIZE - ID_SIZE));
            count += read_u32(&in);
        }
    }
    return count;
}

/* --- Lifecycle -------------------------------------------------------------------------------- */

/* Counts expire after the time for which a member that is cut off keeps its subscribers. */
static void on_timer(struct timer *timer)
{
    struct tally *tally = container_of(timer, struct tally, timer);
    uint64_t now = replica_now(tally->carrier->replica);
    uint64_t silence = max_u64(tally->carrier->config.leaderless_ns_max, SILENCE_NS_MIN);
    bool sends = (tally->due | tally->wanted) != 0;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        if (tally->peers[i].member != 0 && now > tally->peers[i].heard_ns + silence)
            forget(&tally->peers[i]);
    }
    for (uint32_t i = 0; i < TALLY_BUCKETS; i++)
        sends |= tally->digests[i] != 0;
    if (sends)
        send_bulletin(tally);
    tally->hurried = false;
    timer_set(front_timers(tally->carrier), timer, REPEAT_MS);
    hurry(tally);
}

void tally_init(struct tally *tally, struct mem *mem)
{
    *tally = (struct tally){.mem = mem};
    timer_init(&tally->timer, on_timer);
    for (uint32_t i = 0; i < TALLY_BUCKETS; i++)
        list_init(&tally->rows[i]);
}

void tally_start(struct tally *tally, struct front *carrier)
{
    tally->carrier = carrier;
    replica_on_bulletin(carrier->replica, tally, on_bulletin);
    timer_set(front_timers(carrier), &tally->timer, REPEAT_MS);
}

void tally_stop(struct tally *tally)
{
    for (uint32_t i = 0; i < TALLY_BUCKETS; i++) {
        list_each (at, &tally->rows[i])
            tally_set(tally, container_of(at, struct tally_row, link), 0);
    }
    if (tally->due != 0)
        send_bulletin(tally);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++)
        forget(&tally->peers[i]);
    replica_on_bulletin(tally->carrier->replica, NULL, NULL);
    timer_clear(front_timers(tally->carrier), &tally->timer);
    tally->carrier = NULL;
}
