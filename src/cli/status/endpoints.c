/* One row per endpoint, from etcd's Status call. It works against any etcd v3 server. */
#include "cli/status/survey.h"

#include <inttypes.h>
#include <stdlib.h>

struct rows {
    Etcdserverpb__MemberListResponse *members; /* NULL if no endpoint gave the list */
    struct target *targets;
    size_t count;
    uint64_t slots; /* the highest commit index of any endpoint */
};

static const Etcdserverpb__StatusResponse *status_of(const struct target *target)
{
    const Etcdserverpb__StatusResponse *status = target_response(target);
    return status != NULL && status->header != NULL ? status : NULL;
}

static const char *error_of(const struct target *target)
{
    return target->rpc.status.code != GRPC_OK ? target->rpc.status.message : "malformed response";
}

static const char *name_of(const struct rows *rows, const Etcdserverpb__StatusResponse *status)
{
    for (size_t i = 0; rows->members != NULL && i < rows->members->n_members; i++)
        if (rows->members->members[i]->id == status->header->member_id)
            return rows->members->members[i]->name;
    return "";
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
        const struct target *target = &rows->targets[i];
        table_cell(&table, "%s", target->endpoint->text);
        if (status_of(target) != NULL) {
            add_cells(&table, rows, status_of(target));
            continue;
        }
        for (size_t column = 2; column < table.columns; column++)
            table_cell(&table, "-");
        table_cell(&table, "%s", error_of(target));
    }
    table_print(&table, out);
    table_release(&table);
}

static void add_fields(struct json *json, const struct rows *rows, const struct target *target)
{
    const Etcdserverpb__StatusResponse *status = status_of(target);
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
    json_double(json, "answer_us", (double)(target->rpc.ended_ns - target->rpc.started_ns) / 1000);
    json_texts(json, "errors", status->errors, status->n_errors);
}

static void print_json(const struct rows *rows)
{
    struct json json = json_of(stdout);
    json_array_begin(&json, NULL);
    for (size_t i = 0; i < rows->count; i++) {
        const struct target *target = &rows->targets[i];
        json_object_begin(&json, NULL);
        json_text(&json, "endpoint", target->endpoint->text);
        json_bool(&json, "answers", status_of(target) != NULL);
        if (status_of(target) != NULL)
            add_fields(&json, rows, target);
        else
            json_text(&json, "error", error_of(target));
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
        const Etcdserverpb__StatusResponse *status = status_of(&rows->targets[i]);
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

/* The first client URL of each member that has one. The caller frees the array. */
static struct grpc_endpoint *client_urls(const Etcdserverpb__MemberListResponse *members,
                                         size_t *ret_count)
{
    struct grpc_endpoint *urls = allocated(calloc(members->n_members + 1, sizeof *urls));
    char error[400];
    *ret_count = 0;
    for (size_t i = 0; i < members->n_members; i++) {
        const Etcdserverpb__Member *member = members->members[i];
        if (member->n_clienturls > 0 && grpc_endpoint_parse(member->clienturls[0], false,
                                                            &urls[*ret_count], error, sizeof error))
            (*ret_count)++;
    }
    return urls;
}

enum exit_code endpoints_status(struct session *session, bool cluster, struct live *live)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    session_resolve(session);
    struct rows rows = {.count = session->endpoints_count};
    size_t answers = 0;
    size_t spares = 0;
    size_t errors = 0;
    enum exit_code code = session_try(session, &rpc_member_list, &request.base);
    if (code == EXIT_CODE_OK) {
        rows.members = session_take_response(session);
    } else if (cluster) {
        session_print_error(session, &session->rpc.status);
        return code;
    }
    struct grpc_endpoint *listed = cluster ? client_urls(rows.members, &rows.count) : NULL;
    rows.targets =
        targets_ask(session, &rpc_status, cluster ? listed : session->endpoints, rows.count);
    for (size_t i = 0; i < rows.count; i++) {
        const Etcdserverpb__StatusResponse *status = status_of(&rows.targets[i]);
        spares += target_is_spare(rows.targets, rows.count, i);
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
    targets_free(session, rows.targets, rows.count);
    free(listed);
    if (rows.members != NULL)
        protobuf_c_message_free_unpacked(&rows.members->base, NULL);
    if (answers == 0)
        return EXIT_CODE_UNREACHABLE;
    return answers + spares == rows.count && errors == 0 ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}
