/* The parts of a story as text. Each is added below what is on the sheet. */
#ifndef SYNOD_LEARN_LADDER_H
#define SYNOD_LEARN_LADDER_H

#include "learn/sheet.h"

/* The messages of a step as a ladder, and the state and log of each member beside it. */
void ladder_scenes(struct sheet *sheet, const struct story_step *step);
/* How to read that. */
void ladder_legend(struct sheet *sheet);
/* Of a step that has a question. */
void ladder_question(struct sheet *sheet, const struct story_step *step);
/* The i-th step of a path: the answer to its question (`guess`: the reader's, from 1; 0: none), the
 * narration, the ladder; and at the ends of the fork, the rule. */
void ladder_step(struct sheet *sheet, const struct story *story, bool broken, uint32_t i,
                 uint32_t guess);
/* Papers and places in the source; if `lines`, with the functions themselves. */
void ladder_links(struct sheet *sheet, const struct story *story, bool lines);
/* What the terms mean that the sheet has used, but for the `known` ones, to which they are added.
 */
void ladder_terms(struct sheet *sheet, bool known[TERMS_MAX]);

#endif
