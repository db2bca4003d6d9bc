#!/usr/bin/python3
"""Ten staged failures: `synod status` and the dashboard name each, and what they advise helps.

The operator of this test knows nothing of what was staged: it reads the advice, and does that to the
members that are named in it. By day all ten happen at once, each to a cluster of its own; with --browser
(by night) one after the other, while a Chromium shows the page of the member that is hit.

--hold N stages failure N and keeps it for a person to find; --hold 0 draws one. It prints the addresses
and how to act on the machines, and not what it did, until it is ended.
"""
import contextlib
import functools
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from browser import Browser
from dashboard_page import HEALTHY, page_says
from tls_setup import Authority, command, peer_flags

SILENT = r"Degraded: {0} is silent since \d\d:\d\d, no further failure is safe"
DOWN = SILENT.replace("silent", "down")


class Site:
    """Three machines with TLS between them, and a client that keeps writing."""
    opening = threading.Lock()  # thirty first starts at once overwhelm a small machine

    def __init__(self, run, name, authority, proxied=True):
        self.run, self.authority, self.name = run, authority, name
        self.made = run.cluster(name=name, proxied=proxied, extra=["--quota-backend-bytes", str(8 << 20), "--value-compression", "off"])
        self.members = {m.name: m for m in self.made.members}
        self.drawn = run.random.sample(self.made.members, 3)
        self.ended = threading.Event()

    def open(self):
        for m in self.drawn:
            m.peer_url, m.advertised = (url.replace("http:", "https:") for url in (m.peer_url, m.advertised))
            self.certify(m)
        with self.opening:
            for m in self.drawn:
                self.start(m)
            self.made.wait_healthy()
        self.made.wait_ready()
        self.wait_for(0, HEALTHY)
        threading.Thread(target=self.write, daemon=True).start()

    def write(self):
        while not self.ended.wait(0.1):
            with contextlib.suppress(grpc.RpcError, ValueError):
                reply = self.drawn[2].api.Put(api.PutRequest(key=b"app/state", value=b"x" * 2000), timeout=2)
                if reply.header.revision % 1000 == 0:
                    self.synod("compact", "now")

    def close(self):
        self.ended.set()
        self.made.stop()
        if self.made.proxy:
            self.made.proxy.end()

    def synod(self, *arguments, timeout="2s"):
        return command(self.run, self.run.binary, *arguments, "--endpoints", ",".join(self.made.endpoints), "--timeout", timeout)

    def wait_for(self, code, verdict, finding=""):
        """Returns what `synod status` says, in one line."""
        said = [""]

        def holds():
            status, said[0] = self.synod("status")
            if any(len(line) > 80 for line in said[0].splitlines()):
                raise cluster.Failure("wider than 80 columns")
            flat = " ".join(said[0].split())
            return status == code and re.search(f"{finding}.* {verdict}$", flat) and flat
        try:
            return cluster.wait_until(f"exit code {code}, {finding} ... {verdict}", holds, 90, 0.5)
        except cluster.Failure as failure:
            raise cluster.Failure(f"{failure}\n{said[0]}") from None

    # What an operator can do to a machine.

    def start(self, m):
        self.made.server = ["env", f"LD_PRELOAD={self.run.folder}/bad_machine.so", f"BAD_DISK={m.data}.disk", f"BAD_CLOCK={m.data}.clock",
                            f"ASAN_OPTIONS={os.environ.get('ASAN_OPTIONS', '')}:verify_asan_link_order=0", *self.run.server]
        if not m.alive():
            m.start(*peer_flags(self.authority, f"{self.name}-{m.name}"), *(["--engine", self.run.engine] if self.run.engine else []))

    def restart(self, m):
        m.kill()
        self.start(m)

    def resume(self, m):
        m.send(signal.SIGCONT)

    def reconnect(self, source, sink):
        if self.made.proxy:
            self.made.proxy.cut(source.name, sink.name, "pass")

    def widen(self, m, rate=0):
        for other in self.members.keys() - {m.name} if self.made.proxy else ():
            self.made.proxy.slow(other, m.name, rate=rate)

    def relieve(self, m):
        pathlib.Path(f"{m.data}.disk").unlink(missing_ok=True)

    def synchronize(self, m):
        pathlib.Path(f"{m.data}.clock").unlink(missing_ok=True)

    def certify(self, m, source="good"):
        for kind in ("key", "pem"):
            shutil.copy(self.authority.file(source, kind), self.authority.file(f"{self.name}-{m.name}", kind))


