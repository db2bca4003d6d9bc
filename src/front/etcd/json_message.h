/* Messages as JSON, both ways, by protobuf's descriptors and in the manner of etcd's gateway:
 * fields have the names of the schema, numbers of 64 bits are text, bytes base64, enumerations
 * names, and what has its default is left out. */
#ifndef SYNOD_FRONT_ETCD_JSON_MESSAGE_H
#define SYNOD_FRONT_ETCD_JSON_MESSAGE_H

#include "base/base.h"

#include <jansson.h>
#include <protobuf-c/protobuf-c.h>

/* Appends the encoded message that an object describes. Fields that are not known are passed over,
 * and names may be written in camel case. False: `error` says which field is wrong. */
bool json_to_message(const json_t *object, const ProtobufCMessageDescriptor *type,
                     struct buffer *out, struct text *error);
/* Appends the object that an encoded message is. False: it is malformed. */
bool message_to_json(struct bytes message, const ProtobufCMessageDescriptor *type,
                     struct buffer *out);
/* Appends a text with its quotes. */
void json_quoted(struct buffer *out, struct bytes text);

#endif
