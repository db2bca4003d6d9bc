/* The checksums of blobs. They are apart from buffer.c, because libsynod is built without CRC-32C.
 */
#include "base/buffer.h"
#include "base/hash.h"

void blob_seal(struct blob *blob)
{
    if (blob != NULL && blob->seal == 0)
        blob_seal_with(blob, crc32c(0, blob_bytes(blob)));
}

void blob_seal_with(struct blob *blob, uint32_t checksum)
{
    if (blob != NULL)
        blob->seal = UINT64_C(1) << 32 | checksum;
}

bool blob_intact(const struct blob *blob)
{
    return blob == NULL || blob->seal == 0 || (uint32_t)blob->seal == crc32c(0, blob_bytes(blob));
}
