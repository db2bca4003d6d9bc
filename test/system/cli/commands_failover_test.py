#!/usr/bin/python3
"""Every command that talks to a cluster works while one member fails, and keeps its credentials to that cluster.

Each row of TABLE runs against the production profile, with m1, m2 and m3 as its endpoints, under these conditions:

  dead        m1 was killed
  frozen      m1 was stopped by SIGSTOP
  cut-off     m1 reaches no peer, but clients reach it
  forwarded   all members are healthy, and advertise client URLs at which nothing listens
  healthy     the control, which runs only on request: a row that fails here has another fault than failover

Three more conditions have their own rows:

  plaintext   the members advertise http:// URLs. A command that was given https:// sends no credentials there
  foreign     the same for https:// URLs at which another cluster answers
  no-quorum   all members run, but two have lost their data. `member list` claims no fault tolerance

A new command needs a row in TABLE, or an entry in OFFLINE. If it discovers members, add it to DISCOVERING too.
"""
from __future__ import annotations

import concurrent.futures
import contextlib
import dataclasses
import functools
import itertools
import json
import os
import pathlib
import re
import select
import shlex
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import apply_site
import archives
import cluster
import etcd_api as api
import production
from production import APP, ROOT
from zookeeper_import import snapshot

FAULTS = ("dead", "frozen", "cut-off")
CONDITIONS = ("frozen", "dead", "forwarded", "cut-off", "plaintext", "foreign", "no-quorum")
OFFLINE = {"demo", "init", "serve", "quorum", "recover", "journal", "version", "help"}  # not clients of an existing cluster
ELECTION_TIMEOUT_MS = 3000  # a busy machine must not depose the leader
PATIENCE = 45  # seconds for a command, or for its effect
# Concurrent conditions, and concurrent rows on one cluster. With more, TLS handshakes time out on two busy cores.
WORKERS, SLEEPING_WORKERS = 2, 5  # the second is for conditions in which a row mostly waits for m1
BUSY = ("little CPU", "slow disk", "slow link", "lagging")  # states of a running member on a busy machine
NUMBERS = itertools.count(1)


def expect(holds: object, complaint: str) -> None:
    if not holds:
        raise cluster.Failure(complaint)


def closed_port(run: cluster.Run, keep: list[socket.socket]) -> int:
    """Bound without listening, so it refuses connections."""
    keep.append(socket.socket())
    keep[-1].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # an earlier run's connections may linger
    keep[-1].bind(("127.0.0.1", run.take_ports(1)[0]))
    return int(keep[-1].getsockname()[1])


# --- Clusters under a condition --------------------------------------------------------------------------------------


class Command:
    """A running synod command."""

    def __init__(self, run: cluster.Run, line: str, variables: dict[str, str]) -> None:
        self.paths = [pathlib.Path(run.folder, f"command-{next(NUMBERS)}.{name}") for name in ("out", "err")]
        with open(self.paths[0], "wb") as out, open(self.paths[1], "wb") as err:
            self.process = run.spawn([run.binary, *shlex.split(line)], stdout=out, stderr=err,
                                     env={**run.environment(), "TMPDIR": run.folder, **variables})

    @property
    def out(self) -> str:
        return self.paths[0].read_text(errors="replace")

    @property
    def text(self) -> str:
        return self.out + self.paths[1].read_text(errors="replace")

    def json(self) -> Any:
        return json.loads(self.out)

    def wait(self, seconds: float = PATIENCE) -> int:
        try:
            return int(self.process.wait(seconds))
        except subprocess.TimeoutExpired:
            self.process.kill()
            raise cluster.Failure(f"it did not exit within {seconds} s") from None


class Site:
    """Three members, of which m2 leads and never fails. Subclasses start them."""

    def __init__(self, run: cluster.Run, condition: str) -> None:
        self.run, self.condition, self.faulty = run, condition, condition in FAULTS
        self.urls: list[str] = []
        self.ca, self.logins = run.profile.ca, {user: user.login for user in (ROOT, APP)}
        self.values: dict[str, str] = {}  # for the {names} in rows
        self.sockets: list[socket.socket] = []

    def start(self, line: str, urls: Sequence[str], user: production.User = ROOT, **more: str) -> Command:
        return Command(self.run, line, {"SYNOD_ENDPOINTS": ",".join(urls), "SYNOD_CACERT": self.ca, "SYNOD_USER": self.logins[user],
                                        **more})

    def ask(self, line: str, codes: Sequence[int] = (0,)) -> str:
        """Prepares or verifies a row. It goes to m2 alone, so it does not depend on failover."""
        command = self.start(line, self.urls[1:2], SYNOD_TIMEOUT="60s")
        expect(command.wait(120) in codes, f"the test's own `synod {line}` failed: {command.text}")
        return command.out

    def status(self) -> Any:
        command = self.start("status --json", self.urls[1:2])
        command.wait()
        return command.json() if command.out.startswith("{") else {}

    def report(self, name: str) -> Any:
        """A running member's own report, or nothing."""
        return next((one.get("report", {}) for one in self.status().get("members", []) if one["name"] == name and one["alive"]), {})

    def names(self) -> set[str]:
        return {member["name"] for member in json.loads(self.ask("member list --json"))}

    def closed_url(self) -> str:
        return f"https://127.0.0.1:{closed_port(self.run, self.sockets)}"

    def fail(self) -> None:
        """Applies the condition to m1."""
        raise NotImplementedError

    def stop(self) -> None:
        raise NotImplementedError


