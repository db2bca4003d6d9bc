/* Links against somebody who does not play by the rules, with plain sockets in the part of member
 * 2: garbage, damage, size, silence, and a reader who does not read. */
#include "base/hash.h"
#include "test.h"
#include "world/peer/frame.h"
#include "world/support_world.h"

#include "world/real_internal.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

struct stage {
    struct net net;
    int socket;   /* to or from the member under test, -1: none */
    int listener; /* where the member under test finds "member 2" */
    uint8_t got[HANDSHAKE_SIZE * 4];
    size_t got_size;
    bool ended; /* the member closed the connection */
    size_t wanted;
    struct proof proof; /* that "member 2" was told last, at its address */
    uint32_t lies;
};

#define TOKEN 22 /* that "member 2" tells */

static struct sockaddr_in local(uint16_t port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    return address;
}

static int setup(void **state)
{
    struct stage *stage = calloc(1, sizeof *stage);
    stage->socket = stage->listener = -1;
    net_init(&stage->net);
    struct real_world_config config = net_config(&stage->net, 1, 2);
    config.queue_bytes_max = 1024 * 1024;
    net_open(&stage->net, 1, &config);
    *state = stage;
    return 0;
}

/* "Member 2" speaks TLS. */
static int setup_tls(void **state)
{
    struct stage *stage = calloc(1, sizeof *stage);
    const struct net_tls_config tls = {.trusts_all = true};
    char room[256];
    struct text error = text_of(room, sizeof room);
    stage->socket = stage->listener = -1;
    net_init(&stage->net);
    assert_int_equal(net_tls_open(&tls, &error, &stage->net.tls), STATUS_OK);
    snprintf(stage->net.urls[2], sizeof stage->net.urls[2], "https://127.0.0.1:%u",
             stage->net.ports[2]);
    struct real_world_config config = net_config(&stage->net, 1, 2);
    net_open(&stage->net, 1, &config);
    *state = stage;
    return 0;
}

static int teardown(void **state)
{
    struct stage *stage = *state;
    if (stage->socket >= 0)
        close(stage->socket);
    if (stage->listener >= 0)
        close(stage->listener);
    net_release(&stage->net);
    net_tls_close(stage->net.tls);
    free(stage);
    return mem_system()->used == 0 ? 0 : -1;
}

