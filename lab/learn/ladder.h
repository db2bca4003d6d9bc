/* Renders the parts of a story (transcript/story.h) as text. Each function appends below the
 * sheet's content. A "ladder" is a message sequence diagram. */
#ifndef SYNOD_LEARN_LADDER_H
#define SYNOD_LEARN_LADDER_H

#include "learn/sheet.h"

/* The messages of a step as a ladder, and the state and log of each member beside it. */
void ladder_scenes(struct sheet *sheet, const struct story_step *step);
/* The legend for the diagrams. */
void ladder_legend(struct sheet *sheet);
/* The step's question and answers. It must have a question. */
void ladder_question(struct sheet *sheet, const struct story_step *step);
/* The i-th step of a path: the answer to its question (`guess` is the reader's, from 1; 0: none),
 * the narration and the ladder. Shows the rule where the broken path begins and the kept one
 * ends. */
void ladder_step(struct sheet *sheet, const struct story *story, bool broken, uint32_t i,
                 uint32_t guess);
/* Links to papers and source code; with `lines`, also the functions' text. */
void ladder_links(struct sheet *sheet, const struct story *story, bool lines);
/* Defines the glossary terms that the sheet has used, except the `known` ones, and adds them to
 * `known`. */
void ladder_terms(struct sheet *sheet, bool known[TERMS_MAX]);

#endif
