#!/usr/bin/python3
"""Kubernetes' API server and controllers on Synod, with TLS and users, by the files of examples/kubernetes/.

The control plane begins on a real etcd and is moved by its backup, under a watch. Then controllers make pods, and under
each engine the leader is killed while clients write at all members. In the end all is killed, and a new API server, whose caches are
empty, must show what the old one acknowledged. There are no nodes: pods stay pending.
"""
import http.client
import itertools
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import threading
import time

import cluster
import consul_programs
import engine_rounds
import foreign

KUBERNETES = "1.34.3"
EXAMPLE = os.path.join(cluster.ROOT, "examples/kubernetes")
CORE = "/api/v1/namespaces/default/"
APPS = "/apis/apps/v1/namespaces/default/"
MAPS = CORE + "configmaps"
REPLICAS = 100
TOKEN = os.urandom(16).hex()


def programs(run):
    """The folder of kube-apiserver and kube-controller-manager."""
    return run.arguments.kubernetes or os.path.dirname(
        consul_programs.from_conda_forge("kube-apiserver", KUBERNETES, "--version", "kubernetes-server")[0])


def example_flags(name):
    with open(os.path.join(EXAMPLE, name), encoding="ascii") as file:
        return file.read().replace("/etc/kubernetes/pki/etcd", "pki").split()


def execute(run, *command, **environment):
    path = os.path.dirname(os.path.abspath(run.binary)) + ":" + os.environ["PATH"]
    done = subprocess.run(command, cwd=run.folder, env={**run.environment(), "PATH": path, **environment}, text=True,
                          capture_output=True, timeout=300, check=False)
    if done.returncode != 0:
        raise cluster.Failure(f"{' '.join(command)}: {done.stderr}")
    return done.stdout


class Storage:
    """Three members with the example's flags, but for names, places and ports."""

    def __init__(self, run, name, server=None):
        self.run = run
        self.made = run.cluster(name=name, server=server)
        self.members = self.made.members
        self.metrics = {member: f"http://127.0.0.1:{run.take_ports(1)[0]}" for member in self.members}
        for member in self.members:
            member.client_url = member.client_url.replace("http:", "https:")
            member.peer_url = member.advertised = member.peer_url.replace("http:", "https:")
        own = [*self.members[0].flags(), "--listen-metrics-urls"]
        self.made.extra = [flag.replace("10.0.0.1", "127.0.0.1") for flag in example_flags("member.flags")
                           if flag.split("=")[0] not in own]
        self.start()
        self.as_root(os.path.join(EXAMPLE, "users.sh"))

    def start(self):
        for member in self.members:
            if not member.alive():
                member.start("--listen-metrics-urls", self.metrics[member])
        cluster.wait_until("healthy members", lambda: all(
            cluster.http_get(url + "/health")[0] == 200 for url in self.metrics.values()), 120, 0.2)

    def as_root(self, *command, at=0):
        return execute(self.run, *command, ETCDCTL_ENDPOINTS=self.members[at].client_url, ETCDCTL_CACERT="pki/ca.crt",
                       ETCDCTL_CERT="pki/root.crt", ETCDCTL_KEY="pki/root.key", ETCDCTL_COMMAND_TIMEOUT="120s")

    def root_flags(self):
        return ["--endpoints", ",".join(member.client_url for member in self.members), "--cacert=pki/ca.crt", "--cert=pki/root.crt",
                "--key=pki/root.key"]

    def pairs(self, prefix="", at=0):
        return json.loads(self.as_root("etcdctl", "get", prefix, "--prefix", "-w", "json", at=at)).get("kvs", [])

    def metric(self, member, name):
        found = re.search(rf"(?m)^{name} (\S+)", cluster.http_get(self.metrics[member] + "/metrics", 30)[1])
        return float(found.group(1)) if found else 0

    def leader(self):
        return cluster.wait_until("a leader", lambda: next(
            (member for member in self.members if self.metric(member, "etcd_server_is_leader")), None), pause=0.2)


def with_members(flags, main, events):
    """Replaces the example's addresses with those of two Storages."""
    return [re.sub(r"10\.0\.0\.(\d):(\d+)", lambda found: {"2379": main, "2479": events}[found[2]]
                   .members[int(found[1]) - 1].endpoint, flag) for flag in flags]


