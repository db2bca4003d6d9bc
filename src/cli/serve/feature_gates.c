/* Reads the NAME=BOOL pairs of --feature-gates. */
#include "cli/serve/feature_gates.h"

#include <stdio.h>
#include <strings.h>

struct gate {
    char name[64];
    bool on;
};

/* Spaces around the name and the value are ignored. */
static bool gate_parse(const char *text, struct gate *ret_gate)
{
    static const char *const values[] = {"0", "1", "f", "t", "false", "true"};
    char value[8];
    char extra;
    if (sscanf(text, " %63[^= \t] = %7s %c", ret_gate->name, value, &extra) != 2)
        return false;
    for (size_t i = 0; i < COUNT_OF(values); i++) {
        ret_gate->on = i % 2 == 1;
        if (strcasecmp(value, values[i]) == 0)
            return true;
    }
    return false;
}

/* The last occurrence of a gate counts, and overrides etcd 3.5's flag. */
static bool gate_is_on(const struct serve *s, const char *name, const char *flag)
{
    bool on = options_bool(s->options, flag);
    size_t count;
    const char *const *gates = options_list(s->options, "feature-gates", &count);
    for (size_t i = 0; i < count; i++) {
        struct gate gate;
        if (gate_parse(gates[i], &gate) && strcmp(gate.name, name) == 0)
            on = gate.on;
    }
    return on;
}

bool serve_lease_checkpoints(const struct serve *s)
{
    return gate_is_on(s, "LeaseCheckpoint", "experimental-enable-lease-checkpoint");
}

void serve_feature_gates_warn(struct serve *s)
{
    size_t count;
    const char *const *gates = options_list(s->options, "feature-gates", &count);
    for (size_t i = 0; i < count; i++) {
        struct gate gate;
        if (gates[i][0] == '\0')
            continue;
        if (!gate_parse(gates[i], &gate))
            serve_warn(s, "feature-gate", gates[i], "ignored: write NAME=true or NAME=false");
        else if (strcmp(gate.name, "LeaseCheckpoint") != 0 &&
                 strcmp(gate.name, "LeaseCheckpointPersist") != 0)
            serve_warn(s, "feature-gate", gate.name, "this feature gate has no effect on synod");
    }
    if (gate_is_on(s, "LeaseCheckpointPersist", "experimental-enable-lease-checkpoint-persist") &&
        !serve_lease_checkpoints(s))
        serve_warn(s, "feature-gate", "LeaseCheckpointPersist",
                   "lease checkpoints stay off: also set --feature-gates=LeaseCheckpoint=true");
}
