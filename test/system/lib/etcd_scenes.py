"""Scripted calls of etcd's gRPC API. Each scene records its replies, so that two servers can be compared."""
import queue
import threading
import time

import cluster
import etcd_api as api
import grpc
import production
from etcd_api import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
    WatchCancelRequest,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
)

EQUAL, GREATER, LESS, NOT_EQUAL = range(4)
VERSION, CREATE, MOD, VALUE, LEASE = range(5)
NO_PUT, NO_DELETE = 0, 1


class Watch:
    """One watch stream: requests go in, replies are waited for one by one."""

    def __init__(self, side):
        self.side = side
        self.requests = queue.Queue()
        self.replies = queue.Queue()
        self.call = side.api.Watch(iter(self.requests.get, None))
        threading.Thread(target=self.pump, daemon=True).start()

    def pump(self):
        try:
            for reply in self.call:
                self.replies.put(reply)
            self.replies.put(None)
        except grpc.RpcError as error:
            self.replies.put(error)

    def create(self, key, **options):
        self.requests.put(WatchRequest(create_request=WatchCreateRequest(key=key, **options)))

    def cancel(self, watch_id):
        self.requests.put(WatchRequest(cancel_request=WatchCancelRequest(watch_id=watch_id)))

    def progress(self):
        self.requests.put(WatchRequest(progress_request=WatchProgressRequest()))

    def next(self, seconds=20):
        try:
            return self.replies.get(timeout=seconds)
        except queue.Empty:
            return "silence"

    def note(self, name, count=1):
        for _ in range(count):
            self.side.note(name, self.next())

    def quiet(self, name, seconds=0.4):
        self.side.note(name, self.next(seconds))

    def close(self):
        self.requests.put(None)
        self.call.cancel()


class Side:
    def __init__(self, made, label):
        self.made, self.label = made, label
        self.api = made.members[1].api
        self.lines = []
        self.leases = []

    def note(self, name, value):
        if isinstance(value, grpc.RpcError):
            value = f"error {value.code().name}: {value.details()}"
        elif hasattr(value, "SerializeToString"):
            value = self.text(value)
        self.lines.append(f"{name}: {value}")

    def text(self, message):
        if "header" in message.DESCRIPTOR.fields_by_name and message.HasField("header"):
            hidden = type(message).FromString(message.SerializeToString())
            header = hidden.header
            header.cluster_id = min(1, header.cluster_id)
            header.member_id = min(1, header.member_id)
            header.raft_term = min(1, header.raft_term)
            message = hidden
        text = " ".join(str(message).split())
        for index, lease in enumerate(self.leases, 1):
            text = text.replace(f"{lease}", f"LEASE{index}")
        return text

    def call(self, name, method, request, timeout=20, **options):
        """Calls, notes the outcome, and returns the reply or None."""
        try:
            reply = getattr(self.api, method)(request, timeout=timeout, **options)
            self.note(name, reply)
            return reply
        except grpc.RpcError as error:
            self.note(name, error)
            return None

    def put(self, key, value=b"", name=None, **options):
        return self.call(name or f"put {key}", "Put", PutRequest(key=key, value=value, **options))

    def get(self, key, name=None, **options):
        return self.call(name or f"get {key} {options or ''}", "Range",
                         RangeRequest(key=key, **options))

    def delete(self, key, **options):
        return self.call(f"delete {key}", "DeleteRange", DeleteRangeRequest(key=key, **options))

    def txn(self, name, compare=(), success=(), failure=()):
        return self.call(name, "Txn", TxnRequest(compare=compare, success=success, failure=failure))

    def revision(self):
        return self.api.Range(RangeRequest(key=b"any"), timeout=20).header.revision

    def grant(self, ttl):
        reply = self.api.LeaseGrant(LeaseGrantRequest(TTL=ttl), timeout=20)
        self.leases.append(reply.ID)
        return reply.ID


def put_op(key, value=b"", **options):
    return RequestOp(request_put=PutRequest(key=key, value=value, **options))


def get_op(key, **options):
    return RequestOp(request_range=RangeRequest(key=key, **options))


def delete_op(key, **options):
    return RequestOp(request_delete_range=DeleteRangeRequest(key=key, **options))


def txn_op(compare=(), success=(), failure=()):
    return RequestOp(request_txn=TxnRequest(compare=compare, success=success, failure=failure))


