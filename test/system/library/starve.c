/* Stands between a program, libsynod, nghttp2 and protobuf-c on one side, and malloc on the other
 * (ld --wrap). With STARVE=PREFIX it runs the program again and again, and lets another allocation
 * fail each time, until a run needs fewer. Between runs it deletes the keys with that prefix. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <synod.h>

int __real_main(int argc, char **argv);
void *__real_realloc(void *at, size_t size);
void __real_free(void *at);

static atomic_long countdown; /* the allocation fails that finds 1 */
static atomic_long live;

void *__wrap_realloc(void *at, size_t size)
{
    if (countdown-- == 1)
        return NULL;
    live += at == NULL;
    return __real_realloc(at, size);
}

void *__wrap_malloc(size_t size)
{
    return __wrap_realloc(NULL, size);
}

void *__wrap_calloc(size_t count, size_t size)
{
    void *at = __wrap_malloc(count * size);
    return at != NULL ? memset(at, 0, count * size) : NULL;
}

char *__wrap_strdup(const char *text)
{
    void *at = __wrap_malloc(strlen(text) + 1);
    return at != NULL ? memcpy(at, text, strlen(text) + 1) : NULL;
}

void __wrap_free(void *at)
{
    live -= at != NULL;
    __real_free(at);
}

int __wrap_main(int argc, char **argv)
{
    const char *prefix = getenv("STARVE");
    if (prefix == NULL)
        return __real_main(argc, argv);
    struct synod *db = synod_open(NULL, NULL);
    for (long turn = 1, survived = 0;; turn++) {
        (void)synod_finish(synod_delete(db, synod_prefix(prefix)), NULL);
        long before = live;
        rewind(stdin);
        countdown = turn;
        int code = __real_main(argc, argv);
        bool all = atomic_exchange(&countdown, 0) > 0;
        if (live != before) {
            fprintf(stderr, "%ld blocks are left when allocation %ld fails\n", live - before, turn);
            abort();
        }
        if (all) {
            printf("starved %ld times, survived %ld\n", turn - 1, survived);
            synod_close(db);
            return code;
        }
        survived += code == 0;
    }
}