# verb: (the advice that asks for it, what it is for a person)
REMEDIES = {
    "start": (r"Start (m\d) again", "M: start its process"),
    "restart": (r"and restart (m\d) with", "M: kill its process, and start it again"),
    "resume": (r"Resume (m\d)", "M: kill -CONT"),
    "reconnect": (r"Repair the network from (m\d) to (m\d)", "M N: open firewalls and routes from M to N"),
    "relieve": (r"workloads on the disk of (m\d)", "M: stop all else that uses its disk"),
    "synchronize": (r"Correct the clock of (m\d)", "M: set its clock"),
    "widen": (r"give (m\d) more network bandwidth", "M: give it a faster network"),
    "certify": (r"(m\d) has a wrong certificate.*? Install a valid", "M: install a new certificate of the cluster's authority"),
}


def follow(site, advice):
    for verb, (asks, _) in REMEDIES.items():
        for found in re.finditer(asks, advice):
            getattr(site, verb)(*(site.members[name] for name in found.groups()))
    for typed in re.findall(r"with `?synod (\w+ \w+)", advice):
        site.synod(*typed.split(), timeout="25s")


def fill(site, m, _):
    def refused():
        with contextlib.suppress(grpc.RpcError):
            m.api.Put(api.PutRequest(key=b"app/report", value=bytes(500000)), timeout=10)
        return m.api.Alarm(api.AlarmRequest(), timeout=30).alarms
    cluster.wait_until("the alarm", refused)


def lose(site, m, _):
    """Its member may make a file meanwhile. It would exit if that were a segment, which a new cluster begins at once."""
    cluster.wait_until("the next segment is ready", pathlib.Path(m.data, "log/0000000000000003.log").exists)
    cluster.wait_until("the directory is gone", lambda: shutil.rmtree(m.data, ignore_errors=True) or not os.path.exists(m.data))


def cut(site, m, other):
    site.made.proxy.cut(other.name, m.name)


def throttle(site, m, other):
    site.made.make_leader(other)
    site.widen(m, rate=3000)


def forge(site, m, _):
    site.certify(m, "forged")
    site.restart(m)


# (name, how it is staged, exit code, verdict, a part of the finding); {0} is hit, and {1} if it takes two
FAILURES = [
    ("dead", lambda site, m, _: m.kill(), 1, DOWN, "the process is not running"),
    ("frozen", lambda site, m, _: m.send(signal.SIGSTOP), 1, SILENT, "the process is frozen"),
    ("cut off one way", cut, 1, "Degraded: {0} cannot hear {1}[,;] .*", "cut in one direction"),
    ("slow disk", lambda site, m, _: pathlib.Path(f"{m.data}.disk").touch(), 1,
     "Degraded: {0} has a slow disk, one more failure is safe", r"a sync takes about \d\d\d ms"),
    ("full quota", fill, 1, "Degraded: writes are refused for a full quota, one more failure is safe", "NOSPACE"),
    ("lost directory", lose, 1,
     "Degraded: {0} has lost its data directory, no further failure is safe", "still running.*restart m. with"),
    ("clock off", lambda site, m, _: pathlib.Path(f"{m.data}.clock").touch(), 1,
     "Degraded: the clock of {0} is off, one more failure is safe", "90 s ahead"),
    ("lagging", throttle, 1, "Degraded: {0} is lagging, no further failure is safe", "s behind"),
    ("wrong certificate", forge, 1, "Degraded: {0} has a wrong certificate, no further failure is safe", "certificate verification failed"),
    ("no quorum", lambda site, m, other: (m.kill(), other.kill()), 3, "No quorum: start ({0} or {1}|{1} or {0})", "not running"),
]


