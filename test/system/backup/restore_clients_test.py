#!/usr/bin/python3
"""A real client keeps running through two restores of one backup and a recovery, without a restart, and ends with the right data.

Before each disaster, the client sees changes that are then lost: one item is changed, one is deleted, and one is created.
"""
import json
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_patroni
import disasters
import foreign
import jute
import kube_apiserver
from consul_clients import Loop, eventually
from kube_apiserver import MAPS

check = cluster.Checks()


class Site:
    """Three members that serve ZooKeeper's and Consul's clients. A subclass is one client, with `write` and `view`."""

    def __init__(self, run):
        self.run, self.made = run, consul_cluster.Synod(run)
        self.start()

    def start(self):
        for member in self.made.members:
            jute.start(member)
        self.made.wait_ready()

    def save(self, path):
        self.made.as_root("snapshot", "save", path)

    def await_work(self, when):
        """Checks what else the client must do."""

    def close(self):
        """Ends processes that would outlive the test."""


class BlockingQuery(Site):
    """Follows Consul's rules for the index, and waits longer than the test does."""

    def __init__(self, run):
        super().__init__(run)
        self.client = consul_cluster.app_client(self.made, consul_cluster.Balancer(self.made).consul_port)
        self.indexes, self.items = [0], {}
        Loop(self.query, 0.05)

    def query(self):
        reply = self.client.get(f"kv/items/?recurse&index={self.indexes[-1]}&wait=10m", timeout=700)
        if reply.status in (200, 404):
            self.indexes.append(reply.index)
            self.items = {item["Key"].removeprefix("items/"): item["Flags"] for item in json.loads(reply.body or "[]")}

    def write(self, name, value):
        self.client.request("DELETE" if value is None else "PUT", f"kv/items/{name}?flags={value or 0}").json()

    def view(self):
        return self.items

    def await_work(self, when):
        check(f"{when}: the index has never fallen", self.indexes == sorted(self.indexes), self.indexes)


class Curator(Site):
    def __init__(self, run):
        super().__init__(run)
        self.call("create", "/cached", b"", jute.OPEN, 0)
        addresses = ",".join(f"127.0.0.1:{member.zk_port}" for member in self.made.members)
        with open(os.path.join(run.folder, "curator.log"), "ab") as log:
            self.process = run.spawn([*foreign.java("curator"), "Cached", addresses], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                     stderr=log, text=True)

    def call(self, *request):
        session = jute.Connection(self.made.living()[0].zk_port)
        answer = session(*request)
        session.close()
        return answer

    def write(self, name, value):
        path, data = f"/cached/{name}", str(value).encode()
        if value is None:
            self.call("delete", path, -1)
        elif self.call("setData", path, data, -1).error:
            self.call("create", path, data, jute.OPEN, 0)

    def ask(self):
        print(file=self.process.stdin, flush=True)
        return cluster.in_time(self.process.stdout.readline).split()

    def view(self):
        return {name: int(value) for name, value in (word.split("=") for word in self.ask()[1:])}

    def await_work(self, when):
        eventually(check, f"{when}: its latch leads", lambda: self.ask()[0], "true", 180)


class Patroni(Site):
    """Two PostgreSQL servers. The items are Patroni's dynamic configuration, as the first server's REST API shows it."""

    def __init__(self, run):
        consul_patroni.require_programs(run)
        super().__init__(run)
        nodes = [consul_patroni.Node(run, f"pg{number}", consul_cluster.Balancer(self.made)) for number in (1, 2)]
        self.database = consul_patroni.Database(self.made, nodes)
        with open(nodes[0].config, encoding="utf-8") as file:
            self.url = f"http://{json.load(file)['restapi']['listen']}/config"
        for node in nodes:
            node.start()
        primary = self.database.primary()
        cluster.wait_until("a synchronous standby", lambda: self.database.synchronous_standby(primary), 180, 0.2)
        with primary.connect() as cursor:
            cursor.execute("CREATE TABLE rows (id integer PRIMARY KEY)")
        self.loops = [Loop(lambda node=node: self.database.insert(node), 0.3) for node in nodes]

    def write(self, name, value):
        config = self.database.get("kv/service/demo/config?raw")
        items = {key: item for key, item in {**config.get("items", {}), name: value}.items() if item is not None}
        self.made.living()[0].http.put("kv/service/demo/config", {**config, "items": items}).json()

    def view(self):
        status, body = cluster.http_get(self.url)
        return json.loads(body).get("items") if status == 200 else None

    def await_work(self, when):
        self.database.wait_writes()
        acknowledged = set(self.database.acknowledged)
        stored = set(self.database.primary().query("SELECT id FROM rows"))
        check.equal(f"{when}: inserts go on, and none is lost", acknowledged - stored, set())
        check(f"{when}: both Patronis still run", all(node.program.alive() for node in self.database.nodes))

    def close(self):
        for node in self.database.nodes:
            node.kill()


