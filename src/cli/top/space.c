/* synod top --space: what fills the store of one member, by prefix, and what to do about it. */
#include "cli/top/top.h"

#include "synod_space.pb-c.h"

#define TIMEOUT_MS 120000 /* by default: the member walks all its keys */
#define ROWS 20           /* as text; JSON gets the member's default */
#define BAR_WIDTH 16

static const struct rpc_method rpc_measure = {"/synod.v1.Space/Measure",
                                              &synod__v1__space_response__descriptor, NULL};

struct glyphs {
    const char *live, *history;
};

static void print_json(const Synod__V1__SpaceResponse *space)
{
    struct json json = json_answer(space->header);
    json_u64(&json, "used_bytes", space->used_bytes);
    json_u64(&json, "quota_bytes", space->quota_bytes);
    json_bool(&json, "no_space", space->no_space);
    json_array_begin(&json, "rows");
    for (size_t i = 0; i < space->n_rows; i++) {
        const Synod__V1__PrefixSpace *row = space->rows[i];
        json_object_begin(&json, NULL);
        json_text(&json, "protocol", row->protocol);
        json_bytes(&json, "prefix", bytes_pb(row->prefix));
        if (row->label[0] != '\0')
            json_text(&json, "label", row->label);
        json_u64(&json, "keys", row->keys);
        json_u64(&json, "live_bytes", row->live_bytes);
        json_u64(&json, "history_bytes", row->history_bytes);
        json_u64(&json, "uncompressed_bytes", row->uncompressed_bytes);
        json_object_end(&json);
    }
    json_array_end(&json);
    json_end(&json);
}

static uint64_t size_of(const Synod__V1__PrefixSpace *row)
{
    return row->live_bytes + row->history_bytes;
}

static void bar_cell(struct table *table, const Synod__V1__PrefixSpace *row, uint64_t largest,
                     struct glyphs glyphs)
{
    char bar[3 * BAR_WIDTH + 1];
    struct text text = text_of(bar, sizeof bar);
    for (int i = 0; i < BAR_WIDTH; i++) {
        double middle = (i + 0.5) * (double)largest / BAR_WIDTH;
        text_add(&text, middle < (double)row->live_bytes ? glyphs.live
                        : middle < (double)size_of(row)  ? glyphs.history
                                                         : "");
    }
    table_cell(table, "%s", bar);
}

static void print_rows(const Synod__V1__SpaceResponse *space, struct glyphs glyphs)
{
    struct table table;
    uint64_t largest = 0;
    table_init(&table, (const char *[]){"PREFIX", "API", ">KEYS", ">LIVE", ">HISTORY", "", NULL});
    for (size_t i = 0; i < space->n_rows; i++)
        largest = max_u64(largest, size_of(space->rows[i]));
    for (size_t i = 0; i < space->n_rows; i++) {
        const Synod__V1__PrefixSpace *row = space->rows[i];
        if (row->label[0] != '\0')
            table_cell(&table, "(%s)", row->label);
        else
            table_bytes(&table, row->prefix.len > 0 ? bytes_pb(row->prefix) : bytes_text("\"\""));
        table_cell(&table, "%s", row->protocol);
        table_cell(&table, "%s", format_count(row->keys).text);
        table_cell(&table, "%s", format_size(row->live_bytes).text);
        table_cell(&table, "%s", format_size(row->history_bytes).text);
        bar_cell(&table, row, largest, glyphs);
    }
    top_print_table(&table, (const char *[]){"API", "KEYS", NULL}, screen_window().columns, stdout);
}

static void print_step(const char *reason, struct text *command, const struct options *options)
{
    top_add_connection(command, options);
    if (!command->truncated)
        printf("%s\n  %s\n", reason, command->data);
}

/* The row's uncompressed size, or less if that is needed to keep the live data within 75% of the
 * quota. The rest is for history and for other prefixes to grow. */
