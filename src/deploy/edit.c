/* Adds entries to the text of a description. The rest of the text stays byte for byte, and the
 * result is read again, so it is checked like the operator's own. */
#include "deploy/init.h"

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
    "%s"
    "\n"
    "# Flags of `synod serve`, for all members.\n"
    "settings:\n"
    "%s"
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
    return description_parse(init_path(init, DESCRIPTION_FILE), bytes_text(text), init->serve,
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

static const char *list_add(struct init *init, const char *list, const char *item)
{
    return init_format(init, "%s%s%s", list, list[0] != '\0' ? ", " : "", item);
}

static const char *user_line(struct init *init, const struct described_user *user)
{
    static const char *const keys[] = {"read", "write", "readwrite", "roles"};
    const char *lists[] = {"", "", "", ""};
    const char *entries = "";
    for (size_t i = 0; i < user->grants_count; i++) {
        const struct described_grant *grant = &user->grants[i];
        size_t kind = !grant->write ? 0 : !grant->read ? 1 : 2;
        lists[kind] = list_add(init, lists[kind], scalar(init, grant->prefix, true));
    }
    for (size_t i = 0; i < user->roles_count; i++)
        lists[3] = list_add(init, lists[3], scalar(init, user->roles[i], true));
    for (size_t i = 0; i < COUNT_OF(keys); i++)
        if (lists[i][0] != '\0')
            entries = list_add(init, entries, init_format(init, "%s: [%s]", keys[i], lists[i]));
    return init_format(init, "  %s: {%s}\n", scalar(init, user->name, false), entries);
}

static const char *users_like(struct init *init, const struct description *like)
{
    const char *text = "";
    for (size_t i = 0; i < like->users_count; i++)
        text = init_format(init, "%s%s", text, user_line(init, &like->users[i]));
    return text;
}

/* With the top-level keys that follow them. */
static const char *settings_like(struct init *init, const struct description *like)
{
    const char *text = "";
    for (size_t i = 0; i < like->settings_count; i++)
        if (like_shares_setting(like, &like->settings[i]))
            text =
                init_format(init, "%s  %s: %s\n", text, scalar(init, like->settings[i].name, false),
                            scalar(init, like->settings[i].text, false));
    return init_format(
        init, "%s\nclient-certificates: %s\nclient-port: %u\npeer-port: %u\nmetrics-port: %u\n",
        text, like->client_certificates ? "true" : "false", like->client_port, like->peer_port,
        like->metrics_port);
}

bool edit_create(struct init *init, const char *name, const char *host)
{
    const struct description *like = init->like != NULL ? &init->like->description : NULL;
    const char *users = like != NULL ? users_like(init, like) : "  app: {readwrite: [app/]}\n";
    const char *settings =
        like != NULL ? settings_like(init, like) : "  auto-compaction-retention: 1h\n";
    return adopt(init, init_format(init, new_description, scalar(init, name, false),
                                   scalar(init, host, false), users, settings));
}

bool edit_add_member(struct init *init, const char *name, const char *host)
{
    return insert(init, init->description.after_members, name, host, NULL);
}

bool edit_add_key(struct init *init, const char *key, const char *value, const char *comment)
{
    return insert(init, init->description.after_all, key, value, comment);
}