class Members(Site):
    """A cluster with the production profile. `advertise` returns the client URL that a member advertises."""

    def __init__(self, run: cluster.Run, condition: str, name: str, advertise: Callable[[int], str] | None = None) -> None:
        super().__init__(run, condition)
        self.made = run.cluster(name=f"{condition}-{name}", spare=1, proxied=condition == "cut-off")
        self.advertise, self.consul = advertise, name == "data"
        self.urls = [member.client_url for member in self.made.members]
        self.consul_urls = [f"https://127.0.0.1:{port}" for port in run.take_ports(3)]
        self.values = {"all": ",".join(self.urls), "ca": self.ca, "root": ROOT.login, "consul": ",".join(self.consul_urls),
                       "token": run.profile.token_file(ROOT), "m1_peer": self.made.members[0].advertised,
                       "m4_peer": self.made.machines[3].advertised}
        for member in self.made.members:
            self.launch(member)
        self.made.wait_ready(120)
        self.made.make_leader(self.made.members[1])

    def launch(self, member: cluster.Member) -> None:
        flags = [*member.flags(), f"--election-timeout={ELECTION_TIMEOUT_MS}"]
        advertised = flags.index("--advertise-client-urls") + 1
        if self.condition == "forwarded":
            flags[advertised] = self.closed_url()
        if self.advertise:
            port = self.run.take_ports(1)[0]
            flags[flags.index("--listen-client-urls") + 1] += f",http://127.0.0.1:{port}"
            flags[advertised] = self.advertise(port)
        if self.consul:
            flags.append(f"--listen-consul-urls={self.consul_urls[self.made.members.index(member)]}")
        with open(member.log_path, "ab") as log:
            member.process = self.run.spawn([*self.run.server, *self.run.pinned, *flags], stdout=log, stderr=log)
        if self.made.proxy:
            self.made.proxy.party(member.name, member.process.pid)

    def fail(self) -> None:
        first, second, _ = self.made.members
        self.made.make_leader(second)
        self.made.settle()
        if self.condition == "dead":
            first.kill()
        elif self.condition == "frozen":
            first.send(signal.SIGSTOP)
        elif self.condition == "cut-off":
            for other in self.made.machines[1:]:
                self.made.proxy.cut(first.name, other.name)
                self.made.proxy.cut(other.name, first.name)
            cluster.wait_until("m1 has no leader", lambda: getattr(first.status(5), "leader", None) == 0, pause=0.2)
        wanted = {"m2", "m3"} if self.faulty else {"m1", "m2", "m3"}
        cluster.wait_until(f"m2 hears the votes of {sorted(wanted)}", lambda: self.voters() == wanted, pause=0.2)

    def voters(self) -> set[str]:
        request = urllib.request.Request(f"{self.urls[1]}/status.json", headers={"Authorization": self.made.access.root[0][1]})
        return {one["name"] for one in json.loads(fetch(request))["members"] if one["alive"] and one.get("report", {}).get("votes")}

    def stop(self) -> None:
        self.made.stop()
        if self.made.proxy:
            self.made.proxy.end()


class Deployment(Site):
    """Members that run from the folders of `synod init`, which `synod apply` needs."""

    def __init__(self, run: cluster.Run, condition: str, advertise: Callable[[apply_site.Site], str] | None = None) -> None:
        super().__init__(run, condition)
        self.hosts = hosts = apply_site.Site(run, f"{condition}-deployment", [1, 2, 3])
        self.urls = [f"https://{apply_site.host(number)}:{hosts.ports[0]}" for number in (1, 2, 3)]
        self.ca, self.logins = hosts.path("secrets/client-ca.crt"), {ROOT: f"root:{hosts.password('root')}"}
        self.values = {"folder": hosts.folder}
        self.settings = {"ETCD_ELECTION_TIMEOUT": str(ELECTION_TIMEOUT_MS), "ETCD_BCRYPT_COST": "4"}
        for number in 1, 2, 3:
            url = advertise(hosts) if advertise else self.closed_url() if condition == "forwarded" else self.urls[number - 1]
            hosts.start(number, more={**self.settings, "ETCD_ADVERTISE_CLIENT_URLS": url})
        self.ask(f"apply {hosts.folder} --bootstrap")
        hosts.settle()

    def fail(self) -> None:
        if self.condition == "frozen":
            self.hosts.processes[1].send_signal(signal.SIGSTOP)
        elif self.faulty:
            self.hosts.kill(1)
        if self.condition == "cut-off":  # peers accept no calls from a member that they cannot call back
            elsewhere = f"https://{apply_site.host(1)}:{self.run.take_ports(1)[0]}"
            self.hosts.start(1, more={**self.settings, "ETCD_LISTEN_PEER_URLS": elsewhere})
            self.hosts.wait_state(apply_site.MEMBER, 1)
        cluster.wait_until("m2 has a quorum", lambda: self.start("get k --count-only", self.urls[1:2]).wait() == 0)

    def stop(self) -> None:
        self.hosts.kill(1, 2, 3)


def fetch(request: urllib.request.Request) -> bytes:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=production.TLS))
    with opener.open(request, timeout=PATIENCE) as reply:
        return bytes(reply.read())


# --- Rows ------------------------------------------------------------------------------------------------------------

Step = Callable[["Trial"], object]
BY_MEMBER = 256  # as an exit code: 1 if the command reports a member as failed, and otherwise 0
CHECKED = 257  # as an exit code: 0 or 1, which the row's check decides


@dataclasses.dataclass(frozen=True)
class Row:
    """In each text, {k} is a name that only this row uses. Trial and the sites define the other {names}."""
    line: str
    prints: str = ""  # a pattern for its standard output
    before: str = ""  # commands, separated by ";", that run before m1 fails
    after: tuple[str, str] | None = None  # a command that shows the effect, and a pattern for its output
    check: Step | None = None  # raises Failure
    prepare: Step | None = None  # runs just before the command
    until: Step | None = None  # the command gets SIGTERM once this is true
    code: int = 0
    only_with_fault: bool = False
    user: production.User = ROOT


