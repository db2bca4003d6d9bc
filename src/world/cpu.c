/* Enables optional CPU instructions that only the kernel can report: CRC32C on arm64. */
#include "world/cpu.h"

#include "base/crc32c.h"

#include <sys/auxv.h>

void cpu_detect(void)
{
#if defined(__aarch64__)
    if ((getauxval(AT_HWCAP) & HWCAP_CRC32) != 0)
        crc32c_use_instruction();
#endif
}
