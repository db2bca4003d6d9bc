/* `synod import consul`: copies the keys of a running Consul. Consul has no snapshot reads, so the
 * copy goes in rounds. A round reads every key and writes those that differ. The copy is consistent
 * if the source's index is the same before and after a round. Finally, the cluster's keys are read
 * back and compared.
 *
 * A write whose outcome is unknown ends the import. */
#include "migrate/consul/source.h"
#include "migrate/copy/guard.h"
#include "migrate/copy/locks.h"
#include "migrate/copy/record.h"
#include "session/copying.h"

#include <openssl/sha.h>
#include <synod_consul.pb-c.h>

#define ROUNDS_MAX 5u
#define CLIENTS_WAIT_MS 2000u                /* for clients that connect for each request */
#define BATCH_BYTES_MAX ((size_t)256 * 1024) /* a larger value is written alone */
/* The cluster's index is raised this far above the source's. The index of a prefix may be lower
 * than those of the source's other keys and its catalog, and the source may take more writes while
 * its clients migrate. */
#define INDEX_BUMP (UINT64_C(1) << 32)

#define SOURCE_INDEX_MAX (RECORD_MARK_STEP / 2) /* that can be recorded */

#define UNREADABLE                                                                                 \
    "the source lists the key %.*s, but does not return its value: use a token that can read it"
#define FIND_OUT "import again"
static const struct rpc_method rpc_raise_index = {
    "/synod.v1.ConsulImport/RaiseIndex", &synod__v1__raise_index_response__descriptor, FIND_OUT};
static const struct rpc_method rpc_write_keys = {
    "/synod.v1.ConsulImport/WriteKeys", &synod__v1__write_keys_response__descriptor, FIND_OUT};
static const struct rpc_method rpc_read_keys = {"/synod.v1.ConsulImport/ReadKeys",
                                                &synod__v1__read_keys_response__descriptor, NULL};

/* What the cluster holds for a key. */
struct stored {
    uint8_t digest[SHA256_DIGEST_LENGTH]; /* of the value */
    uint64_t flags;
    uint64_t modify_index; /* UINT64_MAX: this import wrote it */
};

struct copy {
    struct import *import;
    struct source source;
    struct keyspace *names;  /* the source's keys, as last listed */
    struct keyspace *stored; /* the cluster's keys, each with a struct stored */
    struct keyspace *seen;   /* the highest index that each of the source's keys has had */
    struct evidence evidence;
    struct arena entries;         /* of the current read */
    uint64_t source_index;        /* X-Consul-Index of `names` */
    uint64_t locked;              /* of the keys that were read */
    struct check_name locked_key; /* the first of them, */
    char locking_session[40];     /* and its holder */
    uint64_t earlier_mark; /* keys with a higher index were written after the last run had ended */
    uint64_t mark;         /* this run's */
    struct bytes missed;   /* a listed key that this round could not read; in `names` */
    uint64_t compared;
    uint64_t same_index; /* keys with the same value and index on both sides */
    bool overtaken;      /* a key's index is at least as high at the source as in the cluster */
    bool lacks_keys;     /* the cluster does, of the source's */
    uint64_t index;      /* the cluster's highest under the prefix */
    uint64_t raised_index;
    uint64_t value_bytes_max; /* for the cluster's Consul clients; 0: unknown */

    /* Of the source's keys, for the checks. The names are in `names`. */
    uint64_t bytes;
    uint64_t largest_bytes;
    struct bytes largest;
    size_t largest_value;

    bool complete; /* the source's ACLs are known to hide no key */

    Synod__V1__ConsulKey *batch[CONSUL_OPS_MAX]; /* in the import's arena */
    size_t batch_count;
    size_t batch_bytes;
};

static bool going(const struct copy *c)
{
    return c->import->code == EXIT_CODE_OK;
}