class Trial:
    """One row under one condition."""

    command: Command

    def __init__(self, row: Row, site: Site, others: dict[str, Site]) -> None:
        self.row, self.site, self.others, number = row, site, others, next(NUMBERS)
        self.values = {**site.values, **{name: ",".join(other.urls) for name, other in others.items()},
                       "k": f"row{number}x", "id": f"{0xa0000 + number:x}", "synod": site.run.binary}
        self.helpers: list[Command] = []
        self.failed: set[str] = set()  # the members that the command reports as failed

    @property
    def members(self) -> Members:
        assert isinstance(self.site, Members)
        return self.site

    def fill(self, text: str) -> str:
        return re.sub(r"\{([a-z]\w*)\}", lambda found: self.values[found[1]], text)

    def ask(self, line: str, codes: Sequence[int] = (0,)) -> str:
        return self.site.ask(self.fill(line), codes)

    def write(self, name: str, content: bytes) -> None:
        path = pathlib.Path(self.site.run.folder, self.fill(name))
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)

    def set_up(self) -> None:
        for line in filter(None, self.row.before.split(";")):
            self.ask(f"{line} --endpoints {{all}}" if line.split()[0] == "limit" else line)  # limits are per member

    def execute(self) -> None:
        row, site = self.row, self.site
        patience = {"SYNOD_TIMEOUT": site.run.arguments.timeout} if site.run.arguments.timeout else {}
        if row.prepare:
            row.prepare(self)
        self.command = command = site.start(self.fill(row.line), site.urls, row.user, **patience)
        self.helpers.append(command)
        if until := row.until:
            cluster.wait_until("the command works", lambda: command.process.poll() is not None or until(self), PATIENCE, 0.2)
            expect(command.process.poll() is None, f"it exited with {command.process.returncode}, instead of running on")
            command.process.terminate()
        code, wanted = command.wait(), row.code
        expect(code in ((0, 1) if wanted in (BY_MEMBER, CHECKED) else (wanted,)), f"it exited with {code}")
        expect(re.search(self.fill(row.prints), command.out, re.DOTALL), f"its output lacks {self.fill(row.prints)!r}")
        if row.after:
            found = self.ask(row.after[0], (0, 1, 3))
            expect(re.search(self.fill(row.after[1]), found, re.DOTALL), f"afterwards, `{row.after[0]}` prints {found!r}")
        if row.check:
            row.check(self)
        expect(wanted != BY_MEMBER or code == bool(self.failed), f"it exited with {code}, and reports {sorted(self.failed)} as failed")

    def problem(self) -> str:
        """Runs the row, and returns what is wrong."""
        try:
            self.execute()
        except (cluster.Failure, ValueError, LookupError, OSError) as error:
            said = f"; it said: {self.command.text[:500]}" if hasattr(self, "command") else ""
            return " ".join(f"{error if isinstance(error, cluster.Failure) else repr(error)}{said}".split())
        finally:
            for helper in self.helpers:
                helper.process.kill()
        return ""


def printed(pattern: str) -> Step:
    return lambda trial: re.search(trial.fill(pattern), trial.command.out)


def holder(line: str) -> Step:
    """Keeps a lock or a leadership during the row."""
    def prepare(trial: Trial) -> None:
        trial.helpers.append(trial.site.start(trial.fill(f"{line} --ttl 120s"), trial.site.urls[1:2], SYNOD_TIMEOUT="60s"))
        cluster.wait_until(f"the test's own `{line}`", lambda: trial.helpers[0].out)
    return prepare


def note_revision(trial: Trial) -> None:
    trial.values["revision"] = str(json.loads(trial.ask("put {k} first --json"))["header"]["revision"])
    trial.values["next"] = str(json.loads(trial.ask("put {k} second --json"))["header"]["revision"])


def note_era(trial: Trial) -> None:
    trial.values |= {"era": str(json.loads(trial.ask("member engine --json"))["era"]), "closed": trial.site.closed_url()}


def note_port(trial: Trial) -> None:
    trial.values["port"] = str(trial.site.run.take_ports(1)[0])


def note_token(trial: Trial) -> None:
    trial.values["token_id"] = json.loads(trial.ask("user token add {k} --json"))["id"]


def reports(trial: Trial, failed: dict[str, bool], must_notice_cut: bool = False) -> None:
    """`failed` has each member's name or endpoint. A member that is cut off may still serve a request that needs no quorum."""
    names = {url.removeprefix("https://"): f"m{number}" for number, url in enumerate(trial.site.urls, 1)}
    failed = {names.get(name, name): value for name, value in failed.items()}
    expect(sorted(failed) == ["m1", "m2", "m3"], f"it lists {sorted(failed)}")
    trial.failed = {name for name in failed if failed[name]}
    allowed = [{"m1"} if trial.site.faulty else set()] + [set()] * (trial.site.condition == "cut-off" and not must_notice_cut)
    expect(trial.failed in allowed, f"it reports {sorted(trial.failed)} as failed")


def is_busy(status: Any) -> bool:
    return any(member["state"] in BUSY for member in status["members"])


def check_status(trial: Trial) -> None:
    status, code = trial.command.json(), trial.command.process.returncode
    reports(trial, {member["name"]: member["state"] not in ("up", *BUSY) for member in status["members"]}, must_notice_cut=True)
    allowed = [(1, 0)] if trial.site.faulty else [(0, 1), (1, 1), (1, 0)] if is_busy(status) else [(0, 1)]
    expect((code, status["verdict"]["failures_tolerated"]) in allowed, f"it exited with {code}, and its verdict is {status['verdict']}")


def check_endpoints(trial: Trial) -> None:
    reports(trial, {one["endpoint"]: not one["answers"] or bool(one["errors"]) for one in trial.command.json()}, must_notice_cut=True)


def check_states(trial: Trial) -> None:
    reports(trial, {member["name"]: member["state"] not in ("up", *BUSY) for member in trial.command.json()}, must_notice_cut=True)


def check_defrag(trial: Trial) -> None:
    reports(trial, {one["endpoint"]: not one["done"] for one in map(json.loads, trial.command.out.splitlines())})


def check_top(trial: Trial) -> None:
    reports(trial, {member["name"]: "error" in member for member in trial.command.json()["members"]})


def check_limit(host: str, exists: bool = True) -> Step:
    def check(trial: Trial) -> None:
        answer = trial.command.json()
        reports(trial, {member["name"]: not member["reached"] for member in answer["members"]})
        holders = {name for limit in answer["limits"] if limit["name"] == host for name in limit["members"]}
        expect(holders == ({"m1", "m2", "m3"} - trial.failed if exists else set()), f"the limit is on {sorted(holders)}")
    return check


