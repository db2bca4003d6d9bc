/* Fuzzes what `synod serve` reads besides flags and YAML. The first byte selects the parser:
 *
 *   'd'    a DNS response for --discovery-srv
 *   'k'    auth_to_local rules, a zero byte, and a Kerberos principal
 *   other  zoo.cfg and the files that it names, in the order of reading, separated by zero bytes
 *
 * A member never frees the settings of zoo.cfg, so this target includes their definition. */
#include "cli/serve/zoo_cfg.c" /* NOLINT(bugprone-suspicious-include) */

#include "memory_file.h"

#include <regex.h>
#include <resolv.h>

static struct bytes input;
static bool reads_zoo_cfg; /* libFuzzer opens files too */

/* The linker substitutes these (test/CMakeLists.txt), so no named file or host is contacted. */
FILE *fake_fopen(const char *path, const char *mode) __asm__("__wrap_fopen");
FILE *real_fopen(const char *path, const char *mode) __asm__("__real_fopen");
__typeof__(net_address_resolve) fake_resolve __asm__("__wrap_net_address_resolve");
__typeof__(res_search) fake_search __asm__("__wrap_res_search");
__typeof__(regcomp) fake_regcomp __asm__("__wrap_regcomp");
__typeof__(regcomp) real_regcomp __asm__("__real_regcomp");

FILE *fake_fopen(const char *path, const char *mode)
{
    if (reads_zoo_cfg)
        path = input.size > 0 ? memory_file(bytes_cut(&input, '\0')) : "";
    return real_fopen(path, mode);
}

int fake_resolve(const struct net_address *address,
                 struct sockaddr_storage found[NET_ADDRESSES_MAX], uint32_t *ret_count)
{
    *ret_count = 1;
    if (!net_address_numeric(address, found))
        *found = (struct sockaddr_storage){.ss_family = AF_INET};
    return 0;
}

int fake_search(const char *name, int class, int type, unsigned char *answer, int capacity)
{
    (void)name, (void)class, (void)type;
    struct bytes response = bytes_of(input.data, min_u64(input.size, (size_t)capacity));
    (void)bytes_copy(answer, response);
    return (int)response.size;
}

/* The C library takes exponential time to compile some expressions. */
int fake_regcomp(regex_t *compiled, const char *pattern, int flags)
{
    return real_regcomp(compiled, strlen(pattern) % 2 == 0 ? "(.*)" : "(a)*(b?)", flags);
}

static bool map_principal(struct text *error)
{
    char storage[2 * SASL_NAME_MAX];
    struct text identity = text_of(storage, sizeof storage);
    struct zookeeper_sasl *sasl = zookeeper_sasl_new(mem_system());
    sasl->default_realm = "A";
    bool valid =
        principal_rules_parse(sasl, arena_string(&sasl->arena, bytes_cut(&input, '\0')), error);
    if (valid && principal_valid(input))
        principal_identity(sasl, arena_string(&sasl->arena, input), &identity);
    zookeeper_sasl_free(sasl);
    return valid;
}

static bool read_zoo_cfg(struct serve *serve)
{
    reads_zoo_cfg = true;
    bool valid = serve_zoo_cfg_read(serve);
    reads_zoo_cfg = false;
    arena_release(&serve->zoo_cfg->settings.arena);
    mem_free(mem_system(), serve->zoo_cfg, sizeof *serve->zoo_cfg);
    return valid;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct options_spec spec = {.command = "serve",
                                             .tables = {serve_flags, serve_flags_unused}};
    char error[512];
    struct options options;
    struct serve serve = {.options = &options, .error = text_of(error, sizeof error)};
    char **argv = (char *[]){(char *)"serve", (char *)"--zoo-cfg=zoo.cfg",
                             (char *)"--discovery-srv=test", NULL};
    clearenv(); /* variables can change the settings */
    ensure(options_parse(&options, &spec, 3, argv) == OPTIONS_RUN);
    input = bytes_of(data, size);
    struct bytes kind = bytes_take(&input, 1);
    bool valid = bytes_is(kind, "d")   ? serve_discover(&options, &serve.error)
                 : bytes_is(kind, "k") ? map_principal(&serve.error)
                                       : read_zoo_cfg(&serve);
    ensure(valid == (serve.error.size == 0));
    options_release(&options);
    return 0;
}
