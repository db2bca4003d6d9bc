/* Translates the settings of a Consul agent into flags. A setting without a counterpart is ignored
 * with a warning, unless the user relies on it for security. */
#include "cli/agent/addresses.h"
#include "cli/agent/translate.h"

#include <ctype.h>
#include <fnmatch.h>
#include <string.h>

#define MEMBERS_TEXT_MAX ((size_t)AGENT_MEMBERS_MAX * NET_HOST_MAX)

struct setting {
    const char *path; /* a pattern; the first that matches applies */
    bool (*apply)(const struct translation *t, const struct hcl_node *node,
                  const char *target); /* NULL: definitions.c reads it */
    const char *target;                /* a name in agent_files.settings, or a remedy */
};

static const struct setting *setting_at(const char *path);

static bool store(const struct translation *t, const char *name, const char *text)
{
    json_object_set_new(t->files->settings, name, allocated(json_string(text)));
    return true;
}

static char *lower_case(char *text)
{
    for (char *at = text; *at != '\0'; at++)
        *at = (char)tolower((unsigned char)*at);
    return text;
}

static bool descend(const struct translation *t, const struct hcl_node *node, const char *target)
{
    for (const struct hcl_node *block = NULL; (block = hcl_next(node, block)) != NULL;) {
        if (!hcl_expect(t, block, HCL_OBJECT))
            return false;
        for (const struct hcl_node *at = block->first; at != NULL; at = at->next) {
            char path[128];
            snprintf(path, sizeof path, "%s%s", target, at->key);
            const struct setting *setting = setting_at(lower_case(path));
            struct hcl_node named = *at; /* so that messages give the whole path */
            named.key = path;
            if (at->kind != HCL_NULL && setting->apply != NULL &&
                !setting->apply(t, &named, setting->target))
                return false;
        }
    }
    return true;
}

static bool text_valid(const struct translation *t, const struct hcl_node *node, const char *target)
{
    const char *problem = agent_address_problem(target, node->text);
    return hcl_expect(t, node, HCL_SCALAR) &&
           (problem == NULL || hcl_fail(&t->file, node->line, "%s: %s", node->key, problem));
}

static bool set_text(const struct translation *t, const struct hcl_node *node, const char *target)
{
    return text_valid(t, node, target) && store(t, target, node->text);
}

static bool set_lower_case(const struct translation *t, const struct hcl_node *node,
                           const char *target)
{
    return hcl_expect(t, node, HCL_SCALAR) &&
           store(t, target, lower_case(arena_string(t->file.arena, bytes_text(node->text))));
}

static bool set_token(const struct translation *t, const struct hcl_node *node, const char *target)
{
    return hcl_token(t, node) && store(t, target, node->text);
}

static bool set_bool(const struct translation *t, const struct hcl_node *node, const char *target)
{
    bool value;
    return hcl_bool(t, node, &value) && store(t, target, value ? "true" : "false");
}

static bool set_port(const struct translation *t, const struct hcl_node *node, const char *target)
{
    char digits[16];
    int port;
    if (!hcl_integer(t, node, strcmp(target, "dns-port") == 0 ? -1 : 1, UINT16_MAX, &port))
        return false;
    snprintf(digits, sizeof digits, "%d", port);
    return store(t, target, digits);
}

static bool set_level(const struct translation *t, const struct hcl_node *node, const char *target)
{
    static const char *const levels[][2] = {{"trace", "debug"}, {"debug", "debug"},
                                            {"info", "info"},   {"warn", "warn"},
                                            {"err", "error"},   {"error", "error"}};
    for (size_t i = 0; i < COUNT_OF(levels); i++) {
        if (hcl_key_is(node->text, levels[i][0]))
            return store(t, target, levels[i][1]);
    }
    return hcl_fail(&t->file, node->line, "log_level must be trace, debug, info, warn or error");
}

static bool add_members(const struct translation *t, const struct hcl_node *node,
                        const char *target)
{
    char list[MEMBERS_TEXT_MAX];
    struct text text = text_of(list, sizeof list);
    const char *earlier = agent_files_setting(t->files, target);
    text_add(&text, earlier != NULL ? earlier : "");
    for (const struct hcl_node *at = NULL; (at = hcl_next(node, at)) != NULL;) {
        if (!text_valid(t, at, target))
            return false;
        text_print(&text, "%s%s", text.size > 0 ? "," : "", at->text);
    }
    unsigned count = 1;
    for (size_t i = 0; i < text.size; i++)
        count += list[i] == ',';
    if (text.truncated || count > AGENT_MEMBERS_MAX)
        return hcl_fail(&t->file, node->line, "list at most %u members", AGENT_MEMBERS_MAX);
    return store(t, target, list);
}