# --- scenes: the same on both ---------------------------------------------------------------------


def headers(side):
    """Revisions start at 1, move with changes only, and every reply names the one after itself."""
    side.get(b"h/none")
    side.put(b"h/a", b"1")
    side.put(b"h/a", b"1", prev_kv=True)
    side.get(b"h/a")
    side.get(b"h/a", revision=2)
    side.delete(b"h/none")
    side.delete(b"h/a", prev_kv=True)
    side.get(b"h/a")
    side.put(b"h/a", b"again")
    side.get(b"h/a")
    side.txn("empty txn")
    side.txn("reading txn", success=[get_op(b"h/a")])
    side.txn("deleting nothing", success=[delete_op(b"h/none")])
    side.txn("two puts, one revision", success=[put_op(b"h/b", b"1"), put_op(b"h/c", b"2")])
    side.get(b"h/", range_end=b"h0")
    reply = side.api.MemberList(api.MemberListRequest(), timeout=20)
    side.note("revision in a member list", reply.header.revision)
    reply = side.api.Defragment(api.DefragmentRequest(), timeout=20)
    side.note("defragment has a header", reply.HasField("header"))
    side.note("lease list", side.api.LeaseLeases(api.LeaseLeasesRequest(), timeout=20))
    side.note("alarms", list(side.api.Alarm(api.AlarmRequest(), timeout=20).alarms))


def ranges(side):
    for index, key in enumerate((b"r/a", b"r/b", b"r/c", b"r/d", b"r/\xff", b"r/\xff\xff")):
        side.put(key, b"v%d" % (9 - index))
    side.put(b"r/b", b"second")
    side.put(b"r/b", b"third")
    base = side.revision()
    whole = {"range_end": b"r0"}
    side.get(b"r/", **whole)
    side.get(b"r/", limit=2, **whole)
    side.get(b"r/", limit=6, **whole)
    side.get(b"r/", limit=-1, **whole)
    side.get(b"r/", count_only=True, **whole)
    side.get(b"r/", count_only=True, limit=2, **whole)
    side.get(b"r/", keys_only=True, **whole)
    side.get(b"r/", min_mod_revision=base - 1, **whole)
    side.get(b"r/", max_mod_revision=base - 4, **whole)
    side.get(b"r/", min_create_revision=base - 5, **whole)
    side.get(b"r/", max_create_revision=base - 5, **whole)
    side.get(b"r/", min_mod_revision=base - 6, max_mod_revision=base - 3, limit=1, **whole)
    side.get(b"r/", max_mod_revision=base - 1, count_only=True, **whole)
    side.get(b"r/", sort_order=2, sort_target=3, limit=2, **whole)
    side.get(b"r/", sort_order=2, limit=3, **whole)
    side.get(b"r/", sort_target=2, **whole)
    side.get(b"r/", sort_order=0, sort_target=4, **whole)
    side.get(b"r/c", range_end=b"r/b")
    side.get(b"r/c", range_end=b"r/c")
    side.get(b"r/d", range_end=b"\0", limit=2)
    side.get(b"\0", range_end=b"\0", limit=1)
    side.get(b"", range_end=b"\0")
    side.get(b"")
    side.get(b"r/b", revision=base - 1)
    side.get(b"r/b", revision=base - 2, serializable=True)
    side.get(b"r/b", revision=base + 1)
    side.get(b"r/b", revision=base + 1, serializable=True)
    side.get(b"r/b", revision=-1)
    side.delete(b"r/c", range_end=b"r/b")
    side.delete(b"r/\xff", range_end=b"r0", prev_kv=True)
    side.delete(b"", range_end=b"\0")
    side.delete(b"r/a", range_end=b"r/c", prev_kv=True)


