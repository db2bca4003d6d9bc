/* Ask: a question to a member, from a process that has no place in its cluster yet: a new member
 * that must learn who it is before it can greet anybody. Format: doc/formats/link.md. */
#ifndef SYNOD_WORLD_ASK_H
#define SYNOD_WORLD_ASK_H

#include "net/tls.h"

/* Asks the member at `url` ("http://host:port"; with `tls`, https too), and appends what it says to
 * `answer` (64 KiB at most). Blocks, for `timeout_ms` milliseconds at most and as long as the name
 * service takes: for a process in which nothing else runs yet, or a thread of its own. On failure
 * `answer` is as it was, and `error` says why, for a person: INVALID: the URL is none, or no member
 * is there; TOO_LARGE: the question has more than 4 KiB, or `answer` no room; UNSUPPORTED: the
 * member speaks another version; NOT_FOUND: it has no answer, and may have one later; TIMEOUT; IO:
 * it cannot be reached; CORRUPT. */
enum status link_ask(const char *url, struct net_tls *tls, struct bytes question,
                     uint64_t timeout_ms, struct buffer *answer, struct text *error) MUST_CHECK;

#endif
