/* The file with the hash of root's first password. */
#ifndef SYNOD_MEMBER_ROOT_HASH_H
#define SYNOD_MEMBER_ROOT_HASH_H

#include "base/base.h"

#define ROOT_HASH_SIZE 60

/* The file has one bcrypt hash, which "root:" may precede and white space may follow. */
bool root_hash_read(const char *path, char ret_hash[ROOT_HASH_SIZE + 1], struct text *error);

#endif
