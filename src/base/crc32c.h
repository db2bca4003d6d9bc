/* Choosing the implementation of crc32c() (base/hash.h). The result never depends on the choice. */
#ifndef SYNOD_BASE_CRC32C_H
#define SYNOD_BASE_CRC32C_H

/* Declares that the CPU has the CRC32C instruction; call it before any thread starts. On arm64 only
 * the kernel knows that, and base makes no system calls. On x86-64 crc32c() asks the CPU itself. */
void crc32c_use_instruction(void);

#endif
