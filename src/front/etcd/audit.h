/* The audit log: a line of the member's log for each change that a client has asked for, once it is
 * known what became of it: who, by which method, and what. Never a value, a password or a token. */
#ifndef SYNOD_FRONT_ETCD_AUDIT_H
#define SYNOD_FRONT_ETCD_AUDIT_H

#include "front/etcd/grpc_code.h"
#include "service/service.h"

struct call;

/* What the line says of a command. */
void audit_command(struct call *call, const struct command *command);
/* The same with fields of JSON, each with a comma in front, for what is no command. */
void audit_fields(struct call *call, const struct text *fields);
/* The call ends with this code. */
void audit_end(struct call *call, enum grpc_code code);
/* A whole line, for one of the many commands of a raw connection; `name` is what it was about. */
void audit_raw(struct call *call, const char *command, struct bytes name, enum grpc_code code);

#endif