static struct stored stored_of(struct bytes value, uint64_t flags, uint64_t modify_index)
{
    struct stored stored = {.flags = flags, .modify_index = modify_index};
    (void)SHA256(value.size > 0 ? value.data : (const uint8_t *)"", value.size, stored.digest);
    return stored;
}

/* Does the cluster hold this content? `ret_index` is then its index. */
static bool holds(const struct copy *c, struct bytes key, const struct stored *wanted,
                  uint64_t *ret_index)
{
    struct bytes row;
    struct stored stored;
    if (!keyspace_get(c->stored, key, &row))
        return false;
    memcpy(&stored, row.data, sizeof stored);
    *ret_index = stored.modify_index;
    return stored.flags == wanted->flags &&
           memcmp(stored.digest, wanted->digest, sizeof stored.digest) == 0;
}

/* --- The cluster ------------------------------------------------------------------------------ */

static void call(struct copy *c, const struct rpc_method *method, const ProtobufCMessage *request)
{
    struct session *session = c->import->session;
    if (!going(c))
        return;
    import_note(c->import, session, session_try(session, method, request));
    if (going(c))
        return;
    const struct grpc_status *status = &session->rpc.status;
    import_explain(c->import, method, c->import->code);
    if (status->code == GRPC_UNIMPLEMENTED)
        fputs("--endpoints must name members of a Synod cluster.\n", stderr);
    else if (import_too_large(c->import) && c->batch_count > 0)
        print_safely(stderr,
                     "The request that ends with the key %.*s has %zu bytes. Raise "
                     "--max-request-bytes on every member.\n",
                     QUOTED(bytes_pb(c->batch[c->batch_count - 1]->key)), c->batch_bytes);
}

static void flush(struct copy *c)
{
    Synod__V1__WriteKeysRequest request = SYNOD__V1__WRITE_KEYS_REQUEST__INIT;
    request.keys = c->batch;
    request.n_keys = c->batch_count;
    if (c->batch_count > 0)
        record_before_write(c->import);
    if (going(c) && c->batch_count > 0)
        call(c, &rpc_write_keys, &request.base);
    c->batch_count = c->batch_bytes = 0;
    arena_reset(&c->import->arena);
}

/* The next `count` changes will be in one atomic request. */
static void reserve(struct copy *c, size_t count, size_t bytes)
{
    if (c->batch_count + count > CONSUL_OPS_MAX || c->batch_bytes + bytes > BATCH_BYTES_MAX)
        flush(c);
    c->batch_bytes += bytes;
}

static void append(struct copy *c, const struct consul_entry *entry, bool gone)
{
    struct arena *arena = &c->import->arena;
    Synod__V1__ConsulKey *change = arena_alloc(arena, sizeof *change);
    synod__v1__consul_key__init(change);
    change->key = copying_keep(arena, entry->key);
    change->value = copying_keep(arena, gone ? BYTES_EMPTY : entry->value);
    change->flags = entry->flags;
    change->gone = gone;
    c->batch[c->batch_count++] = change;
}

static void raise_index(struct copy *c)
{
    Synod__V1__RaiseIndexRequest request = SYNOD__V1__RAISE_INDEX_REQUEST__INIT;
    if (c->source_index > CONSUL_INDEX_MAX - INDEX_BUMP)
        import_fail(c->import, EXIT_CODE_FAILED,
                    "the source's index %" PRIu64 " is too high: Synod's indexes end at 2^52",
                    c->source_index);
    request.index = c->source_index + INDEX_BUMP;
    call(c, &rpc_raise_index, &request.base);
}

