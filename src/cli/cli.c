/* Running a command, and reading what it is given. */
#include "cli/cli.h"

#include <errno.h>
#include <stdlib.h>

int command_run(const struct subcommand *command, int argc, char **argv)
{
    struct options options;
    struct session session;
    if (command->main != NULL)
        return command->main(argc, argv);
    enum options_result result = options_parse(&options, command->spec, argc, argv);
    if (result != OPTIONS_RUN)
        return options_exit_code(result);
    enum exit_code code =
        command->run != NULL ? command->run(&options) : session_open(&session, &options);
    if (command->run == NULL && code == EXIT_CODE_OK) {
        code = command->in_session(&session, &options);
        session_release(&session);
    }
    options_release(&options);
    return (int)code;
}

bool read_all(const char *path, const char *command, uint8_t **ret_data, size_t *ret_size)
{
    bool standard = strcmp(path, "-") == 0;
    FILE *in = standard ? stdin : fopen(path, "rb");
    uint8_t *data = NULL;
    size_t size = 0;
    size_t capacity = 0;
    bool good = in != NULL;
    while (good) {
        if (size + 1 >= capacity) {
            capacity = capacity == 0 ? 64 * 1024 : capacity * 2;
            uint8_t *grown = realloc(data, capacity);
            good = grown != NULL;
            data = good ? grown : data;
            if (!good)
                break;
        }
        size_t got = fread(data + size, 1, capacity - size - 1, in);
        size += got;
        if (got == 0) {
            good = !ferror(in);
            break;
        }
    }
    if (!good) {
        fprintf(stderr, "synod %s: %s: %s\n", command, path, strerror(errno));
        free(data);
        data = NULL;
    } else {
        data[size] = 0;
    }
    if (in != NULL && !standard)
        fclose(in);
    *ret_data = data;
    *ret_size = good ? size : 0;
    return good;
}

bool lease_parse(const char *text, int64_t *ret_id)
{
    char *end = NULL;
    if (text[0] == '-' || text[0] == '+' || text[0] == ' ')
        return false;
    errno = 0;
    unsigned long long id = strtoull(text, &end, 16);
    *ret_id = (int64_t)id;
    return end != text && *end == '\0' && errno == 0;
}
