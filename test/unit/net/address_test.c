/* What people write as an address, and what is made of it. */
#include "net/net.h"
#include "test.h"

#include <netinet/in.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/un.h>

static void an_address_is_a_url_with_a_port_and_nothing_else(void **state)
{
    static const char *const wrong[] = {
        "",          "http://",     "http://:1",      "http://h",
        "http://h:", "http://h:x",  "http://h:65536", "http://h:1/members",
        "h:1",       "http://[]:1", "http://[::1",    "http://[::1]",
        "unix://",   "ftp://h:1",   "unix:a",         "http://h:1/"};
    struct net_address address;
    (void)state;
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        assert_non_null(net_address_parse(wrong[i], &address));
        assert_string_equal(address.host, "");
        assert_int_equal(address.port, 0);
    }
    assert_null(net_address_parse("http://h.example:65535", &address));
    assert_string_equal(address.host, "h.example");
    assert_int_equal(address.port, 65535);
    assert_null(net_address_parse("http://[::1]:2380", &address));
    assert_string_equal(address.host, "::1");
    assert_false(address.local);
    assert_null(net_address_parse("unix:///run/synod.sock", &address));
    assert_string_equal(address.host, "/run/synod.sock");
    assert_true(address.local);
}

static void a_path_fits_into_an_address_of_the_system(void **state)
{
    char url[200] = "unix://";
    struct net_address address;
    struct sockaddr_storage at;
    (void)state;
    memset(url + 7, 'p', 107);
    assert_null(net_address_parse(url, &address));
    assert_true(net_address_numeric(&address, &at));
    assert_string_equal(((struct sockaddr_un *)&at)->sun_path, url + 7);
    url[7 + 107] = 'p';
    assert_non_null(net_address_parse(url, &address));
}

static void an_address_is_written_as_it_was_read(void **state)
{
    static const char *const urls[] = {"http://[::1]:2380", "http://h.example:1", "unix:///a/b"};
    static const char *const texts[] = {"[::1]:2380", "h.example:1", "/a/b"};
    (void)state;
    for (size_t i = 0; i < 3; i++) {
        struct net_address address;
        char room[64];
        struct text text = text_of(room, sizeof room);
        assert_null(net_address_parse(urls[i], &address));
        net_address_text(&address, &text);
        assert_string_equal(room, texts[i]);
    }
}

static void numbers_need_no_name_service_and_names_do(void **state)
{
    struct net_address address;
    struct sockaddr_storage at;
    uint32_t count;
    (void)state;
    assert_null(net_address_parse("http://localhost:80", &address));
    assert_int_equal(net_address_resolve(&address, &at, &count), 0);
    assert_int_equal(count, 1);
    assert_int_equal(((struct sockaddr_in *)&at)->sin_addr.s_addr, htonl(INADDR_LOOPBACK));
    assert_int_equal(((struct sockaddr_in *)&at)->sin_port, htons(80));
    assert_null(net_address_parse("http://[::1]:80", &address));
    assert_true(net_address_numeric(&address, &at));
    assert_int_equal(at.ss_family, AF_INET6);
    assert_null(net_address_parse("http://no-such-host.invalid:80", &address));
    assert_false(net_address_numeric(&address, &at));
}

/* The system names an address once for each kind of socket, and both names of a host may be one. */
static void an_address_that_is_found_twice_comes_once(void **state)
{
    struct sockaddr_in one = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(0x0a000001)};
    struct sockaddr_in two = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(0x0a000002)};
    struct addrinfo found[] = {{.ai_addr = (struct sockaddr *)&one, .ai_addrlen = sizeof one},
                               {.ai_addr = (struct sockaddr *)&two, .ai_addrlen = sizeof two},
                               {.ai_addr = (struct sockaddr *)&one, .ai_addrlen = sizeof one}};
    struct sockaddr_storage addresses[NET_ADDRESSES_MAX];
    (void)state;
    found[0].ai_next = &found[1];
    found[1].ai_next = &found[2];
    assert_int_equal(net_address_collect(found, 2380, addresses), 2);
    assert_int_equal(((struct sockaddr_in *)&addresses[1])->sin_addr.s_addr, two.sin_addr.s_addr);
    assert_int_equal(((struct sockaddr_in *)&addresses[1])->sin_port, htons(2380));
}

