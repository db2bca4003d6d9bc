/* The file is written beside, synced and renamed; the bytes are the server's. */
#include "cli/backup/snapshot_save.h"
#include "terminal/terminal.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

struct saver {
    struct session *session;
    int fd;
    int error; /* of writing */
    uint64_t size;
    uint64_t left;
    uint64_t shown_ms;
};

static void write_all(struct saver *saver, ProtobufCBinaryData blob)
{
    size_t done = 0;
    while (done < blob.len && saver->error == 0) {
        ssize_t size = write(saver->fd, blob.data + done, blob.len - done);
        if (size < 0 && errno != EINTR)
            saver->error = errno;
        else if (size > 0)
            done += (size_t)size;
    }
    saver->size += done;
}

static void show_progress(struct saver *saver, uint64_t now)
{
    if (saver->session->json || isatty(STDERR_FILENO) != 1 || now - saver->shown_ms < 100)
        return;
    char size[32];
    char left[32];
    saver->shown_ms = now;
    format_size(saver->size, size, sizeof size);
    format_size(saver->left, left, sizeof left);
    fprintf(stderr, "\r%s saved, %s to go \033[K", size, left);
}

static bool save_piece(struct saver *saver, struct bytes message)
{
    Etcdserverpb__SnapshotResponse *response =
        etcdserverpb__snapshot_response__unpack(NULL, message.size, message.data);
    if (response == NULL)
        return false;
    write_all(saver, response->blob);
    saver->left = response->remaining_bytes;
    show_progress(saver, uv_hrtime() / 1000000);
    etcdserverpb__snapshot_response__free_unpacked(response, NULL);
    return saver->error == 0;
}

static enum exit_code receive(struct saver *saver)
{
    struct session *session = saver->session;
    struct synod_task *task = synod_call(session->synod, rpc_snapshot_path, synod_text(""),
                                         SYNOD_CALL_READS | SYNOD_CALL_STREAMS);
    const struct synod_reply *reply = session_wait(session, task);
    while (reply->status == SYNOD_OK && save_piece(saver, bytes_synod(reply->bytes)))
        reply = session_wait(session, task);
    if (isatty(STDERR_FILENO) == 1 && !session->json)
        fprintf(stderr, "\r\033[K");
    enum exit_code code = saver->error != 0 ? EXIT_CODE_FAILED : session_report(session, reply);
    if (code == EXIT_CODE_OK && (reply->status != SYNOD_DONE || saver->left != 0)) {
        fprintf(stderr, "synod %s: the snapshot ends too early\n", session->command);
        code = EXIT_CODE_FAILED;
    }
    synod_end(task);
    return code;
}

enum exit_code snapshot_save(struct session *session, const char *path, uint64_t *ret_size)
{
    char beside[4096];
    if ((size_t)snprintf(beside, sizeof beside, "%s.part", path) >= sizeof beside) {
        fprintf(stderr, "synod %s: %s is too long a name\n", session->command, path);
        return EXIT_CODE_USAGE;
    }
    struct saver saver = {.session = session};
    saver.fd = open(beside, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    saver.error = saver.fd < 0 ? errno : 0;
    enum exit_code code = EXIT_CODE_FAILED;
    if (saver.fd >= 0) {
        code = receive(&saver);
        if (code == EXIT_CODE_OK && fsync(saver.fd) != 0)
            saver.error = errno;
        close(saver.fd);
        if (code == EXIT_CODE_OK && saver.error == 0 && rename(beside, path) != 0)
            saver.error = errno;
        if (code != EXIT_CODE_OK || saver.error != 0)
            unlink(beside);
    }
    if (saver.error != 0) {
        fprintf(stderr, "synod %s: %s: %s\n", session->command, path, strerror(saver.error));
        return EXIT_CODE_FAILED;
    }
    *ret_size = saver.size;
    return code;
}
