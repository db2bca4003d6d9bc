/* --auth-token, as etcd has it: "simple", or "jwt" and how to sign and check these, in options
 * behind commas. */
#include "cli/serve/serve.h"

#include "front/server/server.h"

#include <stdlib.h>

#define TTL_DEFAULT_S 300

static bool read_option(char *option, struct jwt_config *config, struct text *error)
{
    char *value = strchr(option, '=');
    int64_t ttl_ns;
    if (value != NULL)
        *value++ = '\0';
    const char **texts[] = {&config->method, &config->private_file, &config->public_file};
    static const char *const names[] = {"sign-method", "priv-key", "pub-key"};
    for (size_t i = 0; value != NULL && i < 3; i++) {
        if (strcmp(option, names[i]) == 0 && *texts[i] == NULL) {
            *texts[i] = value;
            return true;
        }
    }
    if (value != NULL && strcmp(option, "ttl") == 0 && duration_parse(value, &ttl_ns) &&
        ttl_ns >= 1000000000) {
        config->ttl_s = (uint64_t)ttl_ns / 1000000000;
        return true;
    }
    text_add(error, "--auth-token: \"");
    text_add(error, option);
    text_add(error, "\" is no option of jwt, or has no good value, or comes twice; these are "
                    "sign-method=RS256, priv-key=FILE, pub-key=FILE and ttl=5m");
    return false;
}

bool serve_token_open(const struct options *options, struct jwt **ret_jwt, struct text *error)
{
    const char *text = options_string(options, "auth-token");
    struct jwt_config config = {.ttl_s = TTL_DEFAULT_S};
    *ret_jwt = NULL;
    if (strcmp(text, "simple") == 0)
        return true;
    if (strncmp(text, "jwt,", 4) != 0) {
        text_add(error,
                 "--auth-token must be simple, or jwt,sign-method=RS256,priv-key=FILE and so "
                 "on");
        return false;
    }
    char *copy = strdup(text + 4);
    char *left = copy;
    bool good = copy != NULL;
    while (good && left != NULL)
        good = read_option(strsep(&left, ","), &config, error);
    if (good && config.method == NULL) {
        text_add(error, "--auth-token jwt needs sign-method=RS256, or another");
    } else if (good) {
        text_add(error, "--auth-token: ");
        *ret_jwt = jwt_open(&config, error);
        if (*ret_jwt != NULL)
            text_cut(error, 0);
    }
    free(copy);
    return *ret_jwt != NULL;
}
