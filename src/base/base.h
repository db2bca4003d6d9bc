/* The ground floor, as other modules include it: status, panic, bytes, memory, containers,
 * checksums, and the C headers that everything is written in. */
#ifndef SYNOD_BASE_BASE_H
#define SYNOD_BASE_BASE_H

#include "base/buffer.h"
#include "base/bytes.h"
#include "base/codec.h"
#include "base/containers.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/status.h"
#include "base/text.h"

#include <inttypes.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#endif
