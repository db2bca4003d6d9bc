#!/usr/bin/python3
"""`synod undo`: the preview, its printed command, conflicts, the server's limits, permissions, archives and Consul keys."""
import contextlib
import hashlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from archives import Archive, bad_machine
from browser_api import Api, b64, raw
from consul_admin import put
from etcd_api import prefix_end

SEMAPHORE_FLAGS = 0xe0f69a2baa414de0


class Relay:
    """Forwards to a member. Before the first request that contains `marker`, it calls `hook`. With `cut`, it then
    delivers that request, but closes the client's connection instead of answering. If the hook returns "drop", it drops the request."""

    def __init__(self, member, marker, hook, cut):
        self.member, self.marker, self.hook, self.cut = member, marker, hook, cut
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, server = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.member.client_port))
            for pair in ((client, server, True), (server, client, False)):
                threading.Thread(target=self.forward, args=pair, daemon=True).start()

    def forward(self, source, sink, requests):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                if requests and self.marker and self.marker in data:
                    self.marker = None
                    if self.hook() == "drop":
                        return
                    if self.cut:
                        source.shutdown(socket.SHUT_RDWR)
                sink.sendall(data)


class Undo:
    def __init__(self, run, check, *flags, name="small", kind=consul_cluster.Synod, server=None):
        self.run, self.check = run, check
        self.plans = pathlib.Path(run.folder, f"{name}-plans")
        self.plans.mkdir()
        self.member = kind(run, 1, ["--bcrypt-cost", "4", *flags], name=name, server=server).start().members[0]
        self.api = Api(self.member)

    def shell(self, line, code=0, *texts, **environment):
        path = os.path.dirname(os.path.abspath(self.run.binary)) + ":" + os.environ["PATH"]
        done = subprocess.run(["bash", "-c", line], capture_output=True, text=True, cwd=self.run.folder, timeout=300, check=False,
                              env={**self.run.environment(), "PATH": path, "SYNOD_ENDPOINTS": self.member.endpoint,
                                   "SYNOD_TIMEOUT": "60s", "TMPDIR": str(self.plans), **environment})
        output = done.stdout + done.stderr
        self.check(line[:140], done.returncode == code and all(text in output for text in texts),
                   f"exit {done.returncode}: {output[-3000:]}")
        return done.stdout

    def preview(self, line, *texts):
        """Returns the command that applies it."""
        return self.shell(line, 0, "Nothing was changed", *texts).splitlines()[-1].strip()

    def write(self, pairs, batch=10):
        """None deletes a key. Returns the revision."""
        operations = [{"request_delete_range": {"key": b64(key)}} if value is None else
                      {"request_put": {"key": b64(key), "value": b64(value)}} for key, value in pairs.items()]
        for first in range(0, len(operations), batch):
            self.api.must("/v3/kv/txn", success=operations[first:first + batch])
        return self.revision()

    def revision(self):
        return int(self.api.must("/v3/kv/range", key=b"a")["header"]["revision"])

    def delete(self, prefix):
        self.api.must("/v3/kv/deleterange", key=prefix.encode(), range_end=prefix_end(prefix.encode()))

    def compact(self):
        self.api.must("/v3/kv/compaction", revision=self.write({"elsewhere": "x"}))

    def holds(self, what, prefix, wanted):
        pairs = self.api.must("/v3/kv/range", key=prefix.encode(), range_end=prefix_end(prefix.encode())).get("kvs", [])
        found = {raw(pair["key"]).decode(): raw(pair.get("value")).decode() for pair in pairs}
        self.check.equal(what, sorted(found.items() ^ wanted.items())[:5], [])


def now():
    """A time that separates the writes before and after this call."""
    time.sleep(0.005)
    text = f"@{time.time():.3f}"
    time.sleep(0.005)
    return text


