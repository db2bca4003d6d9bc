#!/usr/bin/python3
"""Fair admission: during a flood through each protocol, small clients of all four protocols get no error, renewed leases
and sessions stay, and abandoned ones expire.

The links between the members are slow, so that the flood fills the backlog on any machine. All clients share one host.
"""
import contextlib
import os
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import etcd_api as api
import grpc
import jute
import resp

FLOODERS = 40  # with VALUE, more than twice the backlog of 8 MiB
VALUE = b"x" * 500_000
TTL_S = 4


def etcd_writer(member, key, value):
    client = api.Api(member.endpoint, options=[("grpc.use_local_subchannel_pool", 1)])
    # The put is in the branch that does not run, so that the flood leaves no history.
    request = api.TxnRequest(failure=[api.RequestOp(request_put=api.PutRequest(key=key.encode(), value=value))])
    return client, lambda: client.Txn(request, timeout=60).succeeded


def redis_writer(member, key, value):
    client = resp.Client(member.client_port)
    command = ["XADD", key, "MAXLEN", "1", "*", "field", value]
    return client, lambda: not isinstance(client(command), resp.Error)


def zookeeper_writer(member, key, value):
    client = jute.Connection(member.zk_port)
    if client.session:
        client("create", f"/{key}", b"", jute.OPEN, 0)
    return client, lambda: (answer := client("setData", f"/{key}", value, -1)) is not None and not answer.error


def consul_writer(member, key, value):
    return contextlib.ExitStack(), lambda: member.http.put(f"kv/{key}", value).status == 200


WRITERS = {"etcd": etcd_writer, "redis": redis_writer, "zookeeper": zookeeper_writer, "consul": consul_writer}


class Repeater(threading.Thread):
    """Connects, and repeats an action. After a failure it connects again."""

    def __init__(self, connect, pause):
        super().__init__(daemon=True)
        self.connect, self.pause = connect, pause
        self.done = self.failed = 0
        self.stopping = False
        self.start()

    def run(self):
        while not self.stopping:
            with contextlib.suppress(OSError, grpc.RpcError):
                client, act = self.connect()
                with contextlib.closing(client):
                    while not self.stopping and act():
                        self.done += 1
                        time.sleep(self.pause)
            self.failed += not self.stopping
            time.sleep(0.3)


def stop(repeaters):
    for repeater in repeaters:
        repeater.stopping = True
    for repeater in repeaters:
        repeater.join()


class Holders:
    """An etcd lease, a ZooKeeper session and a Consul session."""

    def __init__(self, member, name):
        self.member, self.path = member, f"/{name}"
        self.lease = member.api.LeaseGrant(api.LeaseGrantRequest(TTL=TTL_S), timeout=60).ID
        self.zookeeper = jute.Connection(member.zk_port, timeout=TTL_S * 1000)
        self.zookeeper("create", self.path, b"", jute.OPEN, 1)
        self.session = member.http.put("session/create", {"TTL": f"{TTL_S // 2}s"}).json()["ID"]  # Consul doubles it

    def ping(self):
        """As in ZooKeeper, a connection ends if a ping takes a third of the timeout, and the client resumes its session."""
        with contextlib.suppress(OSError):
            if self.zookeeper("ping") is not None:
                return True
        again = jute.Connection(self.member.zk_port, of=self.zookeeper, timeout=TTL_S * 1000)
        self.zookeeper = again if again.session else self.zookeeper
        return again.session != 0

    def renew(self):
        request = api.LeaseKeepAliveRequest(ID=self.lease)
        actions = [lambda: next(self.member.api.LeaseKeepAlive(iter([request]), timeout=60)).TTL > 0,
                   self.ping,
                   lambda: self.member.http.put(f"session/renew/{self.session}").status == 200]
        return [Repeater(lambda act=act: (contextlib.ExitStack(), act), 0.3) for act in actions]

    def living(self, zookeeper):
        leases = self.member.api.LeaseLeases(api.LeaseLeasesRequest(), timeout=60).leases
        return [self.lease in [lease.ID for lease in leases], not zookeeper("exists", self.path, False).error,
                bool(self.member.http.get(f"session/info/{self.session}").json())]


def refusals(member):
    page = cluster.http_get(f"{member.client_url}/metrics", 60)[1]
    return next(float(line.split()[1]) for line in page.split("\n") if line.startswith("etcd_server_proposals_failed_total "))


def flood_through(check, protocol, member, seconds):
    observer = jute.Connection(member.zk_port)
    held = Holders(member, f"held-{protocol}")
    renewers = held.renew()
    small = {name: Repeater(lambda writer=writer: writer(member, "small", b"x"), 0.05) for name, writer in WRITERS.items()}
    before = refusals(member)
    flood = [Repeater(lambda: WRITERS[protocol](member, "flood", VALUE), 0) for _ in range(FLOODERS)]
    cluster.wait_until("the flood fills the backlog", lambda: refusals(member) > before, pause=0.2)
    end = time.monotonic() + seconds
    written = {name: client.done for name, client in small.items()}
    abandoned = Holders(member, f"abandoned-{protocol}")
    cluster.wait_until(f"abandoned holders expire in a flood through {protocol}", lambda: not any(abandoned.living(observer)), pause=0.3)
    while held.living(observer) == [True] * 3 and time.monotonic() < end:
        time.sleep(0.5)
    check.equal(f"{protocol}: renewed leases and sessions stay", held.living(observer), [True] * 3)
    check(f"{protocol}: the flood is served, and refused in part",
          any(each.done for each in flood) and any(each.failed for each in flood))
    for name, client in small.items():
        check(f"{protocol}: a small {name} client gets no error", client.failed == 0 and client.done > written[name],
              f"{client.failed} errors, {client.done - written[name]} writes")
    check.equal(f"{protocol}: no renewal fails", [renewer.failed for renewer in renewers], [0] * 3)
    stop([*flood, *small.values(), *renewers])
    observer.close()


def test(run):
    check = cluster.Checks()
    made = consul_cluster.Synod(run, extra=["--quota-backend-bytes", str(64 << 20)], ttl_min="1s", proxied=True)
    for member in made.members:
        jute.start(member)
    made.wait_ready()
    for source in made.members:
        for sink in made.members:
            made.proxy.slow(source.name, sink.name, delay=0.1)
    for number, protocol in enumerate(WRITERS):
        flood_through(check, protocol, made.members[number % 3], run.arguments.seconds)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--seconds", type=int, default=0, help="the least duration of each flood (default: until the leases expire)")
    cluster.main(test, parser.parse_args())