def claimed_tolerance(text: str) -> int | None:
    if found := re.search(r"tolerates (\d+) failure", text):
        return int(found[1])
    if "one more failure is safe" in text:
        return 1
    return 0 if "no further failure is safe" in text else None


def check_tolerance(trial: Trial) -> None:
    claimed, status = claimed_tolerance(trial.command.out), trial.site.status()
    tolerated = status["verdict"]["failures_tolerated"]
    may_change = not trial.site.faulty and (is_busy(status) or any(state in trial.command.out for state in BUSY))
    expect(claimed in ((0, 1) if may_change else (tolerated,)), f"it claims to tolerate {claimed} failures, and `synod status` {tolerated}")


def check_change(trial: Trial) -> None:
    """Just after a change the monitor may be more cautious than later, but a command must never promise more."""
    def agrees() -> bool:
        status = trial.site.status()
        return bool(status) and (is_busy(status) or status["verdict"]["failures_tolerated"] >= claimed)

    if claimed := claimed_tolerance(trial.command.out):
        expect(not (trial.site.faulty and "m1" in trial.site.names()), f"it claims to tolerate {claimed} more, although m1 has failed")
        cluster.wait_until(f"`synod status` also tolerates {claimed}", agrees, PATIENCE, 0.2)


def check_refusal(trial: Trial) -> None:
    expect("m3" in trial.site.names(), "m3 was removed")
    expect("m1" in trial.command.text and "m2" not in trial.command.text, "it does not blame exactly m1")


def add_learner(trial: Trial) -> None:
    """Like the next two functions, it skips the steps that earlier rows have taken."""
    if trial.values["m4_peer"] not in trial.ask("member list"):
        trial.ask("member add m4 --peer-urls {m4_peer} --learner")
    listed = json.loads(trial.ask("member list --json"))
    trial.values["m4"] = next(member["id"] for member in listed if trial.values["m4_peer"] in member["peer_urls"])


def replace_first(trial: Trial) -> None:
    """A promotion needs healthy voters, so m1 is removed first. It remains the first endpoint."""
    site, spare = trial.members, trial.members.made.machines[3]
    if "m1" in site.names():
        trial.ask("member remove m1 --force")
    add_learner(trial)
    if not spare.alive():
        spare.joined = site.made.machines[1:]
        site.launch(spare)
    slot = site.report("m2").get("slot", 1)
    cluster.wait_until("m4 has caught up", lambda: site.report("m4").get("slot", 0) >= slot, pause=0.2)
    note_era(trial)


def promote_learner(trial: Trial) -> None:
    replace_first(trial)
    if '"is_learner":true' in trial.ask("member list --json"):
        trial.ask("member promote m4")
    cluster.wait_until("m4 votes", lambda: trial.site.report("m4").get("votes"), pause=0.2)
    note_era(trial)


def check_backup(trial: Trial) -> None:
    files = list(pathlib.Path(trial.site.run.folder, trial.values["k"]).glob("*.db"))
    expect(len(files) == 1 and files[0].name != "unconfirmed.db", f"it wrote {files}")
    saved = json.loads(trial.ask(f"snapshot status {files[0]} --json"))["revision"]
    expect(saved >= int(trial.values["next"]), f"the file ends at revision {saved}, before a write that m1 has missed")


def prepare_backup(trial: Trial) -> None:
    note_revision(trial)
    os.mkdir(os.path.join(trial.site.run.folder, trial.values["k"]))


def prepare_archive(trial: Trial) -> None:
    trial.ask("archive keygen {k}.key")
    trial.ask("put {k} 1")
    trial.values["now"] = str(archives.now_ms())


def archived(trial: Trial) -> bool:
    listed = trial.ask("archive list {k} --key-file {k}.key --json", range(5))
    return bool(listed) and any(one.get("to_ms", 0) > int(trial.values["now"]) for one in json.loads(listed)["histories"])


def proxy_forwards(trial: Trial) -> bool:
    """Once the proxy says that it is ready, the first write must succeed."""
    url = trial.fill("http://127.0.0.1:{port}")
    if cluster.http_get(f"{url}/readyz")[0] != 200:
        return False
    put = Command(trial.site.run, trial.fill(f"put {{k}} new --endpoints {url} --user {APP.login}"), {})
    expect(put.wait() == 0, f"a put through the proxy failed: {put.text}")
    return True


def agent_registered(trial: Trial) -> bool:
    url = trial.fill(f"{trial.members.consul_urls[1]}/v1/catalog/nodes")
    return trial.values["k"].encode() in fetch(urllib.request.Request(url, headers={"X-Consul-Token": ROOT.consul_token}))


def mirrored(trial: Trial) -> bool:
    return trial.others["source"].ask(trial.fill("get {k} --value-only"), (0, 3)) == "old"


def check_import(trial: Trial) -> None:
    ours, theirs = (json.loads(site.ask("get imported --json"))["kvs"] for site in (trial.site, trial.others["origin"]))
    expect(ours == theirs, f"the copy is {ours}, and the original {theirs}")


def seed_source(trial: Trial) -> None:
    trial.ask("put moved/a 1")


def split(trial: Trial) -> None:
    if "moved/" not in trial.ask("shard list"):
        seed_source(trial)
    trial.ask(f"shard split moved/ --to {trial.others['target'].urls[1]}")


def check_split(trial: Trial) -> None:
    expect(trial.others["target"].ask("get moved/a --value-only") == "1", "the target lacks the key")


def describe(numbers: list[int]) -> Step:
    """Lists these members and a new user in cluster.yaml."""
    def prepare(trial: Trial) -> None:
        assert isinstance(trial.site, Deployment)
        trial.site.hosts.describe(numbers, apply_site.USERS + trial.fill("  {k}: {read: [shared/]}\n"))
    return prepare


def check_apply(trial: Trial) -> None:
    notes = json.loads(trial.command.out.splitlines()[-1])["notes"]
    reports(trial, {name: any(note.startswith(name) for note in notes) for name in ("m1", "m2", "m3")})