def usage(undo):
    for line, text in (("a/", "either --as-of"), ("a/ --as-of 1m --revision 1", "either --as-of"), ("'' --as-of 1m", "--all-keys"),
                       ("a/ --as-of 1m --consul", "needs --from"), ("a/ --slot 1", "needs --from"), ("a/ --as-of soon", "takes a time"),
                       ("a/ --as-of latest", "needs --from"), ("a/ --resume x --revision 1", "cannot be combined"),
                       ("a/ --revision 1 --match ''", "needs a pattern")):
        undo.shell(f"synod undo {line}", 2, text)
    undo.shell("synod undo a/ --revision 999999", 1, "future revision")
    undo.shell("synod undo a/ --revision 1 --unchanged-since 999999 --apply", 1, "ahead of this cluster")
    undo.shell("synod undo '' --all-keys --revision 1", 0, "No key matches")


def preview_and_apply(undo):
    undo.api.must("/v3/lease/grant", ID="7", TTL=3600)
    undo.api.must("/v3/kv/put", key=b"a/was-leased", lease="7")
    before = {"a/gone": "1", "a/text": "host: x\nport: 80\nend\n", "a/same": "s", "a/\x1b[2J": "", "a/leased": "old"}
    undo.write(before)
    then = now()
    undo.write({"a/gone": None, "a/\x1b[2J": None, "a/was-leased": None, "a/text": "host: x\nport: \x1b\nend\n", "a/new": "n", "b": "b"})
    undo.api.must("/v3/kv/put", key=b"a/leased", lease="7")
    revision = undo.revision()
    command = undo.preview(f"synod undo a/ --as-of {then}", "restore  a/gone", "a/\\x1b[2J", "- port: \\x1b\n           + port: 80\n",
                           "2 to restore, 1 to change back, 1 new and kept, 2 skipped, 1 already", "had a lease")
    undo.check.equal("a preview writes nothing", undo.revision(), revision)
    undo.shell(f"unset SYNOD_ENDPOINTS; {command}", 0, "2 restored, 1 changed back")
    undo.shell(command, 0, "4 already the same")
    undo.check.equal("a small undo is one transaction, and repeating it writes nothing", undo.revision(), revision + 1)
    undo.holds("the keys are back", "a/", {**before, "a/new": "n", "a/leased": ""})
    report = json.loads(undo.shell(f"synod undo a/ --as-of {then} --delete-new --apply --json"))
    undo.check.equal("--delete-new", (report["keys"][-1], report["counts"]["delete"]),
                     ({"key": "a/new", "action": "delete", "current_size": 1}, 1))
    undo.holds("deletes only new keys without a lease", "a/", {**before, "a/leased": ""})


def quoting_and_matching(undo):
    for prefix, word in (("it's $x/", '"it\'s \\$x/"'), ("-n\n'é/", "$'-n\\n\\'é/'")):
        revision = undo.write({prefix + name: "v" for name in ("maps/shop/a", "maps/shop2/a", "spaces/shop", "spaces/shop2")})
        undo.delete(prefix)
        undo.shell(undo.preview(f"synod undo --revision {revision} --limit 1 --match '*/shop/*' --match '*/shop' -- {word}", "1 more"))
        undo.holds("only matching keys are restored", prefix, {prefix + "maps/shop/a": "v", prefix + "spaces/shop": "v"})
    revision = undo.write({"/registry/pods/x": "1"})
    undo.delete("/registry/")
    undo.shell(undo.preview(f"unset SYNOD_ENDPOINTS; ETCDCTL_ENDPOINTS='ftp://x, {undo.member.endpoint}' "
                            f"synod undo /registry/ --revision {revision}"), 0, "1 restored")