def puts(side):
    side.put(b"")
    side.put(b"p/a", b"1", ignore_value=True)
    side.put(b"p/a", b"", ignore_value=True)
    side.put(b"p/a", b"", ignore_lease=True)
    side.put(b"p/a", b"", ignore_lease=True, lease=5)
    side.put(b"p/a", b"1", lease=12345)
    side.put(b"p/a", b"1", lease=-1)
    side.put(b"p/a", b"")
    side.put(b"p/a", b"x" * 100000)
    reply = side.api.Range(RangeRequest(key=b"p/a"), timeout=20)
    side.note("long value came back", reply.kvs[0].value == b"x" * 100000)
    side.put(b"p/" + b"k" * 5000, b"long key")
    side.put(b"p/\0\xff\0", b"\0\xff")
    side.get(b"p/\0", range_end=b"p/\1")
    side.put(b"p/large", b"x" * 1572864, name="put of 1.5 MiB")
    side.put(b"p/large", b"x" * 1572700, name="put just below the limit")
    side.put(b"p/huge", b"x" * (2 << 20), name="put above what gRPC takes")
    side.delete(b"p/", range_end=b"p0")


def compares(side):
    side.put(b"c/a", b"m")
    side.put(b"c/a", b"n")
    lease = side.grant(500)
    side.put(b"c/l", b"x", lease=lease)
    base = side.revision()
    yes, no = [get_op(b"c/a", keys_only=True)], []
    for result in (EQUAL, GREATER, LESS, NOT_EQUAL):
        for target, field, values in ((VERSION, "version", (1, 2, 3)),
                                      (CREATE, "create_revision", (base - 3, base - 2, base)),
                                      (MOD, "mod_revision", (0, base - 1, base)),
                                      (VALUE, "value", (b"m", b"n", b"o", b"")),
                                      (LEASE, "lease", (0, 1))):
            for key in (b"c/a", b"c/none"):
                for value in values:
                    compare = Compare(result=result, target=target, key=key, **{field: value})
                    reply = side.api.Txn(TxnRequest(compare=[compare], success=yes, failure=no),
                                         timeout=20)
                    side.note(f"{key} {field} {result} {values.index(value)}", reply.succeeded)
    for result in (EQUAL, GREATER, LESS, NOT_EQUAL):
        compare = Compare(result=result, target=LEASE, key=b"c/l", lease=lease)
        reply = side.api.Txn(TxnRequest(compare=[compare]), timeout=20)
        side.note(f"lease compare {result}", reply.succeeded)
    for target in (VERSION, CREATE, MOD, VALUE, LEASE):
        for key in (b"c/a", b"c/none"):
            reply = side.api.Txn(TxnRequest(compare=[Compare(target=target, key=key)]), timeout=20)
            side.note(f"compare without a value: {target} {key}", reply.succeeded)
    side.put(b"c/b", b"m")
    for name, end in (("both", b"c/c"), ("from key", b"\0"), ("empty", b"c/a"), ("none", b"c/Z")):
        for result, value in ((EQUAL, b"m"), (NOT_EQUAL, b"q"), (GREATER, b"a")):
            compare = Compare(result=result, target=VALUE, key=b"c/a", value=value, range_end=end)
            reply = side.api.Txn(TxnRequest(compare=[compare]), timeout=20)
            side.note(f"compare of a range: {name} {result}", reply.succeeded)
    side.txn("compare without a key", compare=[Compare(target=MOD, mod_revision=1)])


