"""Requests to etcd's JSON gateway, for comparing two servers."""
import base64
import json
import re

from gateway_client import Http1


def b64(text):
    return base64.b64encode(text.encode()).decode()


PUT = {"key": b64("foo"), "value": b64("bar")}
REQUESTS = [
    ("kv/put", PUT), ("kv/put", {**PUT, "prevKv": True}), ("kv/range", {"key": b64("foo")}),
    ("kv/range", {"key": "AA==", "range_end": "AA==", "keys_only": "true"}),
    ("kv/range", {"key": "AA==", "range_end": "AA==", "sort_order": "DESCEND", "sort_target": "MOD", "limit": "1"}),
    ("kv/range", {}), ("kv/range", {"key": b64("foo"), "revision": 99}),
    ("kv/txn", {"compare": [{"key": b64("foo"), "target": "CREATE", "result": "EQUAL", "create_revision": "0"}],
                "success": [{"request_put": PUT}],
                "failure": [{"requestRange": {"key": b64("foo")}},
                            {"request_txn": {"success": [{"request_delete_range": {"key": b64("foo")}}]}}]}),
    ("lease/grant", {"ID": 77, "TTL": "100"}), ("lease/grant", {"ID": "77", "TTL": 100}),
    ("lease/keepalive", {"ID": "77"}), ("lease/timetolive", {"ID": "78"}), ("kv/lease/leases", {}),
    ("kv/put", {**PUT, "lease": "77"}), ("lease/revoke", {"ID": "77"}), ("lease/revoke", {"ID": "77"}),
    ("kv/compaction", {"revision": "2"}), ("kv/compaction", {"revision": 2}), ("kv/compaction", {"revision": 99}),
    ("kv/deleterange", {"key": b64("foo"), "prev_kv": True}), ("cluster/member/add", {"peerURLs": []}),
    ("auth/user/add", {"name": "root", "password": "r"}), ("auth/user/add", {"name": "root", "password": "r"}),
    ("auth/role/add", {"name": "root"}), ("auth/user/grant", {"user": "root", "role": "root"}),
    ("auth/user/get", {"name": "root"}), ("auth/role/get", {"role": "nobody"}),
]


class Client:
    def __init__(self, member):
        self.connection = Http1(member)

    def ask(self, path, body, **headers):
        """(status, answer); all on one connection."""
        self.connection.request("POST", "/v3/" + path, json.dumps(body), headers)
        reply = self.connection.getresponse()
        return reply.status, json.loads(reply.read().decode())


def plain(answer):
    """Without what cannot be the same."""
    return re.sub(r'"(cluster_id|member_id|raft_term)": "\d+",? ?', "", json.dumps(answer, sort_keys=True))


def follow(check, member, client):
    """A watch gives each event as a line of its own, as soon as it happens."""
    watch = Http1(member)
    watch.request("POST", "/v3/watch", json.dumps({"create_request": {"key": b64("w")}}))
    reply = watch.getresponse()
    check("a watch begins", json.loads(reply.readline())["result"]["created"])
    for i in range(3):
        client.ask("kv/put", {"key": b64("w"), "value": b64(str(i))})
        event = json.loads(reply.readline())["result"]["events"][0]
        check.equal(f"and shows event {i}", event["kv"]["value"], b64(str(i)))
    watch.close()


def large(check, member, client):
    value = b64("x" * 1200000)
    check.equal("a large value is written", client.ask("kv/put", {"key": b64("big"), "value": value})[0], 200)
    check("and read", client.ask("kv/range", {"key": b64("big")})[1]["kvs"][0]["value"] == value)
    check.equal("one that is too large is refused",
                client.ask("kv/put", {"key": b64("big"), "value": b64("x" * 1700000)})[1]["message"],
                "etcdserver: request is too large")
    body = json.dumps({"key": b64("chunks"), "value": value}).encode()
    chunked = Http1(member)
    chunked.request("POST", "/v3/kv/put", iter([body[:7], body[7:500000], body[500000:]]), encode_chunked=True,
                    headers={"Transfer-Encoding": "chunked"})
    check.equal("a chunked body is taken", chunked.getresponse().status, 200)
