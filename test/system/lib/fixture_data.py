"""The data in a fixture: how each kind is written, and how it is read back.

A fixture is written in two parts, "snapshot" and "log", named after where they end up. Each part holds every kind of data.
The readers must keep returning what existing fixtures have recorded: to check something new, add a reader under a new name.
No answer depends on the date, and every timeout is far longer than a test.
"""
import base64
import contextlib
import hashlib
import json
import queue
import types
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import cluster
import etcd_api as api
import fixture_machine
import grpc
import jute
import resp
import streams
from fixture import PASSWORD, Deployment

Member = cluster.Member
Notes = dict[str, Any]  # what a client must remember from writing: sessions, tokens, revisions
PARTS = ("snapshot", "log")
ALL_KEYS = {"key": b"\0", "range_end": b"\0"}
MONTH_S = 30 * 86400
MONTH_MS = MONTH_S * 1000
JOB_STREAMS = ("work", "following", "brief")
EXPIRY_STREAMS = ("expiring", "persisted", "expired")
ZK_EPHEMERAL, ZK_SEQUENTIAL, ZK_CONTAINER, ZK_TTL = 1, 2, 4, 5
IMPORT_LEASES = [-(1 << 63) + 0x73796e6f640000 + number for number in range(16)]  # src/store/import_leases.h
UNFINISHED_IMPORTS = ("/first-unfinished", "/second-unfinished")
# Together they have less than 1 MiB. A larger store takes snapshots less often than --snapshot-count says.
LARGE_KEYS = [b"%s/large/%d" % (part.encode(), number) for part in PARTS for number in range(56)]


def plain(value: Any) -> Any:
    """The value as it would come back from JSON. Response headers and fields with default values are left out."""
    if hasattr(value, "DESCRIPTOR"):
        return {field.name: plain(item) for field, item in value.ListFields() if field.name != "header"}
    if isinstance(value, bytes):
        return value.decode("latin-1")
    if isinstance(value, dict):
        return {name: plain(item) for name, item in value.items()}
    return value if value is None or isinstance(value, (str, int)) else [plain(item) for item in value]


def post(d: Deployment, member: Member, path: str, **fields: Any) -> dict[str, Any]:
    """Calls a method through the JSON gateway."""
    body = json.dumps(fields, default=lambda data: base64.b64encode(data).decode()).encode()
    request = urllib.request.Request(member.client_url + path, body)
    for _, token in d.metadata(member):
        request.add_header("Authorization", token)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as reply:
        return {name: value for name, value in json.load(reply).items() if name != "header"}


@contextlib.contextmanager
def redis(d: Deployment, member: Member) -> Iterator[Callable[[str], Any]]:
    def call(command: str) -> Any:
        answer = client(command)
        if isinstance(answer, resp.Error):
            raise cluster.Failure(f"{command}: {answer.text}")
        return answer

    with contextlib.closing(resp.Client(member.client_port)) as client:
        if d.authenticated:
            call(f"AUTH root {PASSWORD}")
        yield call


@contextlib.contextmanager
def zookeeper(d: Deployment, member: Member, notes: Notes, session: str) -> Iterator[Callable[..., Any]]:
    """Resumes the named session, or opens it if `notes` does not have it. The session stays open."""
    def call(*request: Any) -> Any:
        answer = client(*request)
        if answer is None or answer.error:
            raise cluster.Failure(f"ZooKeeper request {request}: {answer}")
        return answer.fields

    known = notes.setdefault("sessions", {}).get(session)
    resumed = known and types.SimpleNamespace(session=known[0], password=bytes.fromhex(known[1]))
    with contextlib.closing(jute.Connection(member.zk_port, of=resumed, timeout=3_000_000)) as client:
        if not client.session:
            raise cluster.Failure(f"{member.name} refuses the ZooKeeper session '{session}'")
        notes["sessions"][session] = [client.session, client.password.hex()]
        for scheme in ("digest", "synod") if d.authenticated else ("digest",):
            call("auth", 0, scheme, f"root:{PASSWORD}")
        yield call