/* Visits the cluster's keys under the prefix. */
static void scan(struct copy *c,
                 void (*visit)(struct copy *c, struct bytes key, struct stored found))
{
    Synod__V1__ReadKeysRequest request = SYNOD__V1__READ_KEYS_REQUEST__INIT;
    uint8_t last[CONSUL_KEY_MAX];
    request.prefix = pb_bytes(c->source.prefix);
    for (bool more = true; more;) {
        call(c, &rpc_read_keys, &request.base);
        if (!going(c))
            return;
        const Synod__V1__ReadKeysResponse *page = session_response(c->import->session);
        c->value_bytes_max = page->value_bytes_max;
        c->index = max_u64(c->index, page->index);
        c->raised_index = page->raised_index;
        for (size_t i = 0; going(c) && i < page->n_keys; i++) {
            const Synod__V1__ConsulKey *key = page->keys[i];
            c->index = max_u64(c->index, key->modify_index);
            visit(c, bytes_pb(key->key),
                  stored_of(bytes_pb(key->value), key->flags, key->modify_index));
        }
        more = page->more && page->n_keys > 0;
        if (more) {
            struct bytes key = bytes_pb(page->keys[page->n_keys - 1]->key);
            request.after = pb_bytes(bytes_copy(last, bytes_take(&key, sizeof last)));
        }
    }
}

static void note_existing(struct copy *c, struct bytes key, struct stored found)
{
    keyspace_put(c->stored, key, bytes_of(&found, sizeof found));
}

#define OTHER_WRITERS ": stop this cluster's Consul clients during an import"

static void compare(struct copy *c, struct bytes key, struct stored found)
{
    uint64_t index;
    c->compared++;
    if (!holds(c, key, &found, &index))
        import_fail(c->import, EXIT_CODE_FAILED,
                    "verification failed: the key %.*s differs from the source" OTHER_WRITERS,
                    QUOTED(key));
}

static void verify(struct copy *c)
{
    import_report(c->import, "comparing", "");
    scan(c, compare);
    if (c->compared != keyspace_rows(c->names))
        import_fail(c->import, EXIT_CODE_FAILED,
                    "verification failed: this cluster has %" PRIu64 " of the source's %" PRIu64
                    " keys" OTHER_WRITERS,
                    c->compared, keyspace_rows(c->names));
}

/* Later writes get a higher index than the mark, by which another import recognizes them. The
 * cluster also remembers to which index it was raised, so the excess records the source's index. */
static void set_mark(struct copy *c, uint64_t source_index)
{
    Synod__V1__RaiseIndexRequest request = SYNOD__V1__RAISE_INDEX_REQUEST__INIT;
    c->mark = min_u64((c->index / RECORD_MARK_STEP + 1) * RECORD_MARK_STEP,
                      CONSUL_INDEX_MAX - RECORD_MARK_STEP);
    request.index = c->mark + (source_index < SOURCE_INDEX_MAX ? source_index : 0);
    call(c, &rpc_raise_index, &request.base);
    record_slot_write(c->import, FINISHED_CONSUL_LAST, c->mark);
}

/* Then the run that resumes can tell this run's keys from what clients write meanwhile. */
static void mark_after_failure(struct copy *c)
{
    struct import *import = c->import;
    enum exit_code code = import->code;
    if (import->superseded || import->session->rpc.status.code != GRPC_OK)
        return;
    import->code = EXIT_CODE_OK;
    scan(c, note_existing);
    set_mark(c, 0);
    import->code = code;
}

/* --- Identifying the source ------------------------------------------------------------------- */

/* Consul's keys do not show whether an import wrote them. So a finished import records a mark: an
 * index above all imported keys, and below all later writes. The first mark holds for any prefix.
 * The last run's holds for its own, and is missing if that run was killed. */
static void load_marks(struct copy *c)
{
    struct record first = record_load(c->import);
    struct record last = record_slot_read(c->import, FINISHED_CONSUL_LAST);
    c->evidence.same_scope = last.own || first.own;
    c->evidence.unsure = c->import->earlier.resumes && !last.own;
    if (last.own)
        c->earlier_mark = last.mark;
    else if (!c->evidence.unsure)
        c->earlier_mark = first.exists ? first.mark : UINT64_MAX;
}

