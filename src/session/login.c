/* Reads user names and passwords from flags, the environment, standard input or a terminal
 * prompt. */
#include "session/session.h"

#include "base/unicode.h"

#include <stdio.h>
#include <termios.h>
#include <unistd.h>

bool login_split(const char *text, struct login *login)
{
    const char *colon = strchr(text, ':');
    size_t size = colon == NULL ? strlen(text) : (size_t)(colon - text);
    if (size >= sizeof login->name ||
        (colon != NULL && strlen(colon + 1) >= sizeof login->password))
        return false;
    memcpy(login->name, text, size);
    login->name[size] = '\0';
    if (colon != NULL)
        snprintf(login->password, sizeof login->password, "%s", colon + 1);
    return true;
}

/* The line, without a byte order mark and without its end. */
static bool read_line(char line[PASSWORD_MAX])
{
    if (fgets(line, PASSWORD_MAX, stdin) == NULL)
        return false;
    if (bom_is_wide(bytes_text(line))) {
        fputs("synod: the password " BOM_WIDE_ERROR "\n", stderr);
        return false;
    }
    size_t kept = bom_skip(bytes_text(line)).size;
    memmove(line, line + strlen(line) - kept, kept + 1);
    size_t size = strcspn(line, "\r\n");
    bool whole = line[size] != '\0' || feof(stdin);
    line[size] = '\0';
    return whole;
}

bool password_read(const char *question, char ret_password[PASSWORD_MAX])
{
    struct termios seen;
    if (tcgetattr(STDIN_FILENO, &seen) != 0)
        return read_line(ret_password);
    struct termios unseen = seen;
    unseen.c_lflag &= ~(tcflag_t)ECHO;
    print_safely(stderr, "%s: ", question);
    (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &unseen);
    bool done = read_line(ret_password);
    (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &seen);
    fputc('\n', stderr);
    return done;
}

static enum exit_code without_login(const struct options *options, struct login *login,
                                    const char *reason)
{
    etcdctl_ignore(options, "user", reason);
    memset(login, 0, sizeof *login);
    return EXIT_CODE_OK;
}

enum exit_code login_read(const struct options *options, struct login *ret_login)
{
    const char *user = options_string(options, "user");
    const char *password = options_string(options, "password");
    char question[300];
    memset(ret_login, 0, sizeof *ret_login);
    if (user[0] == '\0')
        return EXIT_CODE_OK;
    bool fits = login_split(user, ret_login) && strlen(password) < sizeof ret_login->password;
    bool optional =
        etcdctl_sets(options, "user") && (password[0] == '\0' || etcdctl_sets(options, "password"));
    if (!fits || ret_login->name[0] == '\0')
        return optional
                   ? without_login(options, ret_login, "invalid name or password; not logging in")
                   : usage_error(options, "--user takes NAME or NAME:PASSWORD");
    if (ret_login->password[0] == '\0')
        snprintf(ret_login->password, sizeof ret_login->password, "%s", password);
    snprintf(question, sizeof question, "Password for %s", ret_login->name);
    if (ret_login->password[0] != '\0')
        return EXIT_CODE_OK;
    if (password_read(question, ret_login->password)) {
        if (optional && !isatty(STDIN_FILENO))
            fprintf(stderr,
                    "synod %s: warning: ETCDCTL_USER has no password, so the first line of "
                    "standard input was used\n",
                    options->spec->command);
        return EXIT_CODE_OK;
    }
    if (optional)
        return without_login(options, ret_login, "no password was given; not logging in");
    return usage_error(options, "no password for %s: use --password", ret_login->name);
}
