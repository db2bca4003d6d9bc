/* Reads ZooKeeper's authentication settings and its JAAS file, for the ZooKeeper front end. */
#include "front/zookeeper/sasl.h"
#include "cli/serve/jaas.h"
#include "cli/serve/properties.h"
#include "cli/serve/serve.h"
#include "cli/serve/stand_in.h"

#include <errno.h>
#include <stdio.h>
#include <strings.h>

#define JAAS_PROPERTY "java.security.auth.login.config"
#define VALUE_MAX 4096

static const char *property_or(const struct serve *s, const char *name, const char *otherwise)
{
    const char *value = serve_zoo_property(s, name);
    return value != NULL && *value != '\0' ? value : otherwise;
}

static bool ends_with(const char *text, const char *suffix)
{
    size_t size = strlen(text);
    return size >= strlen(suffix) && strcmp(text + size - strlen(suffix), suffix) == 0;
}

/* Java also takes a file: URL. */
static const char *path_of(const char *location)
{
    return location + (strncasecmp(location, "file:", 5) == 0 ? 5 : 0);
}

static bool has_mechanism(const struct zookeeper_sasl *sasl)
{
    return sasl->digest_md5 != NULL || sasl->kerberos != NULL;
}

/* --- The JAAS file --------------------------------------------------------------------------- */

static const char *variable_of(const struct serve *s, const char *name)
{
    if (strcmp(name, "/") == 0 || strcmp(name, "file.separator") == 0)
        return "/";
    return strcmp(name, "user.home") == 0 ? getenv("HOME") : serve_zoo_property(s, name);
}

/* Replaces each ${property}, as Java does. The error does not name it: it may be in a password. */
static bool expand(struct serve *s, struct jaas_option *option)
{
    char buffer[VALUE_MAX + 1];
    struct text value = text_of(buffer, sizeof buffer);
    const char *at = option->value;
    for (const char *start, *end; (start = strstr(at, "${")) && (end = strchr(start, '}'));) {
        char name[256];
        (void)bytes_to_string(bytes_of(start + 2, (size_t)(end - start - 2)), name, sizeof name);
        const char *replacement = variable_of(s, name);
        if (replacement == NULL)
            return text_fail(&s->error,
                             "line %u: ${...} names an unknown property: write its value",
                             option->line);
        text_bytes(&value, bytes_of(at, (size_t)(start - at)));
        text_add(&value, replacement);
        at = end + 1;
    }
    text_add(&value, at);
    option->value = arena_string(&s->sasl->arena, bytes_text(buffer));
    return !value.truncated || text_fail(&s->error, "line %u: a value is longer than %d bytes",
                                         option->line, VALUE_MAX);
}

static const char *option_of(const struct jaas_module *module, const char *name)
{
    for (size_t i = module->options_count; i > 0; i--) {
        if (strcmp(module->options[i - 1].name, name) == 0)
            return module->options[i - 1].value;
    }
    return NULL;
}

static bool open_kerberos(struct serve *s, const struct jaas_module *module)
{
    const char *principal = option_of(module, "principal");
    const char *keytab = option_of(module, "keyTab");
    const char *use_keytab = option_of(module, "useKeyTab");
    const char *configuration = property_or(s, "java.security.krb5.conf", NULL);
    if (principal == NULL || use_keytab == NULL || strcasecmp(use_keytab, "true") != 0)
        return text_fail(&s->error, "Krb5LoginModule needs useKeyTab=true, keyTab=\"FILE\" and "
                                    "principal=\"zookeeper/HOST@REALM\"");
    if (configuration != NULL && (!serve_resource(s, access(configuration, R_OK) == 0) ||
                                  setenv("KRB5_CONFIG", configuration, 1) != 0))
        return text_fail(&s->error, "cannot read java.security.krb5.conf %s: %s", configuration,
                         strerror(errno));
    return serve_resource(
        s, kerberos_open(s->sasl, principal, keytab != NULL ? path_of(keytab) : NULL, &s->error));
}

static void add_users(struct serve *s, const struct jaas_module *module)
{
    struct zookeeper_sasl *sasl = s->sasl;
    const char *super_password = property_or(s, "SASLAuthenticationProvider.superPassword", NULL);
    for (size_t i = 0; i < module->options_count; i++) {
        const struct jaas_option *option = &module->options[i];
        if (strncmp(option->name, "user_", 5) != 0)
            continue;
        bool replaced = super_password != NULL && strcmp(option->name, "user_super") == 0;
        sasl->users = arena_more(&sasl->arena, sasl->users, sasl->users_count, sizeof *sasl->users);
        sasl->users[sasl->users_count++] =
            (struct sasl_user){option->name + 5, replaced ? super_password : option->value};
    }
}

/* As in ZooKeeper, a Kerberos module selects GSSAPI, and any other module DIGEST-MD5. */
static bool open_mechanism(struct serve *s, const struct jaas_section *section)
{
    for (size_t i = 0; i < section->modules_count; i++) {
        struct jaas_module *module = &section->modules[i];
        for (size_t k = 0; k < module->options_count; k++) {
            if (!expand(s, &module->options[k]))
                return false;
        }
        if (ends_with(module->name, "Krb5LoginModule"))
            return open_kerberos(s, module);
        add_users(s, module);
    }
    return section->modules_count == 0 || digest_md5_open(s->sasl, &s->error);
}

