/* Finds the host or user that dominates a slow cluster, and writes the command that limits it if a
 * limit would reduce its load. */
#include "base/unicode.h"
#include "cli/top/top.h"

#define DOMINANT_SHARE 0.5
/* A lighter client is not what slows a cluster down, even if it is the only one. */
#define DOMINANT_WEIGHT (512.0 * 1024)
#define NAME_SHORTENED 128 /* a member may have shortened a name of this size */
/* The suggested limit is this part of what the members admit now, but at least the minimum. */
#define LIMIT_SHARE 0.25
#define LIMIT_WRITES_MIN 20
#define LIMIT_KIB_MIN 100

/* `synod limit` would take --user without a password as the user to limit. */
void top_add_command(struct text *text, const struct session *session,
                     const struct options *options, const char *words)
{
    if (options_source(options, "user") == OPTION_FROM_FLAG) {
        text_shell_word(text, "SYNOD_USER=", bytes_text(session->login.name));
        text_add(text, " ");
    }
    text_print(text, "synod %s", words);
}

void top_add_connection(struct text *text, const struct options *options)
{
    static const char *const files[] = {"cacert", "cert", "key"};
    size_t count = 0;
    const char *const *endpoints = options_list(options, "endpoints", &count);
    for (size_t i = 0; i < count && options_source(options, "endpoints") == OPTION_FROM_FLAG; i++)
        text_shell_word(text, i == 0 ? " --endpoints " : ",", bytes_text(endpoints[i]));
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        if (options_source(options, files[i]) == OPTION_FROM_FLAG) {
            text_print(text, " --%s", files[i]);
            text_shell_word(text, " ", bytes_text(options_string(options, files[i])));
        }
    }
}

/* The largest of 1, 2, 5, 10, 20 and so on that does not exceed the amount; at least 1. */
static uint64_t round_down(double amount)
{
    uint64_t power = 1;
    while (amount >= 10.0 * (double)power && power < UINT32_MAX)
        power *= 10;
    amount /= (double)power;
    return power * (amount >= 5 ? 5 : amount >= 2 ? 2 : 1);
}

/* Appends a limit for the reads or writes that are most of the row's weight. False: there is no
 * limit that would at least halve them. A limit applies on each member separately. */
static bool add_rate(struct text *command, const struct top_row *row)
{
    const Synod__V1__Load *load = &row->load;
    bool reads = load->limitable_read_weight > load->limitable_write_weight;
    if ((reads ? load->limitable_read_weight : load->limitable_write_weight) <=
        top_weight(load) / 2)
        return false;
    double requests = load->reads + load->writes;
    /* Few writes get through a flood, and a short window may see none of them. */
    double admitted = reads                             ? 1
                      : load->refused < 0.98 * requests ? 1 - load->refused / requests
                                                        : 0.02;
    bool counts = !reads && load->limitable_write_bytes < 1024 * load->limitable_writes;
    double now = counts ? load->limitable_writes
                        : (reads ? load->limitable_read_bytes : load->limitable_write_bytes) / 1024;
    now /= __builtin_popcountll(row->members);
    double least = counts ? LIMIT_WRITES_MIN : LIMIT_KIB_MIN;
    double limit = LIMIT_SHARE * admitted * now > least ? LIMIT_SHARE * admitted * now : least;
    if (counts)
        text_print(command, " --writes %" PRIu64, round_down(limit));
    else
        text_print(command, " --%s-bytes %" PRIu64 "%s", reads ? "read" : "write",
                   round_down(limit >= 1024 ? limit / 1024 : limit), limit >= 1024 ? "MiB" : "KiB");
    return limit <= now / 2;
}

static const struct top_row *dominant(const struct top_load *load, enum top_list list)
{
    const struct top_row *row = load->counts[list] > 0 ? &load->rows[list][0] : NULL;
    bool can_be_typed = row != NULL && row->load.name.len > 0 &&
                        row->load.name.len < NAME_SHORTENED &&
                        memchr(row->load.name.data, 0, row->load.name.len) == NULL;
    return can_be_typed && top_load_share(load, row) > DOMINANT_SHARE &&
                   top_weight(&row->load) >= DOMINANT_WEIGHT
               ? row
               : NULL;
}

void top_advise(const struct top_load *load, const struct options *options,
                struct top_advice *ret_advice)
{
    struct text reason = text_of(ret_advice->reason, sizeof ret_advice->reason);
    struct text command = text_of(ret_advice->command, sizeof ret_advice->command);
    const struct top_row *user = dominant(load, TOP_USERS);
    const struct top_row *client = dominant(load, TOP_CLIENTS);
    if (user != NULL && client != NULL && bytes_is(bytes_pb(user->load.name), "root"))
        user = NULL; /* the operator is root too */
    const struct top_row *row = user != NULL ? user : client;
    const char *kind = row == user ? "user" : "host";
    /* Refusals alone call for no limit: they come from a limit, the quota or a leak. */
    if (row == NULL || load->total.slow <= 0)
        return;
    text_print(&reason, "Requests are slow, and %s ", kind);
    text_escaped(&reason, bytes_pb(row->load.name));
    text_print(&reason, " causes %.0f%% of the load.\n", 100 * top_load_share(load, row));
    top_add_command(&command, load->poll->session, options, "limit set --");
    if (row == user && memchr(row->load.name.data, ':', row->load.name.len) != NULL)
        kind = "for-user"; /* --user would take the rest as a password */
    text_add(&command, kind);
    text_shell_word(&command, " ", bytes_pb(row->load.name));
    bool exceeds = row->load.limited && row->load.refused > 0;
    bool helps = !exceeds && add_rate(&command, row);
    top_add_connection(&command, options);
    if (exceeds)
        text_add(&reason, "It already has a rate limit. The load includes its refused requests.");
    else if (!helps)
        text_add(&reason,
                 "No rate limit would halve that. Limits count writes and bytes, not time,\n"
                 "and do not apply to watches, renewals and deletions.");
    else
        text_print(&reason,
                   "To limit %s on each member:", row == user ? "it" : "all programs of that host");
    if (!helps || command.truncated)
        ret_advice->command[0] = '\0';
}
