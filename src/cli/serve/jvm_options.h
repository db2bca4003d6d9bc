/* The system properties that ZooKeeper would get from this process's environment. */
#ifndef SYNOD_CLI_SERVE_JVM_OPTIONS_H
#define SYNOD_CLI_SERVE_JVM_OPTIONS_H

#include "cli/serve/properties.h"

/* Adds them under their keys in zoo.cfg. One that ZooKeeper reads only from the file keeps its
 * prefix "zookeeper.". Returns NULL, or the path of a file of options that cannot be read, with the
 * cause in errno. */
const char *jvm_options_read(struct properties *settings);

#endif
