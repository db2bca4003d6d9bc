/* The part of `synod bench engines` with the cases for which Mencius and Fast Paxos were invented:
 * three equally distant sites, with single writes through a follower, and with narrow links that
 * all sites fill. The second case is the experiment of the Mencius paper (Mao, Junqueira and
 * Marzullo 2008). */
#include "cli/bench/bench.h"
#include "consensus/engine.h"

#define SITES 3U
#define MORE_SITES 5U /* among five, direct acknowledgements need a third message delay */
#define ROUND_TRIP_MS 100
#define LINK_MBITS 20
#define LINK_BYTES (LINK_MBITS * 125000U) /* a second, in each direction */
#define VALUE_BYTES 4000U
#define CONNECTIONS 20U /* at each site, */
#define STREAMS 12U     /* and puts in flight on each */
#define PAPER_PAXOS 540
#define PAPER_MENCIUS 1550
/* The links idle while a load begins and ends, so it runs for several durations. */
#define NARROW_DURATIONS 4

static void set_links(struct demo *demo, uint32_t bytes_a_second)
{
    for (size_t a = 0; a < demo->count; a++) {
        for (size_t b = 0; b < demo->count; b++) {
            demo_link(demo, a, b)->round_trip_ms = ROUND_TRIP_MS;
            demo_link(demo, a, b)->bytes_a_second = bytes_a_second;
        }
    }
}

/* The values alone. A leader sends each over both its links, and an owner of slots only its own.
 * Fast Paxos is held to its classic rounds, which concurrent writes force on it. */
static double links_limit(const struct equal_row *row)
{
    return (double)LINK_BYTES / VALUE_BYTES * (row->engine->owner != NULL ? SITES : 1);
}

/* A put takes seconds here, so the load has no warm-up and runs until all its puts have ended. A
 * fixed duration would leave out more of the links' work, the more puts are in flight. */
static double narrow_rate(struct demo *demo, size_t streams, uint64_t puts)
{
    struct bench_config load = {.connections = CONNECTIONS,
                                .streams = streams,
                                .total = puts,
                                .value_size = VALUE_BYTES,
                                .values = VALUES_RANDOM};
    return demo_puts(demo, 0, SITES, load).per_second;
}

static void measure(struct demo *demo, uint64_t duration_ns, struct equal_row *row)
{
    struct bench_config single = {.connections = 1,
                                  .streams = 1,
                                  .duration_ns = duration_ns,
                                  .warmup_ns = duration_ns / 2,
                                  .value_size = 256};
    if (!demo_lead_from_first(demo, row->direct_acks))
        return;
    set_links(demo, 0);
    uint64_t term = demo_leading_term(demo);
    double single_ms = demo_puts(demo, 1, 1, single).median_ms;
    if (demo->count == SITES) {
        uint64_t puts = (uint64_t)links_limit(row) * NARROW_DURATIONS * duration_ns / SECOND;
        row->single_ms = single_ms;
        set_links(demo, LINK_BYTES);
        row->per_second = narrow_rate(demo, STREAMS, puts);
        row->overloaded_per_second = narrow_rate(demo, (size_t)2 * STREAMS, puts);
    } else {
        row->single_of_five_ms = single_ms;
    }
    if (demo->failure[0] == '\0')
        demo_check_term(demo, term, " at equal distances");
}

static bool run_cluster(struct demo *demo, size_t sites, unsigned port, uint64_t duration_ms,
                        struct equal_row *row)
{
    /* The delays begin at once, which an adaptive timeout would take for a failure. */
    *demo = (struct demo){.count = sites,
                          .engine = row->engine->name,
                          .flags = " --election-timeout=1000",
                          .quiet = true};
    if (demo_open(demo, port, "", true) && step_start(demo))
        measure(demo, max_u64(duration_ms, (uint64_t)10 * ROUND_TRIP_MS) * MILLISECOND, row);
    return demo_close(demo);
}

bool equal_sites_measure(struct demo *demo, unsigned port, uint64_t duration_ms,
                         struct equal_row *row)
{
    return run_cluster(demo, SITES, port, duration_ms, row) &&
           run_cluster(demo, MORE_SITES, port, duration_ms, row);
}

/* 0: the paper has no figure. */
static double paper_rate(const struct equal_row *row)
{
    if (row->engine == &engine_mencius)
        return PAPER_MENCIUS;
    return row->engine == &engine_multipaxos && !row->direct_acks ? PAPER_PAXOS : 0;
}

void equal_sites_print(const struct equal_row *rows, size_t count)
{
    static const char *const titles[] = {"ENGINE",      ">ONE PUT",      ">AMONG 5", ">PUTS/S",
                                         ">OVERLOADED", ">LINKS' LIMIT", ">PAPER",   NULL};
    struct table table;
    table_init(&table, titles);
    for (const struct equal_row *row = rows; row < rows + count; row++) {
        table_cell(&table, "%s%s", row->engine->name, row->direct_acks ? " direct" : "");
        time_cell(&table, row->single_ms * 1e6);
        time_cell(&table, row->single_of_five_ms * 1e6);
        count_cell(&table, row->per_second);
        count_cell(&table, row->overloaded_per_second);
        count_cell(&table, links_limit(row));
        if (paper_rate(row) > 0)
            count_cell(&table, paper_rate(row));
        else
            table_cell(&table, "-");
    }
    printf("Sites %d ms apart: single puts, then puts a second among three, at %d Mbit/s:\n\n",
           ROUND_TRIP_MS, LINK_MBITS);
    table_print(&table, stdout);
    putchar('\n');
    table_release(&table);
}

void equal_sites_json(const struct equal_row *rows, size_t count, struct json *json)
{
    json_array_begin(json, "equal");
    for (const struct equal_row *row = rows; row < rows + count; row++) {
        json_object_begin(json, NULL);
        json_text(json, "engine", row->engine->name);
        json_text(json, "acks", row->direct_acks ? "direct" : "leader");
        json_double(json, "put_us", row->single_ms * 1000);
        json_double(json, "five_sites_put_us", row->single_of_five_ms * 1000);
        json_double(json, "puts_per_second", row->per_second);
        json_double(json, "overloaded_puts_per_second", row->overloaded_per_second);
        json_double(json, "limit_puts_per_second", links_limit(row));
        json_object_end(json);
    }
    json_array_end(json);
}
