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

static void print_step(const char *words, const struct session *session,
                       const struct options *options)
{
    char line[4096];
    struct text command = text_of(line, sizeof line);
    top_add_command(&command, session, options, words);
    top_add_connection(&command, options);
    if (!command.truncated)
        printf("  %s\n", line);
}

/* The dashboard (space.js) has the same thresholds. */
static void print_advice(const struct session *session, uint64_t live, uint64_t history,
                         const struct options *options)
{
    const Synod__V1__SpaceResponse *space = session_response(session);
    uint64_t quota = space->quota_bytes > 0 ? space->quota_bytes : UINT64_MAX;
    if (space->used_bytes >= quota / 2 && history >= quota / 10) {
        printf("\nA compaction frees about %s. It cannot be undone: earlier revisions can no\n"
               "longer be read or restored with `synod undo`, and watches that are behind fail.\n",
               format_size(history).text);
        print_step("compact now", session, options);
    }
    if (live >= quota / 2)
        printf("\nLive data takes %.0f%% of the quota. Only deleting data frees it; deleted etcd "
               "keys\n"
               "then need a compaction. A space limit frees nothing, and one below a prefix's\n"
               "current size refuses all its new keys and larger values.\n",
               100.0 * (double)live / (double)quota);
    if (space->no_space && space->used_bytes >= quota / 10 * 9) {
        printf(
            "\nThe NOSPACE alarm is raised. Free space or raise the quota before you disarm it.\n");
    } else if (space->no_space) {
        printf("\nThe NOSPACE alarm is still raised, but the store has space. To allow writes "
               "again:\n");
        print_step("alarm disarm", session, options);
    }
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
    }
    print_advice(session, live, history, options);
}

bool top_space(struct session *session, const struct options *options)
{
    Synod__V1__SpaceRequest request = SYNOD__V1__SPACE_REQUEST__INIT;
    request.prefix = pb_text(options->arguments_count > 0 ? options->arguments[0] : "");
    request.depth = (uint32_t)options_number(options, "depth");
    request.limit = session->json ? 0 : ROWS;
    if (!options_given(options, "timeout"))
        client_fix_timeout(session->synod, TIMEOUT_MS);
    if (session_try(session, &rpc_measure, &request.base) != EXIT_CODE_OK)
        return false;
    if (session->json)
        print_json(session_response(session));
    else
        print_text(session, options);
    return true;
}