def version(number: int, value: str = "new") -> tuple[str, str]:
    return "get {k} --json", f'"value":"{value}",[^}}]*"version":{number}\\b'


def length(kind: str, number: int) -> tuple[str, str]:
    return f"{kind} show {{k}} --json", f'"length":{number},'


def lacks(text: str) -> str:
    return f"^(?=.)(?!.*{text})"


App = functools.partial(Row, user=APP)
OLD, LEASE, NOTHING = "put {k} old", "lease grant 600 --id {id}", r"^\Z"
GONE, UNLOCKED = ("get {k} --count-only", r"^0\n"), ("lock --line {k}", "no holders")
USER, ROLE = "user add {k}:secret", "role add {k}"
BENCH = "--total 10 --prefix {k}/ --json"
TEN_DONE = '"done":10,"errors":0'
STREAM_BENCH = "--duration 1s --rate 100 --publishers 3 --consumers 3 --json"

OBSERVING = [
    Row("status --json", check=check_status, code=CHECKED),
    Row("status --watch", until=printed("Healthy|Degraded"), check=check_tolerance, code=-signal.SIGTERM),
    Row("status --per-endpoint --json", check=check_endpoints, code=BY_MEMBER),
    Row("status --per-endpoint --cluster --json", check=check_endpoints, code=BY_MEMBER),
    Row("member list", check=check_tolerance),
    Row("member list --json", check=check_states),
    Row("member engine --json", r'"voters":\["m\d","m\d","m\d"\]'),
    Row("member quorum", "majority, with 3 members"),
    Row("top --json", check=check_top),
    Row("top --space {k} --json", '"prefix":"{k}","keys":1', before=OLD),
    Row("defrag --json", check=check_defrag, code=BY_MEMBER),
    Row("defrag --cluster --json", check=check_defrag, code=BY_MEMBER),
    Row("plan 'rtt from {all}' 'rtt m1 m2 1ms' 'rtt m1 m3 1ms' 'layout m1 m2 m3'", "m1.*m2.*m3"),
]
DATA = [
    Row("archive run {k} --key-file {k}.key --flush-interval 100ms", prepare=prepare_archive, until=archived,
        after=("archive verify {k} --key-file {k}.key", ".")),
    Row("proxy --listen-client-urls http://127.0.0.1:{port}", before=OLD, prepare=note_port, until=proxy_forwards, after=version(2)),
    Row("agent --join {consul} --node {k} --token-file {token} --data-dir {k} --listen-consul-urls http://127.0.0.1:{port} "
        "--listen-consul-dns=", before="user token add root --secret-file {token}", prepare=note_port, until=agent_registered),
    App("put {k} new", before=OLD, after=version(2)),
    App("put {k} new --commit-wait", before=OLD, after=version(2)),
    App("get {k} --value-only", "^second$", prepare=note_revision),
    App("get {k} --serializable --value-only", "^old$", before=OLD),
    App("get {k} --as-of 0s --value-only", "^old$", before=OLD),
    App("get {k}", NOTHING, code=3),
    App("del {k} --json", '"deleted":1', before=OLD, after=GONE),
    App("txn --file {k}.txn", before=OLD, after=version(2),
        prepare=lambda trial: trial.write("{k}.txn", trial.fill("if version {k} > 0\nthen put {k} new\n").encode())),
    App("watch {k} --rev {revision} --count 2", "^[^\n]*first\n[^\n]*second\n$", prepare=note_revision),
    App("moment {revision} --json", '"revision":{revision},"moment_ms":[1-9]', prepare=note_revision),
    App("history {k}", r"- first\n  \+ second\n", prepare=note_revision),
    App("undo {k} --revision {revision}", "revert", prepare=note_revision, after=version(2, "second")),
    App("undo {k} --revision {revision} --apply", prepare=note_revision, after=version(3, "first")),
    App("lease grant 600 --id {id}", after=("lease ttl {id} --json", '"granted_ttl":600')),
    App("lease ttl {id} --keys", "{k}", before=f"{LEASE}; put {{k}} 1 --lease {{id}}"),
    App("lease keep-alive {id} --once --json", '"ttl":600', before=LEASE),
    App("lease keep-alive {id} --json", before=LEASE, until=printed('"ttl":600')),
    App("lease list", "{id}", prepare=lambda trial: trial.ask(LEASE)),
    App("lease revoke {id}", before=f"{LEASE}; put {{k}} 1 --lease {{id}}", after=GONE),
    App("lock {k} -- printenv SYNOD_LOCK_KEY", r"^{k}/\w+\n$", after=UNLOCKED),
    App("lock {k} --try -- echo ran", NOTHING, prepare=holder("lock {k}"), code=75),
    App("lock --line {k} --json", "{k}/", prepare=holder("lock {k}")),
    App("elect {k} me -- printenv SYNOD_LOCK_KEY", r"^{k}/\w+\n$", after=UNLOCKED),
    App("elect {k}", "chosen", prepare=holder("elect {k} chosen")),
    App("elect {k} --watch", prepare=holder("elect {k} chosen"), until=printed("chosen")),
    App("barrier arrive {k} --parties 1 --json", '"open":true', after=("barrier show {k} --json", '"phase":[12]')),
    App("barrier arrive {k} --parties 1 -- echo ran", "ran"),
    App("barrier close {k}", after=("barrier show {k} --json", '"closed":true')),
    App("barrier open {k}", before="barrier close {k}", after=("barrier wait {k} --wait 30s --json", '"open":true')),
    App("barrier wait {k} --json", '"open":true', before="barrier close {k}", prepare=lambda trial: trial.ask("barrier open {k}")),
    App("barrier show {k} --json", '"closed":true', prepare=lambda trial: trial.ask("barrier close {k}")),
    App("queue push {k} job", after=length("queue", 1)),
    App("queue work {k} --drain -- cat", "^job$", before="queue push {k} job", after=length("queue", 0)),
    App("queue show {k} --json", '"length":1,', prepare=lambda trial: trial.ask("queue push {k} job")),
    App("queue set {k} --max-length 7", before="queue push {k} job", after=("queue show {k} --json", '"max_length":7')),
    App("queue retry {k} --json", '"retried":1', before="queue push {k} job; queue work {k} --drain -- sh -c 'exit 65'"),
    App("queue delete {k}", before="queue push {k} job", after=("queue show {k} --json", NOTHING)),
    App("topic publish {k} news", after=length("topic", 1)),
    App("topic follow {k} --all --count 2", "^[^\n]*one\n[^\n]*two\n$", before="topic publish {k} one",
        prepare=lambda trial: trial.ask("topic publish {k} two")),
    App("topic show {k} --json", '"length":1,', before="topic publish {k} news"),
    App("topic set {k} --max-length 7", before="topic publish {k} news", after=("topic show {k} --json", '"max_length":7')),
    App("topic delete {k}", before="topic publish {k} news", after=("topic show {k} --json", NOTHING)),
    Row("alarm list --json", r'"alarms":\[\]'),
    Row("alarm disarm --json", r'"alarms":\[\]'),
    Row("upgrade finish", "The upgrade is finished"),
    Row("snapshot save {k}/saved.db", prepare=prepare_backup, check=check_backup),
    Row("backup {k}", prepare=prepare_backup, check=check_backup),
    Row("import zookeeper {k} /{k} --log-dir none --json", '"written":1',
        prepare=lambda trial: trial.write("{k}/snapshot.1", snapshot((trial.fill("/{k}").encode(), 1)))),
    App(f"bench put --connections 3 --sequential {BENCH}", TEN_DONE, after=("get {k}/ --prefix --count-only", r"^10\n")),
    App(f"bench put --leader-only {BENCH}", TEN_DONE),
    App(f"bench get --keys 5 --fill {BENCH}", TEN_DONE),
    App(f"bench watch --watchers 1 --keys 1 {BENCH}", '"events":10,'),
    App(f"bench lease keepalive {BENCH}", TEN_DONE),
    App("bench lock --total 5 --json", '"handover_median_ns":[1-9]'),
    App(f"bench queue {STREAM_BENCH}", '"consumed_per_second":[1-9]'),
    App(f"bench topic {STREAM_BENCH}", '"consumed_per_second":[1-9]'),
]
ADMINISTRATION = [
    Row("limit set --host 192.0.2.1 --writes 5 --json", check=check_limit("192.0.2.1"), code=BY_MEMBER),
    Row("limit list --json", before="limit set --host 192.0.2.2 --writes 5", check=check_limit("192.0.2.2"), code=BY_MEMBER),
    Row("limit remove --host 192.0.2.3 --json", before="limit set --host 192.0.2.3 --writes 5",
        check=check_limit("192.0.2.3", exists=False), code=BY_MEMBER),
    Row("archive retire", "no longer expects an archiver"),
    Row("auth status --json", '"enabled":true'),
    Row(USER, after=("user list", "{k}")),
    Row("user list", "{k}", prepare=lambda trial: trial.ask(USER)),
    Row("user get app --json", r'"roles":\["app"\]'),
    Row("user passwd {k}:other", before=f"{USER}; user grant {{k}} app", after=("get {k} --count-only --user {k}:other", r"^0\n")),
    Row("user grant {k} app", before=USER, after=("user get {k} --json", r'"roles":\["app"\]')),
    Row("user revoke {k} app", before=f"{USER}; user grant {{k}} app", after=("user get {k} --json", r'"roles":\[\]')),
    Row("user delete {k}", before=USER, after=("user list", lacks("{k}"))),
    Row("user token add {k}", before=USER, after=("user token list {k} --json", r'"tokens":\[\{[^}]*\}\]')),
    Row("user token list {k}", "{token_id}", before=USER, prepare=note_token),
    Row("user token delete {token_id}", before=USER, prepare=note_token, after=("user token list {k} --json", r'"tokens":\[\]')),
    Row(ROLE, after=("role list", "{k}")),
    Row("role list", "{k}", prepare=lambda trial: trial.ask(ROLE)),
    Row("role get {k}", "granted", before=f"{ROLE}; role grant {{k}} read granted"),
    Row("role grant {k} read granted", before=ROLE, after=("role get {k}", "granted")),
    Row("role grant {k} --consul-policy {k}.hcl", before=ROLE, after=("role get {k}", "granted"),
        prepare=lambda trial: trial.write("{k}.hcl", b'key_prefix "granted/" { policy = "read" }\n')),
    Row("role revoke {k} granted", before=f"{ROLE}; role grant {{k}} read granted", after=("role get {k} --json", lacks("granted"))),
    Row("role delete {k}", before=ROLE, after=("role list", lacks("{k}"))),
]
COPYING = [
    # An import is refused while its source has clients, so it gets a source that no other row uses.
    Row("import {origin} --once --source-user {root} --source-cacert {ca}", check=check_import,
        prepare=lambda trial: trial.others["origin"].ask("put imported 1")),
    Row("make-mirror {source} --endpoints {data} --prefix {k} --dest-user {root} --dest-cacert {ca}", until=mirrored,
        prepare=lambda trial: trial.others["data"].ask(trial.fill(OLD))),
    Row("shard split moved/ --to {target}", prepare=seed_source, check=check_split),
    Row("shard list --json", '"prefix":"moved/","state":"moved"', prepare=split),
    Row("shard repair moved/ --to {target} --force", "the only owner", prepare=split),
    Row("shard drop moved/ --json", '"keys_left":0', prepare=split),
]
SETTINGS = [
    Row("limit sync --from m2 --json", before="limit set --host 192.0.2.4 --writes 5", check=check_limit("192.0.2.4"), code=BY_MEMBER),
    Row("auth disable", after=("auth status --json", '"enabled":false')),
    Row("auth enable", prepare=lambda trial: trial.ask("auth disable"), after=("auth status --json", '"enabled":true')),
]
MEMBERSHIP = [
    Row("compact {next}", prepare=note_revision, after=("get {k} --rev {revision} --count-only", NOTHING)),
    Row("member remove m3", code=1, check=check_refusal, only_with_fault=True),
    Row("member rank m1 0", after=("member list --json", '"name":"m1",[^}]*"rank":0')),
    Row("member engine raft", after=("member engine --json", '"engine":"raft"')),
    Row("member add m4 --peer-urls {m4_peer} --learner", after=("member list", "{m4_peer}"), check=check_change),
    Row("member remove {m4}", prepare=add_learner, after=("member list", lacks("{m4_peer}")), check=check_change),
    Row("member update m1 --peer-urls {m1_peer},{closed} --era {era}", prepare=note_era, after=("member list --json", "{closed}")),
    Row("member remove m1", after=("member list --json", lacks('"m1"')), check=check_change),
    Row("member promote m4 --era {era}", prepare=replace_first, check=check_change,
        after=("member list --json", '"name":"m4",[^}]*"is_learner":false')),
    Row("member remove m3 --era {era}", prepare=promote_learner, after=("member list --json", lacks('"m3"')), check=check_change),
]
APPLYING = [
    Row("apply {folder} --timeout 30s --json", prepare=describe([1, 2, 3]), after=("user list", "{k}"), check=check_apply),
    Row("apply {folder} --timeout 30s --prune", prepare=describe([2, 3]), after=("member list --json", lacks('"m1"'))),
]


