/* The values of --value-compression. */
#include "member/internal.h"

const char *compression_mode_name(size_t mode)
{
    static const char *const names[] = {[COMPRESSION_AUTO] = "auto",
                                        [COMPRESSION_ON] = "on",
                                        [COMPRESSION_OFF] = "off",
                                        [COMPRESSION_FAST] = "lz4"};
    return mode < COUNT_OF(names) ? names[mode] : NULL;
}

enum compression_mode compression_mode_of(const char *name)
{
    for (size_t mode = 0; name != NULL && compression_mode_name(mode) != NULL; mode++) {
        if (strcmp(name, compression_mode_name(mode)) == 0)
            return (enum compression_mode)mode;
    }
    return COMPRESSION_AUTO;
}
