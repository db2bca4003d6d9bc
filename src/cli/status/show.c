/* Prints a survey (survey.h) as text, in 80 columns. Only the table of members uses a wider
 * terminal. The health status comes last, where it stays visible. */
#include "cli/status/survey.h"
#include "quorum/quorum.h"

#include <math.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define COLUMNS 80
#define NAME_COLUMNS 24
#define SIZE_SHOWN_MAX 1e18

/* Lines break at spaces, but not within a command between backticks. */
static void print_wrapped(FILE *out, const char *first, const char *message)
{
    char *escaped = escape_message(message);
    const char *text = escaped;
    size_t indent = strlen(first);
    for (; *text != '\0'; first = "") {
        size_t size = strnlen(text, COLUMNS - indent);
        size_t end = size;
        bool quoted = false;
        for (size_t i = 1; text[size] != '\0' && i <= size; i++) {
            quoted ^= text[i - 1] == '`';
            end = text[i] == ' ' && !quoted ? i : end;
        }
        const char *closing = text[0] == '`' ? strchr(text + 1, '`') : NULL;
        if (closing != NULL && closing >= text + end) /* a long command stays whole, to be pasted */
            end = (size_t)(closing - text) + strcspn(closing, " ");
        fprintf(out, "%-*s%.*s\n", (int)indent, first, (int)end, text);
        text += end + (text[end] == ' ');
    }
    free(escaped);
}

static double figure(const json_t *object, const char *key)
{
    return json_number_value(json_object_get(object, key));
}

static void cell(struct table *table, bool known, int decimals, double value, const char *unit)
{
    if (known)
        table_cell(table, "%.*f%s", decimals, value, unit);
    else
        table_cell(table, "-");
}

/* The reported lag dates from the member's last report. If it has not answered us, it may have
 * stalled since, so an upper bound is shown. */
static void lag_cell(struct table *table, const json_t *member, bool answered, double furthest)
{
    const json_t *report = json_object_get(member, "report");
    bool heard = json_object_get(member, "hears") != NULL;
    double behind = furthest - figure(report, "slot");
    if (heard && !answered && behind > figure(member, "lag_slots"))
        table_cell(table, "<=%.0f", behind);
    else
        cell(table, report != NULL, 0, heard ? figure(member, "lag_slots") : behind, "");
}

static bool is_continuation(char c)
{
    return ((uint8_t)c & 0xc0) == 0x80;
}

/* Shortens a long name in the middle, because names differ at either end. */
static void name_cell(struct table *table, const char *raw)
{
    char *name = escape_message(raw);
    if (strlen(name) > NAME_COLUMNS) {
        int head = NAME_COLUMNS / 2 - 1;
        const char *tail = name + strlen(name) - head;
        while (is_continuation(name[head]))
            head--;
        while (is_continuation(*tail))
            tail++;
        table_cell(table, "%.*s..%s", head, name, tail);
    } else {
        table_cell(table, "%s", name);
    }
    free(name);
}

static void add_row(struct table *table, const json_t *member, bool answered, double furthest)
{
    const json_t *report = json_object_get(member, "report");
    const char *state = field_text(member, "state");
    bool known = report != NULL;
    double quota = figure(report, "quota_bytes");
    name_cell(table, field_text(member, "name"));
    table_cell(table, "%s",
               known                               ? field_text(report, "role")
               : strcmp(state, "certificate") == 0 ? "refused"
                                                   : state);
    cell(table, known, 0, figure(report, "term"), "");
    cell(table, known, 0, figure(report, "revision"), "");
    cell(table, known, 0, figure(report, "slot"), "");
    lag_cell(table, member, answered, furthest);
    cell(table, json_object_get(member, "silent_ms") != NULL, 1, figure(member, "silent_ms") / 1000,
         " s");
    cell(table, figure(report, "sync_p99_us") > 0, 1, figure(report, "sync_p99_us") / 1000, " ms");
    cell(table, quota > 0, 0, quota > 0 ? floor(figure(report, "store_bytes") * 100 / quota) : 0,
         "%");
    cell(table, figure(report, "state_age_ms") > 0, 1, figure(report, "state_age_ms") / 1000, " s");
    table_cell(table, "%s", known ? field_text(report, "version") : "-");
}