def nested(side):
    created = Compare(target=CREATE, result=GREATER, key=b"n/a", create_revision=0)
    side.txn("inner branch sees the state before the outer put",
             success=[put_op(b"n/a", b"outer"),
                      txn_op([created], [put_op(b"n/yes", b"1")], [put_op(b"n/no", b"1")]),
                      get_op(b"n/", range_end=b"n0")])
    side.txn("three deep", success=[txn_op(success=[txn_op(success=[
        put_op(b"n/deep", b"3"), get_op(b"n/deep"), delete_op(b"n/no", prev_kv=True)])])])
    side.txn("only reads, nested", success=[txn_op(success=[get_op(b"n/a")])])
    side.txn("the inner failure branch", success=[txn_op(
        [Compare(target=VERSION, key=b"n/a", version=77)], [put_op(b"n/a", b"x")],
        [get_op(b"n/a"), delete_op(b"n/none")])])
    side.txn("put twice, outside and inside",
             success=[put_op(b"n/d"), txn_op(success=[put_op(b"n/d")])])
    side.txn("put twice, in two children",
             success=[txn_op(success=[put_op(b"n/d")]), txn_op(success=[put_op(b"n/d")])])
    side.txn("put in then and in else of one child",
             success=[txn_op(success=[put_op(b"n/d", b"t")], failure=[put_op(b"n/d", b"e")])])
    side.txn("delete of a range over a nested put",
             success=[delete_op(b"n/", range_end=b"n0"), txn_op(success=[put_op(b"n/d")])])
    side.txn("delete over delete", success=[delete_op(b"n/d"), delete_op(b"n/", range_end=b"n0")])
    side.txn("duplicate in the branch that is not taken", failure=[put_op(b"n/d"), put_op(b"n/d")])
    side.txn("empty operation", success=[RequestOp()])
    side.txn("empty key inside", success=[txn_op(success=[put_op(b"")])])
    side.txn("128 of each", success=[put_op(b"n/m%d" % i) for i in range(128)])
    side.txn("129 puts", success=[put_op(b"n/m%d" % i) for i in range(129)])
    side.txn("129 compares", compare=[Compare(key=b"n/a")] * 129)
    side.txn("129 in the other branch", failure=[get_op(b"n/a")] * 129)
    side.txn("reading at a revision that is to come",
             success=[get_op(b"n/a", revision=side.revision() + 5)])
    side.txn("unknown lease inside", success=[put_op(b"n/lost", lease=99)])
    side.txn("unknown lease in the branch not taken", failure=[put_op(b"n/lost", lease=99)])
    side.txn("ignore_value on nothing", success=[put_op(b"n/lost", ignore_value=True)])
    side.get(b"n/lost")
    side.txn("order of operations", success=[
        put_op(b"n/o", b"1"), get_op(b"n/o"), delete_op(b"n/o", prev_kv=True), get_op(b"n/o")])
    side.delete(b"n/", range_end=b"n0")


def compaction(side):
    for value in (b"1", b"2", b"3"):
        side.put(b"k/a", value)
    side.put(b"k/gone", b"x")
    side.delete(b"k/gone")
    base = side.revision()
    side.call("compact", "Compact", CompactionRequest(revision=base - 3))
    side.call("again", "Compact", CompactionRequest(revision=base - 3))
    side.call("below", "Compact", CompactionRequest(revision=base - 4))
    side.call("to come", "Compact", CompactionRequest(revision=base + 9))
    side.call("zero", "Compact", CompactionRequest(revision=0))
    side.get(b"k/a", revision=base - 3)
    side.get(b"k/a", revision=base - 4)
    side.get(b"k/a", revision=base - 4, serializable=True)
    side.get(b"k/a", revision=1)
    side.txn("compacted read in a txn", success=[get_op(b"k/a", revision=1)])
    side.call("physically", "Compact", CompactionRequest(revision=base - 1, physical=True))
    side.get(b"k/", range_end=b"k0", revision=base - 1)
    side.get(b"k/", range_end=b"k0")


def watch_ids(side):
    watch = Watch(side)
    watch.create(b"w/a")
    watch.create(b"w/b")
    watch.note("created in order", 2)
    watch.create(b"w/c", watch_id=7)
    watch.create(b"w/c", watch_id=7)
    watch.note("chosen id, then the same again", 2)
    watch.create(b"w/d")
    watch.create(b"w/e", watch_id=3)
    watch.create(b"w/f")
    watch.note("counting goes on", 3)
    watch.cancel(0)
    watch.note("cancelled")
    watch.cancel(0)
    watch.cancel(99)
    watch.quiet("unknown ids are not answered")
    watch.create(b"w/a")
    watch.note("a freed id is not used again")
    side.put(b"w/b", b"1")
    watch.note("event")
    watch.create(b"w/z", range_end=b"w/a")
    watch.note("an empty range")
    watch.create(b"w/z", range_end=b"w/z")
    watch.note("an empty range")
    watch.quiet("nothing more")
    watch.close()


