/* Chooses the member to back up, and downloads its snapshot to a file. */
#include "cli/backup/backup.h"

#include <libgen.h>

struct saver {
    FILE *file;
    int error; /* of writing */
    uint64_t size;
    uint64_t left;
    bool current;     /* the snapshot has every write that was acknowledged before the command */
    uint64_t show_ns; /* when progress is shown next; UINT64_MAX: never */
};

static bool save_piece(struct saver *saver, struct bytes message)
{
    Etcdserverpb__SnapshotResponse *piece =
        etcdserverpb__snapshot_response__unpack(NULL, message.size, message.data);
    if (piece == NULL)
        return false;
    if (piece->blob.len > 0 && fwrite(piece->blob.data, piece->blob.len, 1, saver->file) != 1)
        saver->error = errno;
    saver->size += piece->blob.len;
    saver->left = piece->remaining_bytes;
    etcdserverpb__snapshot_response__free_unpacked(piece, NULL);
    if (uv_hrtime() > saver->show_ns) {
        saver->show_ns = uv_hrtime() + 100 * MILLISECOND;
        fprintf(stderr, "\r%s saved, %s remaining \033[K", format_size(saver->size).text,
                format_size(saver->left).text);
    }
    return saver->error == 0;
}

/* Succeeds only after the member has applied all acknowledged writes. A shard or a rate limit may
 * refuse the key. The member list is the second choice, because etcd 3.4 ignores its flag. */
static enum exit_code read_linearizable(struct session *session)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__MemberListRequest list = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    range.key = pb_text("health");
    range.count_only = true;
    list.linearizable = true;
    enum exit_code code = session_try(session, &rpc_range, &range.base);
    return code == EXIT_CODE_FAILED ? session_try(session, &rpc_member_list, &list.base) : code;
}

/* A member serves snapshots even if it is cut off from the others. A failed read moves the client
 * to the next endpoint, but can use up the timeout, so it is repeated until all have been tried. */
static bool find_current_member(struct session *session)
{
    const struct grpc_connection *connection = &session->synod->home.connection;
    for (uint64_t tries = 1;; tries++) {
        enum exit_code code = read_linearizable(session);
        if (code != EXIT_CODE_UNREACHABLE ||
            max_u64(tries, connection->epoch) >= grpc_connection_choices(connection))
            return code == EXIT_CODE_OK;
    }
}

/* A diverged member serves snapshots but refuses this call, which moves the client to the next
 * endpoint. Unlike a read, the call also succeeds on a learner that exceeds its --max-staleness.
 * Other refusals are ignored, because etcd and earlier releases lack the method. */
static enum exit_code skip_diverged(struct session *session, bool accept_diverged)
{
    struct synod_task *task =
        synod_call(session->synod, "/synod.v1.Browser/Overview", synod_text(""), SYNOD_CALL_READS);
    const struct synod_reply *reply = session_wait(session, task);
    enum exit_code code = EXIT_CODE_OK;
    if (reply->status != SYNOD_REFUSED) {
        code = session_report(session, reply);
    } else if (reply->grpc_code == GRPC_DATA_LOSS && accept_diverged) {
        fputs("warning: this member has diverged, so its data differs from the cluster's\n",
              stderr);
    } else if (reply->grpc_code == GRPC_DATA_LOSS) {
        fprintf(stderr,
                "synod %s: only diverged members responded; try again with a healthy member in "
                "--endpoints. To save a diverged member's data, run synod snapshot save with only "
                "its URL\n",
                session->command);
        code = EXIT_CODE_FAILED;
    }
    synod_end(task);
    return code;
}

static enum exit_code receive(struct session *session, struct saver *saver)
{
    struct synod_task *task = synod_call(session->synod, rpc_snapshot_path, synod_text(""),
                                         SYNOD_CALL_READS | SYNOD_CALL_STREAMS);
    const struct synod_reply *reply = session_wait(session, task);
    while (reply->status == SYNOD_OK && save_piece(saver, bytes_synod(reply->bytes)))
        reply = session_wait(session, task);
    if (saver->show_ns != UINT64_MAX)
        fprintf(stderr, "\r\033[K");
    enum exit_code code = saver->error != 0 ? EXIT_CODE_FAILED : session_report(session, reply);
    if (code == EXIT_CODE_OK && (reply->status != SYNOD_DONE || saver->left != 0)) {
        fprintf(stderr, "synod %s: the server sent an incomplete snapshot\n", session->command);
        code = EXIT_CODE_FAILED;
    }
    synod_end(task);
    return code;
}

static enum exit_code download(struct session *session, bool accept_diverged, struct saver *saver)
{
    const struct grpc_connection *connection = &session->synod->home.connection;
    bool found = find_current_member(session);
    uint64_t epoch = connection->epoch;
    enum exit_code code = session_login_or_explain(session);
    if (code == EXIT_CODE_OK)
        code = skip_diverged(session, accept_diverged && session->endpoints_count == 1);
    if (code == EXIT_CODE_OK)
        code = receive(session, saver);
    saver->current = found && connection->epoch == epoch; /* no failover to an unchecked member */
    return code;
}

/* Some file systems cannot sync a directory, which is no reason to fail. */
bool sync_parent(const char *path)
{
    char *copy = allocated(strdup(path));
    int directory = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool synced = directory < 0 || fsync(directory) == 0 || errno == EINVAL || errno == ENOTSUP ||
                  errno == EBADF;
    if (directory >= 0)
        close(directory);
    free(copy);
    return synced;
}

static enum exit_code save_file(struct session *session, const struct save_target *target,
                                struct saved *ret_saved)
{
    const char *path = target->path;
    char beside[4096];
    if ((size_t)snprintf(beside, sizeof beside, "%s.part", path) >= sizeof beside) {
        print_safely(stderr, "synod %s: the path %s is too long\n", session->command, path);
        return EXIT_CODE_USAGE;
    }
    struct saver saver = {.show_ns = isatty(STDERR_FILENO) && !session->json ? 0 : UINT64_MAX};
    enum exit_code code = EXIT_CODE_FAILED;
    int fd = open(beside, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    saver.file = fd >= 0 ? fdopen(fd, "w") : NULL;
    if (saver.file == NULL) {
        saver.error = errno;
    } else {
        code = download(session, target->accept_diverged, &saver);
        if (code == EXIT_CODE_OK && !saver.current)
            path = target->unconfirmed_path;
        if (code == EXIT_CODE_OK && (fflush(saver.file) != 0 || fsync(fd) != 0 ||
                                     rename(beside, path) != 0 || !sync_parent(path)))
            saver.error = errno;
        fclose(saver.file);
        if (code != EXIT_CODE_OK || saver.error != 0)
            unlink(beside);
    }
    if (saver.error != 0)
        print_safely(stderr, "synod %s: %s: %s\n", session->command, path, strerror(saver.error));
    else if (code == EXIT_CODE_OK && !saver.current)
        print_safely(stderr,
                     "warning: %s may be out of date, because no quorum confirmed its data; check "
                     "synod status\n",
                     path);
    *ret_saved = (struct saved){.path = path, .size = saver.size};
    return saver.error != 0 ? EXIT_CODE_FAILED : code;
}

enum exit_code snapshot_save(const struct options *options, const struct save_target *target,
                             struct saved *ret_saved)
{
    struct session session;
    enum exit_code code = session_open(&session, options);
    if (code == EXIT_CODE_OK) {
        code = save_file(&session, target, ret_saved);
        session_release(&session);
    }
    return code;
}
