/* Fuzzes the import from a running ZooKeeper. The input is the server's packets, each sized. An
 * empty packet breaks the connection. Only valid paths may reach the cluster. */
#include "cli/cli.h"
#include "migrate/copy/record.h"
#include "migrate/zookeeper/survey.h"
#include "session/dial.h"

#include "quiet.h"

#include <stdlib.h>

static struct reader packets;
static struct import import;
static struct dial *source;
static size_t packets_taken;

/* The linker substitutes these (test/CMakeLists.txt), so nothing is sent or waited for. */
__typeof__(dial_open) fake_open __asm__("__wrap_dial_open");
__typeof__(dial_send) fake_send __asm__("__wrap_dial_send");
__typeof__(dial_close) fake_close __asm__("__wrap_dial_close");
__typeof__(uv_run) fake_run __asm__("__wrap_uv_run");
__typeof__(uv_sleep) fake_sleep __asm__("__wrap_uv_sleep");
__typeof__(session_try) fake_call __asm__("__wrap_session_try");
__typeof__(survey_tree) fake_survey __asm__("__wrap_survey_tree");
__typeof__(record_before_write) fake_record __asm__("__wrap_record_before_write");

void fake_open(struct dial *dial, struct session_host *host, const struct net_address *address,
               struct net_tls *tls)
{
    (void)host, (void)address, (void)tls;
    source = memset(dial, 0, sizeof *dial);
    buffer_init(&dial->input, session_mem(), INT32_MAX);
}

void fake_send(struct dial *dial, struct buffer *output)
{
    (void)dial;
    buffer_clear(output);
}

void fake_close(struct dial *dial)
{
    buffer_release(&dial->input);
}

int fake_run(uv_loop_t *loop, uv_run_mode mode)
{
    (void)loop;
    if (mode == UV_RUN_NOWAIT)
        return 0;
    static const uint8_t synced[16]; /* the second packet answers the first sync */
    struct bytes packet =
        packets_taken++ == 1 ? bytes_of(synced, sizeof synced) : read_sized(&packets);
    jute_bytes(&source->input, packet);
    if (packet.size == 0)
        dial_give_up(source, "closed");
    if (packets.failed)
        import.code = EXIT_CODE_UNREACHABLE;
    return 0;
}

void fake_sleep(unsigned msec)
{
    (void)msec;
}

enum exit_code fake_call(struct session *session, const struct rpc_method *method,
                         const ProtobufCMessage *request)
{
    (void)session, (void)method;
    if (request->descriptor != &synod__v1__graft_request__descriptor)
        return EXIT_CODE_OK;
    const Synod__V1__GraftRequest *graft = (const void *)request;
    for (size_t i = 0; i < graft->n_nodes; i++)
        ensure(znode_path_valid(bytes_pb(graft->nodes[i]->path)));
    return EXIT_CODE_OK;
}

bool fake_survey(struct graft *surveyed, const struct survey_source *walker)
{
    (void)walker;
    surveyed->top = surveyed->path;
    return import.code == EXIT_CODE_OK;
}

void fake_record(struct import *recorded)
{
    (void)recorded;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct session session = {.timeout_ms = 60000};
    struct options options;
    char **argv = (char *[]){(char *)"import", (char *)"zookeeper", (char *)"--once", NULL};
    discard_output();
    clearenv(); /* variables can change the settings */
    ensure(options_parse(&options, cmd_import.spec, 3, argv) == OPTIONS_RUN);
    packets = reader_of(bytes_of(data, size));
    packets_taken = 0;
    struct graft graft = {.import = &import, .path = bytes_text("/")};
    import_init(&import, &zookeeper_source, &session, &options);
    import.owner = &graft;
    graft_from_servers(&graft, bytes_text("127.0.0.1:1"));
    import_release(&import);
    options_release(&options);
    return 0;
}
