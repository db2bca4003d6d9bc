/* Admission: what a command must be like whatever the state is. Whether there is room for it, the
 * replica says. */
#include "front/server/call.h"

static bool called_corrupt(const struct front *front, uint64_t member)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(replica_machine(front->replica), &count);
    for (uint32_t i = 0; i < count; i++) {
        if (alarms[i].kind == ALARM_CORRUPT && alarms[i].member == member)
            return true;
    }
    return false;
}

bool front_corrupt(struct front *front)
{
    const struct replica_status *status = front_status(front);
    return status->diverged || called_corrupt(front, status->member);
}

enum refusal front_admit(struct front *front, const struct command *command, size_t size)
{
    if (front_corrupt(front) && command->kind != COMMAND_ALARM)
        return REFUSAL_CORRUPT;
    enum refusal refusal = command_check(command, front->config.txn_ops_max);
    if (refusal != REFUSAL_NONE)
        return refusal;
    return size > front->config.request_bytes_max ? REFUSAL_TOO_LARGE : REFUSAL_NONE;
}
