"""Serves every protocol from one member, and probes what each of them answers."""
import re
import socket
import struct
import threading
import urllib.request

import cluster
import etcd_api as api
import grpc
from kazoo.client import KazooClient
from member_process import MIB


def exchange(port, request, kind=socket.SOCK_STREAM, timeout=60.0):
    with socket.socket(socket.AF_INET, kind) as connection:
        connection.settimeout(timeout)
        connection.connect(("127.0.0.1", port))
        connection.sendall(request)
        return connection.recv(4096)


class Fronts:
    """Restarts a member with the other protocols, and stores one item through each.

    Each probe returns "right", "refused" or the wrong answer."""

    def __init__(self, member):
        self.member = member
        self.redis_port, self.zk_port, consul_port, self.dns_port = member.cluster.run.take_ports(4)
        self.consul_url = f"http://127.0.0.1:{consul_port}"
        member.stop()
        self.flags = [f"--listen-redis-urls=redis://127.0.0.1:{self.redis_port}",
                      f"--listen-zookeeper-urls=zk://127.0.0.1:{self.zk_port}",
                      f"--listen-consul-urls={self.consul_url}", f"--listen-consul-dns=127.0.0.1:{self.dns_port}"]
        member.start(*self.flags)
        member.cluster.wait_ready()
        reply = exchange(self.redis_port, b"XADD probe 1-1 a b\r\n")
        assert b"1-1" in reply, reply
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for path, body in (("kv/probe", b"yes"), ("catalog/register", b'{"Node":"probe","Address":"127.0.0.9"}')):
            opener.open(urllib.request.Request(f"{self.consul_url}/v1/{path}", body, method="PUT"), timeout=60).close()
        client = KazooClient(f"127.0.0.1:{self.zk_port}")
        client.start(60)
        client.create("/probe")
        client.stop()
        client.close()
        self.nodes = re.search(rb"Node count: \d+\n", exchange(self.zk_port, b"srvr")).group()

    def probes(self):
        return {"Redis": self.redis, "ZooKeeper": self.zookeeper, "Consul": self.consul, "DNS": self.dns,
                "Status": self.status, "/metrics": self.metrics}

    def redis(self):
        try:
            reply = exchange(self.redis_port, b"XLEN probe\r\n", timeout=0.05)
        except TimeoutError:  # an earlier read waits for the whole installation, so ask again
            return "refused"
        return "right" if reply == b":1\r\n" else "refused" if reply.startswith(b"-") else reply

    def zookeeper(self):
        reply = exchange(self.zk_port, b"srvr")
        return "right" if self.nodes in reply else "refused" if b"not currently serving" in reply else reply

    def consul(self):
        code, text = cluster.http_get(self.consul_url + "/v1/kv/probe?stale&raw", 60)
        return "right" if (code, text) == (200, "yes") else "refused" if code in (500, 503) else (code, text)

    def dns(self):
        query = b"\0\1\0\0\0\1\0\0\0\0\0\0\5probe\4node\6consul\0\0\1\0\1"
        reply = exchange(self.dns_port, query, socket.SOCK_DGRAM)
        return "right" if bytes([127, 0, 0, 9]) in reply else "refused" if reply[3] & 15 == 2 else reply  # SERVFAIL

    def status(self):
        size = self.member.api.Status(api.StatusRequest(), timeout=60).dbSize
        return "right" if size > MIB else size

    def metrics(self):
        _, page = cluster.http_get(self.member.client_url + "/metrics", 60)
        found = re.search(r"(?m)^etcd_mvcc_db_total_size_in_bytes (\S+)", page)
        return "refused" if found is None else "right" if float(found[1]) > MIB else found[0]


class Watcher(threading.Thread):
    """Collects the values of the key `mark`."""

    def __init__(self, member):
        super().__init__(daemon=True)
        self.values = []
        self.stream = member.api.Watch(iter([api.WatchRequest(create_request={"key": b"mark"})]))
        assert next(self.stream).created
        self.start()

    def run(self):
        try:
            for reply in self.stream:
                self.values += [event.kv.value for event in reply.events]
        except grpc.RpcError as error:
            self.values.append(error.code())


def data_probes(fronts):
    """Each returns "refused" unless the member answers from its state."""
    member = fronts.member

    def call(ask):
        def probe():
            try:
                ask()
            except grpc.RpcError as error:
                return "refused" if error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DATA_LOSS) else error
            return "right"
        return probe

    def zookeeper_read_only():
        connect = struct.pack(">iqiqi16s?", 0, 0, 10000, 0, 16, bytes(16), True)
        return "right" if exchange(fronts.zk_port, struct.pack(">i", len(connect)) + connect) else "refused"

    def redis():
        reply = exchange(fronts.redis_port, b"XLEN probe\r\n")
        return "right" if reply == b":1\r\n" else "refused" if reply.startswith(b"-") else reply

    return {
        "a serializable read": call(lambda: member.api.Range(api.RangeRequest(key=b"k", serializable=True), timeout=60)),
        "a watch": call(lambda: next(member.api.Watch(iter([api.WatchRequest(create_request={"key": b"k"})]), timeout=60))),
        "the list of leases": call(lambda: member.api.LeaseLeases(api.LeaseLeasesRequest(), timeout=60)),
        "Redis": redis, "ZooKeeper's srvr": fronts.zookeeper, "a ZooKeeper session": zookeeper_read_only,
        "Consul": fronts.consul, "DNS": fronts.dns,
        "Status": call(lambda: member.api.Status(api.StatusRequest(), timeout=60)),
        "HashKV": call(lambda: member.api.HashKV(api.HashKVRequest(), timeout=60)),
        "a backup": call(lambda: list(member.api.Snapshot(api.SnapshotRequest(), timeout=60))),
    }
