/* A dry run of a command that needs a higher cluster version, so that a request that would be
 * refused does not raise the version.
 *
 * A service has no data while the cluster version is below its own. Its command therefore has the
 * same outcome on a new machine with the same users and members, which is cheap to make. Only the
 * store is too large to copy, so a command that depends on it has a `foresee` hook, which predicts
 * the refusal from the real store. So has a command that is newer than the rows of its service. */
#include "machine/trial.h"

#include "machine/state.h"

static void on_service(void *owner, unsigned service, void *event)
{
    (void)service;
    (void)event;
    *(bool *)owner = true;
}

/* Returns whether the command is futile. Some services report errors in the result instead of
 * refusing, so a write of data also counts if it has stored nothing and notified nobody. */
static bool apply_to_copy(struct machine *copy, const struct machine *machine,
                          const struct command *command)
{
    const struct command_type *type = command_type(command->kind);
    bool notified = false;
    if (machine_take_users(copy, &machine->users) != STATUS_OK)
        return false;
    copy->era.cluster_version = type->cluster_version;
    copy->clock = machine->clock;
    copy->incarnation = machine->incarnation;
    copy->wall_ms = machine->wall_ms;
    copy->answers = true;
    copy->events = (struct machine_events){.owner = &notified, .on_service = on_service};
    copy->cluster = machine->cluster; /* borrowed: no service changes it */
    copy->result.refusal = type->apply(copy, command);
    copy->cluster = (struct cluster){0};
    copy->events = (struct machine_events){0};
    return copy->result.refusal != REFUSAL_NONE ||
           (type->data && !notified && !machine_needs_time(copy));
}

struct trial trial_run(struct machine *machine, const struct command *command)
{
    const struct command_type *type = command_type(command->kind);
    struct machine *copy = machine_new(machine->mem, &machine->era);
    struct result *result = &copy->result;
    result->kind = command->kind;
    result->refusal = machine_admit(machine, command, NULL, &copy->scratch);
    if (result->refusal == REFUSAL_NONE && type->foresee != NULL)
        result->refusal = type->foresee(machine, command);
    bool futile = result->refusal != REFUSAL_NONE;
    unsigned keyspace = services[SERVICE_OF(command->kind)]->keyspace;
    bool foreseen =
        type->foresee != NULL && (keyspace == 0 || keyspace_rows(machine->keyspaces[keyspace]) > 0);
    if (!futile && !foreseen && type->cluster_version > machine->era.cluster_version)
        futile = apply_to_copy(copy, machine, command);
    result->revision = store_revision(machine->store);
    return (struct trial){futile, result, copy};
}

void trial_end(struct trial *trial)
{
    machine_free(trial->copy);
}
