/* What an allocator tells the owner of long-lived blocks, so that the owner can move them together.
 * To move a block, allocate one of the same size, copy it, and free the old one. */
#ifndef SYNOD_BASE_PACKER_H
#define SYNOD_BASE_PACKER_H

#include "base/base.h"

struct packer {
    /* Whether moving the block now would help to empty its page. */
    bool (*should_move)(struct packer *packer, const void *at, size_t size);
    /* The bytes of free blocks in pages that also hold used ones. */
    size_t (*slack)(struct packer *packer);
};

#endif