static uint64_t fitting_size(const Synod__V1__SpaceResponse *space,
                             const Synod__V1__PrefixSpace *row)
{
    uint64_t live = space->used_bytes;
    for (size_t i = 0; i < space->n_rows; i++)
        live -= min_u64(live, space->rows[i]->history_bytes);
    uint64_t excess = live - min_u64(live, space->quota_bytes / 4 * 3);
    /* One prefix of many is not cut to nothing. */
    double cut = (double)min_u64(excess, row->live_bytes / 2) / (double)max_u64(row->live_bytes, 1);
    return (uint64_t)((double)row->uncompressed_bytes * (1 - cut));
}

static void print_advice(const struct session *session, bool mostly_history,
                         const struct options *options)
{
    const Synod__V1__SpaceResponse *space = session_response(session);
    char line[4096];
    struct text command = text_of(line, sizeof line);
    const Synod__V1__PrefixSpace *largest = NULL;
    if (mostly_history) {
        top_add_command(&command, session, options, "compact now");
        print_step("\nMost of this is history. To discard it:", &command, options);
        return;
    }
    for (size_t i = 0; i < space->n_rows; i++)
        if (space->rows[i]->label[0] == '\0' &&
            (largest == NULL || space->rows[i]->live_bytes > largest->live_bytes))
            largest = space->rows[i];
    bool half_full = space->quota_bytes > 0 && space->used_bytes >= space->quota_bytes / 2;
    if (largest == NULL || !(half_full || space->no_space))
        return;
    struct bytes prefix = bytes_pb(largest->prefix);
    bool etcd = strcmp(largest->protocol, "etcd") == 0;
    printf("\nMost of this is live data. To free space, delete what is not needed%s.\n",
           etcd ? ", and\nthen run `synod compact now`" : "");
    if (!etcd || prefix.size == 0 || memchr(prefix.data, 0, prefix.size) != NULL)
        return;
    top_add_command(&command, session, options, "limit set --prefix");
    top_quote(&command, " ", prefix);
    /* Rounding up to a whole MiB would give away much of a small quota. */
    bool small = space->quota_bytes < (16U << 20);
    text_print(&command, " --space %" PRIu64 "%s",
               (fitting_size(space, largest) >> (small ? 10 : 20)) + 1, small ? "KiB" : "MiB");
    print_step("To keep the largest prefix from filling the store:", &command, options);
}

static void print_text(const struct session *session, const struct options *options)
{
    const Synod__V1__SpaceResponse *space = session_response(session);
    struct glyphs glyphs =
        terminal_unicode() ? (struct glyphs){"█", "░"} : (struct glyphs){"#", "."};
    uint64_t live = 0;
    uint64_t history = 0;
    for (size_t i = 0; i < space->n_rows; i++) {
        live += space->rows[i]->live_bytes;
        history += space->rows[i]->history_bytes;
    }
    printf("The store uses %s", format_size(space->used_bytes).text);
    if (space->quota_bytes > 0)
        printf(" of its quota of %s (%.0f%%)", format_size(space->quota_bytes).text,
               100.0 * (double)space->used_bytes / (double)space->quota_bytes);
    if (space->n_rows == 0) {
        printf(".\nNo keys found.\n");
    } else {
        printf(".\nListed below: %s of live data (%s) and %s of history (%s).\n\n",
               format_size(live).text, glyphs.live, format_size(history).text, glyphs.history);
        print_rows(space, glyphs);
        print_advice(session, history > live, options);
    }
    if (space->no_space) {
        char line[4096];
        struct text command = text_of(line, sizeof line);
        top_add_command(&command, session, options, "alarm disarm");
        print_step("\nThe NOSPACE alarm is raised. After freeing space, allow writes again:",
                   &command, options);
    }
}

bool top_space(struct session *session, const struct options *options)
{
    Synod__V1__SpaceRequest request = SYNOD__V1__SPACE_REQUEST__INIT;
    request.prefix = pb_text(options->arguments_count > 0 ? options->arguments[0] : "");
    request.depth = (uint32_t)options_number(options, "depth");
    request.limit = session->json ? 0 : ROWS;
    if (!options_given(options, "timeout"))
        session->synod->timeout_ms = TIMEOUT_MS;
    if (session_try(session, &rpc_measure, &request.base) != EXIT_CODE_OK)
        return false;
    if (session->json)
        print_json(session_response(session));
    else
        print_text(session, options);
    return true;
}
