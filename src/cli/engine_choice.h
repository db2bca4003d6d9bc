/* The engines by name, for --engine. */
#ifndef SYNOD_CLI_ENGINE_CHOICE_H
#define SYNOD_CLI_ENGINE_CHOICE_H

#include <stddef.h>

#define ENGINE_DEFAULT "multipaxos"

/* For --engine: the name of the i-th consensus engine, NULL behind the last. */
const char *engine_choice(size_t i);

#endif