def watch_events(side):
    base = side.revision()
    watch = Watch(side)
    watch.create(b"e/", range_end=b"e0")
    watch.note("created")
    side.put(b"e/a", b"1")
    watch.note("create event")
    side.put(b"e/a", b"2")
    watch.note("change event")
    side.delete(b"e/a")
    watch.note("delete event")
    side.put(b"f", b"outside")
    side.txn("one txn", success=[put_op(b"e/b", b"1"), put_op(b"e/a", b"3"), put_op(b"e/c", b"1")])
    watch.note("all events of a revision together, in order of operations")
    side.txn("put, then delete", success=[put_op(b"e/d", b"1"), delete_op(b"e/c")])
    watch.note("put and delete in one")
    side.delete(b"e/", range_end=b"e0")
    watch.note("deletes in key order")
    watch.quiet("nothing more")
    watch.create(b"e/a", start_revision=base + 1, prev_kv=True)
    watch.note("history: created")
    seen = []
    while len(seen) < 5:
        reply = watch.next()
        if reply == "silence":
            break
        seen += reply.events
    side.note("history with what was before", " | ".join(side.text(e) for e in seen))
    watch.close()
    for name, filters in (("no puts", [NO_PUT]), ("no deletes", [NO_DELETE]),
                          ("nothing", [NO_PUT, NO_DELETE])):
        watch = Watch(side)
        watch.create(b"e/", range_end=b"e0", start_revision=base + 1, filters=filters)
        watch.note(f"filter {name}: created")
        # The last events, one of which any filter lets through: no need to wait for silence.
        last = b"e/" + name.encode()
        side.put(last)
        side.delete(last)
        events = []
        while not events or events[-1].kv.key != last:
            reply = watch.next(20 if len(filters) == 1 else 0.5)
            if reply == "silence":
                break
            events += reply.events
        side.note(f"filter {name}", " | ".join(side.text(e) for e in events))
        watch.close()


def watch_special(side):
    base = side.revision()
    watch = Watch(side)
    watch.create(b"s/a", start_revision=base + 3)
    watch.note("from a revision to come: created")
    side.put(b"s/a", b"1")
    side.put(b"s/a", b"2")
    watch.quiet("too early")
    side.put(b"s/a", b"3")
    watch.note("now")
    watch.create(b"", range_end=b"\0", start_revision=base + 1)
    watch.note("everything: created")
    watch.note("everything from then on")
    watch.close()
    base = side.revision()
    side.put(b"s/b", b"1")
    side.put(b"s/b", b"2")
    side.call("compact", "Compact", CompactionRequest(revision=base + 2))
    watch = Watch(side)
    watch.create(b"s/b", start_revision=base)
    watch.note("below compaction: created, then cancelled", 2)
    watch.create(b"s/b", start_revision=base + 2)
    watch.note("at compaction: created and events", 2)
    watch.close()
    watch = Watch(side)
    watch.create(b"s/c", prev_kv=True)
    watch.note("created")
    side.put(b"s/c", b"1", name="put")
    watch.note("nothing before it")
    side.put(b"s/c", b"2", name="put")
    watch.note("with the value before")
    side.delete(b"s/c")
    watch.note("delete with the value before")
    watch.close()


def watch_many(side):
    """A hundred watchers of one stream, each hears exactly its own."""
    watch = Watch(side)
    for index in range(100):
        watch.create(b"m/%02d" % index)
    created = [watch.next() for _ in range(100)]
    side.note("ids", [r.watch_id for r in created])
    for index in range(0, 100, 7):
        side.api.Put(PutRequest(key=b"m/%02d" % index, value=b"x"), timeout=20)
    seen = [watch.next() for _ in range(0, 100, 7)]
    side.note("who heard what", sorted((r.watch_id, r.events[0].kv.key) for r in seen))
    watch.quiet("nothing more")
    watch.close()


def watch_fragments(side):
    """A revision with more in it than fits one message comes in pieces, if asked for."""
    base = side.revision()
    big = [put_op(b"g/%d" % i, b"x" * 700000) for i in range(2)]
    for key in (b"g/a", b"g/b"):
        side.api.Txn(TxnRequest(success=big), timeout=20)
        side.api.Put(PutRequest(key=key), timeout=20)
    watch = Watch(side)
    watch.create(b"g/", range_end=b"g0", start_revision=base + 1, fragment=True)
    watch.note("created")
    keys, pieces = [], []
    while len(keys) < 6:
        reply = watch.next()
        if reply == "silence" or isinstance(reply, grpc.RpcError):
            side.note("cut short", reply)
            break
        keys += [(e.kv.key, e.kv.mod_revision - base) for e in reply.events]
        pieces.append(reply)
    side.note("all there, in order", keys)
    side.note("the last piece is marked", not pieces[-1].fragment)
    side.note("no piece is larger than a message", all(p.ByteSize() < 2 << 21 for p in pieces))
    watch.close()
    side.delete(b"g/", range_end=b"g0")


