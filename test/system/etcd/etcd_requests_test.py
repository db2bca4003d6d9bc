#!/usr/bin/python3
"""Requests that etcd 3.7 accepts: half-closed streams, gzip, sorted RangeStream, Downgrade and rarely used fields."""
import base64
import gzip
import itertools
import json
import os
import socket
import struct
import sys
import urllib.error
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc

GZIP = grpc.Compression.Gzip
CODE = grpc.StatusCode
DATA, HEADERS, SETTINGS = 0, 1, 4
END_STREAM, END_HEADERS = 1, 4
BCRYPT_OF_SECRET = b"$2a$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"


def error_of(call):
    try:
        call()
    except grpc.RpcError as error:
        return error.code(), error.details()
    return None


def half_closed_streams(check, one):
    create = api.WatchRequest(create_request=api.WatchCreateRequest(key=b"watched"))
    watch = one.Watch(iter([create]), timeout=60)
    check("the watch is created", next(watch).created)
    for value in b"1", b"2", b"3":
        one.Put(api.PutRequest(key=b"watched", value=value), timeout=30)
        check.equal("a half-closed watch delivers events", [event.kv.value for event in next(watch).events], [value])
    watch.cancel()
    lease = one.LeaseGrant(api.LeaseGrantRequest(TTL=600), timeout=30).ID
    renewals = one.LeaseKeepAlive(iter([api.LeaseKeepAliveRequest(ID=lease)] * 3), timeout=30)
    check.equal("a half-closed keep-alive stream answers every request, then ends", [reply.TTL for reply in renewals], [600] * 3)


def compressed_requests(check, one):
    value = b"compressible " * 100000
    one.Put(api.PutRequest(key=b"gzip", value=value), timeout=30, compression=GZIP)
    check("a compressed put is stored", one.Range(api.RangeRequest(key=b"gzip"), timeout=30, compression=GZIP).kvs[0].value == value)
    # The client compresses only the messages that shrink, so this stream has both kinds.
    creates = [api.WatchRequest(create_request=api.WatchCreateRequest(key=b"k" * size)) for size in (5000, 1, 9000, 2)]
    watch = one.Watch(iter(creates), timeout=60, compression=GZIP)
    check.equal("a stream may mix compressed and plain messages", [next(watch).watch_id for _ in creates], [0, 1, 2, 3])
    watch.cancel()
    check.equal("the request limit applies to the decompressed size",
                error_of(lambda: one.Put(api.PutRequest(key=b"k", value=bytes(1700000)), timeout=30, compression=GZIP)),
                (CODE.INVALID_ARGUMENT, "etcdserver: request is too large"))
    check.equal("decompression stops at the message limit",
                error_of(lambda: one.Put(api.PutRequest(key=b"k", value=bytes(30 << 20)), timeout=60, compression=GZIP)),
                (CODE.RESOURCE_EXHAUSTED, "grpc: received message after decompression larger than max 2097152"))


def raw_put(member, flag, payload):
    """Sends the payload as a gzip-encoded Put. Returns whether a response message came."""
    def frame(kind, flags, stream, body):
        return struct.pack(">I", len(body))[1:] + struct.pack(">BBI", kind, flags, stream) + body

    fields = {b":method": b"POST", b":scheme": b"http", b":path": b"/etcdserverpb.KV/Put", b":authority": b"a",
              b"content-type": b"application/grpc", b"grpc-encoding": b"gzip"}
    headers = b"".join(bytes([0, len(name)]) + name + bytes([len(value)]) + value for name, value in fields.items())
    with socket.create_connection(("127.0.0.1", member.client_port), timeout=30) as connection, connection.makefile("rb") as file:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, b"") + frame(HEADERS, END_HEADERS, 1, headers) +
                           frame(DATA, END_STREAM, 1, struct.pack(">BI", flag, len(payload)) + payload))
        while True:
            header = file.read(9)
            file.read(int.from_bytes(header[:3], "big"))
            if header[3] == DATA or (header[3] == HEADERS and header[4] & END_STREAM):
                return header[3] == DATA


def gzip_framing(check, member):
    put = api.PutRequest(key=b"raw", value=b"value").SerializeToString()
    whole = gzip.compress(put)
    check("concatenated gzip members are one message", raw_put(member, 1, gzip.compress(put[:4]) + gzip.compress(put[4:])))
    for name, flag, payload in (("truncated gzip", 1, whole[:-1]), ("a wrong checksum", 1, whole[:-8] + bytes(8)),
                                ("trailing bytes", 1, whole + b"x"), ("no gzip at all", 1, put), ("an unknown flag", 2, whole)):
        check(f"{name} is refused", not raw_put(member, flag, payload))


def sorted_streams(check, one):
    for first in range(0, 300, 100):
        puts = [api.RequestOp(request_put=api.PutRequest(key=b"s/%03d" % (i * 7 % 250), value=b"%04d" % (i * 37 % 101) * 500))
                for i in range(first, first + 100)]
        revision = one.Txn(api.TxnRequest(success=puts), timeout=30).header.revision
    extras = {}, {"limit": 7}, {"count_only": True}, {"min_mod_revision": revision, "keys_only": True}, {"max_create_revision": 1}
    different = []
    for order, target, extra in itertools.product(range(3), range(5), extras):
        request = api.RangeRequest(key=b"s/", range_end=b"s0", sort_order=order, sort_target=target, **extra)
        merged = api.RangeResponse()
        for message in one.RangeStream(request, timeout=30):
            merged.MergeFrom(message.range_response)
        if merged != one.Range(request, timeout=30):
            different.append((order, target, extra))
    check.equal("RangeStream equals Range for every order and filter", different, [])
    parts = one.RangeStream(api.RangeRequest(key=b"s/", range_end=b"s0", sort_target=4), timeout=30)
    values = [kv.value for part in parts for kv in part.range_response.kvs]
    check("a sort target without an order sorts ascending", len(values) == 250 and values == sorted(values))


