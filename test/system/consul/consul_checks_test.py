#!/usr/bin/python3
"""Consul's health checks: HTTP, HTTPS, TCP, gRPC and TTL; confirmation by a second member; and the guard.

Every target is a mock that this test starts. The guard and bad links are tested only with addresses in network
namespaces that the test creates, which have no route to anywhere else. Without namespaces that part is skipped.
"""
import base64
import concurrent.futures
import os
import pathlib
import re
import resource
import socket
import ssl
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_network
import grpc
from consul_network import shell
from health_checks import Mock, checks, must_register, reaches, register

CALLER, OTHER, LISTED = consul_network.HUB, "10.77.0.2", "10.78.0.1"


def all_are(client, prefix, count, status):
    cluster.wait_until(f"{count} checks {prefix}* are {status}",
                       lambda: [one["Status"] for one in checks(client, prefix).values()] == [status] * count, 60, 0.1)


def metric(member, name):
    text = cluster.http_get(f"{member.client_url}/metrics", 20)[1]
    return float(re.search(rf"(?m)^synod_consul_{re.escape(name)} (\S+)", text).group(1))


def certificate(run):
    """A TLS context for the name mock.test. Members that start later trust it."""
    path, key = (os.path.join(run.folder, name) for name in ("mock.crt", "mock.key"))
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=mock",
                    "-addext", "subjectAltName=DNS:mock.test", "-out", path, "-keyout", key], check=True, capture_output=True)
    os.environ["SSL_CERT_FILE"] = path
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path, key)
    return context


def outcomes(check, client, mock, secure, closed):
    mock.statuses.update({"/busy": [429], "/broken": [500]})
    long = "/" + "x" * 2000
    for path, status, location in [("/a/moved", 301, "../b/next"), ("/b/next", 307, long), ("/loop", 302, "/loop"), ("/ftp", 302, "ftp://a/"),
                                   ("/away", 308, f"http://localhost:{mock.port}/arrived"), ("/to-tls", 302, secure.url)]:
        mock.statuses[path], mock.locations[path] = [status], location
    secret = {"Method": "POST", "Body": "ping", "Header": {"X-Secret": ["s"]}}
    cases = {
        "moved": ({"HTTP": f"{mock.url}/a/moved", **secret}, "passing", f"HTTP POST {mock.url}/a/moved: 200 OK"),
        "away": ({"HTTP": f"http://me:pw@{mock.address}/away", **secret}, "passing", "200 OK"),
        "to-tls": ({"HTTP": f"{mock.url}/to-tls", "TLSServerName": "mock.test"}, "passing", "200 OK"),
        "loop": ({"HTTP": f"{mock.url}/loop"}, "critical", "stopped after 10 redirects"),
        "ftp": ({"HTTP": f"{mock.url}/ftp"}, "critical", "bad URL in a redirect"),
        "unfollowed": ({"HTTP": f"{mock.url}/a/moved", "DisableRedirects": True}, "critical", "301 Moved"),
        "ok": ({"HTTP": f"{mock.url}/ok"}, "passing", f"HTTP GET {mock.url}/ok: 200 OK Output: hello"),
        "busy": ({"HTTP": f"{mock.url}/busy"}, "warning", "429 Too Many Requests Output: hello"),
        "broken": ({"HTTP": f"{mock.url}/broken", "Status": "passing"}, "critical", "500 Internal Server Error"),
        "chunked": ({"HTTP": f"{mock.url}/chunked"}, "passing", "200 OK Output: one two"),
        "until-close": ({"HTTP": f"{mock.url}/until-close"}, "passing", "Output: to the end"),
        "large": ({"HTTP": f"{mock.url}/large"}, "passing", "xxx"),
        "binary": ({"HTTP": f"{mock.url}/binary"}, "passing", "Output: \ufffd\x00\""),
        "not-http": ({"HTTP": f"{mock.url}/not-http"}, "critical", "not HTTP"),
        "nothing": ({"HTTP": f"{mock.url}/nothing"}, "critical", "closed before"),
        "hang": ({"HTTP": f"{mock.url}/hang", "Timeout": "300ms"}, "critical", "timed out after 300 ms"),
        "post": ({"HTTP": f"http://me:s%40cret@localhost:{mock.port}/post", "Method": "POST", "Body": "ping",
                  "Header": {"Host": ["virtual.test"], "X-Two": ["a", "b"]}}, "passing", "HTTP POST http://me:xxxxx@localhost"),
        "tcp": ({"TCP": mock.address}, "passing", f"TCP connect {mock.address}: Success"),
        "tcp-closed": ({"TCP": closed}, "critical", "connection refused"),
        "tls-named": ({"HTTP": secure.url, "TLSServerName": "mock.test"}, "passing", "200 OK"),
        "tls-wrong-name": ({"HTTP": secure.url}, "critical", "certificate verification failed"),
        "tls-unverified": ({"HTTP": secure.url, "TLSSkipVerify": True}, "passing", "200 OK"),
        "tls-to-plain": ({"HTTP": f"https://{mock.address}", "Timeout": "1s"}, "critical", "HTTP GET https://"),
        "long-interval": ({"HTTP": f"{mock.url}/once", "Interval": "1h"}, "passing", "200 OK"),
    }
    for name, (definition, _, _) in cases.items():
        must_register(client, name, **definition)
    found = {name: reaches(client, name, status, output) for name, (_, status, output) in cases.items()}
    check(f"{len(found)} kinds of target get their status and output", True)
    check.equal("an output is cut", len(found["large"]["Output"]), 4096)
    _, method, headers, body = mock.seen("/post")[0]
    check.equal("the request follows the definition",
                (method, body, headers.get_all("Host"), headers.get_all("X-Two"), headers["Authorization"], headers["User-Agent"]),
                ("POST", b"ping", ["virtual.test"], ["a", "b"], "Basic " + base64.b64encode(b"me:s@cret").decode(),
                 "Consul Health Check"))
    check.equal("a redirect decides the method, and secrets stay with their host",
                [(method, body, headers["X-Secret"], headers["Authorization"], headers["X-Synod-Health-Check"])
                 for _, method, headers, body in (mock.seen(long)[0], mock.seen("/arrived")[0])],
                [("GET", b"", "s", None, "1"), ("POST", b"ping", None, None, "1")])
    check.equal("one member probes a passing check", len(mock.seen("/once")), 1)
    mock.statuses["/once"] = [503]
    must_register(client, "long-interval", HTTP=f"{mock.url}/once", Interval="2h")
    reaches(client, "long-interval", "critical", "503")
    check.equal("a new definition is probed, and its failure confirmed, at once", len(mock.seen("/once")), 3)
    for name in cases:
        client.put(f"agent/service/deregister/{name}")