class Kubernetes:
    """An API server. `flags` name its storage, and override the defaults here, such as --etcd-compaction-interval."""

    def __init__(self, run, programs, flags):
        self.run, self.programs, self.flags = run, programs, flags
        self.port = run.take_ports(1)[0]
        self.tls = ssl.create_default_context(cafile=os.path.join(run.folder, "pki/ca.crt"))
        config = {"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
                  "users": [{"name": "u", "user": {"token": TOKEN}}],
                  "clusters": [{"name": "c", "cluster": {"server": f"https://127.0.0.1:{self.port}",
                                                         "certificate-authority": "pki/ca.crt"}}]}
        for name, text in (("tokens", f"{TOKEN},admin,1,system:masters"), ("kubeconfig", json.dumps(config))):
            with open(os.path.join(run.folder, name), "w", encoding="ascii") as file:
                file.write(text)
        self.start()

    def spawn(self, name, *flags):
        with open(os.path.join(self.run.folder, name + ".log"), "ab") as log:
            return self.run.spawn([os.path.join(self.programs, name), *flags], stdout=log, stderr=log)

    def start(self):
        self.server = self.spawn(
            "kube-apiserver", "--bind-address=127.0.0.1", f"--secure-port={self.port}",
            "--advertise-address=192.0.2.1", "--tls-cert-file=pki/127.0.0.1.crt", "--tls-private-key-file=pki/127.0.0.1.key",
            "--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/16",
            "--service-account-issuer=https://test", "--service-account-key-file=pki/127.0.0.1.crt",
            "--service-account-signing-key-file=pki/127.0.0.1.key", "--etcd-compaction-interval=30s", *self.flags)
        for path in ("/readyz", CORE):
            self.insist("GET", path)

    def open(self, method, path, body=None, seconds=120):
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=self.tls, timeout=seconds)
        connection.request(method, path, body and json.dumps(body), {
            "Authorization": "Bearer " + TOKEN,
            "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"})
        return connection.getresponse()

    def attempt(self, method, path, body=None):
        """The answer; None unless it is a success."""
        try:
            with self.open(method, path, body) as response:
                return response.read() if response.status < 300 else None
        except (OSError, http.client.HTTPException):
            return None

    def insist(self, method, path, body=None):
        return cluster.wait_until(f"{method} {path}", lambda: self.attempt(method, path, body), 300, 0.2)

    def objects(self, path):
        return {item["metadata"]["name"]: item for item in json.loads(self.insist("GET", path))["items"]}

    def wait_for_pods(self, count):
        def there():
            page = json.loads(self.insist("GET", CORE + "pods?limit=1"))
            return len(page["items"]) + page["metadata"].get("remainingItemCount", 0) == count
        cluster.wait_until(f"{count} pods", there, 1800, 3)


