#include "terminal/input.h"

#include "base/unicode.h"
#include "terminal/print.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>

bool read_all(const char *path, const char *command, uint8_t **ret_data, size_t *ret_size)
{
    FILE *in = strcmp(path, "-") == 0 ? stdin : fopen(path, "rb");
    char *data = NULL;
    FILE *copy = in != NULL ? open_memstream(&data, ret_size) : NULL;
    bool good = copy != NULL;
    for (char piece[BUFSIZ]; good && !feof(in);) {
        size_t size = fread(piece, 1, sizeof piece, in);
        good = !ferror(in) && fwrite(piece, 1, size, copy) == size;
    }
    good = copy != NULL && fclose(copy) == 0 && good;
    if (!good) {
        print_safely(stderr, "synod %s: %s: %s\n", command, path, strerror(errno));
        free(data);
    }
    if (in != NULL && in != stdin)
        fclose(in);
    *ret_data = good ? (uint8_t *)data : NULL;
    return good;
}

bool read_text(const char *path, const char *command, uint8_t **ret_data, size_t *ret_size)
{
    if (!read_all(path, command, ret_data, ret_size))
        return false;
    struct bytes file = bytes_of(*ret_data, *ret_size);
    if (bom_is_wide(file)) {
        print_safely(stderr, "synod %s: %s " BOM_WIDE_ERROR "\n", command,
                     strcmp(path, "-") == 0 ? "standard input" : path);
        free(*ret_data);
        *ret_data = NULL;
        return false;
    }
    *ret_size = bom_skip(file).size;
    memmove(*ret_data, *ret_data + file.size - *ret_size, *ret_size + 1);
    return true;
}

bool token_valid(struct bytes token)
{
    for (size_t i = 0; i < token.size; i++) {
        if (token.data[i] <= ' ' || token.data[i] > '~')
            return false;
    }
    return token.size > 0 && token.size <= TOKEN_MAX;
}

bool token_file_read(const char *path, const char *command, char ret_token[TOKEN_MAX + 1])
{
    const char *name = strcmp(path, "-") == 0 ? "standard input" : path;
    uint8_t *data;
    size_t size;
    if (!read_text(path, command, &data, &size))
        return false;
    while (size > 0 && isspace(data[size - 1]))
        size--;
    struct bytes token = bytes_of(data, size);
    while (token.size > 0 && isspace(token.data[0]))
        token = bytes_from(token, 1);
    bool valid = token_valid(token) && bytes_to_string(token, ret_token, TOKEN_MAX + 1);
    if (size == 0)
        print_safely(stderr, "synod %s: %s is empty: it must contain the token's secret\n", command,
                     name);
    else if (!valid)
        print_safely(stderr,
                     "synod %s: %s must contain only the token's secret: one line of at most %u "
                     "ASCII characters, without spaces\n",
                     command, name, TOKEN_MAX);
    free(data);
    return valid;
}
