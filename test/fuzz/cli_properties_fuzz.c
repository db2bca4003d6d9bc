/* Any file is parsed as Java properties or refused, and any text as JVM options. */
#include "cli/serve/properties.h"
#include "world/real.h"

static const char *same_key(const char *name)
{
    return name;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct properties properties;
    properties.count = 0;
    arena_init(&properties.arena, mem_system());
    (void)properties_parse(&properties, bytes_of(data, size));
    for (enum jvm_syntax syntax = JVM_UNQUOTED; syntax <= JVM_ARGUMENT_FILE; syntax++) {
        char *rest = arena_string(&properties.arena, bytes_of(data, size));
        for (char *option; (option = properties_next_option(&rest, syntax)) != NULL;)
            properties_add_option(&properties, option, same_key);
    }
    for (size_t i = 0; i < properties.count; i++)
        ensure(strlen(properties.of[i].key) + strlen(properties.of[i].value) <= size);
    arena_release(&properties.arena);
    return 0;
}