static void connect_to(struct stage *stage, uint16_t node)
{
    struct sockaddr_in address = local(stage->net.ports[node]);
    stage->socket = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(stage->socket, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(fcntl(stage->socket, F_SETFL, O_NONBLOCK), 0);
    stage->got_size = 0;
    stage->ended = false;
}

static void connect_to_member(struct stage *stage)
{
    connect_to(stage, 1);
}

static void put(struct stage *stage, const void *data, size_t size)
{
    assert_int_equal(send(stage->socket, data, size, MSG_NOSIGNAL), size);
}

/* Reads what there is; true once `wanted` bytes came or the connection ended. */
static bool got_it(void *context)
{
    struct stage *stage = context;
    ssize_t size =
        recv(stage->socket, stage->got + stage->got_size, sizeof stage->got - stage->got_size, 0);
    if (size > 0)
        stage->got_size += (size_t)size;
    else if (size == 0 || errno != EAGAIN)
        stage->ended = true;
    return stage->ended || stage->got_size >= stage->wanted;
}

static void wait_got(struct stage *stage, size_t wanted)
{
    stage->wanted = wanted;
    net_run_until(&stage->net, got_it, stage);
}

static void wait_ended(struct stage *stage)
{
    wait_got(stage, SIZE_MAX);
    assert_true(stage->ended);
}

static struct handshake hello(void)
{
    return (struct handshake){.version = LINK_VERSION,
                              .kind = HANDSHAKE_HELLO,
                              .from = 2,
                              .to = 1,
                              .cluster = TEST_CLUSTER,
                              .message_max = 1 << 20};
}

static void put_greeting(struct stage *stage, const struct handshake *greeting)
{
    uint8_t raw[HANDSHAKE_SIZE];
    handshake_encode(greeting, raw);
    put(stage, raw, sizeof raw);
}

static void put_proof(struct stage *stage, uint64_t token, uint64_t echo)
{
    uint8_t raw[PROOF_SIZE];
    proof_encode(&(struct proof){.token = token, .echo = echo}, raw);
    put(stage, raw, sizeof raw);
}

static void assert_answer(struct stage *stage, enum handshake_kind kind)
{
    struct handshake answer;
    wait_got(stage, HANDSHAKE_SIZE);
    assert_int_equal(stage->got_size, HANDSHAKE_SIZE);
    assert_int_equal(handshake_decode(stage->got, &answer), STATUS_OK);
    assert_int_equal(answer.kind, kind);
    assert_int_equal(answer.from, 1);
    assert_true(answer.cluster == TEST_CLUSTER);
}

/* The part of member 2 that is dialled. */
static bool dialled(void *context)
{
    struct stage *stage = context;
    stage->socket = accept4(stage->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    return stage->socket >= 0;
}

static void wait_dialled(struct stage *stage)
{
    if (stage->listener < 0) {
        struct sockaddr_in address = local(stage->net.ports[2]);
        const int on = 1;
        stage->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        setsockopt(stage->listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
        assert_int_equal(bind(stage->listener, (struct sockaddr *)&address, sizeof address), 0);
        assert_int_equal(listen(stage->listener, 8), 0);
    }
    net_run_until(&stage->net, dialled, stage);
    stage->got_size = 0;
    stage->ended = false;
}

static void be_dialled(struct stage *stage)
{
    wait_dialled(stage);
    wait_got(stage, HELLO_SIZE);
    assert_int_equal(stage->got_size, HELLO_SIZE);
    assert_int_equal(proof_decode(stage->got + HANDSHAKE_SIZE, &stage->proof), STATUS_OK);
}

/* Member 2 was there for a moment, was told what to say, and is gone. */
static void be_told(struct stage *stage)
{
    be_dialled(stage);
    close(stage->socket);
    close(stage->listener);
    stage->socket = stage->listener = -1;
}

/* As the member that says so; the answer tells whether it is believed. */
static void greet(struct stage *stage, uint64_t token, uint64_t echo)
{
    struct handshake greeting = hello();
    connect_to_member(stage);
    put_greeting(stage, &greeting);
    put_proof(stage, token, echo);
}

static void join(struct stage *stage)
{
    if (stage->proof.token == 0)
        be_told(stage);
    greet(stage, TOKEN, stage->proof.token);
    assert_answer(stage, HANDSHAKE_WELCOME);
}

static void put_frame(struct stage *stage, uint32_t number, bool damaged)
{
    uint8_t header[4];
    store_u32(header, number);
    uint8_t raw[FRAME_HEADER_SIZE];
    frame_encode_header(bytes_of(header, 4), bytes_text("entry"), raw);
    put(stage, raw, sizeof raw);
    put(stage, header, sizeof header);
    put(stage, damaged ? "Entry" : "entry", 5);
}

static bool heard_one(void *context)
{
    return ((struct stage *)context)->net.members[1].heard_count > 0;
}

static void a_plain_socket_that_follows_the_rules_is_heard(void **state)
{
    struct stage *stage = *state;
    join(stage);
    put_frame(stage, 5, false);
    net_run_until(&stage->net, heard_one, stage);
    assert_int_equal(stage->net.members[1].heard[0].from, 2);
    assert_int_equal(stage->net.members[1].heard[0].header, 5);
}

static void each_wrong_hello_gets_its_reason_and_the_door(void **state)
{
    struct stage *stage = *state;
    struct handshake wrong[4] = {hello(), hello(), hello(), hello()};
    static const enum handshake_kind answers[4] = {HANDSHAKE_WRONG_VERSION, HANDSHAKE_WRONG_CLUSTER,
                                                   HANDSHAKE_WRONG_MEMBER,
                                                   HANDSHAKE_UNKNOWN_MEMBER};
    wrong[0].version++;
    wrong[1].cluster++;
    wrong[2].to = 3;
    wrong[3].from = 7;
    for (size_t i = 0; i < 4; i++) {
        connect_to_member(stage);
        put_greeting(stage, &wrong[i]);
        assert_answer(stage, answers[i]);
        wait_ended(stage);
        close(stage->socket);
        stage->socket = -1;
    }
}

static void a_member_cannot_pose_as_ourselves(void **state)
{
    struct stage *stage = *state;
    struct handshake greeting = hello();
    greeting.from = 1;
    connect_to_member(stage);
    put_greeting(stage, &greeting);
    assert_answer(stage, HANDSHAKE_UNKNOWN_MEMBER);
    wait_ended(stage);
}

static void garbage_instead_of_a_hello_gets_no_answer(void **state)
{
    struct stage *stage = *state;
    static const char http[] = "PUT /members HTTP/1.1\r\nHost: localhost\r\n\r\n";
    connect_to_member(stage);
    put(stage, http, sizeof http - 1);
    wait_ended(stage);
    assert_int_equal(stage->got_size, 0);
    close(stage->socket);

    struct handshake greeting = hello();
    uint8_t raw[HANDSHAKE_SIZE];
    handshake_encode(&greeting, raw);
    raw[20] ^= 1;
    connect_to_member(stage);
    put(stage, raw, sizeof raw);
    wait_ended(stage);
    assert_int_equal(stage->got_size, 0);
}

static void a_damaged_frame_ends_the_link_and_nothing_after_it_is_heard(void **state)
{
    struct stage *stage = *state;
    join(stage);
    put_frame(stage, 1, false);
    put_frame(stage, 2, true);
    put_frame(stage, 3, false);
    wait_ended(stage);
    assert_int_equal(stage->net.members[1].heard_count, 1);
    assert_int_equal(stage->net.members[1].heard[0].header, 1);
}

static void an_oversized_frame_ends_the_link(void **state)
{
    struct stage *stage = *state;
    static const uint32_t sizes[][2] = {
        {0, UINT32_MAX}, {UINT32_MAX, 0}, {0, REAL_WORLD_MESSAGE_BYTES_MAX + 1}};
    for (size_t i = 0; i < 3; i++) {
        uint8_t raw[FRAME_HEADER_SIZE] = {0};
        store_u32(raw, sizes[i][0]);
        store_u32(raw + 4, sizes[i][1]);
        store_u32(raw + 8, crc32c(0, bytes_of(raw, 8)));
        join(stage);
        size_t used = mem_system()->used;
        put(stage, raw, sizeof raw);
        wait_ended(stage);
        assert_true(mem_system()->used <= used);
        close(stage->socket);
        stage->socket = -1;
    }
    assert_int_equal(stage->net.members[1].heard_count, 0);
}

static void a_connection_lost_in_the_middle_of_a_frame_is_only_lost(void **state)
{
    struct stage *stage = *state;
    for (size_t cut = 1; cut < 25; cut += 3) {
        uint8_t raw[FRAME_HEADER_SIZE + 9] = {0};
        frame_encode_header(bytes_text("head"), bytes_text("entry"), raw);
        memcpy(raw + FRAME_HEADER_SIZE, "headentry", 9);
        join(stage);
        put(stage, raw, cut);
        close(stage->socket);
        stage->socket = -1;
        net_run_for(&stage->net, 10);
    }
    assert_int_equal(stage->net.members[1].heard_count, 0);
    join(stage);
}

static void the_newer_of_two_links_from_one_member_stays(void **state)
{
    struct stage *stage = *state;
    join(stage);
    int older = stage->socket;
    join(stage);
    int newer = stage->socket;
    stage->socket = older;
    stage->got_size = 0;
    wait_ended(stage);
    close(older);
    stage->socket = newer;
    put_frame(stage, 8, false);
    net_run_until(&stage->net, heard_one, stage);
    assert_int_equal(stage->net.members[1].heard[0].header, 8);
}

static void strangers_do_not_take_all_places(void **state)
{
    struct stage *stage = *state;
    enum {
        STRANGERS = 300
    };
    int sockets[STRANGERS];
    int ended = 0;
    for (int i = 0; i < STRANGERS; i++) {
        connect_to_member(stage);
        sockets[i] = stage->socket;
        net_run_for(&stage->net, 1);
    }
    join(stage); /* while they all hold what they got */
    for (int i = 0; i < STRANGERS; i++) {
        char byte;
        ended += recv(sockets[i], &byte, 1, 0) == 0;
        close(sockets[i]);
    }
    assert_true(ended > STRANGERS / 2);
    put_frame(stage, 6, false);
    net_run_until(&stage->net, heard_one, stage);
}

/* Who was told nothing at the member's address is not heard; but the member is called there, and
 * told what it takes, as it may have been the member. */
static void a_hello_without_proof_is_refused_and_answered_at_the_members_address(void **state)
{
    struct stage *stage = *state;
    greet(stage, TOKEN, 0);
    put_frame(stage, 1, false);
    assert_answer(stage, HANDSHAKE_UNPROVEN);
    close(stage->socket);
    be_dialled(stage);
    assert_true(stage->proof.echo == TOKEN);
    close(stage->socket);
    join(stage);
    put_frame(stage, 2, false);
    net_run_until(&stage->net, heard_one, stage);
    assert_int_equal(stage->net.members[1].heard_count, 1);
    assert_int_equal(stage->net.members[1].heard[0].header, 2);
}

static void a_stranger_changes_nothing_for_a_member_that_has_a_link(void **state)
{
    struct stage *stage = *state;
    join(stage);
    int member = stage->socket;
    for (uint64_t guess = 0; guess < 20; guess++) {
        greet(stage, 666, guess);
        assert_answer(stage, HANDSHAKE_UNPROVEN);
        wait_ended(stage);
        close(stage->socket);
    }
    stage->socket = member;
    put_frame(stage, 3, false);
    net_run_until(&stage->net, heard_one, stage);
    be_dialled(stage);
    assert_true(stage->proof.echo == TOKEN);
    close(member);
}

static void a_damaged_proof_is_no_greeting(void **state)
{
    struct stage *stage = *state;
    struct handshake greeting = hello();
    be_told(stage);
    uint8_t raw[PROOF_SIZE];
    proof_encode(&(struct proof){.token = TOKEN, .echo = stage->proof.token}, raw);
    raw[0] ^= 1;
    connect_to_member(stage);
    put_greeting(stage, &greeting);
    put(stage, raw, sizeof raw);
    wait_ended(stage);
    assert_int_equal(stage->got_size, 0);
}

static uint32_t accept_queue_length(const struct member *member)
{
    int file;
    struct tcp_info info;
    assert_int_equal(uv_fileno(&member->real->listeners[0].handle.any, &file), 0);
    assert_int_equal(getsockopt(file, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info}), 0);
    return info.tcpi_unacked;
}

/* Two members and somebody who says to each of them, all the while, that he is the other one. */
static bool met_while_he_talks(void *context)
{
    struct stage *stage = context;
    for (uint16_t node = 1; node <= 2; node++) {
        /* Newer libuv accepts one connection per iteration. With a full queue, connect() would
         * block the thread that runs the members. */
        if (accept_queue_length(&stage->net.members[node]) > 2)
            continue;
        struct handshake greeting = hello();
        greeting.from = (uint16_t)(3 - node);
        greeting.to = node;
        connect_to(stage, node);
        put_greeting(stage, &greeting);
        put_proof(stage, 666, 666);
        close(stage->socket);
    }
    stage->socket = -1;
    assert_true(++stage->lies < 10000); /* about ten are enough */
    return net_all_up(&stage->net);
}

static void a_stranger_cannot_keep_members_apart(void **state)
{
    struct stage *stage = *state;
    for (int round = 0; round < 5; round++) {
        struct real_world_config config = net_config(&stage->net, 2, 2);
        net_open(&stage->net, 2, &config);
        net_run_until(&stage->net, met_while_he_talks, stage);
        net_close(&stage->net, 2);
    }
}

static bool on_question(void *owner, struct bytes question, struct buffer *answer)
{
    struct member *member = owner;
    (void)question;
    member->heard_count++;
    buffer_append(answer, bytes_text("yes"));
    return true;
}

/* As somebody who is no member; the head and the entry that are announced may follow. */
static void ask(struct stage *stage, uint32_t head_size, uint32_t entry_size, uint16_t version)
{
    struct handshake greeting = {.version = version, .kind = HANDSHAKE_QUESTION};
    uint8_t raw[FRAME_HEADER_SIZE] = {0};
    store_u32(raw, head_size);
    store_u32(raw + 4, entry_size);
    store_u32(raw + 8, crc32c(0, bytes_of(raw, 8)));
    store_u32(raw + 16, crc32c(0, entry_size == 1 ? bytes_text("x") : BYTES_EMPTY));
    stage->net.members[1].events.on_question = on_question;
    connect_to_member(stage);
    put_greeting(stage, &greeting);
    put(stage, raw, sizeof raw);
}

static void a_question_is_one_short_frame(void **state)
{
    struct stage *stage = *state;
    static const uint32_t sizes[][2] = {
        {QUESTION_SIZE_MAX + 1, 0}, {0, QUESTION_SIZE_MAX + 1}, {0, 1}, {UINT32_MAX, UINT32_MAX}};
    for (size_t i = 0; i < 4; i++) {
        ask(stage, sizes[i][0], sizes[i][1], LINK_VERSION);
        if (sizes[i][1] == 1)
            put(stage, "x", 1); /* a valid frame, but an entry is no question */
        wait_ended(stage);
        assert_int_equal(stage->got_size, 0);
        close(stage->socket);
    }
    assert_int_equal(stage->net.members[1].heard_count, 0);
    ask(stage, 0, 0, LINK_VERSION + 1);
    assert_answer(stage, HANDSHAKE_WRONG_VERSION);
    close(stage->socket);
    ask(stage, 0, 0, LINK_VERSION); /* an empty one is one */
    wait_ended(stage);
    assert_int_equal(stage->got_size, HANDSHAKE_SIZE + FRAME_HEADER_SIZE + 3);
    assert_memory_equal(stage->got + HANDSHAKE_SIZE + FRAME_HEADER_SIZE, "yes", 3);
}

static bool heard_another(void *context)
{
    return ((struct stage *)context)->net.members[1].heard_count > 1;
}

static void who_has_asked_is_heard_no_more(void **state)
{
    struct stage *stage = *state;
    join(stage);
    int member = stage->socket;
    ask(stage, 0, 0, LINK_VERSION);
    put_frame(stage, 1, false);
    wait_ended(stage);
    assert_int_equal(stage->net.members[1].heard_count, 1); /* the question */
    close(stage->socket);
    stage->socket = member;
    put_frame(stage, 4, false);
    net_run_until(&stage->net, heard_another, stage);
    assert_int_equal(stage->net.members[1].heard[1].header, 4);
}

static void an_asker_who_says_nothing_is_sent_away(void **state)
{
    struct stage *stage = *state;
    size_t used = mem_system()->used;
    ask(stage, QUESTION_SIZE_MAX, 0, LINK_VERSION);
    uint64_t began = uv_hrtime();
    wait_ended(stage);
    assert_true(uv_hrtime() - began < UINT64_C(10000000000));
    assert_int_equal(stage->got_size, 0);
    assert_int_equal(stage->net.members[1].heard_count, 0);
    net_run_for(&stage->net, 10);
    assert_true(mem_system()->used <= used);
}

static void welcome(struct stage *stage)
{
    struct handshake answer = hello();
    answer.kind = HANDSHAKE_WELCOME;
    put_greeting(stage, &answer);
}

static bool is_up(void *context)
{
    return ((struct stage *)context)->net.members[1].up[2];
}

static bool is_down(void *context)
{
    return !is_up(context);
}

static void the_dialler_greets_first_and_is_up_when_welcome(void **state)
{
    struct stage *stage = *state;
    struct handshake got;
    be_dialled(stage);
    assert_int_equal(handshake_decode(stage->got, &got), STATUS_OK);
    assert_int_equal(got.kind, HANDSHAKE_HELLO);
    assert_int_equal(got.from, 1);
    assert_int_equal(got.to, 2);
    net_run_for(&stage->net, 20);
    assert_false(stage->net.members[1].up[2]);
    welcome(stage);
    net_run_until(&stage->net, is_up, stage);
    close(stage->socket);
    stage->socket = -1;
    net_run_until(&stage->net, is_down, stage);
    be_dialled(stage); /* again */
}

static void wrong_answers_do_not_count_as_a_welcome(void **state)
{
    struct stage *stage = *state;
    for (int i = 0; i < 6; i++) {
        struct handshake answer = hello();
        answer.kind = HANDSHAKE_WELCOME;
        if (i == 0)
            answer.cluster++;
        else if (i == 1)
            answer.from = 3;
        else if (i == 2)
            answer.to = 3;
        else if (i == 3)
            answer.version++;
        else if (i == 4)
            answer.kind = HANDSHAKE_HELLO; /* as when it meets itself */
        be_dialled(stage);
        put_greeting(stage, &answer);
        if (i == 5)
            put(stage, "x", 1); /* more than an answer */
        wait_ended(stage);
        assert_false(stage->net.members[1].up[2]);
        close(stage->socket);
        stage->socket = -1;
    }
}

static void either_direction_breaking_means_down_and_either_renewed_means_up(void **state)
{
    struct stage *stage = *state;
    be_dialled(stage);
    welcome(stage);
    net_run_until(&stage->net, is_up, stage);
    int outgoing = stage->socket;
    join(stage);
    assert_true(is_up(stage));
    close(stage->socket); /* theirs breaks, ours lives */
    net_run_until(&stage->net, is_down, stage);
    join(stage); /* they come back */
    net_run_until(&stage->net, is_up, stage);
    assert_int_equal(stage->net.members[1].downs, 1);
    close(outgoing); /* ours breaks, theirs lives */
    net_run_until(&stage->net, is_down, stage);
    close(stage->socket);
    be_dialled(stage);
    welcome(stage);
    net_run_until(&stage->net, is_up, stage);
}

static void a_hello_from_them_ends_our_wait(void **state)
{
    struct stage *stage = *state;
    net_run_for(&stage->net, 600); /* nobody listens: the wait has grown */
    join(stage);
    close(stage->socket);
    be_dialled(stage);
}

static bool queue_is_full(void *context)
{
    struct stage *stage = context;
    struct world_link link;
    for (uint32_t i = 0; i < 10; i++)
        net_send(&stage->net, 1, 2, i, 60000);
    net_link(&stage->net, 1, 2, &link);
    assert_true(link.bytes_queued <= 1024 * 1024);
    return link.messages_dropped > 50;
}

static void a_reader_who_does_not_read_costs_a_bounded_queue(void **state)
{
    struct stage *stage = *state;
    be_dialled(stage);
    welcome(stage);
    net_run_until(&stage->net, is_up, stage);
    net_run_until(&stage->net, queue_is_full, stage);
    assert_true(mem_system()->used < 4 * 1024 * 1024);
    /* What was sent still is a stream of whole frames. */
    struct world_link link;
    net_link(&stage->net, 1, 2, &link);
    uint64_t frames = 0;
    struct frame_decoder decoder;
    static uint8_t read[1 << 20];
    frame_decoder_init(&decoder, mem_system(), 1 << 20);
    while (frames < link.messages_sent) {
        ssize_t size = recv(stage->socket, read, sizeof read, 0);
        struct bytes input = bytes_of(read, size > 0 ? (size_t)size : 0);
        struct frame frame;
        bool complete;
        for (;;) {
            assert_int_equal(frame_decode(&decoder, &input, &frame, &complete), STATUS_OK);
            if (!complete)
                break;
            frames++;
        }
        uv_run(&stage->net.loop, UV_RUN_NOWAIT);
    }
    frame_decoder_release(&decoder);
    assert_true(is_up(stage));
}

#define HOSTILE_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* Somebody who greets makes us dial at once; but not anew where we are already heard, however long
 * the handshake takes: both sides could go on like that for ever. */
static void a_handshake_that_takes_its_time_goes_on(void **state)
{
    struct stage *stage = *state;
    char heard[4096];
    wait_dialled(stage);
    int slow = stage->socket;
    net_run_for(&stage->net, 150);
    greet(stage, TOKEN, 0);
    assert_answer(stage, HANDSHAKE_UNPROVEN);
    net_run_for(&stage->net, 50);
    assert_true(recv(slow, heard, sizeof heard, 0) > 0);
    assert_int_equal(recv(slow, heard, sizeof heard, 0), -1); /* and not its end */
    assert_int_equal(errno, EAGAIN);
    close(slow);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTILE_TEST(a_plain_socket_that_follows_the_rules_is_heard),
        HOSTILE_TEST(each_wrong_hello_gets_its_reason_and_the_door),
        HOSTILE_TEST(a_member_cannot_pose_as_ourselves),
        HOSTILE_TEST(garbage_instead_of_a_hello_gets_no_answer),
        HOSTILE_TEST(a_damaged_frame_ends_the_link_and_nothing_after_it_is_heard),
        HOSTILE_TEST(an_oversized_frame_ends_the_link),
        HOSTILE_TEST(a_connection_lost_in_the_middle_of_a_frame_is_only_lost),
        HOSTILE_TEST(the_newer_of_two_links_from_one_member_stays),
        HOSTILE_TEST(strangers_do_not_take_all_places),
        HOSTILE_TEST(a_hello_without_proof_is_refused_and_answered_at_the_members_address),
        HOSTILE_TEST(a_stranger_changes_nothing_for_a_member_that_has_a_link),
        HOSTILE_TEST(a_damaged_proof_is_no_greeting),
        HOSTILE_TEST(a_stranger_cannot_keep_members_apart),
        HOSTILE_TEST(a_question_is_one_short_frame),
        HOSTILE_TEST(who_has_asked_is_heard_no_more),
        HOSTILE_TEST(an_asker_who_says_nothing_is_sent_away),
        HOSTILE_TEST(the_dialler_greets_first_and_is_up_when_welcome),
        HOSTILE_TEST(wrong_answers_do_not_count_as_a_welcome),
        HOSTILE_TEST(either_direction_breaking_means_down_and_either_renewed_means_up),
        HOSTILE_TEST(a_hello_from_them_ends_our_wait),
        HOSTILE_TEST(a_reader_who_does_not_read_costs_a_bounded_queue),
        cmocka_unit_test_setup_teardown(a_handshake_that_takes_its_time_goes_on, setup_tls,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
