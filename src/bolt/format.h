/* Constants of the bbolt file format, shared by the reader and the writer. All fields are
 * little-endian. */
#ifndef SYNOD_BOLT_FORMAT_H
#define SYNOD_BOLT_FORMAT_H

#include "bolt/bolt.h"

#define PAGE_HEADER 16u /* u64 number, u16 flags, u16 count, u32 overflow pages */
/* A leaf element: u32 flags, u32 key offset, u32 key size, u32 value size. A branch element: u32
 * key offset, u32 key size, u64 page. Offsets are relative to the element. */
#define ELEMENT 16u
#define META_SIZE 64u /* after the page header */
#define META_SUMMED 56u

#define FLAG_BRANCH 0x01u
#define FLAG_LEAF 0x02u
#define FLAG_META 0x04u
#define FLAG_FREELIST 0x10u
#define ELEMENT_BUCKET 0x01u /* its value is a bucket: u64 root, u64 sequence */

#define BOLT_MAGIC 0xED0CDAEDu
#define BOLT_VERSION 2u

static inline uint64_t meta_sum(const uint8_t *meta)
{
    uint64_t sum = UINT64_C(14695981039346656037); /* FNV-1a */
    for (size_t i = 0; i < META_SUMMED; i++)
        sum = (sum ^ meta[i]) * UINT64_C(1099511628211);
    return sum;
}

#endif