class ApiServer(Site):
    """The items are config maps, as the watch cache has them."""

    def __init__(self, run):
        folder = kube_apiserver.programs(run)
        kube_apiserver.execute(run, os.path.join(kube_apiserver.EXAMPLE, "certificates.sh"), "pki", "127.0.0.1")
        self.storage = kube_apiserver.Storage(run, "main")
        self.run, self.made = run, self.storage.made
        flags = kube_apiserver.with_members(kube_apiserver.example_flags("apiserver.flags"), self.storage, self.storage)
        self.kube = kube_apiserver.Kubernetes(run, folder, flags)

    def start(self):
        self.storage.members = self.made.members
        self.storage.metrics = {member: self.storage.metrics[member] for member in self.made.members}
        self.storage.start()

    def save(self, path):
        self.storage.as_root("synod", "snapshot", "save", path, *self.storage.root_flags())

    def write(self, name, value):
        item = {"metadata": {"name": name, "labels": {"item": "yes"}}, "data": {"value": str(value)}}
        if value is None:
            self.kube.insist("DELETE", f"{MAPS}/{name}")
        else:
            cluster.wait_until(f"{name} is written", lambda: self.kube.attempt("PATCH", f"{MAPS}/{name}", item) or
                               self.kube.attempt("POST", MAPS, item), 300, 0.2)

    def view(self):
        cached = self.kube.objects(f"{MAPS}?labelSelector=item&resourceVersion=0")
        return {name: int(item["data"]["value"]) for name, item in cached.items()}

    def await_work(self, when):
        check(f"{when}: the same process is ready", self.kube.insist("GET", "/readyz") and self.kube.server.poll() is None)


def change(site, when, items, **changes):
    """Returns the new items, once the client has them."""
    for name, value in changes.items():
        site.write(name, value)
    items = {name: value for name, value in {**items, **changes}.items() if value is not None}
    eventually(check, f"{when}: the client sees {changes or 'the right data'}", site.view, items, 180)
    return items


def go_through_disasters(site):
    backup = os.path.join(site.run.folder, "backup.db")
    saved = change(site, "at the start", {}, changed=1, deleted=1)
    site.await_work("at the start")
    site.save(backup)
    items = saved
    for when in ("a restore", "the same restore again", "a recovery"):
        last = site.made.members[-1]
        if when == "a recovery":
            last.stop()
            saved = items
        change(site, f"before {when}", items, changed=2, deleted=None, created=2)
        if when == "a recovery":
            disasters.recover(last)
        else:
            disasters.restore(site.made.members, backup)
        site.start()
        items = change(site, f"after {when}", change(site, f"after {when}", saved), later=len(when))
        site.await_work(f"after {when}")


CLIENTS = {"kubernetes": ApiServer, "patroni": Patroni, "curator": Curator, "consul": BlockingQuery}


def test(run):
    site = CLIENTS[run.arguments.client](run)
    try:
        go_through_disasters(site)
    finally:
        site.close()
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--client", choices=CLIENTS, default="consul")
    parser.add_argument("--kubernetes", metavar="DIR", type=os.path.abspath, help="has kube-apiserver (default: from PATH or conda-forge)")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
