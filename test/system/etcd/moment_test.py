#!/usr/bin/python3
"""Revisions and the time of day: `get --as-of` reads the past at every member, also after a snapshot and a
restart; a write with --commit-wait returns only when its moment is over on every clock. The same as JSON,
over TLS, and as a user."""
import datetime
import json
import os
import ssl
import sys
import time
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
from backups import tool

UNCERTAINTY_MS = 150


def check_programs(check, run):
    url = f"https://127.0.0.1:{run.take_ports(1)[0]}"
    member, = run.cluster(1, ["--auto-tls", "--listen-client-urls", url, "--bcrypt-cost", "4",
                              "--clock-uncertainty", f"{UNCERTAINTY_MS}ms"], "secure").start().members
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                         urllib.request.HTTPSHandler(context=ssl._create_unverified_context()))

    def post(method, token, **request):
        try:
            return json.load(opener.open(urllib.request.Request(f"{url}/synod/v1/clock/{method}", json.dumps(request).encode(),
                                                                {"Authorization": token} if token else {}), timeout=60))
        except urllib.error.HTTPError as error:
            return json.load(error)["code"]

    def synod(words, fails=False):
        return tool(run, run.binary, *words.split(), "--endpoints", url, "--insecure-skip-tls-verify", "--timeout", "30s", fails=fails)

    one = member.api
    for user in "root", "ann":
        one.UserAdd(api.AuthUserAddRequest(name=user, password="p"), timeout=30)
    one.UserGrantRole(api.AuthUserGrantRoleRequest(user="root", role="root"), timeout=30)
    one.AuthEnable(api.AuthEnableRequest(), timeout=30)
    ann = one.Authenticate(api.AuthenticateRequest(name="ann", password="p"), timeout=30).token
    synod("put k old --user root:p")
    ms = int(post("moment", ann, revision=2, wait=True)["moment_ms"])
    check("JSON: a user without any role waits for a moment", ms + 2 * UNCERTAINTY_MS < time.time() * 1000)
    synod("put k new --commit-wait --user root:p")
    check.equal("JSON: as of it, just before, and now",
                [post("asof", ann, time_ms=str(t))["revision"] for t in (ms, ms - 1, int(time.time() * 1000))], ["2", "1", "3"])
    check.equal("JSON: the future, and nonsense", [post("moment", ann, revision=9), post("asof", ann, time_ms=str(2**63 - 1)),
                                                   post("asof", ann, time_ms="soon")], [11, 11, 3])
    check.equal("nothing without a token, or with a false one",
                [post(method, token) for method in ("moment", "asof") for token in (None, "false")], [3, 16] * 2)
    past = f"get k --value-only --as-of @{ms / 1000:.3f} --user "
    check.equal("the past over TLS", synod(past + "root:p"), "old")
    check("only for those who may read the key", "denied" in synod(past + "ann:p", fails=True))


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
    for hours, zone in ((0, "Z"), (2, "+02"), (-3.5, "-0330"), (5.75, " +05:45")):
        date = datetime.datetime.fromtimestamp(times["green"], datetime.timezone(datetime.timedelta(hours=hours)))
        check.equal(f"a date, zone {zone}", value(f"{date:%Y-%m-%d %H:%M:%S.%f}{zone}"), "green")
    check.equal("a moment as it is printed", value(synod("moment", "3").split()[3]), "green")
    check.equal("the present", value("0"), "blue")
    for when, words in (("1h", "no key"), ("1d12h", "no key"), ("2020-01-01", "no key"), ("2020-01-01 18:00 UTC", "no key"),
                        ("2999-01-01t18:00z", "is in the future"), ("20-01-01", "takes a time"), ("+1h", "takes a time"),
                        ("2020-01-01-18:00", "takes a time"), ("2020-01-01T18", "takes a time"), ("2020-02-30", "takes a time"),
                        ("2999-01-01T00:00:00Z", "is in the future"), ("soon", "takes a time"),
                        ("2026-02-30T00:00:00Z", "takes a time"), ("@" + "9" * 18, "takes a time"),
                        ("@", "takes a time"), ("@1x", "takes a time"), ("2026-01-01T00:00:00+1", "takes a time"),
                        ("2026-01-01T00:00:00+01:60", "takes a time"), ("2026-01-01T00:00:00 ", "takes a time")):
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
    check_programs(check, run)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