/* The source's index when the last import finished, if that was of this prefix; or 0. */
static uint64_t earlier_index(const struct copy *c)
{
    uint64_t excess = c->raised_index - 1 - c->earlier_mark;
    bool marked =
        c->evidence.same_scope && !c->evidence.unsure && c->raised_index > c->earlier_mark;
    return marked && excess < SOURCE_INDEX_MAX ? excess : 0;
}

/* A key's index never decreases. After raise_index, this cluster's are far above the source's. */
static void recognize(struct copy *c, const struct consul_entry *entry)
{
    struct evidence evidence = {.is_target = c->import->recorded &&
                                             entry->modify_index > c->source_index + INDEX_BUMP};
    struct bytes seen;
    uint8_t index[sizeof(uint64_t)];
    if (entry->modify_index == 0)
        return;
    if (keyspace_get(c->seen, entry->key, &seen) && entry->modify_index < load_u64(seen.data))
        evidence_contradict(&evidence, "has an older version of the key %.*s", QUOTED(entry->key));
    guard_source(c->import, &evidence);
    store_u64(index, entry->modify_index);
    keyspace_put(c->seen, entry->key, bytes_of(index, sizeof index));
}

/* Lists the source's keys into an empty set, after raise_index. Returns their index. */
static uint64_t list_again(struct copy *c, struct keyspace *names, struct evidence *evidence)
{
    struct row row;
    uint64_t index = source_list(&c->source, names);
    evidence->is_target = index > c->source_index + INDEX_BUMP;
    for (bool more = keyspace_at(c->names, 0, &row); more; more = keyspace_next(&row)) {
        evidence->held++;
        evidence->confirmed += keyspace_get(names, row.key, &(struct bytes){0});
    }
    return index;
}

/* --- Rounds ----------------------------------------------------------------------------------- */

/* Deletions come first, because they free space. */
static void delete_unlisted(struct copy *c)
{
    struct row row;
    struct bytes value;
    for (uint64_t rank = 0; going(c) && keyspace_at(c->stored, rank, &row);) {
        if (keyspace_get(c->names, row.key, &value)) {
            rank++;
            continue;
        }
        reserve(c, 1, row.key.size);
        append(c, &(struct consul_entry){.key = row.key}, true);
        (void)keyspace_delete(c->stored, bytes_pb(c->batch[c->batch_count - 1]->key));
        c->import->deleted++;
    }
    flush(c);
}

static void note_lock(struct copy *c, const struct consul_entry *entry)
{
    if (entry->session.size == 0 || c->locked++ > 0)
        return;
    c->locked_key = check_name(entry->key);
    snprintf(c->locking_session, sizeof c->locking_session, "%.*s", QUOTED(entry->session));
}

static void copy_entry(struct copy *c, const struct consul_entry *entry)
{
    recognize(c, entry);
    if (entry->modify_index == 0 || !going(c)) {
        c->missed = entry->key;
        return;
    }
    struct stored wanted = stored_of(entry->value, entry->flags, UINT64_MAX);
    uint64_t index = 0;
    bool same = holds(c, entry->key, &wanted, &index);
    c->import->read++;
    note_lock(c, entry);
    if (same && index >= entry->modify_index)
        return;
    reserve(c, 2, 2 * entry->key.size + entry->value.size);
    if (same) /* a write of the same value would keep the index, which is too low */
        append(c, entry, true);
    append(c, entry, false);
    keyspace_put(c->stored, entry->key, bytes_of(&wanted, sizeof wanted));
    c->import->written++;
}

static void read_listed(struct copy *c,
                        void (*visit)(struct copy *c, const struct consul_entry *entry))
{
    struct bytes keys[SOURCE_BATCH_MAX];
    struct consul_entry entries[SOURCE_BATCH_MAX];
    struct row row;
    c->import->read = c->locked = 0;
    c->missed = BYTES_EMPTY;
    for (uint64_t rank = 0; going(c) && keyspace_at(c->names, rank, &row);) {
        size_t count = 0;
        do
            keys[count++] = row.key;
        while (count < SOURCE_BATCH_MAX && keyspace_next(&row));
        count = source_read(&c->source, keys, count, &c->entries, entries);
        for (size_t i = 0; i < count; i++)
            visit(c, &entries[i]);
        rank += count;
        arena_reset(&c->entries);
        if (!c->import->check.compares)
            import_progress(c->import);
    }
    flush(c);
}