def post(member, path, **fields):
    request = urllib.request.Request(f"{member.client_url}/v3/{path}", json.dumps(fields).encode())
    try:
        with urllib.request.urlopen(request, timeout=30) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        return json.load(error)


def rare_requests(check, member):
    one = member.api
    check.equal("Health.List has one entry, which is SERVING",
                one.channel.unary_unary("/grpc.health.v1.Health/List")(b"", timeout=30), bytes.fromhex("0a0412020801"))
    check.equal("a first compaction may name revision 0", error_of(lambda: one.Compact(api.CompactionRequest(), timeout=30)), None)
    one.Compact(api.CompactionRequest(revision=2), timeout=30)
    check.equal("a later one may not", error_of(lambda: one.Compact(api.CompactionRequest(), timeout=30)),
                (CODE.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"))
    url = f"http://127.0.0.1:{member.cluster.run.take_ports(1)[0]}"
    added = post(member, "cluster/member/add", peerURLs=[url.upper(), url], isLearner=True)
    check.equal("a peer URL may be repeated, and its scheme may be in upper case", added["member"]["peerURLs"], [url])


def hashed_password(check, member):
    post(member, "auth/user/add", name="root", password="old")
    post(member, "auth/user/grant", user="root", role="root")
    for bad in "%%%", base64.b64encode(b"short").decode(), base64.b64encode(BCRYPT_OF_SECRET + b"x").decode():
        check.equal("an invalid hash is refused", post(member, "auth/user/changepw", name="root", hashedPassword=bad)["code"], 3)
    post(member, "auth/user/changepw", name="root", hashedPassword=base64.b64encode(BCRYPT_OF_SECRET).decode())
    post(member, "auth/enable")
    check.equal("hashedPassword replaces the password",
                ["token" in post(member, "auth/authenticate", name="root", password=word) for word in ("old", "secret")], [False, True])


def downgrade(check, member):
    def ask(**fields):
        return post(member, "maintenance/downgrade", **fields)

    major, minor, _ = map(int, member.status(30).version.split("."))
    for action in "VALIDATE", "ENABLE":
        for version in "", "3", "three.five", "3.5.x", "3.5.0.0":
            check.equal(f"{action} {version!r}", ask(action=action, version=version)["message"],
                        "etcdserver: wrong downgrade target version format")
        for version in f"{major}.{minor}", f"{major}.{minor - 2}.0", f"{major + 1}.{minor - 1}":
            check.equal(f"{action} {version}", ask(action=action, version=version)["message"],
                        "etcdserver: invalid downgrade target version")
        for version in f"{major}.{minor - 1}", f"{major}.{minor - 1}.2-rc.1":
            reply = ask(action=action, version=version)
            check(f"{action} {version} names the procedure", reply["code"] == 9 and "etcdutl" in reply["message"], reply)
    check.equal("CANCEL succeeds", ask(action="CANCEL").get("version"), f"{major}.{minor}")


def gzip_burst(check, one):
    request = api.RangeRequest(key=bytes(1 << 20), serializable=True)
    calls = [one.Range.future(request, timeout=60, compression=GZIP) for _ in range(100)]
    check.equal("a burst of compressed requests is answered in full", [call.code() for call in calls], [CODE.OK] * 100)


def limits(check, run):
    member = run.cluster(size=1, name="limits", extra=["--max-txn-ops=100000", "--max-request-bytes=3000000"]).start().members[0]
    one = member.api
    puts = [{"request_put": {"key": b"k%d" % n}} for n in range(100000)]
    check.equal("--max-txn-ops is honoured", len(one.Txn(api.TxnRequest(success=puts), timeout=60).responses), len(puts))
    check("a long transaction is searched for duplicates",
          "duplicate key" in error_of(lambda: one.Txn(api.TxnRequest(success=puts[:9000] + puts[:1]), timeout=60))[1])
    with open(member.log_path, encoding="utf-8") as log:
        check("the log names the limit with nesting", any("--max-txn-ops" in line and "2047" in line for line in log))
    for n in range(10):
        one.Put(api.PutRequest(key=b"old/%d" % n, value=bytes(1000000)), timeout=30)
    keys = {"key": b"old/", "range_end": b"old0"}
    delete = api.DeleteRangeRequest(**keys, prev_kv=True)
    for name, call in (("delete", lambda: one.DeleteRange(delete, timeout=30)),
                       ("transaction", lambda: one.Txn(api.TxnRequest(success=[{"request_delete_range": delete}]), timeout=30))):
        code, text = error_of(call)
        check(f"a {name} that returns too much is told about prev_kv", code == CODE.RESOURCE_EXHAUSTED and "prev_kv" in text, text)
    check.equal("the advice works", one.DeleteRange(api.DeleteRangeRequest(**keys), timeout=30).deleted, 10)


def test(run):
    check = cluster.Checks()
    for threads in 0, 2:
        member = run.cluster(size=1, extra=["--front-threads", str(threads)], name=f"threads{threads}").start().members[0]
        half_closed_streams(check, member.api)
        compressed_requests(check, member.api)
        gzip_framing(check, member)
        gzip_burst(check, member.api)
    sorted_streams(check, member.api)
    downgrade(check, member)
    rare_requests(check, member)
    hashed_password(check, member)
    limits(check, run)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
