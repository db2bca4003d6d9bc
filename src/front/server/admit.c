/* Admission: what a command must be like whatever the state is. Whether there is room for it, the
 * replica says. */
#include "front/server/call.h"

bool front_has_alarm(const struct front *front, uint64_t member, enum alarm_kind kind)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(front_machine(front), &count);
    for (uint32_t i = 0; i < count; i++) {
        if (alarms[i].kind == kind && alarms[i].member == member)
            return true;
    }
    return false;
}

bool front_corrupt(struct front *front)
{
    const struct replica_status *status = front_status(front);
    return status->diverged || front_has_alarm(front, status->member, ALARM_CORRUPT);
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
