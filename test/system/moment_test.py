#!/usr/bin/python3
"""Revisions and the time of day: `get --as-of` reads the past at every member, also after a snapshot and a
restart; a write with --commit-wait returns only when its moment is over on every clock."""
import datetime
import json
import time

import cluster
import etcd_api as api
from backup_test import tool

UNCERTAINTY_MS = 150


def test(run):
    check = cluster.Checks()
    made = run.cluster(extra=["--clock-uncertainty", f"{UNCERTAINTY_MS}ms", "--snapshot-count", "10"]).start()
    first = made.members[0]

    def synod(*words, at=first, fails=False):
        return tool(run, run.binary, *words, "--endpoints", at.endpoint, "--timeout", "30s", fails=fails)

    def value(when, at=first):
        return synod("get", "colour", "--value-only", "--as-of", when, at=at)

    times = {}
    for member, colour in zip(made.members, ("red", "green", "blue")):
        synod("put", "colour", colour, at=member)
        times[colour] = time.time()
        time.sleep(0.002)
    for member in made.members:
        check.equal(f"the past at {member.name}", [value(f"@{t:.6f}", member) for t in times.values()], list(times))
    for zone in (None, datetime.timezone(datetime.timedelta(hours=-3.5))):
        check.equal(f"a date, zone {zone}", value(datetime.datetime.fromtimestamp(times["green"], zone).isoformat()),
                    "green")
    check.equal("a moment as it is printed", value(synod("moment", "3").split()[3]), "green")
    check.equal("the present", value("0"), "blue")
    for when, words in (("1h", "no key"), ("2999-01-01T00:00:00Z", "has not come yet"), ("soon", "takes a time"),
                        ("2026-02-30T00:00:00Z", "takes a time"), ("@" + "9" * 18, "takes a time")):
        said = synod("get", "colour", "--as-of", when, fails=True)
        check(f"as of {when}", words in said, said)
    check("a revision to come", "future" in synod("moment", "99", fails=True))

    for write in (["put", "k", "v"], ["del", "k"]):
        began = int(time.time() * 1000)
        revision = json.loads(synod(*write, "--commit-wait", "--json"))["header"]["revision"]
        ended = time.time() * 1000
        moment = json.loads(synod("moment", revision, "--json", at=made.members[1]))
        check(f"{write[0]} waits", began <= moment["moment_ms"] < ended - 2 * UNCERTAINTY_MS, f"{moment} {ended}")
        check("with the flag's uncertainty", 0 <= moment["uncertainty_ms"] - UNCERTAINTY_MS < 100, str(moment))

    for _ in range(30):
        first.api.Put(api.PutRequest(key=b"more"), timeout=30)
    made.stop()
    made.start()
    check.equal("after a restart", value(f"@{times['red']:.6f}"), "red")
    synod("compact", "4")
    check("not behind a compaction", "compacted" in synod("get", "colour", "--as-of", f"@{times['red']}", fails=True))
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
