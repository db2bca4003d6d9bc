/* Reads the files that a user names: data, texts and tokens. */
#ifndef SYNOD_TERMINAL_INPUT_H
#define SYNOD_TERMINAL_INPUT_H

#include "base/base.h"

/* The contents of a file ("-" is standard input), followed by a zero byte that ret_size does not
 * count; free *ret_data. False after a message. */
bool read_all(const char *path, const char *command, uint8_t **ret_data, size_t *ret_size);
/* The same for a text file: without its byte order mark. UTF-16 is an error. */
bool read_text(const char *path, const char *command, uint8_t **ret_data, size_t *ret_size);

#define TOKEN_MAX 1024u

/* Can it be sent in an HTTP header as it is? That takes 1 to TOKEN_MAX visible ASCII characters. */
bool token_valid(struct bytes token);
/* A file that holds one such token, with any white space around it. False after a message, which
 * never quotes the file. */
bool token_file_read(const char *path, const char *command, char ret_token[TOKEN_MAX + 1]);

#endif
