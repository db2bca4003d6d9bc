/* synod-lab: what proves Synod. `synod sim` and its like run it, too. */
#include "lab.h"

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

static const struct {
    const char *name;
    int (*run)(int argc, char **argv);
} commands[] = {
    {"learn", cmd_learn}, {"sim", cmd_sim}, {"explore", cmd_explore}, {"check", cmd_check}};

int main(int argc, char **argv)
{
    for (size_t i = 0; i < sizeof commands / sizeof commands[0] && argc > 1; i++)
        if (strcmp(argv[1], commands[i].name) == 0)
            return commands[i].run(argc - 1, argv + 1);
    bool asked = argc == 2 && strcmp(argv[1], "--help") == 0;
    fprintf(asked ? stdout : stderr,
            "Usage:\n"
            "  synod-lab learn     watch consensus at work, step by step\n"
            "  synod-lab sim       run simulated clusters through faults, from seeds\n"
            "  synod-lab explore   visit every state of a small cluster\n"
            "  synod-lab check     say whether a recorded history is linearizable\n"
            "\nEach explains itself: synod-lab sim --help\n");
    return asked ? 0 : 2;
}
