#!/usr/bin/python3
"""One Go etcd client runs 200 concurrent lists of mixed sizes, watches and writes: directly, then through the proxy.

No call may hang or fail, not even in an attempt that the client would repeat. No event may be missing.
"""
import os
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import foreign
import production
from slow_readers import metric

from proxy import Proxy


def test(run):
    check = cluster.Checks()
    if not run.profile:
        raise cluster.Unavailable("it needs the production profile")
    with cluster.exclusively("go-lists"):
        program = foreign.go_lists()
    made = run.cluster(1, extra=["--quota-backend-bytes", str(256 << 20)]).start()
    member, front = made.members[0], Proxy(run, made.endpoints).start()
    for name, server in (("directly", member), ("through the proxy", front)):
        began = time.monotonic()
        client = run.spawn([*program, server.client_url, run.profile.ca, production.APP.name, production.APP.password,
                            str(run.arguments.calls)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        said = client.communicate()[0].strip()
        check.equal(f"{name}, in {time.monotonic() - began:.1f} s: {said[-1000:]}", client.returncode, 0)
    check.equal("no watch had to resume", (metric(member, "calls_cut_total"), front.metric("synod_front_calls_cut_total")), (0, 0))
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--calls", type=int, default=5000, help="the number of lists each way (default: 5000)")
    cluster.main(test, parser.parse_args())
