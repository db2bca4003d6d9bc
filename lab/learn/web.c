/* `synod learn --web`: serves four fixed files on the loopback address. The stories were played
 * beforehand, so no request runs an engine. */
#include "front/http/page_server.h"
#include "learn/learn.h"
#include "learn/library.h"

#include <stdlib.h>

static const char *find_page(void *course, struct bytes path, struct bytes *ret_body)
{
    const struct {
        const char *path;
        const char *type;
        struct bytes body;
    } files[] = {
        {"/", "text/html", library_file("lab/learn/page/index.html")},
        {"/learn.css", "text/css", library_file("lab/learn/page/learn.css")},
        {"/learn.js", "text/javascript", library_file("lab/learn/page/learn.js")},
        {"/course.json", "application/json", *(const struct bytes *)course},
    };
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (bytes_equal(path, bytes_text(files[i].path))) {
            *ret_body = files[i].body;
            return files[i].type;
        }
    }
    *ret_body = bytes_text("The stories are at /\n");
    return NULL;
}

int learn_serve(const struct course *course, uint16_t port)
{
    static struct page_server server; /* these live until a signal ends the process */
    static struct net_loop net;
    static struct bytes page;
    static struct mem mem;
    struct sockaddr_storage at = {0};
    int size = sizeof at;
    (void)uv_ip4_addr("127.0.0.1", port, (struct sockaddr_in *)&at);
    mem = story_heap();
    net_loop_init(&net, uv_default_loop(), &mem);
    int error = page_server_open(&server, &net, &at, find_page, &page);
    if (error == 0)
        error = uv_tcp_getsockname(&server.listener.tcp, (struct sockaddr *)&at, &size);
    if (error != 0) {
        fprintf(stderr, "synod learn: cannot listen on port %u: %s; try another --port\n", port,
                uv_strerror(error));
        return 1;
    }
    char *json;
    FILE *out = open_memstream(&json, &page.size);
    ensure(out != NULL);
    learn_json(course, out);
    fclose(out);
    page.data = (const uint8_t *)json;
    printf("Open http://127.0.0.1:%u/ in a browser. Ctrl-C ends this.\n",
           ntohs(((struct sockaddr_in *)&at)->sin_port));
    fflush(stdout);
    return uv_run(uv_default_loop(), UV_RUN_DEFAULT);
}
