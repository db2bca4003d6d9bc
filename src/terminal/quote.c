/* Quotes words for the commands that Synod suggests. */
#include "base/unicode.h"
#include "terminal/print.h"

#include <ctype.h>
#include <stdlib.h>

static bool is_plain(struct bytes word)
{
    for (size_t i = 0; i < word.size; i++)
        if (!isalnum(word.data[i]) &&
            (word.data[i] == 0 || strchr("_-./:,@=%+", word.data[i]) == NULL))
            return false;
    return word.size > 0 && word.data[0] != '='; /* zsh expands a leading one */
}

void text_shell_word(struct text *text, const char *before, struct bytes word)
{
    const char *quote = is_plain(word) ? "" : "'";
    bool escapes = !bytes_printable(word); /* it needs $'...' */
    text_print(text, "%s%s%s", before, escapes ? "$" : "", quote);
    for (size_t i = 0; i < word.size; i++) {
        uint8_t c = word.data[i];
        if (escapes && (c < ' ' || c > '~' || c == '\\' || c == '\''))
            text_print(text, "\\%03o", c);
        else if (c == '\'')
            text_add(text, "'\\''");
        else
            text_bytes(text, bytes_of(&c, 1));
    }
    text_add(text, quote);
}

void print_shell_word(FILE *out, const char *before, struct bytes word)
{
    size_t capacity = 4 * word.size + sizeof "$''";
    char *quoted = allocated(malloc(capacity));
    struct text text = text_of(quoted, capacity);
    text_shell_word(&text, "", word);
    fprintf(out, "%s%s", before, quoted);
    free(quoted);
}