def grpc_server(run, statuses):
    """Returns the server, and its plain and TLS addresses. `statuses` maps a service's name to its serving status."""
    def answer(request, context):
        if request[2:].decode() not in statuses:
            context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
        return bytes([8, statuses[request[2:].decode()]])
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler(
        "grpc.health.v1.Health", {"Check": grpc.unary_unary_rpc_method_handler(answer)})])
    plain, secure = (f"127.0.0.1:{port}" for port in run.take_ports(2))
    pair = tuple(pathlib.Path(run.folder, name).read_bytes() for name in ("mock.key", "mock.crt"))
    server.add_insecure_port(plain)
    server.add_secure_port(secure, grpc.ssl_server_credentials([pair]))
    server.start()
    return server, plain, secure


def grpc_outcomes(check, run, client, closed):
    statuses = {"": 1, "a/b": 1, "down": 2}
    server, plain, secure = grpc_server(run, statuses)
    tls = {"GRPC": secure, "GRPCUseTLS": True}
    cases = {"whole": ({"GRPC": plain}, "passing", f"gRPC check {plain}: success"),
             "named": ({"GRPC": f"{plain}/a/b", "FailuresBeforeCritical": 2}, "passing", "success"),
             "down": ({"GRPC": f"{plain}/down", "Status": "passing"}, "critical", "NOT_SERVING"),
             "unknown": ({"GRPC": f"{plain}/none"}, "critical", "code = 5 desc = unknown service"),
             "closed": ({"GRPC": closed}, "critical", "connection refused"),
             "tls-named": ({**tls, "TLSServerName": "mock.test"}, "passing", "success"),
             "tls-wrong-name": (tls, "critical", "certificate verification failed"),
             "tls-unverified": ({**tls, "TLSSkipVerify": True}, "passing", "success")}
    for name, (definition, _, _) in cases.items():
        must_register(client, f"grpc-{name}", **definition)
    check.equal("gRPC targets get their status and output",
                {reaches(client, f"grpc-{name}", status, output)["Type"] for name, (_, status, output) in cases.items()}, {"grpc"})
    statuses["a/b"] = 2
    check("a gRPC check notices a failure", reaches(client, "grpc-named", "critical", "NOT_SERVING"))
    for name in cases:
        client.put(f"agent/service/deregister/grpc-{name}")
    server.stop(0)


