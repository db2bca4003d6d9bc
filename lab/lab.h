/* The subcommands of synod-lab. As in synod, argv[0] is the subcommand's name, and the return value
 * is the exit code. */
#ifndef SYNOD_LAB_LAB_H
#define SYNOD_LAB_LAB_H

/* The error for --plant, which sim and explore still recognise. */
#define PLANT_REPLACED                                                                             \
    "--plant was replaced by `script/planted NAME` in the source tree. It builds the bug into "    \
    "build/planted/NAME/; `script/planted --list` names the bugs"

int cmd_learn(int argc, char **argv);
int cmd_sim(int argc, char **argv);
int cmd_explore(int argc, char **argv);
int cmd_check(int argc, char **argv);

#endif
