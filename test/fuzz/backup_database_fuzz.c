/* Any bytes as an etcd's database: no crash, and what is taken can be saved again.
 *
 * Raw bytes seldom have the right checksum in their first page. So most inputs are the pages behind
 * a good beginning, and get the numbers that pages have to bear. */
#include "backup/database.h"
#include "base/status.h"

#include "front_etcd/support_replica.c" /* NOLINT(bugprone-suspicious-include) */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void restore(struct bytes bytes, bool unchecked)
{
    char line[256];
    struct text error = text_of(line, sizeof line);
    struct database database;
    struct database_status status;
    static const struct database_change change = {.bump = 1, .lease_checkpoints = true};
    if (database_open(bytes, unchecked, &error, &database) != STATUS_OK)
        return;
    (void)database_status(&database, &error, &status);
    struct users users;
    users_init(&users, fake_mem());
    (void)database_users(&database, &users, &error);
    users_release(&users);
    struct machine *machine =
        machine_new(fake_mem(), &(struct era){.number = 1, .cluster_version = 1});
    (void)database_extras(&database, machine, &error);
    machine_free(machine);
    struct store *store = store_new(fake_mem());
    if (database_restore(&database, &change, store, &error) == STATUS_OK) {
        struct buffer saved;
        buffer_init(&saved, fake_mem(), SIZE_MAX / 2);
        struct store_saver *saver = store_save(store);
        while (store_save_next(saver, &saved))
            continue;
        store_save_end(saver);
        struct store *copy = store_new(fake_mem());
        struct store_loader *loader = store_load(copy);
        ensure(store_load_piece(loader, buffer_bytes(&saved)) == STATUS_OK);
        ensure(store_load_end(loader) == STATUS_OK);
        ensure(store_revision(copy) == store_revision(store));
        store_free(copy);
        buffer_release(&saved);
    }
    store_free(store);
}

/* The input is the content of a backup of the first release, and gets a valid trailer. */
static void restore_legacy(struct bytes content)
{
    struct buffer file;
    size_t padding = (512 - (content.size + 16) % 512) % 512;
    buffer_init(&file, fake_mem(), SIZE_MAX / 2);
    buffer_append(&file, content);
    for (size_t i = 0; i < padding; i++)
        buffer_u8(&file, 0);
    buffer_u64(&file, content.size);
    buffer_append(&file, bytes_text("synodsnp"));
    restore(buffer_bytes(&file), true);
    buffer_release(&file);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0 || data[0] == 0) {
        restore(bytes_of(data, size), false);
        return 0;
    }
    if (data[0] == 'L') {
        restore(bytes_of(data + 1, size - 1), true);
        restore_legacy(bytes_of(data + 1, size - 1));
        return 0;
    }
    struct buffer file;
    /* Of the keys, the users or the extras; the first byte also says which of them has the first
     * page. */
    static const char *const names[3][3] = {{"key", "lease", "meta"},
                                            {"auth", "authRoles", "authUsers"},
                                            {"key", "meta", DATABASE_EXTRAS}};
    struct bolt_bucket buckets[3];
    for (unsigned i = 0; i < 3; i++)
        buckets[i] = (struct bolt_bucket){names[data[0] >= 192 ? 2 : data[0] % 2][i],
                                          BOLT_HEADER_PAGES + (i + data[0]) % 3};
    uint64_t pages = BOLT_HEADER_PAGES + 3 + size / BOLT_PAGE;
    buffer_init(&file, fake_mem(), SIZE_MAX / 2);
    bolt_header(&file, fake_mem(), buckets, 3, pages);
    buffer_append(&file, bytes_of(data + 1, size - 1));
    size_t given = file.size;
    memset(buffer_extend(&file, pages * BOLT_PAGE - given), 0, pages * BOLT_PAGE - given);
    for (uint64_t i = BOLT_HEADER_PAGES; i < pages; i++) {
        store_u64(file.data + i * BOLT_PAGE, i);
        if (i * BOLT_PAGE >= given)
            file.data[i * BOLT_PAGE + 8] = 2; /* an empty leaf */
    }
    restore(buffer_bytes(&file), false);
    buffer_release(&file);
    return 0;
}