static int by_name(const void *a, const void *b)
{
    return strverscmp(field_text(*(json_t *const *)a, "name"),
                      field_text(*(json_t *const *)b, "name"));
}

/* Zeros if stdout is not a terminal. */
static struct winsize window_size(void)
{
    struct winsize size = {0};
    (void)ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
    return size;
}

static void print_members(const json_t *members, const json_t *answers, FILE *out)
{
    static const char *const titles[] = {"MEMBER", "ROLE", ">TERM",    ">REVISION",
                                         ">SLOTS", ">LAG", ">CONTACT", ">SYNC P99",
                                         ">QUOTA", ">AGE", "VERSION",  NULL};
    static const char *const spare[] = {"TERM",  "SYNC P99", "REVISION", "SLOTS",
                                        "QUOTA", "AGE",      NULL};
    const void *sorted[MEMBERS_MAX];
    size_t count = 0;
    double furthest = 0;
    bool aged = false;
    size_t width = max_u64(COLUMNS, window_size().ws_col);
    struct table table;
    for (; count < MEMBERS_MAX && count < json_array_size(members); count++) {
        sorted[count] = json_array_get(members, count);
        const json_t *report = json_object_get(sorted[count], "report");
        if (figure(report, "diverged") == 0 && figure(report, "slot") > furthest)
            furthest = figure(report, "slot");
        aged |= figure(report, "state_age_ms") > 0;
    }
    qsort(sorted, count, sizeof *sorted, by_name);
    table_init(&table, titles);
    for (size_t i = 0; i < count; i++)
        add_row(&table, sorted[i], json_object_get(answers, field_text(sorted[i], "id")) != NULL,
                furthest);
    if (!aged)
        table_hide(&table, "AGE");
    for (size_t i = 0; spare[i] != NULL && table_width(&table) > width; i++)
        table_hide(&table, spare[i]);
    table_print(&table, out);
    table_release(&table);
    fputc('\n', out);
}

static void print_cluster_version(const json_t *document, FILE *out)
{
    char line[160];
    if (document == NULL)
        return;
    snprintf(line, sizeof line, "Cluster version: %.0f (oldest release that can run: %s)",
             figure(document, "cluster_version"), field_text(document, "oldest_release"));
    print_wrapped(out, "", line);
}

/* Of the member that has compressed the most; nothing if none has. */
static void print_compression(const json_t *members, FILE *out)
{
    double stored = 1;
    double logical = 1;
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *report = json_object_get(json_array_get(members, i), "report");
        double its_stored = figure(report, "store_bytes");
        double its_logical = figure(report, "logical_bytes");
        if (its_stored >= 1 && its_logical < SIZE_SHOWN_MAX &&
            its_logical / its_stored > logical / stored) {
            stored = its_stored;
            logical = its_logical;
        }
    }
    if (logical > stored)
        fprintf(out, "Data: %s, compressed to %s (%.1fx)\n", format_size((uint64_t)logical).text,
                format_size((uint64_t)stored).text, logical / stored);
}

/* The members word these lines. */
static void print_summary(const json_t *summary, FILE *out)
{
    for (size_t i = 0; i < json_array_size(summary); i++) {
        char *label = escape_message(field_text(json_array_get(summary, i), "label"));
        char first[NAME_COLUMNS];
        snprintf(first, sizeof first, "%.*s: ", NAME_COLUMNS - 4, label);
        print_wrapped(out, first, field_text(json_array_get(summary, i), "text"));
        free(label);
    }
    if (json_array_size(summary) > 0)
        fputc('\n', out);
}

/* A member's silence is worth reporting only if the other members still hear from it. */
static bool is_explained(const json_t *members, const char *endpoint)
{
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        const char *host = strstr(field_text(member, "client_url"), "://");
        if (host != NULL && strcmp(host + 3, endpoint) == 0)
            return json_is_false(json_object_get(member, "alive"));
    }
    return false;
}

