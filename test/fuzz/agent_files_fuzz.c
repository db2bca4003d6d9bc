/* Any file is read as a Consul configuration, or refused with its name. */
#include "agent/config/files.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char buffer[512];
    struct text error = text_of(buffer, sizeof buffer);
    struct log log = {.fd = -1, .level = LOG_ERROR};
    struct agent_files files = agent_files_new(&log);
    bool valid = agent_files_parse(&files, "file", bytes_of(data, size), &error);
    ensure(valid ? error.size == 0 : bytes_begin(bytes_text(buffer), bytes_text("file")));
    ensure(json_dumpb(files.definitions, NULL, 0, 0) > 0);
    agent_files_release(&files);
    return 0;
}