def in_order(rows: list[Row]) -> list[list[Row]]:
    return [[row] for row in rows]


# Each cluster's stages run in order. The rows of a stage run concurrently, and so do the clusters.
TABLE = {
    "data": [OBSERVING, DATA, ADMINISTRATION],
    "source": in_order(COPYING + SETTINGS),
    "membership": in_order(MEMBERSHIP),
    "deployment": in_order(APPLYING),
}


# --- Running the table -----------------------------------------------------------------------------------------------


class Report:
    def __init__(self, pattern: str) -> None:
        self.check, self.pattern, self.lock = cluster.Checks(), pattern, threading.Lock()

    def wants(self, line: str) -> bool:
        return bool(re.search(self.pattern, line))

    def add(self, condition: str, line: str, problem: str) -> None:
        with self.lock:
            self.check(f"{condition}: {line}", not problem, problem)


def each(function: Callable[[Any], Any], items: Sequence[Any], workers: int = WORKERS) -> list[Any]:
    with concurrent.futures.ThreadPoolExecutor(workers) as pool:
        return list(pool.map(function, items))


def run_table(run: cluster.Run, report: Report, condition: str) -> None:
    def wanted(row: Row) -> bool:
        return report.wants(row.line) and (condition in FAULTS or not row.only_with_fault)

    rows = {name: [row for stage in stages for row in stage if wanted(row)] for name, stages in TABLE.items()}
    names = [name for name in TABLE if rows[name]]
    if rows["source"]:
        names = list({*names, "data", "origin", "target"})
    sites: dict[str, Site] = dict(zip(names, each(
        lambda name: Deployment(run, condition) if name == "deployment" else Members(run, condition, name), names, SLEEPING_WORKERS)))
    trials = {row: Trial(row, sites[name], sites) for name in TABLE for row in rows[name]}
    each(Trial.set_up, list(trials.values()))
    each(lambda site: site.fail(), list(sites.values()), SLEEPING_WORKERS)
    workers = SLEEPING_WORKERS if condition in ("frozen", "cut-off") else WORKERS

    def run_stages(name: str) -> None:
        for stage in TABLE.get(name, []):
            each(lambda row: report.add(condition, row.line, trials[row].problem()), [row for row in stage if wanted(row)], workers)
    each(run_stages, names, SLEEPING_WORKERS)
    for site in sites.values():
        site.stop()


