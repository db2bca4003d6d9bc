/* Opens a backup file. One that `consul snapshot save` got from Synod is wrapped in a gzipped tar
 * archive with a fixed layout (front/consul/snapshot.c). */
#include "backup/unwrap.h"

#include "world/file_map.h"

#include <errno.h>
#include <stdlib.h>
#include <zlib.h>

#define TAR_BLOCK ((size_t)512)
#define DEFLATE_RATIO_MAX 1032U

static const char damaged[] = "is damaged or truncated: it cannot be decompressed";

static const char *extract(gzFile file, struct bytes *bytes, void **ret_memory)
{
    char blocks[8][TAR_BLOCK];
    if (gzfread(blocks, TAR_BLOCK, 3, file) != 3) /* meta.json between two headers */
        return damaged;
    if (strncmp(blocks[0], "meta.json", TAR_BLOCK) != 0)
        return "is not a backup: it is compressed, so unpack it with gunzip first";
    struct bytes meta = bytes_of(blocks[1], TAR_BLOCK);
    if (!bytes_begin(bytes_cut(&meta, ','), bytes_text("{\"ID\":\"synod-")))
        return "is a snapshot of a Consul server, which Synod cannot read. Restore it into Consul, "
               "and copy the keys with `synod import consul URL`";
    (void)bytes_cut(&meta, ':');
    struct reader r = reader_of(bytes_cut(&meta, ','));
    size_t size = read_digits(&r, 10, bytes->size * DEFLATE_RATIO_MAX);
    if (!reader_done(&r) || size == 0)
        return damaged;
    *ret_memory = malloc(size);
    if (*ret_memory == NULL)
        return "does not fit in memory: extract state.bin with tar, and use that file";
    *bytes = bytes_of(*ret_memory, size);
    int error;
    bool whole = gzfread(*ret_memory, 1, size, file) == size &&
                 gzfread(blocks, 1, sizeof blocks, file) < sizeof blocks;
    (void)gzerror(file, &error); /* the CRC is checked at the end */
    return whole && error == Z_OK ? NULL : damaged;
}

const char *unwrap_backup(const char *path, struct bytes *bytes, void **ret_memory)
{
    if (!bytes_begin(*bytes, bytes_text("\x1f\x8b\x08")))
        return NULL;
    gzFile file = gzopen(path, "rbe");
    if (file == NULL)
        return "cannot be opened";
    const char *problem = extract(file, bytes, ret_memory);
    (void)gzclose(file);
    return problem;
}

bool backup_file_open(const char *path, bool unchecked, struct database *ret_database,
                      struct text *error)
{
    static void *unwrapped;
    char why[256];
    struct text cause = text_of(why, sizeof why);
    struct bytes bytes;
    if (!file_map(path, &bytes))
        return text_fail(error, "%s: %s", path, strerror(errno));
    const char *problem = unwrap_backup(path, &bytes, &unwrapped);
    if (problem == NULL && database_open(bytes, unchecked, &cause, ret_database) != STATUS_OK)
        problem = why;
    return problem == NULL || text_fail(error, "%s %s", path, problem);
}
