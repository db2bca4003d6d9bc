/* Any file is read as the --config-file of `synod serve`, or refused with its name. */
#include "cli/serve/serve.h"

#include "memory_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct options_spec spec = {.command = "serve",
                                             .tables = {serve_flags, serve_flags_unused}};
    char error[512];
    char ignored[128];
    struct options options;
    struct serve serve = {.options = &options,
                          .ignored = text_of(ignored, sizeof ignored),
                          .error = text_of(error, sizeof error)};
    const char *path = memory_file(bytes_of(data, size));
    char **argv = (char *[]){(char *)"serve", (char *)"--config-file", (char *)path, NULL};
    ensure(options_parse(&options, &spec, 3, argv) == OPTIONS_RUN);
    bool valid = serve_config_read(&serve);
    ensure(valid ? serve.error.size == 0 : bytes_begin(bytes_text(error), bytes_text(path)));
    options_release(&options);
    return 0;
}
