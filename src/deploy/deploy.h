/* Sets up a cluster from the description in its directory: `synod init` and `synod apply`. */
#ifndef SYNOD_DEPLOY_DEPLOY_H
#define SYNOD_DEPLOY_DEPLOY_H

#include "terminal/terminal.h"

/* What `synod serve` accepts. The section `settings` of a description must follow it. */
struct serve_rules {
    const struct options_spec *spec; /* has both tables below */
    const struct option *flags;
    const struct option *unused_flags; /* accepted from etcd's settings, without an effect */
    /* Rewrites the values that have several spellings. */
    void (*normalize)(struct options *options);
    /* Would a member accept these settings together? If not, `error` has the cause. */
    bool (*check)(struct options *options, struct text *error);
};

/* These take the checked flags and arguments of their command, and print the result or the error.
 */
/* Writes the secrets and each host's folder. It contacts no host. */
enum exit_code deploy_init(const struct options *options, const struct serve_rules *serve);
/* Makes the cluster match its description, and with --ssh also the hosts. */
enum exit_code deploy_apply(const struct options *options, const struct serve_rules *serve);

#endif
