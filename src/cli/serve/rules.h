/* The flags and checks of `synod serve`, with which src/deploy checks a description's settings. */
#ifndef SYNOD_CLI_SERVE_RULES_H
#define SYNOD_CLI_SERVE_RULES_H

#include "deploy/deploy.h"

extern const struct serve_rules serve_rules;

#endif
