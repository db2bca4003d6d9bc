/* Prints the members' limits. Members that have the same limit share a row. */
#include "cli/limit/limit.h"

#include <stdlib.h>

/* A limit, with its counters summed up over the members that have it. */
struct row {
    Synod__V1__Limit limit;
    member_set members;
};

static const char *subject_name(const Synod__V1__Limit *limit)
{
    static const char *const names[] = {"user", "host", "prefix"};
    return (size_t)limit->subject < COUNT_OF(names) ? names[limit->subject] : "unknown";
}

static const char *describe(const Synod__V1__Limit *limit, char buffer[static 200])
{
    struct text text = text_of(buffer, 200);
    if (limit->writes != 0)
        text_print(&text, ", %s writes/s", format_count(limit->writes).text);
    if (limit->write_bytes != 0)
        text_print(&text, ", %s/s written", format_size(limit->write_bytes).text);
    if (limit->read_bytes != 0)
        text_print(&text, ", %s/s read", format_size(limit->read_bytes).text);
    if (limit->space != 0)
        text_print(&text, ", %s of space", format_size(limit->space).text);
    if (limit->warn_only)
        text_add(&text, ", warn only");
    return text.size > 0 ? buffer + 2 : "";
}

void limit_print(const char *verb, const Synod__V1__Limit *limit)
{
    char buffer[200];
    print_safely(stdout, "%s %s ", verb, subject_name(limit));
    print_escaped(stdout, bytes_pb(limit->name));
    printf(": %s\n", describe(limit, buffer));
}

static bool is_same(const Synod__V1__Limit *a, const Synod__V1__Limit *b)
{
    return a->subject == b->subject && bytes_equal(bytes_pb(a->name), bytes_pb(b->name)) &&
           a->writes == b->writes && a->write_bytes == b->write_bytes &&
           a->read_bytes == b->read_bytes && a->space == b->space && a->warn_only == b->warn_only;
}

const Synod__V1__Limit *limit_find(const Synod__V1__LimitsResponse *response,
                                   const Synod__V1__Limit *limit)
{
    for (size_t i = 0; response != NULL && i < response->n_limits; i++) {
        if (is_same(response->limits[i], limit))
            return response->limits[i];
    }
    return NULL;
}

static int by_subject(const void *a, const void *b)
{
    const Synod__V1__Limit *x = &((const struct row *)a)->limit;
    const Synod__V1__Limit *y = &((const struct row *)b)->limit;
    return x->subject != y->subject ? (int)x->subject - (int)y->subject
                                    : bytes_compare(bytes_pb(x->name), bytes_pb(y->name));
}

/* The caller frees the rows. */
static struct row *rows_of(const struct roster *roster, size_t *ret_count)
{
    struct row *rows = allocated(malloc(sizeof *rows));
    size_t count = 0;
    for (size_t m = 0; m < roster->count; m++) {
        const Synod__V1__LimitsResponse *response = limits_of(&roster->members[m]);
        for (size_t i = 0; response != NULL && i < response->n_limits; i++) {
            const Synod__V1__Limit *limit = response->limits[i];
            size_t at = 0;
            while (at < count && !is_same(&rows[at].limit, limit))
                at++;
            if (at == count) {
                rows = allocated(realloc(rows, ++count * sizeof *rows));
                rows[at] = (struct row){.limit = *limit};
            } else {
                rows[at].limit.exceeded += limit->exceeded;
                rows[at].limit.used = max_u64(rows[at].limit.used, limit->used);
                rows[at].limit.counting |= limit->counting;
            }
            rows[at].members |= (member_set)1 << m;
        }
    }
    qsort(rows, count, sizeof *rows, by_subject);
    *ret_count = count;
    return rows;
}

bool limits_differ(const struct roster *roster)
{
    size_t count;
    bool differs = false;
    free(rows_of(roster, &count));
    for (size_t m = 0; m < roster->count; m++)
        differs |= limits_of(&roster->members[m]) != NULL &&
                   limits_of(&roster->members[m])->n_limits != count;
    return differs;
}

static void members_cell(struct table *table, const struct roster *roster, member_set members)
{
    char buffer[1024];
    struct text names = text_of(buffer, sizeof buffer);
    for (size_t m = 0; m < roster->count; m++) {
        if (members >> m & 1)
            text_print(&names, "%s%s", names.size > 0 ? "," : "", roster->members[m].name);
    }
    table_cell(table, "%s",
               (size_t)__builtin_popcountll(members) == roster->count ? "all" : buffer);
}

void limits_print_table(const struct roster *roster)
{
    struct table table;
    size_t count;
    struct row *rows = rows_of(roster, &count);
    table_init(&table,
               (const char *[]){"SUBJECT", "NAME", "LIMIT", ">USED", ">EXCEEDED", "MEMBERS", NULL});
    for (size_t i = 0; i < count; i++) {
        const Synod__V1__Limit *limit = &rows[i].limit;
        char buffer[200];
        table_cell(&table, "%s", subject_name(limit));
        table_bytes(&table, bytes_pb(limit->name));
        table_cell(&table, "%s", describe(limit, buffer));
        table_cell(&table, "%s",
                   limit->space == 0 ? "-"
                   : limit->counting ? "counting"
                                     : format_size(limit->used).text);
        table_cell(&table, "%s", format_count(limit->exceeded).text);
        members_cell(&table, roster, rows[i].members);
    }
    if (count == 0)
        puts("no limits");
    else
        table_print(&table, stdout);
    table_release(&table);
    free(rows);
}

static void json_row(struct json *json, const struct roster *roster, const struct row *row)
{
    const Synod__V1__Limit *limit = &row->limit;
    json_object_begin(json, NULL);
    json_text(json, "subject", subject_name(limit));
    json_bytes(json, "name", bytes_pb(limit->name));
    json_u64(json, "writes", limit->writes);
    json_u64(json, "write_bytes", limit->write_bytes);
    json_u64(json, "read_bytes", limit->read_bytes);
    json_u64(json, "space", limit->space);
    json_bool(json, "warn_only", limit->warn_only);
    json_u64(json, "used", limit->used);
    json_bool(json, "counting", limit->counting);
    json_u64(json, "exceeded", limit->exceeded);
    json_array_begin(json, "members");
    for (size_t m = 0; m < roster->count; m++) {
        if (row->members >> m & 1)
            json_text(json, NULL, roster->members[m].name);
    }
    json_array_end(json);
    json_object_end(json);
}

void limits_print_json(const struct roster *roster)
{
    size_t count;
    struct row *rows = rows_of(roster, &count);
    struct json json = json_begin();
    json_array_begin(&json, "limits");
    for (size_t i = 0; i < count; i++)
        json_row(&json, roster, &rows[i]);
    json_array_end(&json);
    json_bool(&json, "differ", limits_differ(roster));
    json_array_begin(&json, "members");
    for (size_t m = 0; m < roster->count; m++) {
        const struct roster_member *member = &roster->members[m];
        json_object_begin(&json, NULL);
        json_id(&json, "id", member->id);
        json_text(&json, "name", member->name);
        json_bool(&json, "reached", limits_of(member) != NULL);
        json_text(&json, "error",
                  limits_of(member) != NULL ? limits_of(member)->file_error : limits_error(member));
        json_object_end(&json);
    }
    json_array_end(&json);
    json_end(&json);
    free(rows);
}
