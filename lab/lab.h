/* The commands of synod-lab. As those of synod: argv[0] is the command's name, the result the exit
 * code. */
#ifndef SYNOD_LAB_LAB_H
#define SYNOD_LAB_LAB_H

int cmd_learn(int argc, char **argv);
int cmd_sim(int argc, char **argv);
int cmd_explore(int argc, char **argv);
int cmd_check(int argc, char **argv);

#endif
