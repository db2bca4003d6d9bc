"""Round-trip times between three regions, and helpers for a cluster that spans them."""
import subprocess
import time

import cluster

THREE = {("m1", "m2"): 70, ("m1", "m3"): 140, ("m2", "m3"): 200}


def synod(made, *words, endpoints=None):
    where = ["--endpoints", endpoints or made.members[0].client_url]
    return subprocess.run([made.run.binary, *words, *where, *made.client_flags(cluster.production.ROOT)], env=made.run.environment(),
                          capture_output=True, text=True, timeout=90, check=False)


def cut(made, prober, pairs, connected):
    for a, b in pairs:
        made.proxy.cut(a, b, "drop")
        made.proxy.cut(b, a, "drop")
    time.sleep(2)
    prober.must_write(connected)
    time.sleep(1)
    for a, b in pairs:
        made.proxy.cut(a, b, "pass")
        made.proxy.cut(b, a, "pass")
    prober.write_through_each()