/* Names the flags that correct a failed TLS handshake. */
static const char *tls_advice(json_int_t cause)
{
    static const char *const advice[] = {
        [NET_CAUSE_NOT_TLS] = "Use http:// in --endpoints.",
        [NET_CAUSE_CERT_HOST] = "In --endpoints, use a host that the member's certificate lists.",
        [NET_CAUSE_CERT_EXPIRED] =
            "Renew the member's certificate or its CA, unless this machine's clock is wrong.",
        [NET_CAUSE_CERT_NOT_YET_VALID] =
            "Compare this machine's clock with the certificate's dates.",
        [NET_CAUSE_CERT_UNTRUSTED] =
            "Check the member's certificate, and pass the CA that signed it with --cacert.",
        [NET_CAUSE_OWN_CERT_EXPIRED] = "Renew the certificate in --cert.",
        [NET_CAUSE_OWN_CERT_UNTRUSTED] =
            "Pass a client certificate that the member trusts with --cert and --key.",
        [NET_CAUSE_OWN_CERT_REJECTED] =
            "Pass a client certificate that the member trusts with --cert and --key.",
    };
    return (size_t)cause < COUNT_OF(advice) && advice[cause] != NULL ? advice[cause] : "";
}

static void print_unanswered(const struct survey *survey, const json_t *members, FILE *out)
{
    for (void *at = json_object_iter(survey->unanswered); at != NULL;
         at = json_object_iter_next(survey->unanswered, at)) {
        const char *endpoint = json_object_iter_key(at);
        const char *why = json_string_value(json_object_iter_value(at));
        bool named = strncmp(why, endpoint, strlen(endpoint)) == 0;
        char line[640];
        if (is_explained(members, endpoint) ||
            (survey->other_shard && json_object_get(survey->foreign, endpoint) != NULL))
            continue;
        snprintf(line, sizeof line, "No status from %s%s%s", named ? "" : endpoint,
                 named ? "" : ": ", why);
        print_wrapped(out, "? ", line);
        print_wrapped(out, "  ", tls_advice(field_number(survey->causes, endpoint)));
        fputc('\n', out);
    }
}

static void print_warnings(const json_t *warnings, FILE *out)
{
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        const char *advice = field_text(json_array_get(warnings, i), "advice");
        print_wrapped(out, "! ", field_text(json_array_get(warnings, i), "text"));
        /* Consecutive warnings with the same advice share one copy of it. */
        if (strcmp(advice, field_text(json_array_get(warnings, i + 1), "advice")) == 0)
            continue;
        print_wrapped(out, "  ", advice);
        fputc('\n', out);
    }
}

static long long consul_figure(const json_t *document, const char *name)
{
    return json_integer_value(json_object_get(json_object_get(document, "consul"), name));
}

static void print_consul(const struct survey *survey, FILE *out)
{
    const json_t *best = survey->best;
    long long waiting = 0;
    if (json_object_get(best, "consul") == NULL)
        return;
    for (void *at = json_object_iter(survey->answers); at != NULL;
         at = json_object_iter_next(survey->answers, at))
        waiting += consul_figure(json_object_iter_value(at), "blocking_queries");
    fprintf(out, "Consul: keys %lld, sessions %lld, locks %lld, blocking queries %lld\n",
            consul_figure(best, "keys"), consul_figure(best, "sessions"),
            consul_figure(best, "locks"), waiting);
    fprintf(out,
            "        nodes %lld, services %lld; instances: %lld passing, %lld warning, "
            "%lld critical\n\n",
            consul_figure(best, "nodes"), consul_figure(best, "services"),
            consul_figure(best, "passing"), consul_figure(best, "warning"),
            consul_figure(best, "critical"));
    print_warnings(json_object_get(json_object_get(best, "consul"), "findings"), out);
}

/* Only a refused connection, or a missing socket, shows that no member runs at an endpoint. */
static bool is_nothing_listening(json_t *causes)
{
    for (void *at = json_object_iter(causes); at != NULL; at = json_object_iter_next(causes, at)) {
        if (json_integer_value(json_object_iter_value(at)) != NET_CAUSE_NO_LISTENER)
            return false;
    }
    return true;
}

