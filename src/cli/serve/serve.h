/* Declarations shared by the files of `synod serve`, which turns flags and configuration files into
 * a running member (../README.md). A function that returns false has written the cause to
 * `error`. */
#ifndef SYNOD_CLI_SERVE_H
#define SYNOD_CLI_SERVE_H

#include "member/member.h"
#include "member/root_hash.h"
#include "replica/identity.h"
#include "terminal/terminal.h"
#include "world/real.h"

#include <stdlib.h>
#include <unistd.h>

struct serve {
    struct options *options;
    struct member_config config;
    char default_directory[IDENTITY_NAME_MAX + 16];
    char auth_token[3 * PATH_MAX]; /* --auth-token, split; config.jwt points into it */
    char root_hash[ROOT_HASH_SIZE + 1];
    struct zoo_cfg *zoo_cfg;     /* NULL without --zoo-cfg */
    struct zookeeper_sasl *sasl; /* the member takes it over */
    struct text ignored; /* keys of --config-file and --zoo-cfg, and flags beside the former */
    bool has_config_file;
    struct text error;
    bool missing_resource; /* see serve_resource */

    struct log log;
    bool logging; /* the member has begun to log, so a failure to start is logged too */
    uv_loop_t loop;
    struct local_member *member;
    enum member_outcome outcome;
    uv_signal_t terminate;
    uv_signal_t interrupt;
    uv_timer_t watchdog;
    int signal; /* that stopped the member; 0: none */
};

/* Wraps a step that depends on a file or on DNS, and returns its result. Any other failure to read
 * the settings counts as a malformed setting, for which a restart cannot help. */
static inline bool serve_resource(struct serve *s, bool available)
{
    s->missing_resource |= !available;
    return available;
}

/* flags.c */
extern const struct option serve_flags[], serve_flags_unused[];
/* Logs the settings that have no effect. */
void serve_warn_unused(struct serve *s);
bool flag_is(const struct serve *s, const char *flag, const char *value);

/* cmd_serve.c: log a line; log a warning with one field. */
void serve_log(struct serve *s, enum log_level level, const char *message, const char *fields);
void serve_warn(struct serve *s, const char *key, const char *value, const char *message);

/* settings.c: these fill in `config` from the options. */
bool serve_log_settings_read(struct serve *s);
bool serve_settings_read(struct serve *s);
struct member_bootstrap serve_bootstrap_settings(const struct options *options);

/* config.c: with --config-file, replaces all flags by what the file says. */
bool serve_config_read(struct serve *s);
/* zoo_cfg.c: with --zoo-cfg, sets the flags that are not given. May wait for the name service. */
bool serve_zoo_cfg_read(struct serve *s);
/* A key of zoo.cfg, or a -D option in JVMFLAGS and similar variables. The prefix "zookeeper." is
 * optional. NULL if it is not set, or without --zoo-cfg. The text lives as long as the process. */
const char *serve_zoo_property(const struct serve *s, const char *name);
/* The settings in turn, without marking them as used. NULL after the last. */
const struct property *serve_zoo_setting(const struct serve *s, size_t index);
/* sasl.c: sets `sasl` from those properties; later, logs its state and its warnings. */
bool serve_sasl_read(struct serve *s);
void serve_sasl_report(struct serve *s);
bool serve_zoo_is_on(const struct serve *s, const char *name);
bool serve_zoo_skips_acls(const struct serve *s);
/* After the last property was read: logs adjusted values, and adds unused keys to `ignored`. */
void serve_zoo_cfg_report(struct serve *s);
/* discovery.c: with --discovery-srv, sets --initial-cluster and this member's peer URLs. Blocks. */
bool serve_discover(struct options *options, struct text *error);

/* systemd.c */
/* Sends lines such as "READY=1" to the service manager, if there is one (sd_notify(3)). Never
 * blocks. */
void serve_notify(const char *state);
/* Initializes the timer, which the caller closes. If the manager has a watchdog, the timer feeds it
 * while the loop runs. */
void serve_watchdog(uv_loop_t *loop, uv_timer_t *timer);

#endif
