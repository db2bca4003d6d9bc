/* Undo in a cluster that has given away or received a prefix. Neither a source nor its archive has
 * the keys of a moved prefix, and a target's archive lacks them before they arrived. Comparing such
 * a state would call every key new or deleted. */
#include "undo/internal.h"

#include <synod_shard.pb-c.h>

/* NULL after a failure, as at etcd. */
static const Synod__V1__ShardResponse *list_records(struct undo *undo)
{
    static const struct rpc_method list = {"/synod.v1.Shard/List",
                                           &synod__v1__shard_response__descriptor, NULL};
    Synod__V1__ShardListRequest request = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    (void)try_patiently(undo->session, &list, &request.base);
    return session_response(undo->session);
}

static struct shard shard_of(const Synod__V1__ShardRecord *record)
{
    return (struct shard){record->phase, bytes_pb(record->prefix), record->cluster,
                          .from_etcd = record->from_etcd,
                          .endpoints = bytes_text(record->endpoints)};
}

/* --- At a target ------------------------------------------------------------------------------ */

static bool ask_own(struct undo *undo, struct shard *ret_own)
{
    const Synod__V1__ShardResponse *records = list_records(undo);
    if (records == NULL || records->own == NULL)
        return false;
    *ret_own = shard_of(records->own);
    return true;
}

static void print_origin(const char *before, const struct shard *own)
{
    char line[ARCHIVE_ERROR_SIZE];
    struct text text = text_of(line, sizeof line);
    shard_origin(&text, own);
    print_safely(stderr, "%s%s%s\n", before, line,
                 own->from_etcd ? "" : ", with --from ARCHIVE --other-cluster");
}

void undo_explain_arrival(struct undo *undo)
{
    struct shard own;
    if (ask_own(undo, &own))
        print_origin("This cluster's archive has no state from before it received ", &own);
}

/* The archive may end before the move, so the cluster is asked first. */
bool undo_check_arrival(struct undo *undo, struct opened_archive *opened)
{
    const struct replayed *source = &undo->source;
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct shard own;
    bool early =
        shard_own(source->machine, &own)
            ? own.phase == SHARD_RECEIVING
            : source->revision == 1 && source->cluster == undo->cluster && ask_own(undo, &own);
    if (early) {
        print_origin("synod undo: at that point, the archive's cluster had not yet received ",
                     &own);
        return false;
    }
    early = !archive_no_later_arrival(replay_source_of(opened, &error), source);
    progress_clear();
    if (early)
        (void)opened_archive_fail(opened, why);
    return !early;
}

/* --- At a source ------------------------------------------------------------------------------ */

static const struct shard *move_of(const struct undo_shards *shards, struct bytes key)
{
    for (size_t i = 0; i < shards->moves_count; i++) {
        if (bytes_begin(key, shards->moves[i].prefix))
            return &shards->moves[i];
    }
    return NULL;
}

bool undo_has_moved(const struct undo *undo, struct bytes key)
{
    return move_of(&undo->shards, key) != NULL;
}

static void add_move(struct undo *undo, struct shard move)
{
    struct undo_shards *shards = &undo->shards;
    struct bytes prefix = bytes_text(undo->prefix);
    if (move.phase < SHARD_MOVED || move.prefix.size > FENCE_PREFIX_MAX ||
        undo_has_moved(undo, move.prefix) ||
        !(bytes_begin(move.prefix, prefix) || bytes_begin(prefix, move.prefix)))
        return;
    move.prefix = arena_copy(&shards->arena, move.prefix);
    move.endpoints = arena_copy(&shards->arena, move.endpoints);
    shards->moves = arena_more(&shards->arena, shards->moves, shards->moves_count, sizeof move);
    shards->moves[shards->moves_count++] = move;
}

static void find_spans(struct undo_shards *shards, struct key_range rest)
{
    for (bool more = true; more;) {
        const struct shard *next = NULL;
        for (size_t i = 0; i < shards->moves_count; i++) {
            const struct shard *move = &shards->moves[i];
            if (key_range_contains(&rest, move->prefix) &&
                (next == NULL || bytes_compare(move->prefix, next->prefix) < 0))
                next = move;
        }
        if (next == NULL || !bytes_equal(next->prefix, rest.key)) {
            shards->spans =
                arena_more(&shards->arena, shards->spans, shards->spans_count, sizeof rest);
            shards->spans[shards->spans_count++] =
                (struct key_range){rest.key, next != NULL ? next->prefix : rest.end};
        }
        if (next == NULL)
            return;
        struct key_range moved =
            shard_range(next->prefix, arena_alloc(&shards->arena, FENCE_PREFIX_MAX));
        rest.key = moved.end;
        more = !key_range_endless(&moved) && key_range_contains(&rest, rest.key);
    }
}

/* `keys` is the part of the move that PREFIX selects. */
static void print_move(FILE *out, const struct undo_shards *shards, const struct shard *move,
                       struct bytes keys)
{
    fputs("the prefix \"", out);
    print_escaped(out, move->prefix);
    if (move >= shards->moves + shards->live_count) {
        fprintf(out,
                "\" had moved to cluster %" PRIx64 " by then, so this archive lacks its keys. "
                "Use that cluster's archive.\n",
                move->cluster);
        return;
    }
    fprintf(out,
            "\" has moved to cluster %" PRIx64
            ".\nTo undo its keys, run this with --as-of or --revision:\n",
            move->cluster);
    print_shell_word(out, "  synod undo ", keys);
    print_shell_word(out, " --endpoints ",
                     move->endpoints.size > 0 ? move->endpoints : bytes_text("TARGET"));
    fputc('\n', out);
}

void undo_find_moves(struct undo *undo)
{
    struct undo_shards *shards = &undo->shards;
    const struct machine *archived = undo->source.machine;
    const Synod__V1__ShardResponse *records = list_records(undo);
    struct shard move;
    if (session_exit_code(&undo->session->rpc.status) == EXIT_CODE_UNREACHABLE) {
        undo_fail(undo, EXIT_CODE_UNREACHABLE);
        return;
    }
    for (size_t i = 0; records != NULL && i < records->n_moves; i++)
        add_move(undo, shard_of(records->moves[i]));
    shards->live_count = shards->moves_count;
    for (uint32_t i = 0; archived != NULL && shard_move_at(archived, i, &move); i++)
        add_move(undo, move);
    const struct shard *all = move_of(shards, bytes_text(undo->prefix));
    if (all == NULL) {
        find_spans(shards,
                   (struct key_range){bytes_pb(undo->range.key), bytes_pb(undo->range.end)});
        return;
    }
    fputs("synod undo: ", stderr);
    print_move(stderr, shards, all, bytes_text(undo->prefix));
    undo->code = EXIT_CODE_FAILED;
}

void undo_report_moves(struct undo *undo)
{
    const struct undo_shards *shards = &undo->shards;
    struct json *json = &undo->report.json;
    for (size_t i = 0; !undo->session->json && i < shards->moves_count; i++) {
        fputs("Skipping keys: ", stdout);
        print_move(stdout, shards, &shards->moves[i], shards->moves[i].prefix);
    }
    if (!undo->session->json || shards->moves_count == 0)
        return;
    json_array_begin(json, "moved");
    for (size_t i = 0; i < shards->moves_count; i++) {
        json_object_begin(json, NULL);
        json_bytes(json, "prefix", shards->moves[i].prefix);
        json_id(json, "cluster_id", shards->moves[i].cluster);
        json_bytes(json, "endpoints", shards->moves[i].endpoints);
        json_object_end(json);
    }
    json_array_end(json);
}
