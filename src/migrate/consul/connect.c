/* The source's address, TLS and token, from flags and the variables of Consul's own tools. */
#include "migrate/consul/source.h"

#include <stdlib.h>
#include <strings.h>

#define USER_AGENT "User-Agent: synod/" SYNOD_VERSION "\r\n"

static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != '\0' ? value : NULL;
}

static const char *flag_or_variable(const struct options *options, const char *flag,
                                    const char *name)
{
    return options_given(options, flag) ? options_file(options, flag) : variable(name);
}

/* In the spellings of Go's strconv.ParseBool. */
static bool variable_is(const char *name, bool wanted)
{
    const char *value = variable(name);
    return value != NULL &&
           (strcasecmp(value, wanted ? "true" : "false") == 0 ||
            strcasecmp(value, wanted ? "t" : "f") == 0 || strcmp(value, wanted ? "1" : "0") == 0);
}

/* The URL is not quoted in errors, because a wrong one may contain a token or a password. */
static const char *parse_url(const char *url, bool tls, struct net_address *ret_address)
{
    char whole[NET_HOST_MAX + 32];
    struct text text = text_of(whole, sizeof whole);
    text_print(&text, "%s%s", strstr(url, "://") != NULL ? "" : tls ? "https://" : "http://", url);
    if (text.truncated)
        return "it is too long";
    if (strchr(whole, '@') != NULL && strncmp(whole, "unix", 4) != 0)
        return "it must not contain a user or a password";
    if (whole[text.size - 1] == '/')
        text_cut(&text, text.size - 1);
    return net_address_parse(whole, ret_address);
}

/* The order of precedence is that of the consul command. */
static bool read_credentials(struct source *source)
{
    const char *path =
        flag_or_variable(source->import->options, "source-token-file", "CONSUL_HTTP_TOKEN_FILE");
    const char *token = variable("CONSUL_HTTP_TOKEN");
    char stored[TOKEN_MAX + 1];
    if (path != NULL && !token_file_read(path, "import", stored))
        return false;
    token = path != NULL ? stored : token;
    if (token != NULL && !token_valid(bytes_text(token))) {
        (void)usage_error(source->import->options,
                          "CONSUL_HTTP_TOKEN must have at most %u ASCII characters, without spaces",
                          TOKEN_MAX);
        return false;
    }
    if (token != NULL)
        snprintf(source->fields, sizeof source->fields, USER_AGENT "X-Consul-Token: %s\r\n", token);
    return true;
}

static bool open_tls(struct source *source, struct text *error)
{
    const struct options *options = source->import->options;
    struct http_client *client = &source->client;
    const struct net_tls_config tls = {
        .trusted = flag_or_variable(options, "source-cacert", "CONSUL_CACERT"),
        .certificate = flag_or_variable(options, "source-cert", "CONSUL_CLIENT_CERT"),
        .key = flag_or_variable(options, "source-key", "CONSUL_CLIENT_KEY"),
        .trusts_all = variable_is("CONSUL_HTTP_SSL_VERIFY", false)};
    client->server_name = flag_or_variable(options, "source-server-name", "CONSUL_TLS_SERVER_NAME");
    if ((tls.certificate == NULL) != (tls.key == NULL))
        return text_fail(error, "CONSUL_CLIENT_CERT and CONSUL_CLIENT_KEY must be set together");
    if (tls.trusts_all)
        fputs("synod import: warning: CONSUL_HTTP_SSL_VERIFY is false, so the source's certificate "
              "is not verified\n",
              stderr);
    return net_tls_open(&tls, error, &client->tls) == STATUS_OK;
}

static bool read_address(struct source *source, const char *url, struct text *error)
{
    const struct options *options = source->import->options;
    struct net_address *address = &source->client.address;
    bool tls_flag = options_given(options, "source-cacert") ||
                    options_given(options, "source-cert") ||
                    options_given(options, "source-server-name");
    bool tls_variable = variable_is("CONSUL_HTTP_SSL", true);
    url = url != NULL ? url : variable("CONSUL_HTTP_ADDR");
    if (url == NULL)
        return text_fail(error, "give Consul's URL, such as http://10.0.0.7:8500, or set "
                                "CONSUL_HTTP_ADDR");
    const char *problem = parse_url(url, tls_flag || tls_variable, address);
    if (problem != NULL)
        return text_fail(
            error, "Consul's URL must look like http://10.0.0.7:8500 or https://10.0.0.7:8501");
    if (tls_flag && !address->tls)
        return text_fail(error, "the source's TLS flags need an https:// URL");
    struct text name = text_of(source->name, sizeof source->name);
    text_add(&name, address->local ? "" : address->tls ? "https://" : "http://");
    net_address_text(address, &name);
    return !address->tls || open_tls(source, error);
}

bool source_open(struct source *source, struct import *import, const char *url)
{
    char problem[512];
    struct text error = text_of(problem, sizeof problem);
    const char *prefix = options_string(import->options, "prefix");
    *source = (struct source){
        .import = import,
        .prefix = bytes_text(prefix + (prefix[0] == '/')), /* as `consul kv` does */
        .fields = USER_AGENT,
        .client = {.net = &import->session->client.net, .options.body_max = SOURCE_BODY_MAX},
        .batch_max = SOURCE_BATCH_MAX};
    if (!read_credentials(source)) {
        import->code = EXIT_CODE_USAGE;
        return false;
    }
    if (!read_address(source, url, &error)) {
        import->code = usage_error(import->options, "%s", problem);
        return false;
    }
    return true;
}

void source_release(struct source *source)
{
    http_client_release(&source->client);
    net_tls_close(source->client.tls);
}
