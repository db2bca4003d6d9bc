/* One row per endpoint, from etcd's Status call. It works against any etcd v3 server. */
#include "cli/status/survey.h"

#include <inttypes.h>
#include <stdlib.h>

struct row {
    const char *endpoint;
    const struct rpc *rpc;
};

struct rows {
    struct roster roster;
    struct row *of;
    size_t count;
    uint64_t slots; /* the highest commit index of any endpoint */
};

static const Etcdserverpb__StatusResponse *status_of(const struct row *row)
{
    const Etcdserverpb__StatusResponse *status = (const void *)row->rpc->response;
    return status != NULL && status->header != NULL ? status : NULL;
}

static const char *error_of(const struct row *row)
{
    return row->rpc->status.code != GRPC_OK ? row->rpc->status.message : "malformed response";
}

static const char *name_of(const struct rows *rows, const Etcdserverpb__StatusResponse *status)
{
    const struct roster_member *member = roster_find(&rows->roster, status->header->member_id);
    return member != NULL ? member->name : "";
}

static uint64_t lag_of(const struct rows *rows, const Etcdserverpb__StatusResponse *status)
{
    return max_u64(rows->slots, status->raftappliedindex) - status->raftappliedindex;
}

static bool is_leader(const Etcdserverpb__StatusResponse *status)
{
    return status->leader == status->header->member_id;
}

static void add_cells(struct table *table, const struct rows *rows,
                      const Etcdserverpb__StatusResponse *status)
{
    char joined[1024];
    struct text errors = text_of(joined, sizeof joined);
    for (size_t i = 0; i < status->n_errors; i++)
        text_print(&errors, "%s%s", i > 0 ? ", " : "", status->errors[i]);
    table_cell(table, "%s", name_of(rows, status));
    table_cell(table, "%" PRIx64, status->header->member_id);
    table_cell(table, "%s",
               status->islearner   ? "learner"
               : is_leader(status) ? "leader"
                                   : "follower");
    table_cell(table, "%" PRIu64, status->raftterm);
    table_cell(table, "%" PRId64, status->header->revision);
    table_cell(table, "%" PRIu64, status->raftindex);
    table_cell(table, "%" PRIu64, lag_of(rows, status));
    table_cell(table, "%s", format_size((uint64_t)status->dbsize).text);
    table_cell(table, "%s", status->version);
    table_cell(table, "%s", joined);
}

static void print_table(const struct rows *rows, FILE *out)
{
    static const char *const titles[] = {"ENDPOINT", "MEMBER",    "ID",     "ROLE",
                                         ">TERM",    ">REVISION", ">SLOTS", ">LAG",
                                         ">DB SIZE", "VERSION",   "ERRORS", NULL};
    struct table table;
    table_init(&table, titles);
    for (size_t i = 0; i < rows->count; i++) {
        const struct row *row = &rows->of[i];
        table_cell(&table, "%s", row->endpoint);
        if (status_of(row) != NULL) {
            add_cells(&table, rows, status_of(row));
            continue;
        }
        for (size_t column = 2; column < table.columns; column++)
            table_cell(&table, "-");
        table_cell(&table, "%s", error_of(row));
    }
    table_print(&table, out);
    table_release(&table);
}

static void add_fields(struct json *json, const struct rows *rows, const struct row *row)
{
    const Etcdserverpb__StatusResponse *status = status_of(row);
    json_header(json, status->header);
    json_text(json, "name", name_of(rows, status));
    json_text(json, "version", status->version);
    json_id(json, "leader", status->leader);
    json_bool(json, "is_leader", is_leader(status));
    json_bool(json, "is_learner", status->islearner);
    json_u64(json, "term", status->raftterm);
    json_u64(json, "slots", status->raftindex);
    json_u64(json, "applied", status->raftappliedindex);
    json_u64(json, "lag", lag_of(rows, status));
    json_i64(json, "db_size", status->dbsize);
    json_i64(json, "db_size_in_use", status->dbsizeinuse);
    json_double(json, "answer_us", (double)(row->rpc->ended_ns - row->rpc->started_ns) / 1000);
    json_texts(json, "errors", status->errors, status->n_errors);
}

