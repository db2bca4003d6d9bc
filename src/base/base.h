/* The ground floor, as other modules include it: status, panic, bytes, memory, containers,
 * checksums, and the C headers that everything is written in. */
#ifndef SYNOD_BASE_BASE_H
#define SYNOD_BASE_BASE_H

#include "base/arena.h"
#include "base/blob.h"
#include "base/buffer.h"
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/duration.h"
#include "base/hash.h"
#include "base/heap.h"
#include "base/id_tree.h"
#include "base/list.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/panic.h"
#include "base/prng.h"
#include "base/sort.h"
#include "base/status.h"
#include "base/text.h"

#include <inttypes.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#endif