def incident(site, number, browser=None):
    name, stage, code, verdict, finding = FAILURES[number - 1]
    verdict = verdict.format(*(m.name for m in site.drawn))
    site.open()
    if browser:
        browser.open(site.drawn[0].client_url)
        page_says(browser, HEALTHY)
    stage(site, *site.drawn[:2])
    advice = site.wait_for(code, verdict, finding)
    if browser:
        advice = page_says(browser, verdict, finding)
        if site.run.arguments.keep:
            browser.screenshot(f"{site.run.folder}/{number}.png")
    follow(site, advice)
    site.wait_for(0, HEALTHY)
    for m in site.drawn:
        m.api.Put(api.PutRequest(key=b"app/after", value=b"1"), timeout=60, wait_for_ready=True)
    if browser:
        page_says(browser, HEALTHY)
    site.close()
    cluster.say(f"  ok      {number:2} {name}: {re.search(verdict, advice)[0][:80]}")


def hold(site, number):
    name, stage, *_ = FAILURES[number - 1]
    orders = f"{site.run.folder}/do"
    os.mkfifo(orders)
    site.open()
    stage(site, *site.drawn[:2])
    cluster.say(f"Something has gone wrong just now.\n  export SYNOD_ENDPOINTS={','.join(site.made.endpoints)}\n"
                f"To act on a machine: echo start m1 >{orders}\n"
                + "".join(f"  {verb} {what}\n" for verb, (_, what) in REMEDIES.items()) + "  quit: end, and tell what it was")
    with open(os.open(orders, os.O_RDWR), encoding="utf-8") as lines:
        for line in iter(lines.readline, "quit\n"):
            verb, *names = line.split() or [""]
            known = verb in REMEDIES and len(names) == re.compile(REMEDIES[verb][0]).groups and set(names) <= site.members.keys()
            if known:
                getattr(site, verb)(*(site.members[name] for name in names))
            cluster.say(("done: " if known else "not understood: ") + line.strip())
    cluster.say(f"It was {number}, {name}, at {site.drawn[0].name}. Now:\n{site.synod('status')[1]}")


def test(run):
    subprocess.run(["cc", "-shared", "-fPIC", "-o", f"{run.folder}/bad_machine.so", f"{cluster.LIB}/bad_machine.c"], check=True)
    authority = Authority(run.folder, "authority")
    authority.issue("good")
    Authority(run.folder, "foreign").issue("forged")
    if run.arguments.hold is not None:
        hold(Site(run, "site", authority), run.arguments.hold or run.random.randint(1, len(FAILURES)))
        return
    numbers = run.arguments.number or range(1, len(FAILURES) + 1)
    browser = Browser(run) if run.arguments.browser else None
    if browser:
        browser.resize(1280)
    sites = [Site(run, f"site{number}", authority, FAILURES[number - 1][1] in (cut, throttle)) for number in numbers]
    stories = [functools.partial(incident, site, number, browser) for site, number in zip(sites, numbers)]
    for together in [[story] for story in stories] if browser else [stories]:
        cluster.side_by_side(together, 400)
    if browser:
        browser.close()
        if browser.errors:
            raise cluster.Failure(f"the page threw {browser.errors}")
    cluster.say(f"{len(sites)} failures were named, and the advice helped")


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("number", nargs="*", type=int, help="only these")
    parser.add_argument("--browser", action="store_true", help="look at the page too; with --keep, screenshots stay")
    parser.add_argument("--hold", type=int, choices=range(len(FAILURES) + 1), metavar="N")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