/* Returns whether the source stayed unchanged. It leaves the names for the next round. */
static bool run_round(struct copy *c)
{
    struct import *import = c->import;
    struct keyspace *names = keyspace_new(session_mem());
    raise_index(c);
    delete_unlisted(c);
    read_listed(c, copy_entry);
    struct evidence evidence = {0};
    uint64_t index = list_again(c, names, &evidence);
    bool still = index == c->source_index && keyspace_rows(names) == keyspace_rows(c->names);
    if (c->complete && c->source.filtered)
        import_fail(import, EXIT_CODE_FAILED,
                    "the source's keys became hidden during the import: check the source and the "
                    "token");
    guard_source(import, &evidence);
    if (still && c->missed.size > 0)
        import_fail(import, EXIT_CODE_FAILED, UNREADABLE, QUOTED(c->missed));
    keyspace_free(c->names);
    c->names = names;
    c->source_index = index;
    if (evidence.confirmed < evidence.held) /* before the next round deletes keys */
        read_listed(c, recognize);
    return still;
}

/* --- Before and after ------------------------------------------------------------------------- */

static bool contains(struct bytes key, const char *text)
{
    return memmem(key.data, key.size, text, strlen(text)) != NULL;
}

/* Consul's router redirects such a path to a cleaned one. */
static bool has_no_url(struct bytes key)
{
    for (struct bytes rest = key; rest.size > 0;) {
        struct bytes segment = bytes_cut(&rest, '/');
        if (segment.size == 0 || bytes_is(segment, ".") || bytes_is(segment, ".."))
            return true;
    }
    return false;
}

static void check_names(struct copy *c)
{
    struct row row;
    struct bytes example = BYTES_EMPTY;
    uint64_t without_url = 0;
    for (bool more = keyspace_at(c->names, 0, &row); more; more = keyspace_next(&row)) {
        if (has_no_url(row.key) && without_url++ == 0)
            example = row.key;
    }
    if (without_url > 0)
        check_finding(c->import, FINDING_WARNING, "key_name",
                      "%" PRIu64 " key%s, such as %.*s, can be reached only by prefix or in "
                      "transactions, because a URL cannot contain //, /./ or /../",
                      without_url, without_url == 1 ? "" : "s", QUOTED(example));
}

static void check_entry(struct copy *c, const struct consul_entry *entry)
{
    struct import *import = c->import;
    uint64_t index = 0;
    if (entry->modify_index == 0) {
        /* JSON shows invalid UTF-8 as U+FFFD. Such a name is real only if it can be read. */
        if (contains(entry->key, "\xef\xbf\xbd"))
            check_finding(import, FINDING_PROBLEM, "key_name", SOURCE_NOT_UTF8, QUOTED(entry->key));
        else
            c->missed = entry->key;
        return;
    }
    import->read++;
    note_lock(c, entry);
    c->bytes += entry->key.size + entry->value.size;
    if (entry->key.size + entry->value.size > c->largest_bytes) {
        c->largest_bytes = entry->key.size + entry->value.size;
        c->largest = entry->key;
    }
    c->largest_value = (size_t)max_u64(c->largest_value, entry->value.size);
    recognize(c, entry);
    struct stored wanted = stored_of(entry->value, entry->flags, 0);
    bool same = holds(c, entry->key, &wanted, &index);
    c->lacks_keys |= index == 0;
    c->same_index += same && index == entry->modify_index;
    c->overtaken |= index != 0 && index <= entry->modify_index;
    c->evidence.newer += !same && index > c->earlier_mark;
    if (!same && index != 0 && index <= c->earlier_mark && entry->modify_index <= earlier_index(c))
        evidence_contradict(&c->evidence, "has an older version of the key %.*s",
                            QUOTED(entry->key));
    if (!import->check.compares)
        return;
    if (!same)
        check_difference(import, entry->key,
                         index == 0 ? "is missing in this cluster"
                                    : "has a different value or flags");
    check_compared(import);
}