def transition(client, name, fail):
    """Returns what a blocked query and a session tied to the check see after it has failed."""
    reaches(client, name, "passing")
    session = client.put("session/create", {"Checks": [name], "LockDelay": "0s"}).json()["ID"]
    before = client.get(f"health/service/{name}?passing")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        blocked = pool.submit(client.get, f"health/service/{name}?passing&index={before.index}&wait=5m", timeout=60)
        fail()
        return len(before.json()), blocked.result().json(), client.get(f"session/info/{session}").json()


def transitions(check, client, mock):
    must_register(client, "web", HTTP=f"{mock.url}/web")
    check.equal("a failed HTTP check wakes queries and ends sessions",
                transition(client, "web", lambda: mock.statuses.update({"/web": [503]})), (1, [], []))
    mock.statuses["/web"] = [200]
    check("it recovers", reaches(client, "web", "passing", "200 OK"))


def ttl(check, client):
    must_register(client, "ttl", TTL="1h")
    client.put("agent/check/pass/ttl")
    check.equal("a failed TTL check wakes queries and ends sessions",
                transition(client, "ttl", lambda: client.put("agent/check/fail/ttl")), (1, [], []))
    must_register(client, "ttl", TTL="1s", Status="passing")
    check("a TTL expires", reaches(client, "ttl", "critical", "TTL expired"))


def thresholds(check, client, mock):
    mock.statuses["/flaky"] = [200, 500, 500, 200, 500, 200]
    must_register(client, "flaky", HTTP=f"{mock.url}/flaky", Status="passing", FailuresBeforeCritical=3)
    index = reaches(client, "flaky", "passing")["ModifyIndex"]
    must_register(client, "fresh", HTTP=f"{mock.url}/fresh", SuccessBeforePassing=1000)
    check("the first result of a new check counts at once", bool(reaches(client, "fresh", "passing")))
    mock.statuses["/ailing"] = [200, 500]
    must_register(client, "ailing", HTTP=f"{mock.url}/ailing", FailuresBeforeWarning=1, FailuresBeforeCritical=1000)
    mock.statuses["/rising"] = [500, 200]
    must_register(client, "rising", HTTP=f"{mock.url}/rising", SuccessBeforePassing=3)
    reaches(client, "rising", "passing")
    check("SuccessBeforePassing delays passing", len(mock.seen("/rising")) >= 4)
    check("FailuresBeforeWarning makes a failing check warn", bool(reaches(client, "ailing", "warning")))
    cluster.wait_until("six probes", lambda: len(mock.seen("/flaky")) >= 6)
    check.equal("FailuresBeforeCritical counts consecutive failures", checks(client)["flaky"]["ModifyIndex"], index)


def indexes(client, prefix):
    return {name: one["ModifyIndex"] for name, one in checks(client, prefix).items()}


def no_descriptors(check, made):
    client, limits = made.members[0].http, {}
    before = indexes(client, "many-")
    for member in made.members:
        limits[member] = resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, (0, limits[member][1]))
    time.sleep(2.5)  # they cannot be asked meanwhile
    for member, limit in limits.items():
        resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, limit)
    check("a probe without a descriptor is inconclusive", sum(metric(m, 'probes_total{result="inconclusive"}') for m in made.members))
    check.equal("and changes no check", indexes(client, "many-"), before)


def failover(check, made, mock, count):
    total = sum(one["Type"] in ("http", "tcp") for one in checks(made.members[0].http).values())
    cluster.wait_until("each check has one first prober", lambda: sum(metric(m, "checks_assigned") for m in made.members) == total)
    victim = max(made.members, key=lambda member: metric(member, "checks_assigned"))
    victim.kill()
    mock.statuses["/many"] = [429]
    all_are(made.living()[0].http, "many-", count, "warning")
    check.equal("a killed member's checks move", sum(metric(member, "checks_assigned") for member in made.living()), total)


