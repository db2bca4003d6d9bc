/* Users: see users.h. */
#include "cli/cluster/users.h"

#include "terminal/terminal.h"

#include <stdarg.h>

enum exit_code users_change(struct session *session, const struct rpc_method *method,
                            const ProtobufCMessage *request, const char *format, ...)
{
    enum exit_code code = session_call(session, method, request);
    if (code != EXIT_CODE_OK)
        return code;
    if (session->json) {
        const Etcdserverpb__AuthEnableResponse *response = session_response(session);
        struct json json = json_of(stdout);
        json_object_begin(&json, NULL);
        json_header(&json, response->header);
        json_object_end(&json);
        json_line(&json);
        return EXIT_CODE_OK;
    }
    va_list arguments;
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    putchar('\n');
    return EXIT_CODE_OK;
}

void users_print_names(const struct session *session, const Etcdserverpb__ResponseHeader *header,
                       const char *key, char *const *names, size_t count)
{
    if (session->json) {
        struct json json = json_of(stdout);
        json_object_begin(&json, NULL);
        json_header(&json, header);
        json_array_begin(&json, key);
        for (size_t i = 0; i < count; i++)
            json_text(&json, NULL, names[i]);
        json_array_end(&json);
        json_object_end(&json);
        json_line(&json);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        print_escaped(stdout, bytes_text(names[i]));
        putchar('\n');
    }
}
