/* The texts of status codes, and the panic handler. */
#include "base/status.h"

#include <stddef.h>

const char *status_text(enum status status)
{
    switch (status) {
#define STATUS_TEXT(name, text)                                                                    \
    case STATUS_##name:                                                                            \
        return text;
        STATUS_MAP(STATUS_TEXT)
#undef STATUS_TEXT
    }
    return "unknown status";
}

static panic_hook_fn panic_hook;

void panic_set_hook(panic_hook_fn hook)
{
    panic_hook = hook;
}

noreturn void panic_at(const char *file, int line, const char *what)
{
    if (panic_hook != NULL)
        panic_hook(file, line, what);
    __builtin_trap();
}
