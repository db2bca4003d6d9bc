#!/usr/bin/python3
"""A member with an empty data directory serves no data, in any protocol, until it has caught up."""
import json
import os
import shutil
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
from all_protocols import Fronts, data_probes, exchange
from tls_setup import command


def answers(probes):
    return dict(zip(probes, cluster.side_by_side(list(probes.values())), strict=True))


def restored_member(run, check, source):
    backup = os.path.join(run.folder, "backup.db")
    assert command(run, run.binary, "snapshot", "save", backup, "--endpoints", source.endpoint)[0] == 0
    made = run.cluster(name="restored")
    member = made.members[0]
    done = command(run, run.binary, "snapshot", "restore", backup, "--keep-revisions", "--data-dir", member.data, "--name", member.name,
                   "--initial-cluster", ",".join(f"{one.name}={one.peer_url}" for one in made.members),
                   "--initial-advertise-peer-urls", member.peer_url, "--initial-cluster-token", made.token)
    assert done[0] == 0, done
    member.start()
    found = member.api.Range(api.RangeRequest(key=b"k", serializable=True), timeout=60, wait_for_ready=True)
    check.equal("an exact copy answers without a quorum",
                (found.count, member.api.Status(api.StatusRequest(), timeout=60).header.revision), (1, found.header.revision))
    member.stop()


def test(run):
    check = cluster.Checks()
    made = run.cluster(extra=["--heartbeat-interval", "50", "--election-timeout", "500"]).start()
    *others, wiped = made.members
    fronts = Fronts(wiped)
    revision = others[0].api.Put(api.PutRequest(key=b"k"), timeout=60).header.revision
    wiped.stop()
    shutil.rmtree(wiped.data)
    for member in others:
        member.stop()
    wiped.start(*fronts.flags)
    cluster.wait_until("it is alive", lambda: cluster.http_get(wiped.client_url + "/livez")[0] == 200)
    code, text = cluster.http_get(wiped.client_url + "/readyz/serializable_read")
    check("it is not ready", code == 503, text)
    _, output = command(run, run.binary, "status", "--json", "--endpoints", wiped.endpoint)
    reports = [one["report"] for one in json.loads(output)["members"] if one["name"] == wiped.name]
    check("synod status shows it", reports[0]["catching_up"] == 1, output)
    urls = [wiped.client_url + "/version"]
    urls += [f"{fronts.consul_url}/v1/{path}" for path in ("status/leader", "status/peers", "agent/self", "catalog/datacenters")]
    check.equal("what reads no data is answered", [cluster.http_get(url, 60)[0] for url in urls], [200] * len(urls))
    check.equal("also by Redis", [exchange(fronts.redis_port, word)[:1] for word in (b"PING\r\n", b"INFO\r\n")], [b"+", b"$"])
    probes = data_probes(fronts)
    wiped.api = api.Api(wiped.endpoint)
    check.equal("every request is refused", answers(probes), dict.fromkeys(probes, "refused"))

    for member in others:
        member.start()
    wiped.send(signal.SIGSTOP)
    cluster.wait_until("the others serve", lambda: all(member.healthy() for member in others))
    requests = [api.WatchRequest(create_request={"key": b"k"}), api.WatchRequest(create_request={"key": b"k", "start_revision": 1})]
    stream = wiped.api.Watch(iter(requests), timeout=60)
    wiped.send(signal.SIGCONT)
    replies = [next(stream) for _ in range(3)]
    stream.cancel()
    check.equal("watches that were requested early begin on the whole store",
                [(reply.header.revision, len(reply.events)) for reply in replies], [(revision, 0), (revision, 0), (revision, 1)])
    made.wait_ready()
    cluster.wait_until("DNS has started", lambda: fronts.dns() == "right")
    check.equal("then every request is answered", answers(probes), dict.fromkeys(probes, "right"))
    restored_member(run, check, wiped)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
