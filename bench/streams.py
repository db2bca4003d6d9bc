#!/usr/bin/python3
"""Queues and topics: three members of Synod beside one Redis with `appendfsync always`, all on this machine.

Runs `synod bench queue|topic --redis` for each load, and prints a table in Markdown. The processor time is that of all
members together, or of Redis, for each entry that is published.
"""
import json
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../test/system"))
import cluster  # noqa: E402
import resp  # noqa: E402

LOADS = ["queue", "queue --rate 10000", "topic --consumers 0 --publishers 8 --batch 100",
         "topic --consumers 24 --publishers 4 --batch 100"]


def measure(run):
    port = resp.start_redis(run, "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0")
    processes = {"redis": [run.processes[-1]]}
    made = run.cluster().start()
    processes["synod"] = [member.process for member in made.members]

    def used(server):
        return sum(cluster.cpu_seconds(process.pid) for process in processes[server])
    cluster.say("| load | server | published/s | consumed/s | p50, ms | p99, ms | processor, µs |\n" + "|---" * 7 + "|")
    for load in run.arguments.load or LOADS:
        before = {server: used(server) for server in processes}
        said = subprocess.run([run.binary, "bench", *load.split(), "--json", "--timeout=60s",
                               f"--duration={run.arguments.duration}", f"--endpoints={','.join(made.endpoints)}",
                               f"--redis=redis://127.0.0.1:{port}"], stdout=subprocess.PIPE, check=True).stdout
        for server, got in json.loads(said).items():
            cost = (used(server) - before[server]) * 1e6 / max(1, got["published_per_second"] * got["seconds"])
            rest = [f"{value:.1f}" for value in (got["p50_us"] / 1000, got["p99_us"] / 1000, cost)]
            cluster.say(f"| `{load}` | {server} | {got['published_per_second']:,.0f} | {got['consumed_per_second']:,.0f} | "
                        + " | ".join("---" if "--backlog" in load else rest) + " |")  # these would include the filling


if __name__ == "__main__":
    options = cluster.parser(__doc__)
    options.add_argument("load", nargs="*", help="arguments of synod bench, such as 'queue --backlog 5000000'")
    options.add_argument("--duration", default="5s", help="of each load, for each server")
    cluster.main(measure, options.parse_args())
