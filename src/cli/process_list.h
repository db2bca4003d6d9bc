/* What the process list shows of this process. Every user of the machine can read it. */
#ifndef SYNOD_CLI_PROCESS_LIST_H
#define SYNOD_CLI_PROCESS_LIST_H

/* Overwrites the passwords and tokens in the arguments of main(). Returns an intact copy, which is
 * never freed. Call it once, before anything else uses the arguments. */
char **process_list_hide_secrets(int argc, char **argv);
/* Replaces the name and the whole command line. The name must not be longer than "synod". */
void process_list_rename(const char *name);

#endif
