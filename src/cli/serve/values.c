/* Normalizes the spellings of flag values that etcd accepts, so that the rest of `synod serve`
 * reads one form. Under the name etcd, a few values that mean something else to `synod serve` get
 * etcd's meaning. Names that admit a certificate are never rewritten. */
#include "cli/serve/values.h"

#include "cli/serve/stand_in.h"

#include <ctype.h>

/* Case does not matter, and an empty value is the default. */
static const char *const keywords[] = {"log-level", "log-format", "auto-compaction-mode",
                                       "auto-compaction-retention"};
static const char *const certificate_names[] = {
    "client-cert-allowed-cn", "client-cert-allowed-hostname", "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname"};

static bool is_among(const char *name, const char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return false;
}

static struct bytes trimmed(struct bytes text)
{
    while (text.size > 0 && isspace(text.data[0]))
        text = bytes_from(text, 1);
    while (text.size > 0 && isspace(text.data[text.size - 1]))
        text.size--;
    return text;
}

static void add_lower_case(struct text *out, struct bytes text)
{
    for (size_t i = 0; i < text.size; i++)
        text_print(out, "%c", tolower(text.data[i]));
}

/* Schemes are case-insensitive. */
static void add_url(struct text *out, struct bytes url)
{
    struct bytes rest = url;
    struct bytes scheme = bytes_cut(&rest, ':');
    add_lower_case(out, rest.size > 0 ? scheme : BYTES_EMPTY);
    text_bytes(out, bytes_from(url, rest.size > 0 ? scheme.size : 0));
}

static void normalize_keyword(const struct option *flag, const char *given, struct text *out)
{
    add_lower_case(out, trimmed(bytes_text(given)));
    if (out->size == 0)
        text_add(out, flag->preset);
    if (strcmp(flag->name, "log-level") == 0 && strcmp(out->data, "warning") == 0)
        text_cut(out, strlen("warn"));
}

static void normalize_cluster(struct bytes rest, struct text *out)
{
    while (rest.size > 0) {
        struct bytes entry = trimmed(bytes_cut(&rest, ','));
        struct bytes url = entry;
        struct bytes name = bytes_cut(&url, '=');
        if (entry.size == 0)
            continue;
        text_add(out, out->size > 0 ? "," : "");
        text_bytes(out, trimmed(name));
        text_add(out, name.size < entry.size ? "=" : "");
        add_url(out, trimmed(url));
    }
}

/* Whether what follows `start` in the list also comes before it. */
static bool repeats(const struct text *list, size_t start)
{
    for (struct bytes rest = bytes_of(list->data, start); rest.size > 0;)
        if (bytes_is(bytes_cut(&rest, ','), list->data + start))
            return true;
    return false;
}

static void normalize_list(const struct options *options, const char *name, struct text *out)
{
    size_t count;
    const char *const *parts = options_list(options, name, &count);
    bool ordered = strcmp(name, "feature-gates") == 0; /* the last value of a gate counts */
    for (size_t i = 0; i < count; i++) {
        struct bytes part = trimmed(bytes_text(parts[i]));
        size_t before = out->size;
        text_add(out, before > 0 ? "," : "");
        size_t start = out->size;
        if (strstr(name, "-urls") != NULL)
            add_url(out, part);
        else
            text_bytes(out, part);
        if (part.size == 0 || (!ordered && repeats(out, start)))
            text_cut(out, before);
    }
}

/* In etcd, the last occurrence of a list replaces earlier ones, an empty list of URLs is the
 * default, and a leading zero means octal. */
static void take_etcd_meaning(struct options *options, const struct option *flag)
{
    const char *last = options_text(options, flag->name);
    char octal[32];
    if (flag->kind == OPTION_LIST && strcmp(flag->name, "feature-gates") != 0)
        options_rewrite(options, flag->name,
                        last[0] == '\0' && flag->preset != NULL ? flag->preset : last);
    else if (flag->kind == OPTION_NUMBER && last[0] == '0' && last[1] != '\0' &&
             last[strspn(last, "01234567")] == '\0' &&
             snprintf(octal, sizeof octal, "0o%s", last) < (int)sizeof octal)
        options_rewrite(options, flag->name, octal);
}

/* An upper bound for the size of a normalized value. */
static size_t capacity_for(const struct options *options, const struct option *flag)
{
    size_t count = 0;
    size_t size = strlen(options_text(options, flag->name)) + 1;
    const char *const *parts =
        flag->kind == OPTION_LIST ? options_list(options, flag->name, &count) : NULL;
    for (size_t i = 0; i < count; i++)
        size += strlen(parts[i]) + 1;
    return size + (flag->preset != NULL ? strlen(flag->preset) : 0);
}

static void normalize(struct options *options, const struct option *flag)
{
    const char *name = flag->name;
    size_t capacity = capacity_for(options, flag);
    struct text out = text_of(allocated(malloc(capacity)), capacity);
    bool rewritten = true;
    if (is_among(name, keywords, COUNT_OF(keywords)))
        normalize_keyword(flag, options_text(options, name), &out);
    else if (strcmp(name, "initial-cluster") == 0)
        normalize_cluster(bytes_text(options_text(options, name)), &out);
    else if (flag->kind == OPTION_LIST &&
             !is_among(name, certificate_names, COUNT_OF(certificate_names)))
        normalize_list(options, name, &out);
    else
        rewritten = false;
    if (out.size == 0 && strcmp(name, "initial-advertise-peer-urls") == 0)
        text_add(&out, flag->preset);
    ensure(!out.truncated);
    if (rewritten && out.size > 0) /* an --initial-cluster of only commas stays an error */
        options_rewrite(options, name, out.data);
    free(out.data);
}

void serve_values_normalize(struct options *options)
{
    const struct options_spec *spec = options->spec;
    for (size_t t = 0; t < OPTIONS_TABLES_MAX && spec->tables[t] != NULL; t++) {
        for (const struct option *flag = spec->tables[t]; flag->name != NULL; flag++) {
            if (!options_given(options, flag->name))
                continue;
            if (serve_runs_as_etcd())
                take_etcd_meaning(options, flag);
            normalize(options, flag);
        }
    }
}

static void warn_if_adjusted(struct serve *s, const struct option *flag)
{
    char buffer[256];
    struct text message = text_of(buffer, sizeof buffer);
    if (!options_adjusted(s->options, flag->name))
        return;
    text_print(&message, "--%s=%s is out of range; using ", flag->name,
               options_text(s->options, flag->name));
    if (flag->kind == OPTION_DURATION)
        text_add(&message, format_ns((double)options_duration_ns(s->options, flag->name)).text);
    else
        text_i64(&message, options_number(s->options, flag->name));
    serve_warn(s, "flag", flag->name, buffer);
}

void serve_values_warn(struct serve *s)
{
    for (const struct option *flag = serve_flags; flag->name != NULL; flag++)
        warn_if_adjusted(s, flag);
    for (size_t i = 0; i < COUNT_OF(certificate_names); i++) {
        size_t count;
        const char *const *names = options_list(s->options, certificate_names[i], &count);
        for (size_t n = 0; n < count; n++)
            if (trimmed(bytes_text(names[n])).size != strlen(names[n]))
                serve_warn(s, certificate_names[i], names[n],
                           "this name begins or ends with a space, which a certificate must match "
                           "too; remove the spaces around commas");
    }
}