/* A key that could not be read was deleted meanwhile, unless it is still listed. */
static void check_missed(struct copy *c)
{
    struct keyspace *names = keyspace_new(session_mem());
    uint64_t index = source_list(&c->source, names);
    if (index == c->source_index && keyspace_get(names, c->missed, &(struct bytes){0}))
        check_finding(c->import, FINDING_PROBLEM, "unreadable", UNREADABLE, QUOTED(c->missed));
    else if (c->import->check.compares)
        check_difference(c->import, c->missed, "changed at the source during the comparison");
    keyspace_free(names);
}

/* The keys that the cluster already has. */
static void check_existing(struct copy *c)
{
    struct import *import = c->import;
    struct evidence *evidence = &c->evidence;
    struct row row;
    bool reported = !import->replaces;
    for (bool more = keyspace_at(c->stored, 0, &row); more; more = keyspace_next(&row)) {
        struct stored stored;
        memcpy(&stored, row.value.data, sizeof stored);
        bool listed = keyspace_get(c->names, row.key, &(struct bytes){0});
        bool newer = stored.modify_index > c->earlier_mark;
        evidence->held += !newer || listed || evidence->unsure;
        evidence->confirmed += listed;
        evidence->newer += newer && !listed;
        if (!listed && import->check.compares) {
            check_difference(import, row.key,
                             c->complete ? "is only in this cluster"
                                         : "is only in this cluster, or hidden at the source");
            check_compared(import);
        } else if (!listed && !c->complete && !reported) {
            reported = true;
            check_finding(import, FINDING_PROBLEM, "hidden_keys",
                          "the import would delete the key %.*s, which the source's ACLs may only "
                          "be hiding: use a management token, a --prefix without that key, or "
                          "delete it yourself",
                          QUOTED(row.key));
        }
    }
}

/* Without earlier_index, an earlier run is recognized by names alone. An import leaves higher
 * indexes than the source's. Without that sign, a run raises them to see whether the source
 * follows. */
static void check_source(struct copy *c)
{
    struct import *import = c->import;
    struct evidence *evidence = &c->evidence;
    evidence->filled = keyspace_rows(c->stored) > 0;
    evidence->changed =
        evidence->newer > 0 || (c->lacks_keys && !evidence->unsure && c->index > 0 &&
                                c->index - 1 - earlier_index(c) > c->earlier_mark);
    /* A prefix's index also falls when Consul forgets a deletion, but the store's does not. */
    if (evidence->filled && c->source_index < earlier_index(c) &&
        source_last_index(&c->source) < earlier_index(c))
        evidence_contradict(evidence, "is at index %" PRIu64 ", but %" PRIu64 " was already copied",
                            c->source_index, earlier_index(c));
    if (import->earlier.resumes && !options_bool(import->options, "replace") &&
        2 * evidence->confirmed < evidence->held)
        evidence_contradict(evidence, "lacks most of the keys that were copied");
    if (import->check.only || !import->replaces || import->check.problems > 0) {
        evidence->is_target = 2 * c->same_index > import->read;
    } else if (c->overtaken) {
        struct keyspace *names = keyspace_new(session_mem());
        struct evidence probe = {0};
        raise_index(c);
        (void)list_again(c, names, &probe);
        evidence->is_target = probe.is_target;
        keyspace_free(names);
    }
    guard_start(import, evidence);
}