def elections(undo):
    lease = "k8s\0\n\x1f\n\x16coordination.k8s.io/v1\x12\x05Lease\x12"
    config_map = "k8s\0\n\x0f\n\x02v1\x12\x09ConfigMap\x12"
    annotation = "control-plane.alpha.kubernetes.io/leader"
    elected = {"/registry/leases/system/scheduler": lease, "/registry/leases/shop/encrypted": "k8s:enc:aescbc:v1:",
               "/kubernetes.io/leases/shop/a": lease, "/registry/configmaps/shop/lock": f"{config_map}\n\x28{annotation}\x12",
               "/json/leases/shop/a": '{"kind":"Lease","apiVersion":"coordination.k8s.io/v1",',
               "/json/configmaps/shop/lock": f'{{"kind":"ConfigMap","metadata":{{"annotations":{{"{annotation}":"'}
    plain = {"/registry/configmaps/leases/a": config_map, "/registry/configmaps/shop/manual": f"{config_map} see {annotation}",
             "/json/configmaps/shop/manual": f'{{"kind":"ConfigMap","data":{{"example":"{{\\"{annotation}\\":',
             "/cars/leases/1": "", "/registry/leases-old": ""}

    def won_by(name, keys):
        return {key: value + name for key, value in keys.items()}
    undo.delete("/")
    revision = undo.write(won_by("ann", {**elected, **plain, "/registry/leases/shop/ended": lease}))
    wanted = won_by("bob", {**elected, **plain, "/registry/leases/shop/new": lease})
    undo.write({**wanted, "/registry/leases/shop/ended": None})
    apply = f"--revision {revision} --delete-new --apply"
    undo.shell(f"synod undo / {apply}", 0, "5 changed back, 8 skipped", "it is a Kubernetes Lease")
    for selection in ("/registry/", "/registry/leases", "/registry/ --match '/registry/leases/*'", "'' --all-keys --match '/*'"):
        undo.shell(f"synod undo {selection} {apply}", 0, "skipped")
    wanted.update(won_by("ann", plain))
    undo.holds("no election goes back to its former winner", "/", wanted)
    for prefix in ("/registry/leases/", "/kubernetes.io/leases/shop/", "/json/leases/shop/a", "/registry/configmaps/shop/lock",
                   "/json/configmaps/shop/lock"):
        undo.shell(f"synod undo {prefix} {apply}")
    undo.holds("unless the prefix names it", "/", won_by("ann", {**elected, **plain, "/registry/leases/shop/ended": lease}))

    leader = undo.api.must("/v3/election/campaign", name=b"vote/e", value=b"ann")["leader"]
    undo.api.must("/v3/lock/lock", name=b"vote/l")
    revision = undo.revision()
    undo.delete("vote/")
    successor = undo.api.must("/v3/election/campaign", name=b"vote/e", value=b"bob")["leader"]
    undo.shell(f"synod undo vote/ --revision {revision} --delete-new --apply", 0, "Keys: 3 skipped", raw(leader["key"]).decode())
    undo.holds("nor does one of etcd's elections or locks", "vote/", {raw(successor["key"]).decode(): "bob"})


def conflicts(undo):
    revision = undo.write({f"c/{name}": "old" for name in ("changed", "created", "deleted", "flash", "plain", "untouched")})
    undo.write({"c/changed": "bad", "c/created": None, "c/deleted": "bad", "c/flash": None, "c/plain": None, "c/new": "bad"})
    command = undo.preview(f"synod undo c/ --revision {revision} --delete-new")
    edits = {"c/changed": "edit", "c/created": "edit", "c/new": "edit", "c/newer": "edit"}
    undo.write({**edits, "c/deleted": None, "c/untouched": None, "c/flash": "edit"})
    undo.write({"c/flash": None})
    undo.shell(command, 1, "1 restored, 7 in conflict", "c/flash  (deleted after the preview)")
    undo.holds("every edit after the preview is kept", "c/", {**edits, "c/plain": "old"})
    undo.compact()
    undo.shell(command, 1, "compacted", "--from ARCHIVE")


def races(undo):
    for cut in (False, True):
        before = {f"r/{i}": f"marker-{cut}" for i in range(5)}
        revision = undo.write(before)
        undo.delete("r/")
        edit = {} if cut else {"r/2": "edit"}
        relay = Relay(undo.member, b"marker-", lambda edit=edit: undo.write(edit), cut)
        undo.shell(f"synod undo r/ --revision {revision} --apply --endpoints {relay.endpoint}",
                   *((0, "5 restored") if cut else (1, "4 restored, 1 in conflict")))
        undo.check("the relay has interfered", relay.marker is None)
        undo.holds("a lost response is resolved" if cut else "an edit just before the write is kept", "r/", {**before, **edit})


