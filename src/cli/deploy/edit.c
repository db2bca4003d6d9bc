/* Adds entries to the text of a description. The rest of the text stays byte for byte, and the
 * result is read again, so it is checked like the operator's own. */
#include "cli/deploy/init.h"

#include <string.h>
#include <strings.h>

static const char new_description[] =
    "# After a change, run `synod apply DIR --ssh` on this directory.\n"
    "# This file holds no secret, so it can go into version control.\n"
    "members:\n"
    "  %s: %s\n"
    "\n"
    "# Each user can read, write or readwrite the keys with these prefixes.\n"
    "# To grant roles that you made by hand, add roles: [NAME].\n"
    "users:\n"
    "  app: {readwrite: [app/]}\n"
    "\n"
    "# Flags of `synod serve`, for all members.\n"
    "settings:\n"
    "  auto-compaction-retention: 1h\n"
    "\n"
    "# Optional keys:\n"
    "#   load-balancer: [synod.example.com]   further names for the members' certificates\n"
    "#   archive: s3://BUCKET/PREFIX          continuous backup\n"
    "#   archive-host: HOST                   where the archiver runs\n"
    "\n";

static const char *scalar(struct init *init, const char *value, bool flow)
{
    size_t skipped = !flow && strncmp(value, "s3://", 5) == 0 ? 5 : 0;
    size_t size = strlen(value);
    if (!flow && strcasecmp(value, "null") != 0 &&
        strspn(value + skipped, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                "0123456789_-./") == size - skipped)
        return value;
    struct text quoted = text_of(arena_alloc(&init->arena, 6 * size + 3), 6 * size + 3);
    text_json(&quoted, bytes_text(value));
    return quoted.data;
}

static bool adopt(struct init *init, const char *text)
{
    description_release(&init->description);
    return description_parse(init_path(init, DESCRIPTION_FILE), bytes_text(text),
                             &init->description, &init->error);
}

static bool insert(struct init *init, struct insertion at, const char *key, const char *value,
                   const char *comment)
{
    const char *text = (const char *)init->description.text.data;
    const char *end = strstr(text, "\r\n") != NULL ? "\r\n" : "\n";
    const char *entry =
        init_format(init, "%s: %s", scalar(init, key, at.flow), scalar(init, value, at.flow));
    if (at.flow)
        entry = init_format(init, ", %s", entry);
    else
        entry =
            init_format(init, "%s%s%*s%s%s", strchr("\r\n", text[at.offset - 1]) == NULL ? end : "",
                        comment != NULL ? init_format(init, "# %s%s", comment, end) : "",
                        (int)at.indent, "", entry, end);
    if (adopt(init, init_format(init, "%.*s%s%s", (int)at.offset, text, entry, text + at.offset)))
        return true;
    return text_fail(&init->error, " (after adding \"%s: %s\"; the file was not changed)", key,
                     value);
}

bool edit_create(struct init *init, const char *name, const char *host)
{
    return adopt(init, init_format(init, new_description, scalar(init, name, false),
                                   scalar(init, host, false)));
}

bool edit_add_member(struct init *init, const char *name, const char *host)
{
    return insert(init, init->description.after_members, name, host, NULL);
}

bool edit_add_key(struct init *init, const char *key, const char *value, const char *comment)
{
    return insert(init, init->description.after_all, key, value, comment);
}