static bool parse_file(struct serve *s, const char *path, struct jaas_section *ret_section)
{
    FILE *file = fopen(path, "re");
    if (!serve_resource(s, file != NULL))
        return text_fail(&s->error, "%s", strerror(errno));
    uint8_t *contents = mem_alloc(mem_system(), JAAS_FILE_MAX + 1);
    size_t size = fread(contents, 1, JAAS_FILE_MAX + 1, file);
    bool parsed = ferror(file) ? text_fail(&s->error, "%s", strerror(errno))
                               : jaas_parse(bytes_of(contents, size),
                                            property_or(s, "sasl.serverconfig", "Server"),
                                            &s->sasl->arena, ret_section, &s->error);
    (void)fclose(file);
    mem_free(mem_system(), contents, JAAS_FILE_MAX + 1);
    return parsed;
}

static bool read_jaas(struct serve *s)
{
    const char *location = property_or(s, JAAS_PROPERTY, NULL);
    struct jaas_section section = {0};
    if (location == NULL)
        return true;
    const char *path = path_of(location + (*location == '=')); /* -Dname==FILE: only this file */
    size_t before = s->error.size;
    text_print(&s->error, "JAAS file %s: ", path);
    if (!parse_file(s, path, &section) || !open_mechanism(s, &section))
        return false;
    text_cut(&s->error, before);
    return true;
}

/* --- Properties ------------------------------------------------------------------------------ */

/* superUser[.SUFFIX] and authProvider.SUFFIX. Other providers are reported as unused. */
static void read_families(struct serve *s)
{
    struct zookeeper_sasl *sasl = s->sasl;
    const struct property *setting;
    for (size_t i = 0; (setting = serve_zoo_setting(s, i)) != NULL; i++) {
        const char *key = setting->key;
        if (strcmp(key, "superUser") == 0 || strncmp(key, "superUser.", 10) == 0) {
            sasl->super_users = arena_more(&sasl->arena, sasl->super_users, sasl->super_users_count,
                                           sizeof *sasl->super_users);
            sasl->super_users[sasl->super_users_count++] = serve_zoo_property(s, key);
        } else if (strncmp(key, "authProvider.", 13) == 0 &&
                   ends_with(setting->value, ".SASLAuthenticationProvider")) {
            sasl->acls = serve_zoo_property(s, key) != NULL;
        }
    }
}

static bool read_required_schemes(struct serve *s)
{
    static const char *const names[] = {"sasl", "digest", "x509", "ip"}; /* enum sasl_scheme */
    if (serve_zoo_is_on(s, "sessionRequireClientSASLAuth")) {
        s->sasl->required = SCHEME_SASL;
        return true;
    }
    if (!serve_zoo_is_on(s, "enforce.auth.enabled"))
        return true;
    const char *at = property_or(s, "enforce.auth.schemes", "");
    while (*(at += strspn(at, ", \t")) != '\0') {
        size_t size = strcspn(at, ", \t");
        size_t i = 0;
        while (i < COUNT_OF(names) && !bytes_is(bytes_of(at, size), names[i]))
            i++;
        if (i == COUNT_OF(names))
            return text_fail(
                &s->error,
                "enforce.auth.schemes: unknown scheme \"%.*s\": use sasl, digest, x509 "
                "or ip",
                (int)size, at);
        s->sasl->required |= 1u << i;
        at += size;
    }
    return s->sasl->required != 0 ||
           text_fail(&s->error, "enforce.auth.enabled needs enforce.auth.schemes, such as sasl");
}

static bool read_settings(struct serve *s)
{
    struct zookeeper_sasl *sasl = s->sasl;
    sasl->allow_failed = serve_zoo_is_on(s, "allowSaslFailedClients");
    sasl->remove_host = serve_zoo_is_on(s, "kerberos.removeHostFromPrincipal");
    sasl->remove_realm = serve_zoo_is_on(s, "kerberos.removeRealmFromPrincipal");
    sasl->default_realm = property_or(s, "java.security.krb5.realm", NULL);
    read_families(s);
    if (!read_required_schemes(s) || !read_jaas(s) ||
        !principal_rules_parse(sasl, property_or(s, "security.auth_to_local", "DEFAULT"),
                               &s->error))
        return false;
    sasl->acls |= has_mechanism(sasl);
    if (sasl->required == SCHEME_SASL && !has_mechanism(sasl))
        return text_fail(&s->error,
                         "SASL is required, but no client could authenticate: add -D" JAAS_PROPERTY
                         "=FILE to SERVER_JVMFLAGS, with a section named %s in the file",
                         property_or(s, "sasl.serverconfig", "Server"));
    return true;
}

bool serve_sasl_read(struct serve *s)
{
    s->sasl = zookeeper_sasl_new(mem_system());
    if (read_settings(s))
        return true;
    zookeeper_sasl_free(s->sasl);
    s->sasl = NULL;
    return false;
}

void serve_sasl_report(struct serve *s)
{
    if (s->sasl == NULL)
        return;
    if (has_mechanism(s->sasl))
        serve_log(s, LOG_INFO,
                  s->sasl->kerberos != NULL ? "ZooKeeper clients can authenticate with Kerberos"
                                            : "ZooKeeper clients can authenticate with DIGEST-MD5",
                  "");
    else if (s->sasl->acls || property_or(s, JAAS_PROPERTY, NULL) != NULL)
        serve_warn(s, "section", property_or(s, "sasl.serverconfig", "Server"),
                   "SASL is off: " JAAS_PROPERTY " names no JAAS file with this section");
    if (serve_zoo_property(s, "requireClientAuthScheme") != NULL && s->sasl->required == 0)
        serve_warn(
            s, "setting", "requireClientAuthScheme",
            "this setting has no effect, as in ZooKeeper: to reject unauthenticated clients, "
            "set sessionRequireClientSASLAuth=true");
}
