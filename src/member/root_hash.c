/* Reads --root-password-hash-file. */
#include "member/root_hash.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>

#define FLAG "--root-password-hash-file"
#define COST_MIN 4
#define COST_MAX 31
#define SALT_AT 7 /* after "$2b$10$" */

static bool is_bcrypt(const char *hash)
{
    static const char digits[] = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    if (strlen(hash) != ROOT_HASH_SIZE || strncmp(hash, "$2", 2) != 0 ||
        strchr("aby", hash[2]) == NULL || hash[3] != '$' || !isdigit((unsigned char)hash[4]) ||
        !isdigit((unsigned char)hash[5]) || hash[6] != '$')
        return false;
    int cost = (hash[4] - '0') * 10 + (hash[5] - '0');
    return cost >= COST_MIN && cost <= COST_MAX &&
           strspn(hash + SALT_AT, digits) == ROOT_HASH_SIZE - SALT_AT;
}

bool root_hash_read(const char *path, char ret_hash[ROOT_HASH_SIZE + 1], struct text *error)
{
    static const char user[] = "root:";
    char line[128];
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return text_fail(error, FLAG ": cannot open %s: %s", path, strerror(errno));
    size_t size = fread(line, 1, sizeof line - 1, file);
    int failure = ferror(file) != 0 ? errno : 0;
    (void)fclose(file);
    if (failure != 0)
        return text_fail(error, FLAG ": cannot read %s: %s", path, strerror(failure));
    bool whole = size < sizeof line - 1;
    while (size > 0 && isspace((unsigned char)line[size - 1]))
        size--;
    line[size] = '\0';
    const char *hash = strncmp(line, user, strlen(user)) == 0 ? line + strlen(user) : line;
    if (!whole || strlen(line) != size || !is_bcrypt(hash))
        return text_fail(error,
                         FLAG ": %s must contain one bcrypt hash, not the password. Create it with "
                              "`htpasswd -nBC 10 root`",
                         path);
    memcpy(ret_hash, hash, ROOT_HASH_SIZE + 1);
    return true;
}
