#!/usr/bin/python3
"""What somebody who reaches a member's ports, with no password or with a weak user's, must not be able to do:
use the API at the address for metrics, make little input cost much, keep others out, or mislead the audit log.
"""
import contextlib
import json
import os
import socket
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import http2
import user_commands

MIB = 1 << 20


def post(path, body):
    return b"POST /v3/%s HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s" % (path, len(body), body)


def send(port, data):
    connection = socket.create_connection(("127.0.0.1", port), 60)
    with contextlib.suppress(ConnectionError):
        connection.sendall(data)
    return connection


def code(method, request, token=""):
    return method.future(request, metadata=[("token", token)], timeout=60).code().name


def peak_bytes(member):
    with open(f"/proc/{member.process.pid}/status", encoding="ascii") as file:
        return int(file.read().split("VmHWM:")[1].split()[0]) * 1024


def metrics_address(check, port):
    check.equal("the address for metrics shows them", cluster.http_get(f"http://127.0.0.1:{port}/metrics", 30)[0], 200)
    check("it takes no JSON", b" 404 " in send(port, post(b"kv/put", b'{"key":"YQ=="}')).recv(100))
    with api.Api(f"127.0.0.1:{port}") as stranger:
        check.equal("and no gRPC", code(stranger.Put, api.PutRequest(key=b"a")), "UNIMPLEMENTED")


def little_costs_little(check, member, root, app):
    def cheap(what, attack):
        with open(f"/proc/{member.process.pid}/clear_refs", "w", encoding="ascii") as file:
            file.write("5")  # forgets the peak
        before = peak_bytes(member)
        attack()
        check(f"little memory for {what}", peak_bytes(member) - before < 30 * MIB, peak_bytes(member) - before)

    def puts(name):
        return api.TxnRequest(success=[{"request_txn": {"success": [
            {"request_put": {"key": b"app/%d.%d.%d" % (name, i, k), "lease": 7}} for k in range(30)]}} for i in range(30)])
    port = member.client_port
    cheap("junk behind watches", lambda: [send(port, post(b"watch", b" " * MIB) + bytes(MIB)) for _ in range(48)])
    code(member.api.LeaseGrant, api.LeaseGrantRequest(ID=7, TTL=3600), app)
    for name in range(10):
        code(member.api.Txn, puts(name), root)
    cheap("many puts with one lease", lambda: check.equal("they are allowed", code(member.api.Txn, puts(0), app), "OK"))
    cheap("pages that are asked for ahead", lambda: send(port, post(b"auth/authenticate", b"{}") +
                                                         b"GET /metrics HTTP/1.1\r\nHost:a\r\n\r\n" * 1800).recv(1))
    cheap("JSON of many small values", lambda: send(port, post(b"kv/range", b'{"x":[%s{}]}' % (b"{}," * 800000))).recv(1))


def logins_take_turns(check, member):
    with api.Api(member.endpoint) as stranger:
        flood = [stranger.Authenticate.future(api.AuthenticateRequest(name="x")) for _ in range(100)]
        code(stranger.AuthStatus, api.AuthStatusRequest())
        user_commands.token_of(member, "root")
        check("a login overtakes a flood of them", sum(call.done() for call in flood) < 90)


def texts(check, member, root):
    change = api.AuthUserChangePasswordRequest(name="app\0tenant", password="x")
    check.equal("a name does not end at a NUL", code(member.api.UserChangePassword, change, root), "INVALID_ARGUMENT")
    answer = send(member.client_port, post(b"auth/authenticate", rb'{"password":"hunter2\q"}')).recv(1000)
    check("an error does not quote a password", b"invalid escape" in answer and b"hunter2" not in answer, answer)


def audit(check, member, root):
    def last(method):
        with open(member.log_path, encoding="utf-8") as log:
            return [{}, *(json.loads(line) for line in log if f'"method":"{method}"' in line)][-1]
    code(member.api.AuthDisable, api.AuthDisableRequest(), "forged")
    check.equal("a forged token is in the audit log", last("AuthDisable").get("outcome"), "Unauthenticated")
    code(member.api.Txn, api.TxnRequest(success=[{"request_put": {"key": b"%d" % i}} for i in range(8)],
                                        failure=[{"request_delete_range": {"key": b"x", "range_end": b"y"}}]), root)
    check.equal("and a deletion behind decoys", (last("Txn").get("writes"), last("Txn").get("range_deletions")), (9, 1))
    body = api.AuthRoleDeleteRequest(role="app").SerializeToString()
    call = http2.call(len(body).to_bytes(5, "big") + body, path=b"/etcdserverpb.Auth/RoleDelete",
                      extra=[(b"token", root.encode())])
    with send(member.client_port, http2.START + call + http2.frame(http2.RST, bytes(4), stream=1)):
        line = cluster.wait_until("a line", lambda: last("RoleDelete"))
    check("a change whose client left is not called cancelled", line["outcome"] in ("InDoubt", "OK"), line)


def test(run):
    check = cluster.Checks()
    port, = run.take_ports(1)
    made = run.cluster(size=1, extra=[f"--listen-metrics-urls=http://127.0.0.1:{port}", "--audit-log=all"]).start()
    member = made.members[0]
    metrics_address(check, port)
    user_commands.make_users(user_commands.Shell(run, made))
    root, app = (user_commands.token_of(member, name) for name in ("root", "app"))
    made.metadata = [("token", root)]
    slots = member.status(30).raftIndex
    for _ in range(20):
        code(member.api.Put, api.PutRequest(key=b"a"))
    check("nobody's writes stay out of the log", member.status(30).raftIndex < slots + 20)
    little_costs_little(check, member, root, app)
    logins_take_turns(check, member)
    texts(check, member, root)
    audit(check, member, root)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