static bool add_meta(const struct translation *t, const struct hcl_node *node, const char *target)
{
    (void)target;
    return hcl_map(t, node, t->files->node_meta);
}

static bool ignore(const struct translation *t, const struct hcl_node *node, const char *target)
{
    (void)target;
    hcl_warn_ignored(t, node, node->key);
    return true;
}

/* A feature that the file turns off needs no support. */
static bool refuse(const struct translation *t, const struct hcl_node *node, const char *target)
{
    static const char *const off[] = {"", "false", "0", "-1"};
    for (size_t i = 0; node->first == NULL && i < COUNT_OF(off); i++) {
        if (strcasecmp(node->text, off[i]) == 0)
            return true;
    }
    return hcl_fail(&t->file, node->line, "%s is not supported: %s", node->key, target);
}

static const char tls_remedy[] =
    "remove Consul's TLS settings, and use --cacert, --cert and --key for TLS to the members. The "
    "agent's own ports have no TLS, so keep them on the loopback interface";
static const char acl_remedy[] =
    "the members enforce permissions (see synod auth --help). Remove all ACL settings except "
    "agent, default and config_file_service_registration in acl.tokens";
static const char access_remedy[] =
    "remove it, and restrict clients with permissions on the members (see synod auth --help)";
static const char server_remedy[] =
    "the agent replaces Consul's client agents. Remove the setting, and run servers with synod "
    "serve --listen-consul-urls";
static const char wrapper_remedy[] = "put the definition inside \"service\" or \"check\"";

static const struct setting settings[] = {
    {"service", NULL, NULL},
    {"services", NULL, NULL},
    {"check", NULL, NULL},
    {"checks", NULL, NULL},
    {"name", refuse, wrapper_remedy},
    {"node_name", set_text, "node"},
    {"node_meta", add_meta, NULL},
    {"data_dir", set_text, "data-dir"},
    {"datacenter", set_lower_case, "consul-datacenter"},
    {"retry_join", add_members, "retry-join"},
    {"start_join", add_members, "retry-join"},
    {"advertise_addr", set_text, "advertise-consul-address"},
    {"bind_addr", set_text, "bind"},
    {"client_addr", set_text, "client"},
    {"addresses", descend, "addresses."},
    {"addresses.http", set_text, "http-addresses"},
    {"addresses.dns", set_text, "dns-addresses"},
    {"ports", descend, "ports."},
    {"ports.http", set_port, "http-port"},
    {"ports.dns", set_port, "dns-port"},
    {"enable_local_script_checks", set_bool, "enable-local-script-checks"},
    {"enable_script_checks", set_bool, "enable-script-checks"},
    {"log_level", set_level, "log-level"},
    {"acl", descend, "acl."},
    {"acl.tokens", descend, "acl.tokens."},
    {"acl.tokens.agent", set_token, "token"},
    {"acl.tokens.default", set_token, "default-token"},
    {"acl.tokens.config_file_service_registration", set_token, "files-token"},
    {"acl_agent_token", set_token, "token"},
    {"acl_token", set_token, "default-token"},
    {"acl[._]*", refuse, acl_remedy},
    {"http_config", descend, "http_config."},
    {"http_config.block_endpoints", refuse, access_remedy},
    {"http_config.allow_write_http_from", refuse, access_remedy},
    {"server", refuse, server_remedy},
    {"ports.https", refuse, tls_remedy},
    {"tls*", refuse, tls_remedy},
    {"verify_*", refuse, tls_remedy},
    {"ca_*", refuse, tls_remedy},
    {"cert_file", refuse, tls_remedy},
    {"key_file", refuse, tls_remedy},
    {"server_name", refuse, tls_remedy},
    {"enable_agent_tls_for_checks", refuse, tls_remedy},
    {"auto_encrypt", refuse, tls_remedy},
    {"auto_config", refuse, tls_remedy},
    {"*", ignore, NULL},
};

static const struct setting *setting_at(const char *path)
{
    size_t i = 0;
    while (i + 1 < COUNT_OF(settings) && fnmatch(settings[i].path, path, 0) != 0)
        i++;
    return &settings[i];
}

bool translate_settings(const struct translation *t, const struct hcl_node *root)
{
    return descend(t, root, "");
}