def check_coverage(run: cluster.Run, report: Report) -> None:
    command = Command(run, "help", {})
    command.wait()
    listed = set(re.findall(r"(?m)^  (?!synod )([a-z-]+) ", command.out))
    known = OFFLINE | {row.line.split()[0] for stages in TABLE.values() for stage in stages for row in stage}
    report.add("help", "every command has a row or is offline", "" if listed == known else f"these differ: {sorted(listed ^ known)}")


# --- Credentials -----------------------------------------------------------------------------------------------------

# The token's header in HPACK, plain and Huffman-coded; the header of HTTP/1; and a login.
CREDENTIALS = (b"\x05token", b"\x84\x49\xfa\x96\xaf", b"\nauthorization:", b"\n\x04root\x12")
DISCOVERING = [
    "status", "status --per-endpoint --cluster", "top --json", "top --space", "defrag --cluster", "member list", "member engine",
    "limit set --host 192.0.2.1 --writes 5", "limit list", "limit sync --from m2", "limit remove --host 192.0.2.1", "alarm disarm",
    "snapshot save {k}.db", "backup {k}", "archive retire", "plan 'rtt from {m1}' 'rtt m2 m3 1ms' 'layout m1 m2 m3'",
    "shard list", "upgrade finish", "member remove m3"]
SPLIT_INTO = "shard split moved/ --endpoints {plain} --to {m1} --to-cacert {ca} --to-user {root} --accept=tls"
ARCHIVE = "archive run {k} --no-encryption --flush-interval 100ms"
PRUNE = "apply {folder} --prune --dry-run"