def crowded(check, run):
    """Targets that hang fill more than the fast lane of one member."""
    made, mock = consul_cluster.Synod(run, 1, name="crowded").start(), Mock(run)
    client = made.members[0].http
    with socket.create_server(("127.0.0.1", run.take_ports(1)[0]), backlog=512) as silent:
        hanging = {"HTTP": f"http://127.0.0.1:{silent.getsockname()[1]}/", "Interval": "1s", "Timeout": "5m"}
        client.put("agent/service/register", {"Name": "hanging", "Checks": [hanging] * 250})
        time.sleep(1.5)
        must_register(client, "healthy", HTTP=f"{mock.url}/healthy")
        check("hanging targets do not delay a healthy check", bool(reaches(client, "healthy", "passing")))
    made.stop()


def shutdown(check, made, client, mock, prefix):
    for i in range(20):
        must_register(client, f"hang-{i}", HTTP=f"{prefix}/hang-{i}", Timeout="5m")
    cluster.wait_until("probes are in flight", lambda: len({r[0] for r in mock.requests if r[0].startswith("/hang-")}) == 20)
    members = made.living()
    statuses = cluster.side_by_side([lambda member=member: member.stop(seconds=25) for member in members])
    check("members stop with probes in flight", set(statuses) <= {0, -15}, f"{statuses}: {members[0].log_tail()}")


def on_loopback(run, check, tls):
    made = consul_cluster.Synod(run).start()
    client, mock, secure = made.members[0].http, Mock(run), Mock(run, tls=tls)
    closed = f"127.0.0.1:{run.take_ports(1)[0]}"
    cluster.side_by_side([lambda: outcomes(check, client, mock, secure, closed), lambda: transitions(check, client, mock),
                          lambda: ttl(check, client), lambda: thresholds(check, client, mock), lambda: crowded(check, run),
                          lambda: grpc_outcomes(check, run, client, closed)])
    count = 40
    for i in range(count):
        must_register(client, f"many-{i}", HTTP=f"{mock.url}/many")
    all_are(client, "many-", count, "passing")
    no_descriptors(check, made)
    failover(check, made, mock, count)
    shutdown(check, made, made.living()[0].http, mock, mock.url)


def build_network(run):
    """This namespace is the caller's machine. Its name server never answers."""
    files = {"hosts": f"{CALLER} own.test mixed.test\n{OTHER} other.test mixed.test\n127.0.0.1 loop.test\n",
             "resolv.conf": f"nameserver {CALLER}\noptions timeout:30\n", "nsswitch.conf": "hosts: files dns\n"}
    consul_network.build(run, files)
    shell(f"for address in {OTHER} {LISTED}; do ip address add $address/24 dev hub; done")
    names = socket.socket(type=socket.SOCK_DGRAM)
    names.bind((CALLER, 53))
    return names


def far_cluster(run):
    made = consul_network.Synod(run, extra=["--consul-check-networks", "10.78.0.0/24"], name="far")
    for member in made.members:
        shell(f"ip -n {member.name} route add 10.78.0.0/24 dev eth0")
    return made.start()