static void print_json(const struct rows *rows)
{
    struct json json = json_of(stdout);
    json_array_begin(&json, NULL);
    for (size_t i = 0; i < rows->count; i++) {
        const struct row *row = &rows->of[i];
        json_object_begin(&json, NULL);
        json_text(&json, "endpoint", row->endpoint);
        json_bool(&json, "answers", status_of(row) != NULL);
        if (status_of(row) != NULL)
            add_fields(&json, rows, row);
        else
            json_text(&json, "error", error_of(row));
        json_object_end(&json);
    }
    json_array_end(&json);
    json_line(&json);
    fflush(stdout);
}

/* A pipe gets a new table only when an endpoint's reachability, leader or error count changes. */
static void print_live(const struct rows *rows, struct live *live)
{
    char summary[sizeof live->health];
    struct text state = text_of(summary, sizeof summary);
    char *text = NULL;
    size_t size;
    for (size_t i = 0; i < rows->count; i++) {
        const Etcdserverpb__StatusResponse *status = status_of(&rows->of[i]);
        if (status != NULL)
            text_print(&state, "%" PRIx64 " %zu", status->leader, status->n_errors);
        text_add(&state, ",");
    }
    FILE *out = allocated(open_memstream(&text, &size));
    fputc('\n', out);
    print_table(rows, out);
    fclose(out);
    live_print(live, text, summary);
    free(text);
}

/* A proxy stands for its members if none of them can be reached directly. */
static bool only_proxied(struct roster *roster)
{
    bool proxied = false;
    roster_settle(roster);
    for (size_t i = 0; i < roster->listed_count; i++)
        proxied |= roster->contacts[i].proxy;
    for (size_t i = 0; i < roster->count; i++)
        proxied &= !roster->members[i].reached;
    return proxied;
}

enum exit_code endpoints_status(struct session *session, bool cluster, struct live *live)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct rows rows = {0};
    struct roster *roster = &rows.roster;
    size_t answers = 0;
    size_t spares = 0;
    size_t errors = 0;
    enum exit_code code = session_roster(session, roster);
    bool unknown = session->synod->user != NULL && !session->synod->home.logged_in;
    if (code != EXIT_CODE_OK && (cluster || (unknown && live == NULL)))
        session_explain_login(session, code);
    if (code != EXIT_CODE_OK && cluster) {
        roster_close(roster);
        return code;
    }
    cluster = cluster && !only_proxied(roster);
    size_t listed = cluster ? 0 : session->endpoints_count;
    struct target *targets = targets_call(session, &rpc_status, &request.base,
                                          session->synod->timeout_ms, session->endpoints, listed);
    rows.of = allocated(calloc(listed + MEMBERS_MAX, sizeof *rows.of));
    for (; rows.count < listed; rows.count++) {
        rows.of[rows.count] =
            (struct row){targets[rows.count].endpoint->text, &targets[rows.count].rpc};
        spares += target_is_spare(targets, listed, rows.count);
    }
    (void)roster_step(roster);
    roster_call(roster, cluster ? ROSTER_ALL : 0, &rpc_status, &request.base,
                session->synod->timeout_ms);
    for (size_t i = 0; cluster && i < roster->count; i++) {
        const struct roster_member *member = &roster->members[i];
        if (member->contact != NULL)
            rows.of[rows.count++] = (struct row){member->contact->endpoint.text, member->rpc};
    }
    for (size_t i = 0; i < rows.count; i++) {
        const Etcdserverpb__StatusResponse *status = status_of(&rows.of[i]);
        if (status == NULL)
            continue;
        answers++;
        errors += status->n_errors;
        rows.slots = max_u64(rows.slots, status->raftindex);
    }
    if (session->json)
        print_json(&rows);
    else if (live != NULL)
        print_live(&rows, live);
    else
        print_table(&rows, stdout);
    roster_close(roster);
    targets_free(session, targets, listed);
    free(rows.of);
    if (answers == 0)
        return EXIT_CODE_UNREACHABLE;
    return answers + spares == rows.count && errors == 0 ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}