def watch_progress(side):
    watch = Watch(side)
    watch.create(b"q/a")
    watch.note("created")
    side.put(b"q/a", b"1")
    watch.note("event")
    side.put(b"elsewhere", b"1")
    time.sleep(0.3)
    watch.progress()
    watch.note("progress: for all watchers, with the revision")
    watch.close()


def leases(side):
    side.call("too long", "LeaseGrant", LeaseGrantRequest(TTL=9000000001))
    side.call("chosen id", "LeaseGrant", LeaseGrantRequest(TTL=300, ID=424242))
    side.call("the same again", "LeaseGrant", LeaseGrantRequest(TTL=300, ID=424242))
    side.call("shortest", "LeaseGrant", LeaseGrantRequest(TTL=1, ID=424243))
    side.call("no time", "LeaseGrant", LeaseGrantRequest(TTL=0, ID=424244))
    side.call("negative", "LeaseGrant", LeaseGrantRequest(TTL=-3, ID=424245))
    side.call("revoke missing", "LeaseRevoke", LeaseRevokeRequest(ID=1))
    side.call("ttl of missing", "LeaseTimeToLive", LeaseTimeToLiveRequest(ID=1, keys=True))
    side.put(b"l/b", b"1", lease=424242)
    side.put(b"l/a", b"1", lease=424242)
    reply = side.api.LeaseTimeToLive(LeaseTimeToLiveRequest(ID=424242, keys=True), timeout=20)
    side.note("keys", sorted(reply.keys))
    side.note("granted", reply.grantedTTL)
    side.note("left", 200 <= reply.TTL <= 300)
    reply = side.api.LeaseTimeToLive(LeaseTimeToLiveRequest(ID=424242), timeout=20)
    side.note("keys only if asked for", list(reply.keys))
    requests = queue.Queue()
    replies = side.api.LeaseKeepAlive(iter(requests.get, None))
    for name, lease in (("alive", 424242), ("missing", 77), ("alive again", 424242)):
        requests.put(api.LeaseKeepAliveRequest(ID=lease))
        side.note(f"keep alive: {name}", next(replies))
    requests.put(None)
    side.note("keep alive ends", next(replies, "end"))
    base = side.revision()
    watch = Watch(side)
    watch.create(b"l/", range_end=b"l0")
    watch.note("created")
    side.call("revoke", "LeaseRevoke", LeaseRevokeRequest(ID=424242))
    watch.note("its keys go in one revision, in key order")
    side.note("one revision", side.revision() - base)
    side.call("revoke again", "LeaseRevoke", LeaseRevokeRequest(ID=424242))
    side.get(b"l/", range_end=b"l0")
    watch.close()
    side.call("lease of a moment", "LeaseGrant", LeaseGrantRequest(TTL=4, ID=424246))
    side.put(b"l/x", b"1", lease=424246)
    base = side.revision()
    cluster.wait_until("expiry", lambda: side.revision() > base)
    side.get(b"l/x")
    side.call("expired", "LeaseTimeToLive", LeaseTimeToLiveRequest(ID=424246))
    # The shortest one has no keys, so that it goes unseen, at its own time.
    cluster.wait_until("all leases expired", lambda: not any(
        x.ID in range(424242, 424250)
        for x in side.api.LeaseLeases(api.LeaseLeasesRequest(), timeout=20).leases))


