/* The one player of transcripts, for the tests of test/engine and for `synod learn` alike.
 * lab/transcript/README.md has the format. */
#ifndef SYNOD_TRANSCRIPT_PLAYER_H
#define SYNOD_TRANSCRIPT_PLAYER_H

#include "transcript/story.h"

#define TRANSCRIPT_BYTES_MAX (128 * 1024)

/* Reads a transcript and plays it, with its rule kept and broken. Returns the story, to be freed.
 * That has an `error`, and only the steps up to there, if the text or a command makes no sense, if
 * an engine panics, or if a step does not violate exactly what it says. Uses the panic hook. */
struct story *transcript_play(const char *name, struct bytes text);
/* Did anything else happen in the step than the transcript expects? */
bool transcript_differs(const struct story_step *step);

/* The first half of playing: fills in what the text says, or the error. */
void transcript_read(struct story *story, struct bytes text);

#endif
