/* ZooKeeper's compressed snapshots (snapshot.compression.method): gzip, and the stream format of
 * snappy-java. The format is recognised by the first bytes, not by the file's name. */
#ifndef SYNOD_MIGRATE_ZOOKEEPER_DECOMPRESS_H
#define SYNOD_MIGRATE_ZOOKEEPER_DECOMPRESS_H

#include "base/base.h"

/* If `*file` is compressed, decompresses it into the empty buffer `out` and points `*file` there.
 * Returns NULL, or what is wrong with the file. */
const char *decompress(struct bytes *file, struct buffer *out);

#endif