def continuation(output):
    return [line.strip() for line in output.splitlines() if line.startswith("  synod undo ")][-1]


def deleted_keys(undo, prefix):
    """Returns them, and the command that restores them in several transactions."""
    before = {f"{prefix}{i:02}": "v" for i in range(25)}
    revision = undo.write(before)
    undo.delete(prefix)
    return before, f"synod undo {prefix} --revision {revision} --apply"


def killed_midway(undo, prefix):
    """Returns the earlier keys, and the command that continues. The first keys are restored, and the last is not."""
    before, line = deleted_keys(undo, prefix)
    pid = pathlib.Path(undo.run.folder, "undo.pid")

    def kill():
        if not undo.api.must("/v3/kv/range", key=f"{prefix}00".encode()).get("kvs"):
            relay.marker = marker  # the member will refuse this request as too long
            return None
        os.kill(int(pid.read_text()), signal.SIGKILL)
        return "drop"

    marker = f"{prefix}20".encode()
    relay = Relay(undo.member, marker, kill, False)
    output = undo.shell(f"echo $$ > {pid}; exec {line} --endpoints {relay.endpoint}", -signal.SIGKILL, "saved in a file")
    return before, continuation(output).replace(relay.endpoint, undo.member.endpoint)


def interruptions(undo, other):
    undo.check.equal("finished undos leave no file", list(undo.plans.iterdir()), [])
    for prefix, compacted in (("kept/", False), ("compacted/", True)):
        before, command = killed_midway(undo, prefix)
        edits = {f"{prefix}01": None, f"{prefix}19": "edit"}
        undo.write(edits)
        if compacted:
            undo.compact()
        else:
            undo.write({f"{prefix}20": "edit"})
            undo.write({f"{prefix}20": None})
            edits[f"{prefix}20"] = None
        undo.shell(command.replace(" --apply", ""), 1, "to restore")
        undo.shell(command, 1, f"{len(edits)} in conflict", f"{prefix}01  (deleted after the preview)")
        undo.holds("a killed undo is finished, and later edits are kept", prefix, {k: v for k, v in {**before, **edits}.items() if v})
        undo.shell(command, 1, "removes its plan when it has finished")

    before, line = deleted_keys(undo, "full/")
    undo.api.must("/v3/maintenance/alarm", action="ACTIVATE", alarm="NOSPACE")
    undo.shell(line, 1, "only in memory", "--unchanged-since", TMPDIR="/missing")
    command = continuation(undo.shell(line, 1, "\nThe undo stopped, and wrote nothing.\n"))
    undo.shell("synod alarm disarm")
    undo.compact()
    [plan] = undo.plans.iterdir()
    undo.check.equal("only its owner can read a plan", plan.stat().st_mode & 0o777, 0o600)
    whole = plan.read_bytes()
    flipped = [whole[:i] + bytes([whole[i] ^ 1]) + whole[i + 1:] for i in (0, 20, 33, len(whole) // 2, len(whole) - 1)]
    for damaged in (b"", whole[:30], whole[:-1], whole + b"x", *flipped):
        plan.write_bytes(damaged)
        undo.shell(command, 1, "damaged, truncated")
    plan.write_bytes(whole)
    other.shell(command.replace(undo.member.endpoint, other.member.endpoint), 1, "the plan is for cluster")
    undo.shell(command.replace("full/", "empty/", 1), 1, "another prefix")
    undo.holds("a refused plan writes nothing", "full/", {})
    undo.shell(command, 0, "25 restored")
    undo.holds("an undo that a full store refused outlasts the compaction", "full/", before)
    undo.shell(deleted_keys(undo, "memory/")[1], 0, "25 restored", "only in memory", TMPDIR="/missing")


def wrong_clock(run, check):
    error = pathlib.Path(run.folder, "clock")
    server = ["env", *map("=".join, bad_machine(run, BAD_CLOCK=str(error)).items()), *run.server]
    undo = Undo(run, check, name="clocks", kind=cluster.Cluster, server=server)
    undo.write({"t/a": "first"})
    early = now()
    undo.write({"t/a": "outdated"})
    undo.shell("synod undo t/ --revision 2", 0, "That is the state at 20")
    undo.shell("synod undo t/ --revision 1", 0, "time of that state is unknown")
    error.write_text("7200")
    undo.write({"elsewhere": "x"})
    undo.shell("synod undo t/ --as-of 0s", 1, "from 3 to 4", "s ahead of this machine's")
    error.unlink()
    good = undo.write({"t/a": "good", "t/b": "good"})
    time.sleep(0.3)  # the uncertainty of an unsynchronized clock
    then = now()
    time.sleep(0.3)
    revision = undo.write({"t/a": "bad"})
    line = f"synod undo t/ --as-of {then} --delete-new --apply"
    advice = undo.shell(f"{line} 2>&1", 1, "any revision from 3 to", "clock showed about")
    report = json.loads(undo.shell(f"{line} --json", 1))
    check("the candidates include the right one", report["earliest_revision"] <= good <= report["latest_revision"], report)
    check.equal("an ambiguous time changes nothing", undo.revision(), revision)
    undo.shell(f"synod get t/a --as-of {then}", 0, "outdated", "warning: a clock")
    undo.shell(f"synod moment --as-of {then}", 0, "revision 3 at", "warning: a clock")
    report = json.loads(undo.shell(f"synod undo t/ --as-of {early} --json"))
    check("an earlier time still works", report["revision"] == 2 and 0 < report["moment_ms"] <= report["time_ms"], report)
    undo.shell(next(text for text in advice.splitlines() if "synod watch" in text) + " --count 3", 0, "bad")
    undo.shell(undo.preview(continuation(advice).replace("REVISION", str(good))))
    undo.holds("the advice leads to the right state", "t/", {"t/a": "good", "t/b": "good"})


def limits_and_permissions(undo):
    """The member allows 10 operations and 20,000 bytes in a request."""
    before = {f"l/{i:03}": "v" * (9000 if i % 10 == 0 else 1) for i in range(150)}
    revision = undo.write(before)
    undo.delete("l/")
    undo.api.add_user("app", ("l/", "l0", "READWRITE"))
    undo.shell("synod user add root:secret && synod role add root && synod user grant root root && synod auth enable")
    command = undo.preview(f"synod undo l/ --revision {revision} --user app:secret", "150 to restore", "130 more")
    undo.check("the printed command has the user, but no password", "--user app " in command and "secret" not in command, command)
    undo.shell("synod put elsewhere y --user root:secret && synod limit set --user root:secret --user app --writes 100 --read-bytes 100KB")
    undo.shell(command, 0, "150 restored", SYNOD_PASSWORD="secret")
    undo.shell(f"synod undo a/ --revision {revision} --user app:secret", 1, "permission denied")
    undo.shell("synod auth disable --user root:secret")
    undo.holds("batches adapt to the server's limits", "l/", before)


@contextlib.contextmanager
def archiving(undo, name):
    """Archives the writes of the block, and none after it."""
    archive = Archive(undo.run, name)
    archiver = archive.follow([undo.member.endpoint])
    archive.wait_covered()
    yield
    archive.wait_covered()
    archiver.stop()


def from_archive(undo, other):
    before = {f"big/{i:05}": f"value {i}" for i in range(10000)}
    with archiving(undo, "keys"):
        undo.write(before, 100)
        then = now()
    undo.delete("big/")
    undo.compact()
    undo.shell(f"synod undo big/ --as-of {then}", 1, "--from ARCHIVE")
    line = "synod undo big/ --as-of latest --from keys --key-file keys.key"
    command = undo.preview(line, "10,000 to restore")
    edits = {f"big/{i:05}": "edit" for i in range(0, 10000, 100)}
    undo.write(edits)
    undo.shell(command, 1, "9,900 restored, 100 in conflict")
    undo.holds("10,000 compacted keys are restored, and 100 later edits kept", "big/", {**before, **edits})

    undo.write({"big/00001": None})
    undo.preview(line.replace("big/", "big/00100"), "1 to change back")
    command = undo.preview(line, "1 to restore, 100 to change back")
    undo.write({"big/00002": None})
    undo.compact()
    undo.shell(command, 1, "100 changed back, 2 in conflict", "history since the preview is gone")
    undo.holds("after a compaction, no missing key is restored", "big/",
               {k: v for k, v in before.items() if k not in ("big/00001", "big/00002")})
    other.shell(line, 1, "--other-cluster")
    other.preview(line + " --other-cluster", "10,000 to restore")


def consul(undo):
    member = undo.member
    session = json.loads(put(member, "/v1/session/create").text)["ID"]
    with archiving(undo, "consul"):
        for key in ("changed?flags=7", "deleted", "edited", "flash", f"lock?acquire={session}", f"released?acquire={session}",
                    f"released?release={session}", f"semaphore?flags={SEMAPHORE_FLAGS}", *(f"many/{i}" for i in range(100))):
            put(member, f"/v1/kv/app/{key}", "old")
    member.http.delete("/v1/kv/app/?recurse")
    for key in ("changed", "deleted", "new"):
        put(member, f"/v1/kv/app/{key}", "bad")
    command = undo.preview("synod undo app/ --consul --as-of latest --from consul --key-file consul.key --delete-new",
                           "102 to restore, 2 to change back, 1 to delete, 3 skipped", "flags 0 -> 7")
    for key in ("edited", "flash"):
        put(member, f"/v1/kv/app/{key}", "edit")
    for key in ("deleted", "flash"):
        member.http.delete(f"/v1/kv/app/{key}")
    undo.shell(command, 1, "100 restored, 1 changed back, 1 deleted, 3 skipped, 3 in conflict")
    undo.shell(command, 1, "Keys: 3 skipped, 3 in conflict")
    found = {entry["Key"]: (raw(entry["Value"]), entry["Flags"]) for entry in json.loads(member.http.get("/v1/kv/app/?recurse").text)}
    undo.check.equal("Consul keys are restored with their flags", found,
                     {"app/changed": (b"old", 7), "app/edited": (b"edit", 0), **{f"app/many/{i}": (b"old", 0) for i in range(100)}})

    member.http.delete("/v1/kv/app/many/?recurse")
    undo.api.must("/v3/maintenance/alarm", action="ACTIVATE", alarm="NOSPACE")
    command = continuation(undo.shell("synod undo app/many/ --consul --as-of latest --from consul --key-file consul.key --apply", 1))
    undo.shell("synod alarm disarm")
    put(member, "/v1/kv/app/many/7", "edit")
    member.http.delete("/v1/kv/app/many/7")
    undo.shell(command, 1, "99 restored, 1 in conflict")


class Machine:
    """The stored parts of a state machine, as doc/formats/state-machine.md describes them."""

    def __init__(self, undo, name):
        self.undo, self.name, self.slot = undo, name, 1
        self.last_ids = {}

    def publish(self, topic, body):
        entry = {"fields": [{"name": b64("data"), "value": b64(body)}]}
        self.last_ids[topic] = self.undo.api.must("stream/publish", stream=f"{self.name}/{topic}".encode(), entries=[entry])["ids"][0]
        return self.last_ids[topic]

    def purge(self, topic, upto):
        self.undo.api.must("stream/purge", stream=f"{self.name}/{topic}".encode(), upto=upto)

    def snapshot(self, state, position=None):
        """Returns its keys."""
        self.slot, self.position = 1 - self.slot, position or self.publish("log", "command")
        for piece in state:
            self.publish(f"pieces-{self.slot}", piece)
        record = {"format": 1, "position": self.position, "slot": self.slot, "size": len(state),
                  "sha256": hashlib.sha256(state.encode()).hexdigest()}
        keys = {f"{self.name}/seal": "", f"{self.name}/snapshot": json.dumps(record)}
        self.undo.write(keys)
        self.purge("log", self.position)
        if (former := f"pieces-{1 - self.slot}") in self.last_ids:
            self.purge(former, self.last_ids[former])
        return keys


def patterns(undo):
    machine, ordinary = Machine(undo, "app/sum"), {"app/mode": "fast", "app/other/snapshot": '{"format": 1}', "app/other/seal": ""}
    with archiving(undo, "patterns"):
        undo.shell("synod barrier arrive app/run --parties 1 && synod barrier arrive app/reset --parties 1")
        machine.snapshot("ab")
        first = undo.write(ordinary)
    machine.snapshot("cd")
    current = machine.snapshot("ab")  # as the first, but for its position
    current |= Machine(undo, "app/new").snapshot("ef")
    undo.shell("synod barrier arrive app/run --parties 1 --phase 2 && synod barrier open app/reset && synod barrier close app/gate && "
               "synod barrier arrive app/later --parties 1")
    current |= {"app/run": "phase 3", "app/gate": "", "app/later": "phase 2"}
    sources = f"--revision {first}", "--as-of latest --from patterns --key-file patterns.key"
    for source in sources:
        undo.write(dict.fromkeys(ordinary))
        undo.shell(f"synod undo app/ {source} --delete-new --apply", 0, "3 restored, 7 skipped", "app/run  (it is a barrier's phase)",
                   "app/sum/snapshot  (it belongs to a state machine)", "app/new/seal  (it belongs", "may be a closed barrier")
        for part in "app/run", "app/sum/snapshot", "app/new/seal", "app/ --match '*/reset'":
            undo.shell(f"synod undo {part} {source} --delete-new --apply", 0, "Keys: 1 skipped")
        undo.holds("only the ordinary keys are written", "app/", ordinary | current)
    undo.shell(f"synod undo app/gate --revision {first} --delete-new --apply", 0, "1 deleted")

    same_position = undo.revision()
    machine.snapshot("gh", machine.position)
    record = machine.snapshot("ij", machine.position)["app/sum/snapshot"]
    machine.publish("log", "later")
    last = undo.revision()
    undo.delete("app/sum/")
    for source in *sources, f"--revision {same_position}":
        undo.shell(f"synod undo app/sum/ {source} --apply", 0, "Keys: 2 skipped", "snapshot that is gone")
    undo.shell(f"synod undo app/sum/ --revision {last} --apply", 0, "1 restored, 1 skipped")
    undo.holds("a deleted record comes back only if its snapshot is complete", "app/sum/", {"app/sum/snapshot": record})
    undo.write({"app/sum/snapshot": json.dumps({**json.loads(record), "sha256": "0" * 64})})
    undo.shell(f"synod undo app/sum/snapshot --revision {last} --apply", 0, "1 changed back")
    undo.holds("so does one that another cluster's record has overwritten", "app/sum/", {"app/sum/snapshot": record})

    machine.snapshot("kl")
    machine.snapshot("ij")
    undo.delete("app/sum/")
    undo.shell(f"synod undo app/sum/ --revision {last} --apply", 0, "Keys: 2 skipped")  # the same pieces, but the log is trimmed
    machine.snapshot("mn")
    last = undo.revision()
    undo.delete("app/sum/")
    undo.api.must("stream/delete", stream=b"app/sum/log")
    undo.shell(f"synod undo app/sum/ --revision {last} --apply", 0, "Keys: 2 skipped")


def test(run):
    check = cluster.Checks()
    small = Undo(run, check, "--max-txn-ops", "10", "--max-request-bytes", "20000")
    for part in (usage, preview_and_apply, quoting_and_matching, elections, conflicts, races, limits_and_permissions):
        part(small)
    patterns(Undo(run, check, name="patterns-member"))
    large = Undo(run, check, name="large")
    from_archive(large, small)
    consul(large)
    interruptions(small, large)
    wrong_clock(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
