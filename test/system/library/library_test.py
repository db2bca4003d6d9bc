#!/usr/bin/python3
"""libsynod keeps its promises, against Synod and against etcd.

 - deaths: the examples go on while the leader, which all of them talk to, is killed; by night also frozen.
 - promises: library/promises.c, over TLS and as a user.
 - hunger: every allocation of every example fails in turn (library/starve.c).

The production profile applies to Synod only, so a run with it leaves etcd out.
"""
import functools
import os
import re
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import production


class Scene:
    def __init__(self, run, check, system, name, size):
        self.run, self.etcd = run, system == "etcd"
        self.check = lambda what, got, wanted: check.equal(f"{system}, {name}: {what}", got, wanted)
        self.made = run.cluster(size=size, name=f"{system}-{name}", server=[cluster.DEBIAN_ETCD] if self.etcd else None,
                                extra=["--bcrypt-cost=4", "--election-timeout=500", "--heartbeat-interval=50"])
        self.one = self.made.members[0]
        self.secure = f"https://127.0.0.1:{run.take_ports(1)[0]}"
        self.variables = {"SYNOD_ENDPOINTS": self.one.endpoint, "SYNOD_TIMEOUT": "60s"}
        if self.made.profile:
            self.variables.update(SYNOD_CACERT=self.made.profile.ca, SYNOD_USER=production.APP.login, SYNOD_TEST_ROOT=production.ROOT.login)

    def start(self, name, *arguments, stdin=subprocess.PIPE, **variables):
        return self.run.spawn([f"{self.run.arguments.programs}/test/library_{name}", *arguments], text=True, stdin=stdin,
                              env={**self.run.environment(), **self.variables, **variables},
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def ends(self, what, process, last_input=None, status=0, says=""):
        output, errors = process.communicate(last_input, timeout=300)
        self.check(what, process.returncode if process.returncode == status and says in errors and "Sanitizer" not in errors
                   else (process.returncode, errors[-3000:]), status)
        return output

    def call(self, method, request):
        def answered():
            try:
                return [getattr(self.one.api, method)(request, timeout=2)]
            except cluster.grpc.RpcError:
                return None
        return cluster.wait_until(method, answered)[0]

    def create(self, key, value=b"v"):
        """Once, however often it has to be sent."""
        self.call("Txn", api.TxnRequest(compare=[{"key": key, "version": 0}], success=[{"request_put": {"key": key, "value": value}}]))

    def pairs(self, prefix):
        return self.call("Range", api.RangeRequest(key=prefix, range_end=prefix + b"\xff")).kvs

    def until(self, prefix, count):
        cluster.wait_until(f"{count} keys under {prefix}", lambda: len(self.pairs(prefix)) >= count, pause=0.005)

    def synod(self, words):
        subprocess.run([self.run.binary, *words.split(), "--endpoints", self.one.endpoint, "--timeout=60s", *self.made.client_flags()],
                       check=True, stdout=subprocess.DEVNULL, timeout=90)


def deaths(s, blow=signal.SIGKILL):
    leader = s.made.start().leader()
    s.one, third = (member for member in s.made.members if member is not leader)
    s.variables["SYNOD_ENDPOINTS"] = ",".join(member.endpoint for member in (leader, s.one, third))
    if s.etcd or blow == signal.SIGSTOP:  # some requests will get no answer
        s.variables["SYNOD_TIMEOUT"] = "8s"
    s.create(b"config/0")
    if not s.etcd:
        s.synod("queue set words --hold 2s")
    reloader, ann, web = s.start("reloader"), s.start("leader", "ann"), s.start("registry", "web")
    s.check("they begin", [one.stdout.readline() for one in (reloader, ann, web)], ["config/0 = v\n", "ann leads\n", "+ services/web\n"])
    bob = s.start("leader", "bob")
    s.until(b"boss/", 2)
    counters = [s.start("counter", f"by/{name}", "30") for name in "ab"]
    worker = s.start("worker", *map(str, range(30)))
    s.until(b"by/", 1)
    leader.send(blow)
    for i in range(1, 10):
        s.create(b"config/%d" % i, b"v" if i < 9 else b"stop")
    s.check("every change once", re.findall(r"\d", s.ends("reloader", reloader)), list("123456789"))
    for one in counters:
        s.ends("counter", one)
    s.check("every addition once", s.pairs(b"counter")[0].value, b"60")
    if s.etcd:
        s.ends("worker says why not", worker, status=1, says="does not support queues")
    else:
        s.ends("worker", worker)
        s.check("no job twice", {pair.version for pair in s.pairs(b"length/")}, {1})
    s.ends("the leader still leads", ann, "attack\n")
    s.check("then the next", bob.stdout.readline(), "bob leads\n")
    s.call("DeleteRange", api.DeleteRangeRequest(key=b"boss/", range_end=b"boss0"))
    s.ends("who is deposed", bob, "retreat\n", 1, "deposed")
    s.check("is fenced", [pair.key for pair in s.pairs(b"orders/")], [b"orders/attack"])
    s.ends("a service comes and goes", s.start("registry", "db"), "\n")
    s.check("and is seen", list(dict.fromkeys(iter(web.stdout.readline, "- services/db\n"))), ["+ services/db\n"])
    s.ends("registry", web, "\n")


def add_user(s):
    for words in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
        s.synod(words)
    s.variables["SYNOD_USER"] = "root:secret"


def start_with_own_security(s):
    key, certificate = (os.path.join(s.made.folder, name) for name in ("key", "certificate"))
    subprocess.run([*"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=m".split(), "-addext",
                    "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate], check=True, capture_output=True)
    s.made.extra += ["--cert-file", certificate, "--key-file", key, "--listen-client-urls",
                     f"{s.one.client_url},{s.secure}" if s.etcd else s.secure]
    s.made.start()
    add_user(s)
    s.variables.update(SYNOD_ENDPOINTS=s.secure, SYNOD_CACERT=certificate)


def promises(s):
    if s.made.profile:
        s.made.start()
    else:
        start_with_own_security(s)
    s.ends("all are kept", s.start("promises", *([] if s.etcd else ["synod"])))
    s.ends("a wrong password", s.start("reloader", SYNOD_USER="root:guess"), status=1, says="authentication failed")


def hunger(s):
    s.made.start()
    s.create(b"config/end", b"stop")
    runs = [("reloader/", "reloader"), ("by/", "counter", "by/a", "1"), ("boss/", "leader", "ann"), ("services/", "registry", "web")]
    if not s.etcd:
        s.synod("queue push words" + " spare" * 60)  # for the jobs that runs take and lose
        runs.append(("length/", "worker", "word"))
        if not s.made.profile:
            add_user(s)
    with open(os.path.join(s.made.folder, "input"), "w+", encoding="ascii") as file:
        print("attack", file=file, flush=True)
        started = [s.start(*command, STARVE=prefix, stdin=file if command[0] == "leader" else subprocess.DEVNULL) for prefix, *command in runs]
    for run, process in zip(runs, started):
        found = re.search(r"starved (\d+).*", s.ends(run[1], process))
        s.check(f"{run[1]} {found and found[0]}", bool(found) and int(found[1]) > 30, True)


def test(run):
    check = cluster.Checks()
    run.arguments.programs = os.path.abspath(run.arguments.programs or os.path.dirname(run.binary))
    parts = {"deaths": (deaths, 3), "promises": (promises, 1), "hunger": (hunger, 1),
             "frost": (functools.partial(deaths, blow=signal.SIGSTOP), 3)}

    def play(part, scene):
        part(scene)
        scene.made.stop()
    names = list(parts) if cluster.LEVEL == "nightly" else run.arguments.parts.split(",")
    cluster.side_by_side([functools.partial(play, parts[name][0], Scene(run, check, system, name, parts[name][1]))
                          for name in names for system in (["synod"] if run.profile else ["synod", "etcd"])], 400)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--programs", help="the tree in which library_programs is built (default: the server's)")
    parser.add_argument("--parts", default="deaths,promises,hunger", help="by day")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
