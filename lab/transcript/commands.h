/* Runs the commands of a transcript (a scripted engine test). README.md lists them. */
#ifndef SYNOD_TRANSCRIPT_COMMANDS_H
#define SYNOD_TRANSCRIPT_COMMANDS_H

#include "transcript/host.h"

/* Runs one command line. The "cluster" command creates *host, and output goes to the stage. Returns
 * NULL, or an error message. */
const char *command_run(struct host **host, struct stage *stage, const char *line);

#endif
