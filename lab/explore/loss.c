/* Disk loss and vote recovery in the model checker. The decision is the production code in
 * replica/recovery/rules.c; the hosts here add nothing to it.
 *
 * The member restarts without a vote. Each peer accepts the new incarnation at an arbitrary time
 * (ACTION_MEET), and from then on ignores its older messages. When the rules ask for it, each peer
 * reports its highest promised ballot and its last log slot, again at an arbitrary time
 * (ACTION_TELL). The member votes again when the rules allow it.
 *
 * Invariant: nothing here is stricter than the replica, so what is safe here is safe there. */
#include "explore/internal.h"

/* --- Recovery replies ------------------------------------------------------------------------- */

/* A recovery reply is packed into a step's argument. From the lowest bit: the sender's index (3
 * bits), whether its state is intact (1), the slot (5), and the ballot's node (3) and round
 * (12). */
#define WORD_INTACT 8u
#define WORD_SLOT_MAX 31u
#define WORD_ROUND_MAX 4095u
#define WORD_SAID (1u << 31) /* set in stored replies, so that 0 means none */

static uint32_t word_of(struct ballot ballot, uint64_t slot)
{
    ensure(slot <= WORD_SLOT_MAX && ballot.round <= WORD_ROUND_MAX && ballot.node <= 7);
    return (uint32_t)ballot.round << 12 | (uint32_t)ballot.node << 9 | (uint32_t)slot << 4;
}

static struct handshake handshake_of(uint32_t word)
{
    struct handshake handshake = {.known = true,
                                  .ready = (word & WORD_SAID) != 0,
                                  .voter_status = word & WORD_INTACT ? VOTER_INTACT : VOTER_LOST,
                                  .slot = word >> 4 & WORD_SLOT_MAX};
    uint32_t round = word >> 12 & WORD_ROUND_MAX;
    if (round != 0)
        handshake.ballot = (struct ballot){round, word >> 9 & 7, BALLOT_CLASSIC};
    return handshake;
}

uint32_t explore_word(const struct explore_image *image, const struct engine_status *status)
{
    const struct explore_voter_status *voter_status = &image->voter_status;
    bool intact = voter_status->lost == 0 && image->applied >= voter_status->reach;
    uint64_t slot = status->next_slot > 0 ? status->next_slot - 1 : 0;
    return word_of(status->ballot, slot) | (intact ? WORD_INTACT : 0);
}

/* --- Steps of a member ------------------------------------------------------------------------ */

/* Starts a new incarnation. Peers must accept it, and their replies to the previous one are
 * void. */
static void begin_without_vote(struct explore_voter_status *voter_status)
{
    voter_status->lost = 1;
    voter_status->start++;
    voter_status->intact_lsn = 0;
    voter_status->reach = 0;
    memset(voter_status->words, 0, sizeof voter_status->words);
}

void explore_voter_status_restart(struct explore_voter_status *voter_status, uint64_t last)
{
    explore_voter_status_durable(voter_status, last);
    if (voter_status->lost)
        begin_without_vote(voter_status);
}

void explore_voter_status_durable(struct explore_voter_status *voter_status, uint64_t lsn)
{
    if (voter_status->intact_lsn == 0 || voter_status->intact_lsn > lsn)
        return;
    voter_status->intact_lsn = 0;
    voter_status->lost = 0;
}

/* The accepted incarnations of its peers survive the loss here. That is sound: a real member
 * relearns them before it votes, and until then no message can do harm. */
void explore_lose(struct explore *x)
{
    struct explore_image *image = x->image;
    struct explore_voter_status voter_status = image->voter_status;
    uint8_t boots = image->boots;
    memset(image, 0, sizeof *image);
    image->lsn_first = 1;
    image->boots = (uint8_t)(boots + 1);
    image->voter_status = voter_status;
    begin_without_vote(&image->voter_status);
    explore_host_start(x);
}

