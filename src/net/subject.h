/* A certificate's subject as text, for net_stream_subject. */
#ifndef SYNOD_NET_SUBJECT_H
#define SYNOD_NET_SUBJECT_H

#include "base/base.h"

#include <openssl/x509.h>

/* Appends both spellings. False: the subject is empty, too long or ambiguous. */
bool subject_spell(const X509_NAME *name, struct text *java, struct text *openssl);

#endif