static void the_families_take_turns(void **state)
{
    enum {
        SIXES = 2 * NET_ADDRESSES_MAX,
        ALL = SIXES + 2
    };
    struct sockaddr_in6 six[SIXES];
    struct sockaddr_in four[2] = {{AF_INET, .sin_addr = {1}}, {AF_INET, .sin_addr = {2}}};
    struct addrinfo found[ALL];
    struct sockaddr_storage addresses[NET_ADDRESSES_MAX];
    (void)state;
    for (size_t i = 0; i < ALL; i++) {
        found[i] = (struct addrinfo){.ai_next = i + 1 < ALL ? &found[i + 1] : NULL};
        if (i < SIXES)
            six[i] = (struct sockaddr_in6){AF_INET6, .sin6_addr.s6_addr = {0x20, (uint8_t)i}};
        found[i].ai_addr = i < SIXES ? (void *)&six[i] : (void *)&four[i - SIXES];
        found[i].ai_addrlen = i < SIXES ? sizeof *six : sizeof *four;
    }
    assert_int_equal(net_address_collect(found, 1, addresses), NET_ADDRESSES_MAX);
    for (size_t i = 0; i < NET_ADDRESSES_MAX; i++)
        assert_int_equal(addresses[i].ss_family, i == 1 || i == 3 ? AF_INET : AF_INET6);
    assert_int_equal(((struct sockaddr_in6 *)&addresses[5])->sin6_addr.s6_addr[1], 3);
}

static struct net_address listener(const char *url)
{
    struct net_address address;
    assert_null(net_address_parse_as(url, "redis", &address));
    return address;
}

static void other_spellings_of_a_url_are_understood(void **state)
{
    static const char *const hosts[][2] = {
        {"HTTPS://h:1", "h"},
        {"unix:/run/a", "/run/a"},
        {"unixs:/run/a", "/run/a"},
        {"unix://localhost:1", "localhost:1"},
        {"unix://:1", ":1"},
        {"http://[fe80::1%25eth0]:1", "fe80::1%eth0"},
        {"http://[fe80::1%eth0]:1", "fe80::1%eth0"},
        {"http://[::ffff:10.0.0.1]:1", "10.0.0.1"},
        {"http://:1", "0.0.0.0"},
        {"rediss://:1", "0.0.0.0"},
    };
    struct sockaddr_storage at;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(hosts); i++) {
        struct net_address address = listener(hosts[i][0]);
        assert_string_equal(address.host, hosts[i][1]);
    }
    struct net_address zoned = listener("http://[fe80::1%257]:1");
    assert_true(net_address_numeric(&zoned, &at));
    assert_int_equal(((struct sockaddr_in6 *)&at)->sin6_scope_id, 7);
}

static bool same_socket(const char *a, const char *b)
{
    struct net_address addresses[] = {listener(a), listener(b)};
    return net_address_same_socket(&addresses[0], &addresses[1]);
}

static void listeners_share_a_socket_however_it_is_written(void **state)
{
    (void)state;
    assert_true(same_socket("http://0.0.0.0:1", "https://[::]:1"));
    assert_true(same_socket("http://localhost:1", "http://127.0.0.1:1"));
    assert_true(same_socket("unix:/a", "unix:///a"));
    assert_false(same_socket("unix:/a", "unix:/b"));
    assert_false(same_socket("https://0.0.0.0:1", "http://127.0.0.1:1"));
    assert_false(same_socket("http://0.0.0.0:1", "http://0.0.0.0:2"));
    assert_false(same_socket("http://127.0.0.1:0", "http://127.0.0.1:0"));
}

/* Without descriptors socket() fails, as it does for IPv6 on a kernel without it. */
static void a_wildcard_falls_back_to_ipv4(void **state)
{
    struct net_address address = listener("http://[::]:80");
    struct sockaddr_storage at;
    struct rlimit limit;
    (void)state;
    assert_true(net_address_numeric(&address, &at));
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, limit.rlim_max}), 0);
    net_address_dual_stack(&at);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(at.ss_family, AF_INET);
    assert_int_equal(((struct sockaddr_in *)&at)->sin_port, htons(80));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_address_is_a_url_with_a_port_and_nothing_else),
        cmocka_unit_test(a_path_fits_into_an_address_of_the_system),
        cmocka_unit_test(an_address_is_written_as_it_was_read),
        cmocka_unit_test(numbers_need_no_name_service_and_names_do),
        cmocka_unit_test(an_address_that_is_found_twice_comes_once),
        cmocka_unit_test(the_families_take_turns),
        cmocka_unit_test(other_spellings_of_a_url_are_understood),
        cmocka_unit_test(listeners_share_a_socket_however_it_is_written),
        cmocka_unit_test(a_wildcard_falls_back_to_ipv4),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
