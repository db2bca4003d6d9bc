/* Detects and reports that two clusters serve one prefix, which happens if a source is restored to
 * a state before a move. Members never call another cluster, so these rules are for proxies and
 * commands, which see both. */
#include "service/shard/command.h"

#include <inttypes.h>

bool shard_serves(const struct shard *own, enum shard_phase move, struct bytes prefix)
{
    return move < SHARD_MOVED && (own->phase == SHARD_NONE ||
                                  (own->phase == SHARD_ACTIVE && bytes_begin(prefix, own->prefix)));
}

static bool is_shell_word(struct bytes word)
{
    for (size_t i = 0; i < word.size; i++) {
        uint8_t c = word.data[i];
        bool letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
        if (!letter && c != '_' && (c < '-' || c > ':'))
            return false;
    }
    return word.size > 0 && word.data[0] != '-';
}

struct bytes shard_prefix_argument(struct bytes prefix)
{
    return is_shell_word(prefix) ? prefix : bytes_text(prefix.size > 0 ? "PREFIX" : "''");
}

void shard_repair_command(struct text *text, struct bytes prefix, const char *source,
                          const char *target)
{
    text_add(text, "synod shard repair ");
    text_bytes(text, shard_prefix_argument(prefix));
    text_print(text, " --endpoints %s --to %s", source, target);
}

void shard_referrals(const struct machine *machine, char ret_warning[SHARD_REFERRALS_SIZE])
{
    static const char more[] = "... (see `synod shard list`)";
    struct text text = text_of(ret_warning, SHARD_REFERRALS_SIZE - sizeof more);
    struct shard move;
    for (uint32_t i = 0; shard_move_at(machine, i, &move); i++) {
        char target[SHARD_ENDPOINTS_MAX + 1] = "TARGET";
        if (move.endpoints.size > 0)
            (void)bytes_to_string(move.endpoints, target, sizeof target);
        if (i == 0)
            text_add(&text, "this data refers no client to another shard until you confirm the "
                            "move; do not confirm it on a test copy");
        text_add(&text, ". For the prefix ");
        text_json(&text, move.prefix);
        text_print(&text, " in cluster %" PRIx64 ", run `", move.cluster);
        shard_repair_command(&text, move.prefix, "SOURCE", target);
        text_add(&text, "`");
    }
    if (text.truncated)
        memcpy(ret_warning + text.size, more, sizeof more);
}

void shard_origin(struct text *text, const struct shard *own)
{
    if (own->from_etcd) {
        text_add(text, "the keys from etcd; for an earlier state, use the backups of that etcd");
        return;
    }
    text_add(text, "the prefix ");
    text_json(text, own->prefix);
    text_print(text, " from cluster %" PRIx64 "; for an earlier state, use that cluster's archive",
               own->cluster);
}
