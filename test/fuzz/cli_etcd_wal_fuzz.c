/* Any file is refused, or read as the WAL of a restore with this member among its members. */
#include "member/offline/etcd_wal.h"

static void read_wal(struct bytes wal)
{
    static struct identity identity;
    if (etcd_wal_read_restored(wal, &identity) == STATUS_OK)
        ensure(identity.self >= 1 && identity.self <= identity.members_count);
}

/* The input is also taken as records (type, size, data), which get valid frames and checksums. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static uint8_t wal[64 * 1024];
    struct reader input = reader_of(bytes_of(data, size));
    size_t used = 0;
    uint32_t crc = 0;
    read_wal(bytes_of(data, size));
    while (!input.failed && reader_left(&input) > 0 && used + 512 < sizeof wal) {
        uint8_t type = read_u8(&input);
        struct bytes record = read_bytes(&input, read_u8(&input));
        crc = crc32c(crc, record);
        uint8_t *at = wal + used + 8;
        const uint64_t fields[] = {1 << 3, type, 2 << 3, crc, 3 << 3 | 2, record.size};
        for (size_t i = 0; i < COUNT_OF(fields); i++)
            at += store_varint(at, fields[i]);
        for (size_t i = 0; i < record.size; i++)
            *at++ = record.data[i];
        store_u64(wal + used, (uint64_t)(at - wal) - used - 8);
        used = (size_t)(at - wal);
    }
    read_wal(bytes_of(wal, used));
    return 0;
}