static void check_access(struct copy *c)
{
    struct import *import = c->import;
    struct source *source = &c->source;
    /* An old Consul does not say that it has hidden keys, nor a new one without a token. */
    if (!c->complete)
        check_risk(import, RISK_HIDDEN_KEYS,
                   "the source's ACLs %s keys, which are not copied: set CONSUL_HTTP_TOKEN to a "
                   "management token",
                   source->filtered ? "have hidden some" : "may hide some");
    if (check_target_authenticates(import))
        check_finding(import, FINDING_WARNING, "authentication", "%s",
                      source->acls
                          ? "ACL tokens and policies are not copied: add them with `synod role "
                            "grant --consul-policy` and `synod user token add`"
                          : "this cluster has authentication enabled, and the source's clients "
                            "need no token: give them tokens with `synod user token add`, or set "
                            "--consul-default-user");
    else if (source->acls)
        check_risk(import, RISK_AUTHENTICATION,
                   "the source checks tokens, but any client can read and write keys in this "
                   "cluster: add users with `synod user token add`, and run `synod auth enable`");
}

/* Sessions are not copied, so a locked key would be free in this cluster. A semaphore counts too,
 * because each of its holders has locked a key of its own. */
static void check_locks(const struct copy *c)
{
    char held[768];
    if (c->locked == 0)
        return;
    snprintf(held, sizeof held,
             "%" PRIu64 " key%s locked at the source, such as %s, and locks cannot be copied: stop "
             "the holder. If it has stopped, wait for its session to expire, or end that at the "
             "source with PUT /v1/session/destroy/%s",
             c->locked, c->locked == 1 ? " is" : "s are", c->locked_key.text, c->locking_session);
    if (c->import->recorded)
        locks_refuse(c->import, held);
    else
        check_risk(c->import, RISK_HELD_LOCKS, "%s", held);
}

/* Reads every key once, and writes nothing. Returns whether the copy may begin. */
static bool check_all(struct copy *c)
{
    struct import *import = c->import;
    struct source *source = &c->source;
    check_target_login(import);
    load_marks(c);
    c->source_index = source_list(source, c->names);
    c->complete = !going(c) || source_shows_all(source);
    if (keyspace_rows(c->names) == 0 && import->check.problems == 0)
        import_fail(import, EXIT_CODE_NOTHING, "%s has no keys%s%.*s%s", source->name,
                    source->prefix.size > 0 ? " under " : "", QUOTED(source->prefix),
                    c->complete
                        ? ""
                        : " that the token can read: set --source-token-file or CONSUL_HTTP_TOKEN");
    scan(c, note_existing);
    import->check.compares = import->check.only && keyspace_rows(c->stored) > 0;
    import->state = "checking";
    read_listed(c, check_entry);
    import->state = "copying";
    if (c->missed.size > 0)
        check_missed(c);
    check_existing(c);
    check_names(c);
    check_fits(import, import->check.compares ? 0 : c->bytes, c->largest_bytes, c->largest);
    if (c->value_bytes_max > 0 && c->largest_value > c->value_bytes_max)
        check_finding(import, FINDING_WARNING, "value_size",
                      "the largest value has %zu bytes, and this cluster lets a Consul client "
                      "write %" PRIu64 ": raise --consul-max-value-bytes, up to 3145728",
                      c->largest_value, c->value_bytes_max);
    check_access(c);
    source_check_leftovers(source);
    /* A run that accepts them reports the locks of its last round. */
    if (import->check.only || !risk_accepted(import, RISK_HELD_LOCKS))
        check_locks(c);
    check_source(c);
    return check_conclude(import);
}

