/* Finding a method by its path. */
#include "front/server/call.h"

static bool is_text(struct bytes bytes, const char *text)
{
    size_t size = strlen(text);
    return bytes.size == size && memcmp(bytes.data, text, size) == 0;
}

/* Splits "/service/method" at its last slash. */
static bool path_split(struct bytes path, struct bytes *ret_service, struct bytes *ret_name)
{
    if (path.size == 0 || path.data[0] != '/')
        return false;
    size_t slash = path.size - 1;
    while (path.data[slash] != '/')
        slash--;
    if (slash == 0)
        return false;
    *ret_service = bytes_of(path.data + 1, slash - 1);
    *ret_name = bytes_of(path.data + slash + 1, path.size - slash - 1);
    return true;
}

const struct method *method_find(const struct front *front, struct bytes path, struct text *refusal)
{
    struct bytes service;
    struct bytes name;
    bool service_known = false;
    if (!path_split(path, &service, &name)) {
        text_add(refusal, "malformed method name: \"");
        text_bytes(refusal, path);
        text_add(refusal, "\"");
        return NULL;
    }
    for (size_t i = 0; i < front->methods_count; i++) {
        if (!is_text(service, front->methods[i].service->type->name))
            continue;
        if (is_text(name, front->methods[i].name))
            return &front->methods[i];
        service_known = true;
    }
    if (service_known) {
        text_add(refusal, "unknown method ");
        text_bytes(refusal, name);
        text_add(refusal, " for service ");
    } else {
        text_add(refusal, "unknown service ");
    }
    text_bytes(refusal, service);
    return NULL;
}
