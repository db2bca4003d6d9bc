#include "backup/access_notice.h"

#include "base/unicode.h"

#define NAMES_MAX 30u
#define NAME_SHOWN_MAX 100u

static void add_names(struct text *text, const struct users *users)
{
    for (uint32_t i = 0; i < users->users_count && i < NAMES_MAX; i++) {
        char shown[NAME_SHOWN_MAX + 1];
        struct text name = text_of(shown, sizeof shown);
        text_escaped(&name, users->users[i].name);
        text_print(text, "%s%s", i > 0 ? ", " : "", shown);
    }
    if (users->users_count > NAMES_MAX)
        text_print(text, ", and %" PRIu32 " more (see `synod user list`)",
                   users->users_count - NAMES_MAX);
}

void access_notice(const struct database *database, struct mem *mem,
                   char ret_notice[static ACCESS_NOTICE_SIZE])
{
    char ignored[128]; /* the restore reports damage */
    struct text error = text_of(ignored, sizeof ignored);
    struct text text = text_of(ret_notice, ACCESS_NOTICE_SIZE);
    struct users users;
    users_init(&users, mem);
    if (database_users(database, &users, &error) == STATUS_OK && users.users_count > 0) {
        text_add(&text, "The backup has these users: ");
        add_names(&text, &users);
        text_add(&text, ".\nRevoke again any user, permission or Consul token that you revoked "
                        "after this file was written.\n");
        if (database_users_changed(database))
            text_add(
                &text,
                "Users, roles or authentication have changed in etcd since Synod's backup, so any "
                "Consul tokens are dropped.\n");
        if (users.enabled)
            text_add(&text, "Consul tokens that are newer than the file are lost, so agents and "
                            "clients that use them will fail.\n"
                            "Give them new ones from `synod user token add`.");
        else
            text_add(&text, "Authentication is disabled in the backup.");
    }
    users_release(&users);
}