def maintenance(side):
    reply = side.api.Status(api.StatusRequest(), timeout=20)
    members = side.api.MemberList(api.MemberListRequest(), timeout=20).members
    side.note("status: its leader is a member", reply.leader in [m.ID for m in members])
    side.note("status: indexes", reply.raftIndex >= reply.raftAppliedIndex > 0 < reply.raftTerm)
    side.note("status: sizes", reply.dbSize >= reply.dbSizeInUse > 0)
    side.note("status: version", len(reply.version.split(".")) == 3)
    side.note("status: errors", list(reply.errors))
    side.note("members", sorted(m.name for m in members))
    side.note("urls", all(len(m.clientURLs) == 1 and len(m.peerURLs) == 1 for m in members))
    for member in side.made.members:  # a hash is of what the member has applied: let it catch up
        member.api.Range(RangeRequest(key=b"any"), timeout=20)
    hashes = [m.api.HashKV(api.HashKVRequest(), timeout=20) for m in side.made.members]
    side.note("hash of all members", len({(h.hash, h.compact_revision) for h in hashes}))
    side.call("hash of a revision to come", "HashKV", api.HashKVRequest(revision=10**9))
    try:
        side.made.leader().api.MoveLeader(api.MoveLeaderRequest(targetID=12), timeout=20)
    except grpc.RpcError as error:
        side.note("move to nobody", error)
    follower = next(m for m in side.made.members if m is not side.made.leader())
    try:
        follower.api.MoveLeader(api.MoveLeaderRequest(targetID=follower.status(20).header.member_id),
                                timeout=20)
    except grpc.RpcError as error:
        side.note("move asked of a follower", error)
    blobs = list(side.api.Snapshot(api.SnapshotRequest(), timeout=20))
    side.note("snapshot: something came", sum(len(b.blob) for b in blobs) > 100)
    side.note("snapshot: remaining counts down to 0",
              blobs[-1].remaining_bytes == 0 and all(
                  a.remaining_bytes >= b.remaining_bytes for a, b in zip(blobs, blobs[1:])))
    side.note("health of an unknown service", probe(side, b"nope"))
    side.note("health", probe(side, b""))
    reply = side.api.Alarm(api.AlarmRequest(action=2, alarm=1), timeout=20)
    side.note("alarm that is not on", list(reply.alarms))


def probe(side, service):
    try:
        request = api.HealthCheckRequest(service=service.decode())
        return str(side.api.HealthCheck(request, timeout=20)).strip()
    except grpc.RpcError as error:
        return error.code().name


def malformed(side):
    """Unknown paths are refused, and so are bytes that are no message."""
    for path in ("/etcdserverpb.KV/Nothing", "/no.Such/Method"):
        call = side.api.channel.unary_unary(path, lambda x: x, lambda x: x)
        try:
            call(b"", timeout=20)
        except grpc.RpcError as error:
            side.note(f"unknown {path}", error.code().name)
    call = side.api.channel.unary_unary("/etcdserverpb.KV/Range", lambda x: x, lambda x: x)
    if side.api.access:
        call = api.AuthenticatedCall(call, side.api.access)
    for name, body in (("no message at all is a message", b""), ("broken field", b"\x0a\xff\x01"),
                       ("wrong wire type", b"\x08\x01"), ("group that does not end", b"\x0b")):
        try:
            call(body, timeout=20)
            side.note(name, "answered")
        except grpc.RpcError as error:
            side.note(name, error.code().name)
    unknown = RangeRequest(key=b"x").SerializeToString() + b"\xf8\x3f\x01"
    try:
        call(unknown, timeout=20)
        side.note("a field of the future is skipped", "answered")
    except grpc.RpcError as error:
        side.note("a field of the future is skipped", error.code().name)


def through_each_member(side):
    """Written through one, read through another: each member serves everything."""
    for index, member in enumerate(side.made.members):
        reply = member.api.Put(PutRequest(key=b"t/x", value=b"%d" % index), timeout=20)
        for reader in side.made.members:
            got = reader.api.Range(RangeRequest(key=b"t/x"), timeout=20)
            side.note(f"{member.name} then {reader.name}",
                      (got.kvs[0].value, got.header.revision == reply.header.revision))
    names = {m.name: m.status(20).header.member_id for m in side.made.members}
    for member in side.made.members:
        header = member.api.Range(RangeRequest(key=b"t/x"), timeout=20).header
        side.note("header names the member that answered", header.member_id == names[member.name])


SCENES = [headers, ranges, puts, compares, nested, compaction, watch_ids, watch_events,
          watch_special, watch_many, watch_fragments, watch_progress, leases, maintenance,
          malformed, through_each_member]


def etcd3_client(made, port, timeout, user=production.APP):
    import etcd3
    login = {"ca_cert": made.profile.ca, "user": user.name, "password": user.password} if made.profile else {}
    return etcd3.client(host="127.0.0.1", port=port, timeout=timeout, **login)


def play(side, scene):
    side.lines = []
    try:
        scene(side)
    except Exception as error:
        side.lines.append(f"{scene.__name__} broke off: {type(error).__name__}: {error}")