def consul(member: Member, method: str, path: str, body: Any = None, agent: str = "") -> Any:
    """With an agent, the request is sent as the agent of that node sends it."""
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    prefix = f"/v1/synod/node/{agent}" if agent else ""
    request = urllib.request.Request(f"http://127.0.0.1:{member.consul_port}{prefix}/v1/{path}", data, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as reply:
        return json.loads(reply.read() or "null")


def large_value(seed: str) -> bytes:
    """8 KiB of few different words. LZ4 needs far more space for these than Zstandard."""
    words = [hashlib.shake_128(b"%d" % number).digest(8) for number in range(16)]
    return b"".join(words[byte % 16] for byte in hashlib.shake_128(seed.encode()).digest(1024))


def overwrite(d: Deployment, key: bytes, value: bytes) -> None:
    """Leaves no history, so the store grows only if the new value takes more space."""
    revision = d.call(d.members[0], "Put", key=key, value=value).header.revision
    d.call(d.members[0], "Compact", revision=revision, physical=True)


def write_keys(d: Deployment, part: str, notes: Notes) -> None:
    one, prefix = d.members[0], part.encode() + b"/"

    def put(key: bytes, value: bytes = b"", **more: Any) -> int:
        return d.call(d.members[len(value) % len(d.members)], "Put", key=prefix + key, value=value, **more).header.revision

    put(b"compacted", b"first")
    put(b"compacted", b"second")
    put(b"deleted early", b"gone")
    d.call(one, "DeleteRange", key=prefix + b"deleted early")
    # The second compaction leaves most of the snapshot's history in place.
    revision = put(b"kept", b"at the compaction")
    notes["compacted"] = notes["compacted"] + 1 if "compacted" in notes else revision
    put(b"empty")
    d.call(one, "Compact", revision=notes["compacted"], physical=True)
    for number in range(6):
        put(b"history/%d" % (number % 3), b"v" * number)
    d.call(one, "DeleteRange", key=prefix + b"history/0", range_end=prefix + b"history/2", prev_kv=True)
    put(b"history/0", b"created again", prev_kv=True)
    put(b"binary\0\xff", bytes(range(256)))
    put(b"large", b"0123456789" * 300)
    nested = {"compare": [{"key": prefix + b"empty", "target": 3, "value": b"other"}],
              "failure": [{"request_put": {"key": prefix + b"nested", "value": b"else"}}]}
    d.call(one, "Txn", compare=[{"key": prefix + b"empty", "result": 1, "version": 0}], success=[
        {"request_put": {"key": prefix + b"txn", "value": b"then"}}, {"request_range": {"key": prefix + b"large"}},
        {"request_delete_range": {"key": prefix + b"history/2"}}, {"request_txn": nested}])
    kept, revoked, _ = (d.call(one, "LeaseGrant", TTL=MONTH_S + number).ID for number in range(3))
    put(b"leased", b"first", lease=kept)
    put(b"leased", b"second", ignore_lease=True)
    put(b"kept", lease=kept, ignore_value=True)
    put(b"revoked", b"gone", lease=revoked)
    d.call(one, "LeaseRevoke", ID=revoked)
    put(b"expired", b"gone", lease=d.call(one, "LeaseGrant", TTL=2).ID)
    cluster.wait_until("a lease expires", lambda: not d.call(one, "Range", key=prefix + b"expired").count, pause=0.2)


def write_users(d: Deployment, part: str, _: Notes) -> None:
    one, key = d.members[0], part.encode()
    if not d.authenticated:
        d.call(one, "UserAdd", name="root", password=PASSWORD)
        d.call(one, "RoleAdd", name="root")
        d.call(one, "UserGrantRole", user="root", role="root")
    else:
        d.call(one, "AuthDisable")
        d.authenticated = False
    for name in (part, part + "-idle", part + "-deleted"):
        d.call(one, "UserAdd", name=name, password="replaced")
        d.call(one, "UserChangePassword", name=name, password=PASSWORD)
        d.call(one, "RoleAdd", name=name)
        d.call(one, "UserGrantRole", user=name, role=name)
    for kind, start, end in ((0, key + b"/", key + b"0"), (1, b"write", b""), (2, b"x", b"\0"), (2, b"revoked", b"")):
        d.call(one, "RoleGrantPermission", name=part, perm={"permType": kind, "key": start, "range_end": end})
    d.call(one, "RoleRevokePermission", role=part, key=b"revoked")
    d.call(one, "UserRevokeRole", name=part + "-idle", role=part + "-idle")
    d.call(one, "UserDelete", name=part + "-deleted")
    d.call(one, "RoleDelete", role=part + "-deleted")
    d.command("user", "add", part + "-certificate", "--no-password", member=one)
    d.call(one, "AuthEnable")
    d.authenticated = True
    d.tokens.clear()


def write_locks(d: Deployment, part: str, _: Notes) -> None:
    one, prefix = d.members[0], part.encode() + b"/"
    first, second = (d.call(one, "LeaseGrant", TTL=MONTH_S).ID for _ in range(2))
    d.call(one, "Lock", name=prefix + b"lock", lease=first)
    post(d, one, "/synod/v1/lock/acquire", name=prefix + b"lock", lease=second, wait_ms=100)  # queues, and is withdrawn
    post(d, one, "/v3/election/campaign", name=prefix + b"election", lease=first, value=b"candidate")
    for party, lease in ((b"a", first), (b"b", second)):
        post(d, one, "/synod/v1/lock/acquire", name=prefix + b"semaphore", lease=lease, shared_by=2)
        post(d, one, "/synod/v1/barrier/arrive", name=prefix + b"barrier", lease=lease, parties=2, phase=1, party=party, wait_ms=-1)
    post(d, one, "/synod/v1/barrier/arrive", name=prefix + b"barrier", lease=first, parties=2, phase=2, party=b"a", wait_ms=-1)


def write_moments(d: Deployment, part: str, notes: Notes) -> None:
    post(d, d.members[0], "/synod/v1/clock/moment")  # snapshots include commit timestamps from their first use on
    notes.setdefault("moments", []).append(d.call(d.members[0], "Put", key=part.encode() + b"/timed").header.revision)


def write_streams(d: Deployment, part: str, notes: Notes) -> None:
    one, jobs = d.members[0], part.encode() + b".jobs"
    with redis(d, one) as call:
        for command in (*(f"XADD @ {number}-1 field {number} other value" for number in range(1, 9)), "XDEL @ 4-1", "XTRIM @ MINID 2",
                        "XGROUP CREATE @ readers 0", "XGROUP CREATE @ late $", "XGROUP CREATE @ destroyed 0", "XGROUP DESTROY @ destroyed",
                        "XGROUP CREATECONSUMER @ late idle", "XREADGROUP GROUP readers alice COUNT 4 STREAMS @ >", "XACK @ readers 2-1",
                        "XCLAIM @ readers bob 0 3-1", "XNACK @ readers FATAL IDS 1 5-1", "XSETID @ 20-0", "XADD @.deleted 1-1 a b",
                        "DEL @.deleted", "PUBLISH @ message"):
            call(command.replace("@", part + ".events"))
    configuration = streams.queue(jobs, MONTH_MS, max_deliveries=5, dead=jobs + b".dead", max_pending=50)
    configuration.settings.MergeFrom(api.Settings(max_length=1000, max_bytes=1 << 20, repeat_window_ms=86_400_000))
    d.call(one, "Configure", configuration)
    d.call(one, "Configure", stream=part.encode() + b".topic", settings={"max_length": 2, "max_age_ms": MONTH_MS})
    d.call(one, "Publish", streams.publishing(part.encode() + b".topic", b"dropped", b"older", b"newer"))
    d.call(one, "Publish", streams.publishing(jobs, b"done", b"dead", b"held", b"waiting"))
    d.call(one, "Publish", streams.publishing(jobs, b"once", producer=b"producer", repeat_ids=[b"repeated"]))
    d.call(one, "Publish", streams.publishing(jobs, b"delayed", delay_ms=MONTH_MS))
    done, dead, held = d.call(one, "Take", streams.taking(jobs, count=3)).deliveries
    d.call(one, "Settle", streams.settling([done], put=(part.encode() + b"/result", b"done")))
    d.call(one, "Settle", streams.settling([dead], streams.DEAD))
    notes.setdefault("deliveries", []).append([jobs.decode(), held.entry.id, held.token])


def write_jobs(d: Deployment, part: str, notes: Notes) -> None:
    """Guards, workers' errors, follow-up jobs, purged delays, and a last attempt that times out."""
    one, jobs, following, brief = d.members[0], *(f"{part}.{name}".encode() for name in JOB_STREAMS)
    holds = [{"key": b"absent", "version": 0}]
    d.call(one, "Configure", streams.queue(jobs, MONTH_MS, max_deliveries=5, dead=jobs + b".dead"))
    d.call(one, "Configure", streams.queue(following, MONTH_MS))
    d.call(one, "Configure", streams.queue(brief, 100, max_deliveries=1))
    d.call(one, "PublishIf", streams.publishing(jobs, b"handed on", b"failed", b"dead", b"released", b"held", guards=holds, if_last="0-0"))
    handed_on, failed, dead, released, held = d.call(one, "Take", streams.taking(jobs, count=5)).deliveries
    d.call(one, "SettleAndPublish", streams.settling([handed_on], next=[streams.publishing(following, b"next")]))
    d.call(one, "Settle", streams.settling([failed], streams.RETRY, error="try later", ms=MONTH_MS))
    d.call(one, "Settle", streams.settling([dead], streams.DEAD, error="gave up"))
    d.call(one, "Settle", streams.settling([released], streams.RELEASE))
    notes.setdefault("deliveries", []).append([jobs.decode(), held.entry.id, held.token])
    d.call(one, "Publish", streams.publishing(following, b"purged", delay_ms=MONTH_MS))
    d.call(one, "PurgeIf", stream=following, delayed=True, guards=holds)
    d.call(one, "Publish", streams.publishing(brief, b"timed out"))
    d.call(one, "Take", streams.taking(brief))
    cluster.wait_until("the last attempt times out", lambda: d.call(one, "Jobs", stream=brief).jobs[0].error, pause=0.2)


def write_expiry(d: Deployment, part: str, _: Notes) -> None:
    with redis(d, d.members[0]) as call:
        for command in (*(f"XADD @.{name} 1-1 a b" for name in EXPIRY_STREAMS), f"EXPIRE @.expiring {MONTH_S}",
                        f"EXPIRE @.persisted {MONTH_S}", "PERSIST @.persisted", "PEXPIRE @.expired 1"):
            call(command.replace("@", part))
        cluster.wait_until("a stream expires", lambda: not call(f"EXISTS {part}.expired"))


def write_znodes(d: Deployment, part: str, notes: Notes) -> None:
    one, top = d.members[0], "/" + part
    with zookeeper(d, one, notes, part) as call:
        call("create", top, b"first", jute.OPEN, 0)
        call("setData", top, bytes(range(256)), 0)
        call("create", top + "/null", None, jute.OPEN, 0)
        call("create", top + "/private", b"secret", [(31, "auth", "")], 0)
        call("setACL", top + "/null", [(1, "world", "anyone"), (31, "ip", "127.0.0.0/8")], 0)
        call("create", top + "/ephemeral", b"mine", jute.OPEN, ZK_EPHEMERAL)
        names = [call("create", top + "/item-", b"x" * 400, jute.OPEN, ZK_SEQUENTIAL)[0] for _ in range(4)]
        call("delete", names[1], -1)
        call("createContainer", top + "/container", b"", jute.OPEN, ZK_CONTAINER)
        call("create", top + "/container/child", b"", jute.OPEN, 0)
        call("createTTL", top + "/ttl", b"long", jute.OPEN, ZK_TTL, MONTH_MS)
        # Only its child keeps this node from expiring.
        call("multi", [("check", top, 1), ("createTTL", top + "/due", b"", jute.OPEN, ZK_TTL, 1),
                       ("create", top + "/due/child", b"", jute.OPEN, 0)])
        quota = "/zookeeper/quota" + top
        for path, data in ((quota, b""), (quota + "/zookeeper_limits", b"count=100,bytes=-1"),
                           (quota + "/zookeeper_stats", b"count=0,bytes=0")):
            call("create", path, data, jute.OPEN, 0)
        call("ping")
    with zookeeper(d, one, {}, "closed") as call:
        call("create", top + "/closed", b"", jute.OPEN, ZK_EPHEMERAL)
        call("close")


def write_consul(d: Deployment, part: str, _: Notes) -> None:
    one = d.members[0]
    cluster.wait_until("the member's own node", lambda: consul(one, "GET", "catalog/nodes"))
    session = consul(one, "PUT", "session/create", {"Name": part, "TTL": "24h", "NodeChecks": [], "Behavior": "delete"})["ID"]
    for path, value in (("plain?flags=7", bytes(range(256))), ("deleted", b"gone"), (f"lock?acquire={session}", b"held")):
        consul(one, "PUT", f"kv/{part}/{path}", value)
    consul(one, "DELETE", f"kv/{part}/deleted")
    consul(one, "PUT", "catalog/register", {
        "Node": part, "Address": "192.0.2.1", "Service": {"Service": "web", "Port": 80, "Tags": [part], "Meta": {"a": "b"}},
        "Check": {"Name": "alive", "Status": "warning", "ServiceID": "web"}})
    d.command("user", "add", part, "--no-password", member=one)
    d.command("user", "token", "add", part, "--description", part, member=one)


def write_discovery(d: Deployment, part: str, _: Notes) -> None:
    """A check's definition, and an agent that fails one service, removes another, and dies."""
    one, node = d.members[0], part + "-agent"
    consul(one, "PUT", "catalog/register", {
        "Node": part + "-declared", "Address": "192.0.2.2", "Service": {"Service": "api"},
        "Check": {"Name": "declared", "ServiceID": "api", "Definition": {"HTTP": "http://192.0.2.2/health", "Interval": "10s"}}})
    consul(one, "PUT", "synod/renew", {"ID": str(uuid.uuid5(uuid.NAMESPACE_DNS, node)), "Address": "192.0.2.3"}, agent=node)
    for service in ("failed", "evicted"):
        consul(one, "PUT", "agent/service/register", {"ID": service, "Name": "api", "Check": {"CheckID": service, "TTL": "720h"}},
               agent=node)
    consul(one, "PUT", "synod/report?check=failed", {"Status": "critical", "Output": "down"}, agent=node)
    consul(one, "PUT", "synod/deregister?service=evicted", agent=node)
    cluster.wait_until("the agent's node fails", lambda: all(
        check["Status"] == "critical" for check in consul(one, "GET", f"health/node/{node}")), pause=0.5)


def write_shards(d: Deployment, part: str, _: Notes) -> None:
    """Moves a prefix to a cluster that is not part of the fixture. The snapshot's old copy is dropped."""
    one, target = d.members[0], Deployment(d.run, f"{d.name}-{part}-target", 1, [])
    target.start()
    for prefix in ("moved", "stayed"):
        d.call(one, "Put", key=f"{part}/{prefix}/key".encode(), value=b"value")
    d.command("shard", "split", f"{part}/moved/", "--to", target.members[0].endpoint, member=one)
    if part == "snapshot":
        d.command("shard", "drop", f"{part}/moved/", member=one)
    target.stop()


def write_large(d: Deployment, part: str, _: Notes) -> None:
    """All keys have the same value, which keeps the fixture small."""
    for key in LARGE_KEYS:
        if key.startswith(part.encode()):
            overwrite(d, key, large_value("stored"))


def write_configuration(d: Deployment, part: str, _: Notes) -> None:
    one = d.members[0]
    if part == "snapshot":
        d.command("member", "quorum", "weights m1=2 m2=2 m3=1", member=one)
        d.command("member", "rank", "m3", "0", member=one)
    else:
        d.command("member", "acks", "direct", member=one)
        d.command("member", "rank", "m2", "2", member=one)
        d.command("member", "rank", "m1", "2", member=one)


def write_learner(d: Deployment, part: str, _: Notes) -> None:
    """The learner never starts. The log replaces the one in the snapshot."""
    one = d.members[0]
    for member in d.call(one, "MemberList").members:
        if member.isLearner:
            d.call(one, "MemberRemove", ID=member.ID)
    d.call(one, "MemberAdd", peerURLs=[one.advertised.replace(".1:", f".{8 + PARTS.index(part)}:")], isLearner=True)


def write_engine(d: Deployment, part: str, _: Notes) -> None:
    d.command("member", "engine", "raft" if part == "snapshot" else "multipaxos", member=d.members[0])


def write_alarm(d: Deployment, part: str, _: Notes) -> None:
    member = d.members[PARTS.index(part)]
    d.call(member, "Alarm", action=1, memberID=d.call(member, "Status").header.member_id, alarm=1)


WRITERS = {"users": write_users, "engine": write_engine, "configuration": write_configuration, "learner": write_learner,
           "keys": write_keys, "moments": write_moments, "locks": write_locks, "streams": write_streams, "znodes": write_znodes,
           "expiry": write_expiry, "consul": write_consul, "shards": write_shards, "large": write_large, "jobs": write_jobs,
           "discovery": write_discovery, "machine": fixture_machine.write, "alarm": write_alarm}


def read_history(d: Deployment, member: Member, notes: Notes) -> Any:
    compacted, events, requests = notes["compacted"], [], queue.Queue[Any]()
    oldest = d.call(member, "Range", revision=compacted, **ALL_KEYS)
    try:
        before = d.call(member, "Range", revision=compacted - 1, **ALL_KEYS)
    except grpc.RpcError as error:
        before = error.details()
    requests.put(api.WatchRequest(create_request={"start_revision": compacted + 1, **ALL_KEYS}))
    watch = d.call(member, "Watch", iter(requests.get, None))
    for reply in watch:
        events += reply.events
        if reply.canceled or (events and events[-1].kv.mod_revision >= oldest.header.revision):
            break
    watch.cancel()
    requests.put(None)
    return {"before the compaction": before, "at the compaction": oldest, "events": events}


def read_leases(d: Deployment, member: Member, _: Notes) -> Any:
    leases = [d.call(member, "LeaseTimeToLive", ID=lease.ID, keys=True) for lease in d.call(member, "LeaseLeases").leases]
    return {str(lease.ID): {"ttl": lease.grantedTTL, "live": lease.TTL > 0, "keys": sorted(lease.keys)} for lease in leases}


def read_users(d: Deployment, member: Member, _: Notes) -> Any:
    def access(user: str, key: bytes) -> str:
        token = member.api.Authenticate(api.AuthenticateRequest(name=user, password=PASSWORD), timeout=30).token
        try:
            member.api.Range(api.RangeRequest(key=key), timeout=30, metadata=[("token", token)])
        except grpc.RpcError as error:
            return error.code().name
        return "OK"

    return {"status": d.call(member, "AuthStatus"),
            "users": {name: d.call(member, "UserGet", name=name) for name in d.call(member, "UserList").users},
            "roles": {name: d.call(member, "RoleGet", role=name) for name in d.call(member, "RoleList").roles},
            "access": {user: [access(user, part.encode() + b"/kept") for part in PARTS] for user in PARTS}}


def read_locks(d: Deployment, member: Member, _: Notes) -> Any:
    return {"locks": post(d, member, "/synod/v1/lock/list")["locks"],
            "leaders": [post(d, member, "/v3/election/leader", name=part.encode() + b"/election") for part in PARTS]}


def read_streams(d: Deployment, member: Member, _: Notes) -> Any:
    """Leaves out idle times."""
    found: dict[str, Any] = {"repeated": [d.call(member, "Publish", streams.publishing(
        part.encode() + b".jobs", b"once", producer=b"producer", repeat_ids=[b"repeated"])) for part in PARTS]}
    with redis(d, member) as call:
        for stream in d.call(member, "Describe").streams:
            name = stream.name.decode()
            info = resp.named(call(f"XINFO STREAM {name}"))
            found[name] = {"description": stream, "entries": call(f"XRANGE {name} - +"),
                           "ids": [info[field] for field in ("last-generated-id", "max-deleted-entry-id")]}
            for group in map(resp.named, call(f"XINFO GROUPS {name}")):
                found[name]["group " + group["name"]] = {
                    "info": {field: None if isinstance(value, resp.Null) else value for field, value in group.items()},
                    "consumers": [consumer[:4] for consumer in call(f"XINFO CONSUMERS {name} {group['name']}")],
                    "pending": [[entry, owner, count] for entry, owner, _, count in call(f"XPENDING {name} {group['name']} - + 100")]}
    return found


def read_jobs(d: Deployment, member: Member, _: Notes) -> Any:
    """Leaves out times."""
    return {f"{part}.{name}": [[job.id, job.state, job.attempts, job.error, job.body, job.letter_id]
                               for job in d.call(member, "Jobs", stream=f"{part}.{name}".encode()).jobs]
            for part in PARTS for name in JOB_STREAMS}


def read_expiry(d: Deployment, member: Member, _: Notes) -> Any:
    """The time to live in started days, or Redis's negative answer."""
    with redis(d, member) as call:
        seconds = {f"{part}.{name}": call(f"TTL {part}.{name}") for part in PARTS for name in EXPIRY_STREAMS}
    return {name: ttl if ttl < 0 else -(-ttl // 86400) for name, ttl in seconds.items()}


def read_znodes(d: Deployment, member: Member, _: Notes) -> Any:
    """Leaves out /zookeeper/config, which follows the members' flags."""
    found = {}
    with zookeeper(d, member, {}, "reader") as call:
        paths = ["/"]
        for path in paths:
            found[path] = {"data and stat": call("getData", path, False), "acl": call("getACL", path)[0]}
            children = (path.rstrip("/") + "/" + child.decode() for child in call("getChildren", path, False)[0])
            paths += [child for child in children if child != "/zookeeper/config"]
        call("close")
    return found


def read_sessions(d: Deployment, member: Member, notes: Notes) -> Any:
    found = {}
    for part in PARTS:
        with zookeeper(d, member, notes, part) as call:
            found[part] = call("getEphemerals", "/")
    return found


def read_consul(d: Deployment, member: Member, _: Notes) -> Any:
    """Leaves out the members' own nodes, which follow their flags."""
    found = {path: consul(member, "GET", path + "consistent") for path in ("kv/?recurse&", "session/list?", "health/service/web?")}
    return found | {"tokens": d.command("user", "token", "list", "--json", member=member)}


def read_shards(d: Deployment, member: Member, _: Notes) -> Any:
    def read_key(key: str) -> Any:
        try:
            return d.call(member, "Range", key=key.encode())
        except grpc.RpcError as error:
            return error.code().name

    keys = [f"{part}/{prefix}/key" for part in PARTS for prefix in ("moved", "stayed")]
    records = post(d, member, "/synod/v1/shard/list")
    records.pop("never_restored", None)  # not a record, and newer than the fixtures
    return {"records": records, "keys": {key: read_key(key) for key in keys}}


def read_large(d: Deployment, member: Member, _: Notes) -> Any:
    return [[kv.key, kv.mod_revision, hashlib.sha256(kv.value).hexdigest()]
            for key in LARGE_KEYS for kv in d.call(member, "Range", key=key).kvs]


def read_imports(d: Deployment, member: Member, _: Notes) -> dict[str, int]:
    """The records of imports: reserved leases, which lists leave out, and whose TTLs encode a path or an index."""
    ttls = {f"{lease % (1 << 64):x}": d.call(member, "LeaseTimeToLive", ID=lease).grantedTTL for lease in IMPORT_LEASES}
    return {lease: ttl for lease, ttl in ttls.items() if ttl > 0}


def read_members(d: Deployment, member: Member, _: Notes) -> Any:
    """Leaves out client URLs, which follow the members' flags."""
    reply = d.call(member, "MemberList", linearizable=True)
    return {"cluster": reply.header.cluster_id, "self": reply.header.member_id,
            "members": sorted([one.ID, one.name, list(one.peerURLs), one.isLearner] for one in reply.members)}


def read_configuration(d: Deployment, member: Member, _: Notes) -> Any:
    configuration, members = (json.loads(d.command("member", topic, "--json", member=member)) for topic in ("engine", "list"))
    return {"ranks": {one["name"]: one["rank"] for one in members},
            **{field: configuration[field] for field in ("engine", "quorums", "acks", "voters", "era", "slot")}}


# The name of an answer, the feature that it needs, and its reader.
READERS: dict[str, tuple[str, Callable[[Deployment, Member, Notes], Any]]] = {
    "revision": ("keys", lambda d, member, _: d.call(member, "Range", key=b"any").header.revision),
    "keys": ("keys", lambda d, member, _: {plain(kv.key): kv for kv in d.call(member, "Range", **ALL_KEYS).kvs}),
    "history": ("keys", read_history),
    "leases": ("keys", read_leases),
    "members": ("keys", read_members),
    "alarms": ("keys", lambda d, member, _: sorted([alarm.memberID, alarm.alarm] for alarm in d.call(member, "Alarm").alarms)),
    "configuration": ("engine", read_configuration),
    "users": ("users", read_users),
    "moments": ("moments", lambda d, member, notes: [post(d, member, "/synod/v1/clock/moment", revision=at) for at in notes["moments"]]),
    "locks": ("locks", read_locks),
    "streams": ("streams", read_streams),
    "jobs": ("jobs", read_jobs),
    "machine": ("machine", fixture_machine.read),
    "expiry": ("expiry", read_expiry),
    "znodes": ("znodes", read_znodes),
    "sessions": ("znodes", read_sessions),
    "consul": ("consul", read_consul),
    "discovery": ("discovery", lambda d, member, _: consul(member, "GET", "health/service/api?consistent")),
    "shards": ("shards", read_shards),
    "large": ("large", read_large),
    "imports": ("imports", read_imports),
}
NOT_IN_BACKUPS = ("members", "alarms", "configuration", "moments", "sessions")


def read(d: Deployment, member: Member, notes: Notes, names: list[str]) -> dict[str, Any]:
    return {name: plain(READERS[name][1](d, member, notes)) for name in names}
