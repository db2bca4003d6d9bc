/* Any text is read as a cluster.yaml, or refused with its name and a line. Adding to one that was
 * read either fails, or keeps what it describes. */
#include "cli/serve/rules.h"
#include "deploy/init.h"
#include "world/real.h"

#include <string.h>

static void add_entries(struct init *init)
{
    const struct description *d = &init->description;
    size_t members = d->members_count;
    size_t users = d->users_count;
    size_t settings = d->settings_count;
    init->facts[RECORDED_TOKEN] = "token";
    ensure(strstr(settings_of_member(init, &d->members[0]), "_STATE=join\n") != NULL);
    if (!edit_add_member(init, "added", "::2") || !edit_add_key(init, "token", "t", "a comment"))
        return;
    ensure(d->members_count == members + 1 && d->users_count == users);
    ensure(d->settings_count == settings && d->recorded[RECORDED_TOKEN].text != NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char error[512];
    struct init init = {
        .directory = "d", .serve = &serve_rules, .error = text_of(error, sizeof error)};
    arena_init(&init.arena, mem_system());
    if (description_parse("d", bytes_of(data, size), init.serve, &init.description, &init.error) &&
        settings_check(&init.description, &init.error))
        add_entries(&init);
    else
        ensure(error[0] == 'd' && error[1] == ':' && error[2] >= '1' && error[2] <= '9');
    description_release(&init.description);
    arena_release(&init.arena);
    return 0;
}
