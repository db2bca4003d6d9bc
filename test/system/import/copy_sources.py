"""A real etcd, ZooKeeper and Consul as the sources of a copy, with one interface, and a Synod cluster that has all three ports."""
import contextlib
import itertools
import logging
import shutil
import socket

import cluster
import consul_cluster
import etcd_api as api
import fault_proxy
import zookeeper_real

names = itertools.count(1)


@contextlib.contextmanager
def zookeeper(port):
    logging.disable()
    client = cluster.need_module("kazoo.client").KazooClient(f"127.0.0.1:{port}", timeout=30)
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


class Target:
    def __init__(self, run, *extra, start=True):
        self.zookeeper_port, = run.take_ports(1)
        self.made = consul_cluster.Synod(run, 1, [f"--listen-zookeeper-urls=zk://127.0.0.1:{self.zookeeper_port}", *extra],
                                         name=f"target-{next(names)}")
        self.member = self.made.members[0]
        if start:
            self.made.start()


class Source:
    """It is reached at `address`, through a link that can be slowed down or redirected. `server` can be killed and started."""

    def __init__(self, run):
        self.run, self.name = run, f"source-{next(names)}"
        self.create()
        self.link = fault_proxy.FaultProxy(run)
        self.address = f"127.0.0.1:{run.take_ports(1)[0]}"
        self.link.listen("source", self.port, int(self.address.split(":")[1]), "command")

    def save(self):
        self.server.kill()
        shutil.copytree(self.server.data, self.server.data + ".saved", ignore=shutil.ignore_patterns("synod.sock"))
        self.start()

    def replace(self, restored=False):
        """Loses all data, or what is newer than save(). The address is unreachable until reconnect()."""
        self.link.accept("command", "source", "reset")
        self.server.kill()
        shutil.rmtree(self.server.data)
        if restored:
            shutil.copytree(self.server.data + ".saved", self.server.data)
        self.start()

    def reconnect(self):
        self.link.heal()
        self.link.reset("command", "source")

    def fill(self, prefix, count, size=1):
        for number in range(count):
            self.put(self.port, f"{prefix}{number}", self.run.random.randbytes(size))


class Etcd(Source):
    def create(self):
        self.made = self.run.cluster(1, name=self.name, server=[cluster.DEBIAN_ETCD]).start()
        self.server = self.made.members[0]
        self.port = self.server.client_port

    def start(self):
        self.made.start()

    @staticmethod
    def port_at(target):
        return target.member.client_port

    @staticmethod
    def put(port, name, value):
        api.Api(f"127.0.0.1:{port}").Put(api.PutRequest(key=name.encode(), value=value), timeout=60, wait_for_ready=True)

    @staticmethod
    def get(port, name):
        found = api.Api(f"127.0.0.1:{port}").Range(api.RangeRequest(key=name.encode()), timeout=60, wait_for_ready=True).kvs
        return found[0].value if found else None


class ZooKeeper(Source):
    def create(self):
        self.server = zookeeper_real.Server(self.run, self.name).start()
        self.port = self.server.port

    def start(self):
        self.server.start()

    @staticmethod
    def port_at(target):
        return target.zookeeper_port

    @staticmethod
    def put(port, name, value):
        with zookeeper(port) as client:
            (client.set if client.exists(f"/{name}") else client.create)(f"/{name}", value)

    @staticmethod
    def get(port, name):
        with zookeeper(port) as client:
            return client.get(f"/{name}")[0] if client.exists(f"/{name}") else None

    def fill(self, prefix, count, size=1):
        with zookeeper(self.port) as client:
            for number in range(count):
                client.create(f"/{prefix}{number}", self.run.random.randbytes(size))

    client = staticmethod(zookeeper)


class Consul(Source):
    def create(self):
        self.made = consul_cluster.Reference(self.run, 1, name=self.name).start()
        self.server = self.made.members[0]
        self.port = self.server.consul_port

    def start(self):
        self.made.start()

    @staticmethod
    def port_at(target):
        return target.member.consul_port

    @staticmethod
    def put(port, name, value):
        consul_cluster.Client(port).put(f"kv/{name}", value).json()

    @staticmethod
    def get(port, name):
        reply = consul_cluster.Client(port).get(f"kv/{name}?raw")
        return reply.body if reply.status == 200 else None

    @staticmethod
    def client(port):
        connection = socket.create_connection(("127.0.0.1", port), 60)
        connection.sendall(b"GET /v1/status/leader HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        connection.recv(1)
        return connection
