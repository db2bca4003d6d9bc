/* Plays transcripts (scripted engine tests), both for the tests in test/engine and for `synod
 * learn`. README.md describes the format. */
#ifndef SYNOD_TRANSCRIPT_PLAYER_H
#define SYNOD_TRANSCRIPT_PLAYER_H

#include "transcript/story.h"

#define TRANSCRIPT_BYTES_MAX (128 * 1024)

/* Parses and plays a transcript, once with its rule kept and once with it broken. Returns the
 * story, which the caller frees. If the text or a command is invalid, an engine panics, or a step's
 * violations differ from those declared, the story has an `error` and only the steps up to there.
 * Uses the panic hook. */
struct story *transcript_play(const char *name, struct bytes text);
/* True if the step's output differs from what the transcript expects. */
bool transcript_differs(const struct story_step *step);

/* Only parses the text into the story, or sets its error. */
void transcript_read(struct story *story, struct bytes text);

#endif
