/* Any text is refused as a record of synod apply, or is read and written without a change. */
#include "deploy/apply/history.h"
#include "world/real.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char start[] = "synod-applied-1 2 a b\nentry 2 1 b c d\n";
    struct arena arena;
    struct history history;
    arena_init(&arena, mem_system());
    const char *body = arena_string(&arena, bytes_of(data, size));
    const struct bytes texts[] = {bytes_of(data, size),
                                  bytes_text(arena_print(&arena, "%s%s\nend\n", start, body))};
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        if (!history_parse(texts[i], &arena, &history))
            continue;
        ensure(history_time(history_newest(&history), &arena)[0] != '\0');
        const char *written = history_format(&history, &arena);
        ensure(history_number(bytes_text(written)) == history_number(texts[i]));
        bool parsed = history_parse(bytes_text(written), &arena, &history);
        ensure(parsed && strcmp(history_format(&history, &arena), written) == 0);
    }
    arena_release(&arena);
    return 0;
}
