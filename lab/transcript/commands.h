/* The commands of transcripts: lab/transcript/README.md lists them. */
#ifndef SYNOD_TRANSCRIPT_COMMANDS_H
#define SYNOD_TRANSCRIPT_COMMANDS_H

#include "transcript/host.h"

/* Runs one command line; *host is made by "cluster". What happens goes to the stage. Returns NULL,
 * or why the line makes no sense. */
const char *command_run(struct host **host, struct stage *stage, const char *line);

#endif