class Ledger:
    """Creates config maps, remembers those that were acknowledged, and watches them over one connection."""

    def __init__(self, kube):
        self.kube, self.numbers = kube, itertools.count()
        self.acknowledged, self.seen, self.failed, self.slowest = {}, [], 0, 0
        stream = kube.open("GET", MAPS + "?watch=1&timeoutSeconds=86400&labelSelector=ledger", seconds=None)
        self.watcher = threading.Thread(target=lambda: self.seen.extend(json.loads(line)["object"] for line in stream),
                                        daemon=True)
        self.watcher.start()

    def write(self):
        name, began = f"entry-{next(self.numbers)}", time.monotonic()
        answer = self.kube.attempt("POST", MAPS, {"metadata": {"name": name, "labels": {"ledger": "yes"}},
                                                  "data": {"value": os.urandom(200).hex()}})
        self.slowest = max(self.slowest, time.monotonic() - began)
        if answer:
            self.acknowledged[name] = json.loads(answer)
        else:
            self.failed += 1
        return answer

    def write_for(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.write()
            time.sleep(0.3)

    def missing_in(self, objects):
        found = {item["metadata"].get("name"): (item["metadata"], item.get("data")) for item in objects}
        return [name for name, item in self.acknowledged.items() if found.get(name) != (item["metadata"], item["data"])]

    def check_watch(self, check):
        last = json.loads(cluster.wait_until("a write", self.write, 300, 1))
        cluster.wait_until("its event", lambda: last in self.seen or not self.watcher.is_alive(), 300, 0.2)
        check.equal(f"the same watch has seen all {len(self.acknowledged)} writes", self.missing_in(self.seen)[:5], [])
        versions = [int(item["metadata"].get("resourceVersion", 0)) for item in self.seen]
        check("each once, and in order", versions == sorted(set(versions)))


def deploy(kube, numbers):
    for number in numbers:
        labels = {"app": f"app-{number}"}
        container = {"name": "main", "image": "example/app:1",
                     "env": [{"name": f"SETTING_{i}", "value": "x" * 200} for i in range(5)]}
        kube.insist("POST", APPS + "deployments", {"metadata": {"name": labels["app"]}, "spec": {
            "replicas": REPLICAS, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}})


def move(check, kube, main):
    """As the example's README says it."""
    kube.server.send_signal(signal.SIGSTOP)

    def saved():
        before = main.pairs()
        main.as_root("etcdctl", "snapshot", "save", "etcd.db")
        return before == main.pairs() and before
    pairs = cluster.wait_until("a backup with the last write", saved, 300)
    main.made.stop()
    main.made.server = None
    for member in main.members:
        member.data += "-synod"
        flags = member.flags()
        execute(main.run, "synod", "snapshot", "restore", "etcd.db", *(
            f"{flag}={flags[flags.index(flag) + 1]}" for flag in
            ("--name", "--data-dir", "--initial-cluster", "--initial-cluster-token", "--initial-advertise-peer-urls")))
    main.start()
    lasting = [[pair for pair in side if "lease" not in pair] for side in (pairs, main.pairs())]
    check(f"Synod has etcd's {len(lasting[0])} objects, with their revisions", lasting[0] == lasting[1])
    stranger = main.as_root("sh", "-c", "synod get a --cert pki/127.0.0.1.crt --key pki/127.0.0.1.key 2>&1; true")
    check("and its users: another certificate of the authority is refused", "permission denied" in stranger, stranger)
    kube.server.send_signal(signal.SIGCONT)


def endure(run, kube, ledger, storages):
    """Each leader dies while controllers replace pods. The first cluster also has the concurrent writers."""
    seconds = run.arguments.minutes * 60 / len(cluster.ENGINES)
    for engine in engine_rounds.rounds(run, storages[0].root_flags()):
        end = time.monotonic() + seconds
        ledger.slowest, before = 0, len(ledger.acknowledged)
        engine_rounds.switch(run, storages[1].root_flags(), engine)
        ledger.write_for(seconds / 6)
        victims = [storage.leader() for storage in storages]
        for name in kube.objects(CORE + "pods?limit=20"):
            kube.attempt("DELETE", CORE + "pods/" + name)
        for storage, victim in zip(storages, victims):
            if storage.made.living() != storage.members:
                raise cluster.Failure("a member has ended by itself")
            threading.Timer(run.random.random() / 50, victim.kill).start()
        ledger.write_for(seconds / 3)
        cluster.wait_until(f"a write under {engine} without its leader", ledger.write, 120, 0.3)
        for storage in storages:
            storage.start()
        ledger.write_for(end - time.monotonic())
        memory = max(cluster.resident_bytes(member.process.pid) for member in storages[0].members)
        cluster.say(f"  {engine}: {victims[0].name} killed; {len(ledger.acknowledged) - before} writes, "
                    f"{ledger.failed} failed so far; slowest {ledger.slowest:.2f} s; largest member {memory >> 20} MiB")


def freeze(ledger, main):
    """Figures only: the leader freezes, and is killed after so long, as by a watchdog."""
    for seconds in (3, 45):
        leader = main.leader()
        ledger.slowest = 0
        leader.send(signal.SIGSTOP)
        watchdog = threading.Timer(seconds, leader.kill)
        watchdog.start()
        ledger.write_for(seconds + 3)
        watchdog.join()
        main.start()
        cluster.say(f"  the leader frozen, and killed after {seconds} s: slowest write {ledger.slowest:.1f} s")


def test(run):
    check, given = cluster.Checks(), run.arguments
    folder = programs(run)
    execute(run, os.path.join(EXAMPLE, "certificates.sh"), "pki", "127.0.0.1")
    main, events = Storage(run, "main", [given.etcd] if given.etcd else foreign.etcd()), Storage(run, "events")
    kube = Kubernetes(run, folder, with_members(example_flags("apiserver.flags"), main, events))
    controllers = kube.spawn("kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0", "--kube-api-qps=100",
                             "--leader-elect-lease-duration=180s", "--leader-elect-renew-deadline=150s")
    ledger = Ledger(kube)
    deploy(kube, range(2))
    kube.wait_for_pods(2 * REPLICAS)
    ledger.write_for(3)
    pods = kube.objects(CORE + "pods")
    move(check, kube, main)
    ledger.check_watch(check)
    check("the API server shows the same pods and resource versions", kube.objects(CORE + "pods") == pods)

    deployments = max(2, given.pods // REPLICAS)
    deploy(kube, range(2, deployments))
    kube.wait_for_pods(deployments * REPLICAS)
    endure(run, kube, ledger, [main, events])
    kube.wait_for_pods(deployments * REPLICAS)
    ledger.check_watch(check)
    check("the controllers have kept their office", controllers.poll() is None)
    check("the API server compacts", main.metric(main.leader(), "etcd_debugging_mvcc_compact_revision") >
          max(int(pod["metadata"]["resourceVersion"]) for pod in pods.values()))
    check("events are in their own cluster", events.pairs("/registry/events/") and not main.pairs("/registry/events/"))
    controllers.kill()
    freeze(ledger, main)

    pods = kube.objects(CORE + "pods")
    kube.server.kill()
    main.made.stop()
    main.start()
    check("all members have the same pods", all(a == b for a, b in itertools.pairwise(
        main.pairs("/registry/pods/", at) for at in range(3))))
    kube.start()
    check(f"a new API server shows the same {len(pods)} pods", kube.objects(CORE + "pods") == pods)
    check.equal("and every write that was acknowledged", ledger.missing_in(kube.objects(MAPS).values())[:5], [])
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--kubernetes", metavar="DIR", type=os.path.abspath,
                        help=f"has kube-apiserver and kube-controller-manager (default: {KUBERNETES} from PATH or conda-forge)")
    parser.add_argument("--etcd", metavar="FILE", type=os.path.abspath, help="3.6 or later (default: built from its Go module)")
    parser.add_argument("--pods", type=int, default=1000)
    parser.add_argument("--minutes", type=int, default=3, help="for all engines together")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
