/* One run of a script check. Exit status 0 is passing, 1 is a warning, and anything else is
 * critical. The script gets a process group of its own, which is killed at the timeout. */
#include "agent/internal.h"

#include <signal.h>
#include <unistd.h>

struct script {
    struct probe_context *context;
    const struct probe_events *events;
    void *owner;
    uv_process_t process;
    uv_poll_t poll;
    int pipe;         /* for stdout and stderr; -1: it could not be opened */
    unsigned handles; /* that have not closed yet */
    bool running;
    bool decided;
    struct timer timer;
    uint64_t started_ms;
    uint64_t timeout_ms;
    struct probe_result result;
    struct text output;
    char output_storage[CONSUL_OUTPUT_MAX + 1];
};

static void decide(struct script *script)
{
    if (script->decided)
        return;
    script->decided = true;
    script->result.output = bytes_of(script->output.data, script->output.size);
    script->events->result(script->owner, &script->result);
}

static void finish(struct script *script)
{
    timer_clear(script->context->timers, &script->timer);
    if (script->pipe >= 0)
        (void)close(script->pipe);
    decide(script);
    script->events->ended(script->owner);
    mem_free(script->context->net.mem, script, sizeof *script);
}

static void on_closed(uv_handle_t *handle)
{
    struct script *script = handle->data;
    if (--script->handles == 0)
        finish(script);
}

static void close_handles(struct script *script)
{
    uv_close((uv_handle_t *)&script->poll, on_closed);
    uv_close((uv_handle_t *)&script->process, on_closed);
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct script *script = poll->data;
    ssize_t size = read(script->pipe, script->context->input, sizeof script->context->input);
    (void)status;
    (void)events;
    if (size > 0)
        text_bytes(&script->output, bytes_of(script->context->input, (size_t)size));
    else if (size == 0)
        (void)uv_poll_stop(poll);
}

static void on_exited(uv_process_t *process, int64_t status, int signal_number)
{
    struct script *script = process->data;
    script->running = false;
    timer_clear(script->context->timers, &script->timer);
    on_readable(&script->poll, 0, 0);
    if (signal_number == 0 && status <= 1)
        script->result.status = status == 0 ? CONSUL_PASSING : CONSUL_WARNING;
    close_handles(script);
}

void script_cancel(struct script *script)
{
    if (script->running)
        (void)kill(-script->process.pid, SIGKILL);
}

/* The result does not wait for the exit, because a script on a hung disk cannot be killed. */
static void on_timer(struct timer *timer)
{
    struct script *script = container_of(timer, struct script, timer);
    if (script->handles == 0) {
        finish(script);
        return;
    }
    script_cancel(script);
    script->result.inconclusive = agent_now() > script->started_ms + script->timeout_ms +
                                                    AGENT_PATIENCE_MS; /* the agent was frozen */
    text_cut(&script->output, 0);
    text_print(&script->output, "Timed out (%gs) running check", (double)script->timeout_ms / 1000);
    decide(script);
}

static void spawn(struct script *script, struct bytes list, int output)
{
    struct arena arena;
    arena_init(&arena, script->context->net.mem);
    char **args = (char **)arena_zero(&arena, (list.size + 1) * sizeof *args);
    size_t count = 0;
    for (struct bytes arg; consul_list_next(&list, &arg);)
        args[count++] = arena_string(&arena, arg);
    uv_stdio_container_t stdio[] = {{.flags = UV_IGNORE},
                                    {UV_INHERIT_FD, .data.fd = output},
                                    {UV_INHERIT_FD, .data.fd = output}};
    const uv_process_options_t options = {.exit_cb = on_exited,
                                          .file = args[0],
                                          .args = args,
                                          .flags = UV_PROCESS_DETACHED,
                                          .stdio = stdio,
                                          .stdio_count = COUNT_OF(stdio)};
    int error = uv_spawn(script->context->net.loop, &script->process, &options);
    script->process.data = script->poll.data = script;
    script->handles = 2;
    script->running = error == 0;
    if (script->running) {
        (void)uv_poll_start(&script->poll, UV_READABLE, on_readable);
        timer_set(script->context->timers, &script->timer, script->timeout_ms);
    } else {
        text_print(&script->output, "cannot run %s: %s", args[0], uv_strerror(error));
        close_handles(script);
    }
    arena_release(&arena);
}

struct script *script_start(struct probe_context *context,
                            const struct consul_definition *definition,
                            const struct probe_events *events, void *owner)
{
    struct script *script = mem_alloc(context->net.mem, sizeof *script);
    uv_file ends[2] = {-1, -1};
    *script = (struct script){.context = context,
                              .events = events,
                              .owner = owner,
                              .started_ms = agent_now(),
                              .timeout_ms = definition->timeout_ms,
                              .result.status = CONSUL_CRITICAL};
    script->output = text_of(script->output_storage, sizeof script->output_storage);
    timer_init(&script->timer, on_timer);
    bool piped = uv_pipe(ends, UV_NONBLOCK_PIPE, 0) == 0;
    script->pipe = ends[0];
    if (piped && uv_poll_init(context->net.loop, &script->poll, ends[0]) == 0) {
        spawn(script, definition->body, ends[1]);
    } else {
        script->result.inconclusive = true;
        timer_set(context->timers, &script->timer, 0);
    }
    if (piped)
        (void)close(ends[1]);
    return script;
}
