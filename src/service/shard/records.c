/* Stores and reads the records of prefix moves (struct shard). A target has one row, and a source
 * has one for each prefix that it has frozen or given up. */
#include "service/shard/records.h"

#include "service/kv/command.h"

#define TAG_MOVE 'm' /* key of a source's row; followed by the prefix */
#define TAG_OWN 't'  /* key of a target's row: the prefix that this cluster receives or owns */

static struct keyspace *rows_of(const struct machine *machine)
{
    return machine_keyspace(machine, KEYSPACE_SHARD);
}

void code_shard(struct codec *c, struct shard *shard)
{
    code_byte(c, &shard->phase, SHARD_DROPPED);
    code_flags(c, (bool *[]){&shard->has_compaction_key, &shard->from_etcd}, 2);
    code_sized(c, &shard->prefix);
    code_u64(c, &shard->cluster);
    code_sized(c, &shard->ticket);
    code_varint(c, &shard->number);
    code_signed(c, &shard->revision);
    code_signed(c, &shard->last_revision);
    code_sized(c, &shard->local_keys);
    code_sized(c, &shard->endpoints);
    code_varint(c, &shard->thaw_ms);
}

static bool local_keys_valid(struct bytes keys)
{
    struct reader r = reader_of(keys);
    for (uint32_t count = 0; reader_left(&r) > 0 && !r.failed; count++) {
        size_t size = read_sized(&r).size;
        if (size == 0 || size > FENCE_PREFIX_MAX || count == SHARD_LOCAL_KEYS_MAX)
            return false;
    }
    return !r.failed;
}

static bool endpoints_valid(struct bytes endpoints)
{
    for (size_t i = 0; i < endpoints.size; i++) {
        if (endpoints.data[i] <= ' ' || endpoints.data[i] > '~')
            return false;
    }
    return endpoints.size <= SHARD_ENDPOINTS_MAX;
}

/* thaw_ms is a time plus a duration, and each of them is at most CLOCK_MAX. */
bool shard_valid(const struct shard *shard)
{
    return shard->prefix.size <= FENCE_PREFIX_MAX &&
           (shard->ticket.size == 0 || shard->ticket.size == SHARD_TICKET_SIZE) &&
           shard->revision >= 0 && shard->revision < COPY_NUMBER_MAX &&
           shard->thaw_ms <= 2 * CLOCK_MAX && local_keys_valid(shard->local_keys) &&
           endpoints_valid(shard->endpoints);
}

static bool is_own(const struct shard *shard)
{
    return shard->phase == SHARD_RECEIVING || shard->phase == SHARD_ACTIVE;
}

static struct bytes key_of(const struct shard *shard, uint8_t buffer[1 + FENCE_PREFIX_MAX])
{
    buffer[0] = is_own(shard) ? TAG_OWN : TAG_MOVE;
    return bytes_of(buffer, 1 + (is_own(shard) ? 0 : bytes_copy(buffer + 1, shard->prefix).size));
}

static bool decode(struct bytes value, struct shard *ret_shard)
{
    struct codec c = {.in = reader_of(value)};
    *ret_shard = (struct shard){0};
    code_shard(&c, ret_shard);
    return reader_done(&c.in);
}

void shard_store(struct machine *machine, const struct shard *shard)
{
    uint8_t buffer[1 + FENCE_PREFIX_MAX];
    struct shard copy = *shard;
    buffer_clear(&machine->row);
    code_shard(&(struct codec){.out = &machine->row}, &copy);
    keyspace_put(rows_of(machine), key_of(shard, buffer), buffer_bytes(&machine->row));
}

void shard_move_delete(struct machine *machine, struct bytes prefix)
{
    uint8_t buffer[1 + FENCE_PREFIX_MAX];
    (void)keyspace_delete(rows_of(machine), key_of(&(struct shard){.prefix = prefix}, buffer));
}

bool shard_own(const struct machine *machine, struct shard *ret_shard)
{
    struct bytes value;
    return keyspace_get(rows_of(machine), bytes_of((const uint8_t[]){TAG_OWN}, 1), &value) &&
           decode(value, ret_shard);
}

bool shard_move_at(const struct machine *machine, uint32_t index, struct shard *ret_move)
{
    struct row row;
    return keyspace_at(rows_of(machine), index, &row) && row.key.data[0] == TAG_MOVE &&
           decode(row.value, ret_move);
}

bool shard_move_covering(const struct machine *machine, struct bytes prefix, struct shard *ret_move)
{
    for (uint32_t i = 0; shard_move_at(machine, i, ret_move); i++) {
        if (bytes_begin(prefix, ret_move->prefix))
            return true;
    }
    return false;
}

bool shard_move_of(const struct machine *machine, struct bytes prefix, struct shard *ret_move)
{
    return shard_move_covering(machine, prefix, ret_move) && ret_move->prefix.size == prefix.size;
}

struct key_range shard_range(struct bytes prefix, uint8_t buffer[FENCE_PREFIX_MAX])
{
    struct bytes end = bytes_of(buffer, prefix_end(prefix.data, prefix.size, buffer));
    /* For an empty prefix, `end` is "\0", and the range from "\0" to "\0" means all keys. */
    return (struct key_range){prefix.size > 0 ? prefix : end, end};
}

enum status shard_records_loaded(struct machine *machine, bool backup)
{
    struct row row;
    (void)backup;
    for (bool more = keyspace_seek(rows_of(machine), BYTES_EMPTY, &row); more;
         more = keyspace_next(&row)) {
        uint8_t buffer[1 + FENCE_PREFIX_MAX];
        struct shard shard;
        if (!decode(row.value, &shard) || !shard_valid(&shard) || shard.phase == SHARD_NONE ||
            shard.ticket.size == 0 || !bytes_equal(key_of(&shard, buffer), row.key))
            return STATUS_INVALID;
    }
    return keyspace_rows(rows_of(machine)) <= SHARD_MOVES_MAX + 1 ? STATUS_OK : STATUS_INVALID;
}