def guard(check, made, own, other, listed):
    client = made.members[0].http
    for what, definition, remedy in [("another address", {"HTTP": other.url}, "--consul-check-networks"),
                                     ("another address by TCP", {"TCP": other.address}, "--consul-check-networks"),
                                     ("another address by gRPC", {"GRPC": other.address}, "--consul-check-networks"),
                                     ("its IPv6 form", {"TCP": f"[::ffff:{OTHER}]:{other.port}"}, "--consul-check-networks"),
                                     ("loopback from afar", {"TCP": f"127.0.0.1:{own.port}"}, "TTL check"),
                                     ("localhost from afar", {"HTTP": f"http://localhost:{own.port}"}, "TTL check")]:
        reply = register(client, "refused", **definition)
        check(f"{what} is refused at registration", reply.status == 400 and remedy in reply.text, reply.text)
    own.locations = {"/moved": other.url, "/to-name": f"http://other.test:{other.port}", "/to-listed": listed.url,
                     "/to-loopback": f"http://127.0.0.1:{own.port}"}
    own.statuses = {path: [302] for path in own.locations}
    number = int.from_bytes(socket.inet_aton(OTHER), "big")
    cases = {"the caller's address": ({"HTTP": own.url}, "passing", "200 OK"),
             "a name of the caller": ({"HTTP": f"http://own.test:{own.port}"}, "passing", "200 OK"),
             "a listed network": ({"HTTP": listed.url}, "passing", "200 OK"),
             "a name of another address": ({"HTTP": f"http://other.test:{other.port}"}, "critical", f"may not connect to {OTHER}"),
             "another address as a number": ({"TCP": f"{number}:{other.port}"}, "critical", f"may not connect to {OTHER}"),
             "such a name by gRPC": ({"GRPC": f"other.test:{other.port}"}, "critical", f"may not connect to {OTHER}"),
             "a name of both": ({"TCP": f"mixed.test:{other.port}"}, "critical", "connection refused"),
             "a name of loopback": ({"TCP": f"loop.test:{own.port}"}, "critical", "cannot connect to 127.0.0.1"),
             "a redirect": ({"HTTP": f"{own.url}/moved"}, "critical", f"redirected to {other.address}: a check may not connect"),
             "a redirect to a name": ({"HTTP": f"{own.url}/to-name"}, "critical", f"may not connect to {OTHER}"),
             "a redirect to loopback": ({"HTTP": f"{own.url}/to-loopback"}, "critical", "cannot connect to 127.0.0.1"),
             "a redirect to a listed network": ({"HTTP": f"{own.url}/to-listed"}, "passing", "200 OK"),
             "a lookup that hangs": ({"TCP": f"slow.test:{own.port}", "Timeout": "200ms"}, "critical", "resolving the host name")}
    for i, (definition, _, _) in enumerate(cases.values()):
        must_register(client, f"guard-{i}", **definition)
    for i, (what, (_, status, output)) in enumerate(cases.items()):
        check(f"{what} is {status}", reaches(client, f"guard-{i}", status, output))
    for i in range(len(cases)):
        client.put(f"agent/service/deregister/guard-{i}")


def bad_links(check, made, listed):
    count, client = 40, made.members[0].http
    first, second, _ = made.members
    for i in range(count):
        must_register(client, f"link-{i}", TCP=listed.address)
    all_are(client, "link-", count, "passing")
    before = indexes(client, "link-")
    failures = 'probes_total{result="critical"}'
    enough = metric(first, failures) + 3 * max(1, metric(first, "checks_assigned"))
    shell(f"ip -n {first.name} route add unreachable {LISTED}")
    cluster.wait_until("the member with the bad link has probed three times", lambda: metric(first, failures) >= enough, 60, 0.2)
    check.equal("one member's bad link changes no check", indexes(client, "link-"), before)
    shell(f"ip -n {second.name} route add unreachable {LISTED}")
    check("two bad links make their checks critical", cluster.wait_until(
        "a critical check", lambda: any(one["Status"] == "critical" for one in checks(client, "link-").values()), 60, 0.1))
    shell(f"ip -n {second.name} route delete unreachable {LISTED}")
    all_are(client, "link-", count, "passing")
    check("one good link makes them pass again", True)


def in_network(run, check):
    with build_network(run):
        made = far_cluster(run)
        own, other, listed = (Mock(run, host) for host in (CALLER, OTHER, LISTED))
        guard(check, made, own, other, listed)
        bad_links(check, made, listed)
        must_register(made.members[0].http, "lookup", TCP=f"slow.test:{own.port}", Timeout="5m")
        time.sleep(1)  # its first probe
        shutdown(check, made, made.members[0].http, own, f"http://own.test:{own.port}")
        check.equal("no member has connected to the other address", other.connections, 0)


def test(run):
    check = cluster.Checks()
    isolated = "SYNOD_TEST_UNSHARED" in os.environ
    if isolated:
        shell("ip link set lo up")
    on_loopback(run, check, certificate(run))
    if isolated:
        in_network(run, check)
    else:
        cluster.skip_part("the guard and bad links need network namespaces: run as root, with iproute2 installed")
    check.finish()


if __name__ == "__main__":
    arguments = cluster.parser(__doc__).parse_args()
    if consul_network.available():
        cluster.in_namespaces("--net", "--mount")
    cluster.main(test, arguments)
