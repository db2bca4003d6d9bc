#!/usr/bin/python3
"""The steps of sharding.md, between a cluster from `synod init` and one from `synod init --like`.

With TLS and as the user app, clients behind the proxy write, watch, hold and await a lock, and renew leases. None may get an
error that the page does not name.
"""
import os
import queue
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import shards
from init_directory import Operator, variables

from proxy import Proxy

PREFIX = b"app/orders/"
# "Watches and keep-alives reconnect, clients log in again. Calls that wait for a lock fail with UNAVAILABLE."
RECONNECTS = {("watch", "UNAVAILABLE"), ("keep-alive", "UNAVAILABLE"), ("lock", "UNAVAILABLE")}
OLD_TOKEN = "etcdserver: invalid auth token"  # etcd's client knows it by this text, because the Lock service has another code


def synod(o, *words, login=None):
    done = subprocess.run([o.binary, *words], cwd=o.home, env={**o.run.environment(), **(variables(o.home / login) if login else {})},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
    if done.returncode != 0:
        raise cluster.Failure(f"synod {' '.join(words)} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done


def deploy(o, name):
    """Starts the members as their units would, and returns their processes."""
    processes = []
    for folder in sorted((o.home / name).glob("m?")):
        settings = {key: value.replace("/etc/synod", str(folder)) for key, value in variables(folder / "synod.default").items()}
        with open(o.home / f"{name}-{folder.name}.log", "wb") as log:
            processes.append(o.run.spawn([o.binary, "serve", "--data-dir", str(o.home / f"{name}-{folder.name}")],
                                         env={**o.run.environment(), **settings}, stderr=log))
        cluster.wait_until(f"{folder.name} of {name}", lambda url=settings["ETCD_LISTEN_METRICS_URLS"]: cluster.http_get(
            url + "/livez")[0] == 200)
    synod(o, "apply", name, "--bootstrap")
    return processes


class Application:
    """Clients with the first cluster's CA and password. Each records its errors, and goes on as etcd's client does."""

    def __init__(self, endpoint, secrets):
        self.api = api.Api(endpoint, credentials=grpc.ssl_channel_credentials((secrets / "client-ca.crt").read_bytes()))
        self.password, self.running, self.errors = (secrets / "app.password").read_text().strip(), True, set()
        self.written, self.seen, self.renewals, self.locked = [], [], {}, {}
        token = self.log_in()
        self.holder, self.waiter = (self.api.LeaseGrant(api.LeaseGrantRequest(TTL=30), timeout=60, metadata=token).ID for _ in range(2))
        self.next = {key: shards.put(self.api, PREFIX + b"first", metadata=token) + 1 for key in (PREFIX + b"busy", PREFIX + b"quiet")}
        self.lock(token, self.holder)
        self.start("write", self.write)
        self.start("lock", self.lock, self.waiter)
        for key in self.next:
            self.start("watch", self.watch, key)
        for lease in self.holder, self.waiter:
            self.start("keep-alive", self.renew, lease)

    def log_in(self):
        request = api.AuthenticateRequest(name="app", password=self.password)
        return [("token", self.api.Authenticate(request, timeout=60, wait_for_ready=True).token)]

    def start(self, name, work, *arguments):
        def repeat():
            token = None
            while self.running:
                try:
                    token = token or self.log_in()
                    work(token, *arguments)
                except grpc.RpcError as error:
                    self.errors.add((name if token else "login", error.code().name, error.details()))
                    token = None if error.details() == OLD_TOKEN else token
                time.sleep(0.02)
        threading.Thread(target=repeat, daemon=True).start()

    def write(self, token):
        self.written.append(shards.put(self.api, PREFIX + b"busy", lease=self.holder, metadata=token))

    def lock(self, token, lease):
        if lease not in self.locked:
            self.locked[lease] = self.api.Lock(api.LockRequest(name=PREFIX + b"lock", lease=lease), timeout=600, metadata=token).key

    def watch(self, _token, key):
        for reply in shards.watch(self.api, metadata=self.log_in(), key=key, start_revision=self.next[key]):
            if reply.canceled:
                self.errors.add(("watch", "cancelled", reply.cancel_reason or "compacted"))
                return
            self.seen += [(key, event.kv.mod_revision) for event in reply.events]
            if not reply.created:
                self.next[key] = (reply.events[-1].kv.mod_revision if reply.events else reply.header.revision) + 1

    def renew(self, token, lease):
        requests = queue.SimpleQueue()
        requests.put(api.LeaseKeepAliveRequest(ID=lease))
        try:
            for reply in self.api.LeaseKeepAlive(iter(requests.get, None), metadata=token):
                if reply.TTL <= 0:
                    self.errors.add(("keep-alive", "expired", ""))
                self.renewals[lease] = time.monotonic()
                time.sleep(0.1)
                requests.put(api.LeaseKeepAliveRequest(ID=lease))
        finally:
            requests.put(None)

    def unnamed(self):
        return [error for error in list(self.errors) if error[:2] not in RECONNECTS and error[2] != OLD_TOKEN]

    def works(self, check, when):
        count, now = len(self.written) + 10, time.monotonic()
        cluster.wait_until(f"the clients {when}", lambda: self.unnamed() or (
            len(self.written) > count and self.next[PREFIX + b"busy"] > self.written[count]
            and all(self.renewals.get(lease, 0) > now for lease in (self.holder, self.waiter))))
        check.equal(f"{when}, clients work, the lock has one holder, and the page names every error",
                    (self.unnamed(), list(self.locked)), ([], [self.holder]))


def test(run):
    o = Operator(run)
    check, (client, peer, metrics) = o.check, run.take_ports(3)
    prod = o.describe("prod", f"members: {{m1: 127.0.1.1, m2: 127.0.1.2, m3: 127.0.1.3}}\nusers: {{app: {{readwrite: [app/]}}}}\n"
                              f"client-port: {client}\npeer-port: {peer}\nmetrics-port: {metrics}\n"
                              "settings: {bcrypt-cost: 4, front-threads: 2}\n")
    o.init("prod")
    source = deploy(o, "prod")

    o.init("orders", "--like", "prod", "m1=127.0.2.1", "m2=127.0.2.2", "m3=127.0.2.3")
    deploy(o, "orders")
    target = variables(o.home / "orders/root.env")["SYNOD_ENDPOINTS"]

    def proxy():
        return Proxy(run, variables(o.home / "prod/root.env")["SYNOD_ENDPOINTS"].split(","), "--prefix", PREFIX.decode(), "--to", target,
                     f"--cacert={prod}/secrets/client-ca.crt", f"--cert-file={prod}/m1/server.crt", f"--key-file={prod}/m1/server.key",
                     scheme="https").start()
    app = Application(proxy().endpoint, prod / "secrets")
    app.works(check, "before the split")
    synod(o, "compact", str(app.written[-5]), login="prod/root.env")

    done = synod(o, "shard", "split", PREFIX.decode(), "--to", target, login="prod/root.env")
    cluster.say(done.stdout + done.stderr)
    app.works(check, "after the split")
    for name in "prod", "orders":
        synod(o, "snapshot", "save", f"{name}.backup", login=f"{name}/root.env")
    synod(o, "shard", "drop", PREFIX.decode(), login="prod/root.env")
    app.works(check, "after the drop")
    synod(o, "put", "app/orders/direct", "v", login="prod/app.env")
    for process in source:
        process.kill()
    app.works(check, "without the source")
    synod(o, "put", "app/orders/quiet", "v", "--endpoints", proxy().client_url, login="prod/app.env")
    cluster.wait_until("the quiet watch", lambda: app.unnamed() or any(key == PREFIX + b"quiet" for key, _ in app.seen))

    app.api.DeleteRange(api.DeleteRangeRequest(key=app.locked[app.holder]), timeout=60, metadata=app.log_in())
    cluster.wait_until("the waiter to get the lock", lambda: app.unnamed() or app.waiter in app.locked)
    app.running, written = False, list(app.written)
    cluster.wait_until("the last event", lambda: app.unnamed() or app.next[PREFIX + b"busy"] > written[-1])
    check.equal("the watch saw each write once, and no other",
                [revision for key, revision in app.seen if key == PREFIX + b"busy" and revision <= written[-1]], written)
    check.equal("the page names every error", app.unnamed(), [])
    cluster.say(f"errors: {sorted(app.errors)}")
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
