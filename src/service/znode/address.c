/* Matches addresses for the "ip" scheme of ZooKeeper's ACLs. It avoids inet_pton, because the
 * result of applying a command must not depend on the C library. */
#include "service/znode/edit.h"

#define IPV4_SIZE 4u
#define IPV6_SIZE 16u

static void read_ipv6(struct reader *r, uint8_t address[IPV6_SIZE])
{
    size_t size = 0;
    size_t gap = SIZE_MAX; /* the position of "::" */
    if (read_if(r, ":")) {
        r->failed |= !read_if(r, ":");
        gap = 0;
    }
    while (!r->failed && (size != gap || (reader_left(r) > 0 && *r->at != '/'))) {
        uint64_t group = read_digits(r, 16, UINT16_MAX);
        address[size++] = (uint8_t)(group >> 8);
        address[size++] = (uint8_t)group;
        if (size == IPV6_SIZE || !read_if(r, ":"))
            break;
        if (gap == SIZE_MAX && read_if(r, ":"))
            gap = size;
    }
    r->failed |= (size == IPV6_SIZE) != (gap == SIZE_MAX);
    if (gap != SIZE_MAX) {
        memmove(address + gap + IPV6_SIZE - size, address + gap, size - gap);
        memset(address + gap, 0, IPV6_SIZE - size);
    }
}

/* Returns its size in bits. */
static uint64_t read_address(struct reader *r, uint8_t address[IPV6_SIZE])
{
    if (reader_left(r) > 0 && memchr(r->at, ':', reader_left(r)) != NULL) {
        read_ipv6(r, address);
        return UINT64_C(8) * IPV6_SIZE;
    }
    for (uint32_t i = 0; i < IPV4_SIZE; i++) {
        r->failed |= i > 0 && !read_if(r, ".");
        address[i] = (uint8_t)read_digits(r, 10, UINT8_MAX);
    }
    return UINT64_C(8) * IPV4_SIZE;
}

bool znode_address_matches(struct bytes range, const struct bytes *address)
{
    uint8_t network[IPV6_SIZE] = {0};
    uint8_t host[IPV6_SIZE] = {0};
    struct reader r = reader_of(range);
    uint64_t size = read_address(&r, network);
    uint64_t bits = read_if(&r, "/") ? read_digits(&r, 10, size) : size;
    if (!reader_done(&r) || address == NULL)
        return reader_done(&r);
    r = reader_of(*address);
    if (read_address(&r, host) != size || !reader_done(&r))
        return false;
    return memcmp(network, host, bits / 8) == 0 &&
           (bits % 8 == 0 || (network[bits / 8] ^ host[bits / 8]) >> (8 - bits % 8) == 0);
}