class Tap:
    """Relays connections to ports without TLS, and keeps what the clients send."""

    def __init__(self, run: cluster.Run) -> None:
        self.run = run
        self.streams: list[tuple[threading.Thread, bytearray]] = []

    def listen(self, target: int, certificates: str | None = None, host: str = "127.0.0.1") -> str:
        """Returns its URL. With the folder of a member's certificates, it terminates TLS."""
        server, context = socket.create_server((host, self.run.take_ports(1)[0])), None
        if certificates:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(f"{certificates}/server.crt", f"{certificates}/server.key")
            context.set_alpn_protocols(["h2", "http/1.1"])

        def accept() -> None:
            while True:
                kept = bytearray()
                thread = threading.Thread(target=self.relay, args=(server.accept()[0], context, target, kept), daemon=True)
                self.streams.append((thread, kept))
                thread.start()
        threading.Thread(target=accept, daemon=True).start()
        return f"{'https' if context else 'http'}://{host}:{server.getsockname()[1]}"

    @staticmethod
    def relay(client: socket.socket, context: ssl.SSLContext | None, target: int, kept: bytearray) -> None:
        with (contextlib.suppress(OSError), context.wrap_socket(client, server_side=True) if context else client as outer,
              socket.create_connection(("127.0.0.1", target)) as inner):
            while True:
                source = select.select([outer, inner], [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                if source is outer:
                    kept += data
                (inner if source is outer else outer).sendall(data)

    def has_credentials(self) -> bool:
        return any(word in kept.lower() or word in kept for _, kept in self.streams for word in CREDENTIALS)

    def take_credentials(self) -> bool:
        """Whether any have arrived since the last call. The clients must have exited."""
        cluster.wait_until("the relayed connections end", lambda: not any(thread.is_alive() for thread, _ in self.streams))
        found = self.has_credentials()
        self.streams.clear()
        return found


def discovering_commands(site: Members, tap: Tap, report: Report, plain: str) -> Iterator[tuple[str, Command]]:
    """Starts one command after the other, with m1 as the only endpoint."""
    def fill(line: str) -> str:
        return line.format(**site.values, k=f"row{next(NUMBERS)}x", m1=site.urls[0], plain=plain)

    if report.wants(SPLIT_INTO):
        yield SPLIT_INTO, Command(site.run, fill(SPLIT_INTO), {})
    for line in filter(report.wants, DISCOVERING):
        yield line, site.start(fill(line), site.urls[:1])
    if report.wants(ARCHIVE):  # it turns to the other members when its own fails
        line = fill(ARCHIVE)
        archiver = site.start(line, site.urls[:1])
        listing = f"archive list {line.split()[2]} --json"
        cluster.wait_until("the archiver works", lambda: '"to_ms"' in site.ask(listing, range(5)), pause=0.2)
        site.made.members[0].kill()
        end = time.monotonic() + 3  # nothing shows that a request will never come
        cluster.wait_until("the archiver's retries", lambda: tap.has_credentials() or time.monotonic() > end)
        archiver.process.terminate()
        yield ARCHIVE, archiver


def run_credentials(run: cluster.Run, report: Report, condition: str) -> None:
    def judge(line: str, command: Command) -> None:
        code = command.wait()
        problem = "it sent credentials to an advertised URL" if tap.take_credentials() else ""
        report.add(condition, line, problem or ("" if code in (0, 1) else f"it exited with {code}: {command.text}"))

    tap, tls = Tap(run), condition == "foreign"
    other = run.cluster(size=1, name=f"{condition}-other", plain=True).start().members[0]
    site = Members(run, condition, "tapped", lambda own: tap.listen(other.client_port, run.profile.folder) if tls else tap.listen(own))
    site.fail()
    # The control: the tap sees the token of a client that is told to go there.
    url = tap.listen(other.client_port, run.profile.folder if tls else None)
    with api.Api(url.partition("://")[2], credentials=site.made.access.credentials if tls else None) as client:
        client.Status(api.StatusRequest(), metadata=site.made.access.root, timeout=60)
    expect(tap.take_credentials(), "the tap does not recognize a token")
    for line, command in discovering_commands(site, tap, report, other.client_url):
        judge(line, command)
    site.stop()
    if report.wants(PRUNE):
        deployment = Deployment(run, condition, lambda hosts: tap.listen(other.client_port, hosts.path("m3") if tls else None,
                                                                         apply_site.host(3)))
        deployment.hosts.describe([1, 2])
        tap.take_credentials()
        judge(PRUNE, deployment.start(PRUNE.format(**deployment.values), deployment.urls[:1]))
        deployment.stop()
    other.kill()


def run_without_quorum(run: cluster.Run, report: Report, condition: str) -> None:
    """Without the production profile, because a login needs a quorum."""
    def synod(line: str) -> Command:
        command = Command(run, line, {"SYNOD_ENDPOINTS": made.members[0].client_url})
        command.wait()
        return command

    def all_run_without_quorum() -> bool:
        status = json.loads(synod("status --json").out or "{}")
        return bool(status) and status["verdict"]["health"] == "unavailable" and all(member["alive"] for member in status["members"])

    if not report.wants("member list"):
        return
    made = run.cluster(name=condition, plain=True, extra=[f"--election-timeout={ELECTION_TIMEOUT_MS}"]).start()
    made.members[0].api.Put(api.PutRequest(key=b"k"), timeout=60)
    cluster.wait_until("all members vote", lambda: synod("status --json").out.count('"votes":1') == 3, pause=0.2)
    for member in made.members[1:]:
        member.kill()
    for member in made.members[1:]:
        shutil.rmtree(member.data)
        member.joined = made.members
        member.start()
    cluster.wait_until("all members run without a quorum", all_run_without_quorum, pause=0.2)
    listed = synod("member list")
    holds = "m3" in listed.out and not claimed_tolerance(listed.out)
    report.add(condition, "member list", "" if holds else f"`synod status` says unavailable, and it says: {' '.join(listed.text.split())}")
    made.stop()


def test(run: cluster.Run) -> None:
    def run_condition(condition: str) -> None:
        special = {"plaintext": run_credentials, "foreign": run_credentials, "no-quorum": run_without_quorum}
        try:
            special.get(condition, run_table)(run, report, condition)
        except cluster.Failure as failure:
            report.add(condition, "the test's own preparation", str(failure))

    expect(run.profile, "this test needs --profile production")
    report = Report(run.arguments.row)
    check_coverage(run, report)
    each(run_condition, run.arguments.condition or CONDITIONS)
    expect(report.check.good + len(report.check.bad) > 1, "--row matches no row")
    report.check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--condition", action="append", choices=[*CONDITIONS, "healthy"], help="run only this one; may be repeated")
    parser.add_argument("--row", default="", metavar="REGEX", help="run only the rows whose command line matches")
    parser.add_argument("--timeout", metavar="DURATION", help="replace the commands' default timeout, to tell a slow failover from none")
    cluster.main(test, parser.parse_args())
