/* Under the NOSPACE alarm, every member refuses a command that has a cost, and existing logs depend
 * on that. A release that rewrites its lock's value has one. So it is proposed again between two
 * commands that lift the alarm and raise it again. They share a log entry, so no other write is
 * applied between them. */
#include "replica/proposals/release.h"

#include "replica/proposals/proposals.h"

enum step {
    STEP_LOOK, /* changes nothing; shows whether the alarm is still raised */
    STEP_LIFT,
    STEP_RELEASE,
    STEP_RAISE,
    STEPS,
};

struct lift;

struct lift_request {
    struct request request;
    struct lift *lift;
};

struct lift {
    struct replica *replica;
    struct lift_request own[STEPS]; /* that of STEP_RELEASE is unused: it is the client's */
    unsigned pending;
    bool disarmed; /* by an operator, since the refusal */
    struct command lift;
};

bool release_is_free(struct replica *r, const struct command *command)
{
    const struct command_type *type = command_type(command->kind);
    return type != NULL && type->only_releases != NULL && type->only_releases(r->machine, command);
}

static void on_step(struct request *request, enum status status, const struct result *result)
{
    struct lift_request *own = container_of(request, struct lift_request, request);
    struct lift *lift = own->lift;
    struct replica *r = lift->replica;
    (void)result;
    if (own == &lift->own[STEP_LOOK] && status == STATUS_OK)
        lift->disarmed = !machine_alarmed(r->machine, ALARM_NO_SPACE, 0);
    if (own == &lift->own[STEP_RAISE] && status == STATUS_OK && lift->disarmed)
        replica_propose(r, &lift->lift);
    if (--lift->pending == 0)
        mem_free(r->mem, lift, sizeof *lift);
}

/* One alarm refuses as much as several, so only the first is raised again. */
static uint64_t alarmed_member(const struct machine *machine)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(machine, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (alarms[i].kind == ALARM_NO_SPACE)
            return alarms[i].member;
    }
    panic("no NOSPACE alarm");
}

static void submit(struct replica *r, struct request *request, const struct command *release)
{
    const struct command commands[STEPS] = {
        [STEP_LOOK] = {COMMAND_ALARM, .alarm = {.activate = true, .alarm = ALARM_NONE}},
        [STEP_LIFT] = {COMMAND_ALARM, .alarm = {.alarm = ALARM_NO_SPACE}},
        [STEP_RELEASE] = *release,
        [STEP_RAISE] = {COMMAND_ALARM, .alarm = {.activate = true,
                                                 .member = alarmed_member(r->machine),
                                                 .alarm = ALARM_NO_SPACE}},
    };
    struct request *requests[STEPS];
    struct lift *lift = mem_alloc(r->mem, sizeof *lift);
    *lift = (struct lift){.replica = r, .pending = STEPS - 1, .lift = commands[STEP_LIFT]};
    for (unsigned i = 0; i < STEPS; i++) {
        request_init(&lift->own[i].request, on_step);
        lift->own[i].lift = lift;
        requests[i] = &lift->own[i].request;
    }
    list_remove(&request->link);
    request->kind = REQUEST_NONE;
    request->who = NULL; /* it is no longer valid, and the command has a copy */
    requests[STEP_RELEASE] = request;
    requests[0]->sender = request->sender;
    enum status status = proposals_add(r, requests, commands, STEPS, false);
    for (unsigned i = 0; i < STEPS && status != STATUS_OK; i++)
        request_finish(requests[i], status, NULL);
}

bool release_retry(struct replica *r, struct request *request, struct bytes encoded)
{
    struct arena arena;
    struct command command;
    arena_init(&arena, r->mem);
    bool retries =
        replica_serving(r) == STATUS_OK && machine_alarmed(r->machine, ALARM_NO_SPACE, 0) &&
        command_decode(encoded, &arena, &command) == STATUS_OK && release_is_free(r, &command);
    if (retries)
        submit(r, request, &command);
    arena_release(&arena);
    return retries;
}