void explore_meet(struct explore *x, uint32_t argument)
{
    uint32_t index = argument & 7;
    x->image->voter_status.met[index] = (uint8_t)(argument >> 3);
    x->image->voter_status.words[index] = 0;
    explore_host_input(x, (struct input){.kind = INPUT_PEER,
                                         .from = x->eras[0].members[index].node,
                                         .up = true,
                                         .lost_state = true});
}

void explore_be_told(struct explore *x, uint32_t word)
{
    x->image->voter_status.words[word & 7] = word | WORD_SAID;
}

void explore_recover(struct explore *x, uint32_t word)
{
    struct explore_voter_status *voter_status = &x->image->voter_status;
    struct handshake recovered = handshake_of(word);
    explore_host_input(
        x,
        (struct input){.kind = INPUT_RECOVER, .ballot = recovered.ballot, .slot = recovered.slot});
    voter_status->reach = (uint8_t)recovered.slot;
    memset(voter_status->words, 0, sizeof voter_status->words);
    voter_status->intact_lsn = explore_host_note(x, RECORD_HOST, 0);
}

uint64_t explore_voter_status_fold(const struct explore_image *image, uint64_t hash)
{
    struct explore_voter_status voter_status = image->voter_status;
    if (voter_status.intact_lsn != 0)
        voter_status.intact_lsn -= image->durable;
    return hash_bytes(hash, bytes_of(&voter_status, sizeof voter_status));
}

/* --- Enabled actions -------------------------------------------------------------------------- */

static bool has_met(const struct explore *x, const struct explore_state *state, uint32_t index,
                    uint32_t whom)
{
    return explore_component_at(x, state->components[index])->voter_status.met[whom] ==
           explore_component_at(x, state->components[whom])->voter_status.start;
}

static bool seeks_vote(const struct explore *x, const struct explore_state *state, uint32_t index)
{
    const struct explore_voter_status *voter_status =
        &explore_component_at(x, state->components[index])->voter_status;
    return voter_status->lost && voter_status->intact_lsn == 0;
}

/* Runs the recovery rules on the replies received. A peer that has only accepted the handshake
 * contributes its current status. */
static struct recovery_plan decide(const struct explore *x, const struct explore_state *state,
                                   uint32_t index, struct handshake handshakes[EXPLORE_MEMBERS_MAX])
{
    const uint32_t *words = explore_component_at(x, state->components[index])->voter_status.words;
    for (uint32_t i = 0; i < x->options.members; i++) {
        handshakes[i] = (struct handshake){0};
        if (i != index && has_met(x, state, i, index))
            handshakes[i] = handshake_of(
                words[i] != 0 ? words[i] : explore_component_at(x, state->components[i])->word);
    }
    return recovery_decide(&x->eras[0], index, handshakes, 0);
}

member_set explore_may_meet(const struct explore *x, const struct explore_state *state,
                            uint32_t index)
{
    member_set set = 0;
    for (uint32_t i = 0; seeks_vote(x, state, index) && i < x->options.members; i++)
        if (i != index && !has_met(x, state, i, index))
            set |= (member_set)1 << i;
    return set;
}

member_set explore_may_tell(const struct explore *x, const struct explore_state *state,
                            uint32_t index)
{
    struct handshake handshakes[EXPLORE_MEMBERS_MAX];
    member_set set = 0;
    if (!seeks_vote(x, state, index) || !decide(x, state, index, handshakes).prepares)
        return 0;
    for (uint32_t i = 0; i < x->options.members; i++)
        if (handshakes[i].known && !handshake_is_final(&handshakes[i]))
            set |= (member_set)1 << i;
    return set;
}

bool explore_may_recover(const struct explore *x, const struct explore_state *state, uint32_t index,
                         uint8_t *ret_slot, uint32_t *ret_word)
{
    struct handshake handshakes[EXPLORE_MEMBERS_MAX];
    if (!seeks_vote(x, state, index))
        return false;
    struct recovery_plan recovery = decide(x, state, index, handshakes);
    *ret_slot = recovery.at_once ? 0 : (uint8_t)recovery.slot;
    *ret_word = word_of(recovery.ballot, recovery.slot);
    return recovery.complete;
}