static void copy_all(struct copy *c)
{
    struct import *import = c->import;
    record_slot_erase(import, FINISHED_CONSUL_LAST); /* this run's keys will be above that mark */
    record_begin(import);
    for (uint32_t round = 1; going(c) && !run_round(c); round++) {
        if (round == ROUNDS_MAX)
            import_fail(import, EXIT_CODE_FAILED,
                        "the source is still receiving writes after %u rounds, so the copy is "
                        "inconsistent: stop its clients",
                        ROUNDS_MAX);
        import_report(import, "copying", "The source has changed. Reading it again.\n");
    }
    check_locks(c);
    if (!going(c))
        mark_after_failure(c);
    verify(c);
    set_mark(c, c->source_index);
    if (!going(c) && !import->superseded && !import->refused)
        fputs("The import is incomplete. To finish it, run it again.\n", stderr);
    record_success(import, c->mark);
}

/* --- The source's table ----------------------------------------------------------------------- */

static enum exit_code run(struct import *import)
{
    struct copy c = {.import = import};
    import->owner = &c;
    import->scope = bytes_text(options_string(import->options, "prefix"));
    if (!source_open(&c.source, import, import->options->arguments[1]))
        return import_finish(import);
    c.names = keyspace_new(session_mem());
    c.stored = keyspace_new(session_mem());
    c.seen = keyspace_new(session_mem());
    arena_init(&c.entries, session_mem());
    if (check_all(&c))
        copy_all(&c);
    arena_release(&c.entries);
    keyspace_free(c.stored);
    keyspace_free(c.seen);
    keyspace_free(c.names);
    source_release(&c.source);
    return import_finish(import);
}

static enum exit_code check_usage(const struct options *options)
{
    static const char *const flags[] = {
        "once",      "source-cacert", "source-cert", "source-key",        "replace",
        "overwrite", "prefix",        "datacenter",  "source-token-file", "source-server-name",
        NULL};
    return import_check_flags(options, "Consul", flags);
}

static void report(const struct import *import, struct json *json)
{
    const struct copy *c = import->owner;
    if (json != NULL) {
        json_u64(json, "locked", c->locked);
        json_u64(json, "source_index", c->source_index);
    } else {
        printf("%" PRIu64 " key%s read, %" PRIu64 " written, %" PRIu64
               " deleted; source at index %" PRIu64,
               import->read, import->read == 1 ? "" : "s", import->written, import->deleted,
               c->source_index);
    }
}

static void refuse_filled(struct import *import)
{
    check_finding(import, FINDING_PROBLEM, "not_empty",
                  "this cluster already has Consul keys%s%s: add --replace to make them equal "
                  "to the source's, which deletes those that the source lacks",
                  import->scope.size > 0 ? " under the prefix" : "",
                  import->earlier.finished ? ", and an import has finished" : "");
}

struct clients {
    bool found;
    uint64_t connections; /* that were ever opened */
};

static void take_clients(void *owner, const Synod__V1__ImportClientsResponse *response)
{
    struct clients *clients = owner;
    clients->found |= response->consul_sessions + response->consul_connections > 0;
    clients->connections += response->consul_connections_total;
}

static bool has_clients(struct import *import, struct check_name *ret_silent)
{
    const Synod__V1__ImportClientsRequest request = SYNOD__V1__IMPORT_CLIENTS_REQUEST__INIT;
    struct clients before = {0};
    struct clients after = {0};
    *ret_silent = guard_ask_members(import->session, &request, take_clients, &before);
    if (before.found)
        return true;
    uv_sleep(CLIENTS_WAIT_MS);
    (void)guard_ask_members(import->session, &request, take_clients, &after);
    return after.found || after.connections > before.connections;
}

const struct import_source consul_source = {
    .word = "consul",
    .arguments_max = 2,
    .product = "Consul",
    .entry_name = "key",
    .scope_name = "prefix",
    .check_usage = check_usage,
    .run = run,
    .report = report,
    .refuse_filled = refuse_filled,
    .has_clients = has_clients,
    .unfinished_record = IMPORT_CONSUL_UNFINISHED,
    .finished_slot = FINISHED_CONSUL_FIRST,
    .same_cluster_code = EXIT_CODE_FAILED,
    .advises_after_failure = true,
};