static const char *headline(const struct survey *survey)
{
    return survey->best != NULL ? survey_health(survey, "text")
           : is_nothing_listening(survey->causes)
               ? "No answer: start the members, or check --endpoints"
               : "No answer: no endpoint has reported a status";
}

static void print_health(const json_t *health, const char *text, FILE *out)
{
    const char *state = field_text(health, "health");
    bool coloured = terminal_unicode() && getenv("NO_COLOR") == NULL;
    print_warnings(json_object_get(health, "findings"), out);
    if (coloured)
        fputs(strcmp(state, "healthy") == 0    ? "\033[1;32m"
              : strcmp(state, "degraded") == 0 ? "\033[1;33m"
                                               : "\033[1;31m",
              out);
    print_wrapped(out, "", text);
    fputs(coloured ? "\033[0m" : "", out);
}

/* A live import is a warning of the health status, and also the only one of `shards`. */
static bool shows_live_import(const json_t *document)
{
    const json_t *warnings = json_object_get(json_object_get(document, "verdict"), "findings");
    const json_t *own = json_object_get(json_object_get(document, "shards"), "own");
    bool found = false;
    for (size_t i = 0; i < json_array_size(warnings); i++)
        found |= strcmp(field_text(json_array_get(warnings, i), "kind"), "import unfinished") == 0;
    return found && strcmp(field_text(own, "state"), "receiving") == 0;
}

static void print_cluster(struct survey *survey, FILE *out)
{
    const json_t *members = json_object_get(survey_document(survey), "members");
    const json_t *shards = json_object_get(survey->best, "shards");
    if (members != NULL)
        print_members(members, survey->answers, out);
    print_cluster_version(survey->best, out);
    print_compression(members, out);
    print_summary(json_object_get(survey->best, "summary"), out);
    shards_print(shards, COLUMNS, out);
    if (!shows_live_import(survey->best))
        print_warnings(json_object_get(shards, "findings"), out);
    print_consul(survey, out);
    print_unanswered(survey, members, out);
    print_warnings(json_object_get(survey->best, "notices"), out);
    print_health(json_object_get(survey->best, "verdict"), headline(survey), out);
}

void survey_print(struct survey *survey, FILE *out)
{
    if (survey->overall == NULL) {
        print_cluster(survey, out);
        return;
    }
    for (struct survey *at = survey; at != NULL; at = at->next) {
        print_safely(out, "== Cluster %s ==\n\n",
                     at->best != NULL ? field_text(at->best, "cluster") : "without an answer");
        print_cluster(at, out);
        fputc('\n', out);
    }
    fputs("== All shards ==\n\n", out);
    print_health(survey->overall, field_text(survey->overall, "text"), out);
}

/* The cursor must find the first line again, so no line may wrap or scroll out of sight. */
static void redraw(struct live *live, const char *text)
{
    struct winsize size = window_size();
    if (live->lines > 0)
        printf("\033[%zuA", live->lines);
    live->lines = 0;
    for (const char *at = text; *at != '\0'; at++)
        live->lines += *at == '\n';
    for (; size.ws_row > 0 && live->lines >= size.ws_row; live->lines--)
        text += strcspn(text, "\n") + 1;
    printf("\r\033[J\033[?7l%s\033[?7h", text);
}

void live_print(struct live *live, const char *text, const char *health)
{
    if (terminal_stdout())
        redraw(live, text);
    else if (strcmp(live->health, health) != 0)
        fputs(text, stdout);
    snprintf(live->health, sizeof live->health, "%s", health);
    fflush(stdout);
}

void survey_print_live(struct survey *survey, struct live *live, const char *footer)
{
    char *text = NULL;
    size_t size;
    FILE *out = allocated(open_memstream(&text, &size));
    fputc('\n', out);
    survey_print(survey, out);
    fputs(terminal_stdout() ? footer : "", out);
    fclose(out);
    char line[sizeof live->health];
    struct text summary = text_of(line, sizeof line);
    text_add(&summary, field_text(survey->overall, "text"));
    for (const struct survey *at = survey; at != NULL; at = at->next)
        text_add(&summary, headline(at));
    live_print(live, text, line);
    free(text);
}
