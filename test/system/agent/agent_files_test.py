#!/usr/bin/python3
"""`synod agent` reads Consul's configuration files as Consul 1.7.3 does, reloads them, and runs a member with --dev."""
import contextlib
import http.server
import os
import pathlib
import signal
import socket
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_programs
from agent_from_files import Agent
from consul_admin import Admin

SAMPLES = pathlib.Path(__file__).with_name("agent_files")
SERVICE_FIELDS = ["Service", "Tags", "Address", "Port", "Meta", "Weights", "EnableTagOverride", "TaggedAddresses"]
CHECK_FIELDS = ["Name", "Status", "Notes", "ServiceID", "ServiceName"]


class Target(http.server.BaseHTTPRequestHandler):
    """GET /N returns status N. POST expects the request of search.hcl."""

    def do_GET(self):
        self.send_response(int(self.path[1:]))
        self.end_headers()

    def do_POST(self):
        got = self.headers["Content-Type"], self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200 if got == ("application/json", b'{"size": 0}') else 400)
        self.end_headers()

    def log_message(self, *_):
        pass


def catalog(client, node):
    """The node's services and checks, and the checks that have output."""
    replies = [client.get(f"{kind}/node/{node}") for kind in ("catalog", "health")]
    if any(reply.status != 200 or not reply.json() for reply in replies):
        return {}, set()
    services, checks = replies[0].json()["Services"], replies[1].json()
    found = {f"service {name}": [service.get(field) or None for field in SERVICE_FIELDS]
             for name, service in services.items() if name != "consul"}
    found |= {f"check {one['CheckID']}": [one[field] for field in CHECK_FIELDS] for one in checks}
    return found, {one["CheckID"] for one in checks if one["Output"]}


def same_as_consul(run, check, member):
    opened, closed, port, rpc, gossip = run.take_ports(5)
    threading.Thread(target=http.server.ThreadingHTTPServer(("127.0.0.1", opened), Target).serve_forever, daemon=True).start()
    agent = Agent(run, "same")
    for sample in SAMPLES.iterdir():
        agent.write(sample.name, sample.read_text().replace("@OPEN@", str(opened)).replace("@CLOSED@", str(closed)))
    with (agent.home / "consul.log").open("w") as log:
        consul = run.spawn([*consul_programs.consul(), "agent", "-dev", f"-config-dir={agent.files}", "-data-dir=consul", "-hcl",
                            ('disable_update_check = true check_update_interval = "0s" connect { enabled = false } ports { '
                             f"http = {port} server = {rpc} serf_lan = {gossip} serf_wan = -1 dns = -1 grpc = -1 }}")],
                           stdout=log, stderr=log, env=consul_programs.environment(run))
    agent.spawn("--join", member.consul_address)
    reference = consul_cluster.Client(port)

    def settled():
        if consul.poll() is not None:
            raise cluster.Failure(f"Consul exited: {(agent.home / 'consul.log').read_text()}")
        found, probed = catalog(reference, "same")
        return len(found) == 39 and len(probed) == 16 and (found, probed)

    wanted = cluster.wait_until("Consul has run all checks", settled, pause=0.1)
    with contextlib.suppress(cluster.Failure):
        agent.wait("the catalogs agree", lambda: catalog(member.http, "same") == wanted)
    got, probed = catalog(member.http, "same")
    for name in sorted(got.keys() | wanted[0].keys()):
        check.equal(name, got.get(name), wanted[0].get(name))
    check.equal("the same checks have run", probed, wanted[1])
    check.equal("an unsupported setting gets one warning", agent.log.read_text().count("consul.d/client.hcl:4"), 1)
    consul.kill()
    agent.process.terminate()


def reloads(run, check, member):
    agent = Agent(run, "reloads")
    agent.write("a.hcl", 'service { name = "a" port = 1 }')
    agent.write("a.hcl.bak", "not read")
    (agent.files / "directory.json").mkdir()
    agent.spawn("--join", f"http://{member.consul_address}/")
    agent.wait_services(a=1)
    agent.http.put("agent/service/register", {"Name": "api", "Port": 9})
    agent.write("a.hcl", 'service { name = "a" port = "2" }')
    agent.write("b.json", '{"service": {"name": "b", "port": 3}}')
    agent.process.send_signal(signal.SIGHUP)
    agent.wait_services(a=2, b=3, api=9)
    (agent.files / "a.hcl").unlink()
    for text in ("service {", 'service { name = "c" prot = 1 }', "service { port = 1 }", "server = true",
                 'check { name = "c" args = ["true"] interval = "1s" }', 'check { name = "c" ttl = "1s" service_id = "none" }',
                 'service { name = "c" connect { sidecar_service {} } }'):
        agent.write("c.hcl", f'service {{ name = "valid" }}\n{text}')
        done = agent.consul_reload()
        check(f"consul reload refuses {text}", done.returncode == 1 and "consul.d/c.hcl:2" in done.stderr, done)
        check.equal("nothing changes", agent.services(), {"a": 2, "b": 3, "api": 9})
    agent.write("c.hcl", "\n\n}")
    agent.process.send_signal(signal.SIGHUP)
    agent.wait("the error is logged", lambda: "consul.d/c.hcl:3" in agent.log.read_text())
    agent.write("c.hcl", 'node_name = "other"')
    check.equal("consul reload accepts valid files", agent.consul_reload().returncode, 0)
    agent.wait_services(b=3, api=9)
    check("a changed setting gets a warning", "restart the agent" in agent.log.read_text())
    agent.process.terminate()
    check.equal("SIGTERM gives exit code 0", agent.process.wait(60), 0)


def newer_fields(run, check, member):
    """Fields that Consul 1.7.3 lacks, in a file and in a registration that an earlier release saved without validation."""
    agent = Agent(run, "newer")
    healthy = agent.home / "healthy"
    healthy.touch()
    agent.write("a.hcl", f"""enable_local_script_checks = true
        service {{ name = "socket" socket_path = "/run/a.sock" }}
        service {{ name = "multi" ports = [{{ name = "a" port = 1 }}, {{ name = "b" port = 2 default = true }}]
          check {{ args = ["test", "-e", "{healthy}"] interval = "1s" failures_before_warning = 1 failures_before_critical = 999 }} }}""")
    agent.spawn("--join", member.consul_address)
    agent.wait_services(socket=0, multi=2)
    services = agent.http.get("agent/services").json()
    check.equal("ports and socket_path are kept", ([port["Name"] for port in services["multi"]["Ports"]], services["socket"]["SocketPath"]),
                (["a", "b"], "/run/a.sock"))
    for status in ("passing", "warning"):
        agent.wait(f"the check is {status}", lambda status=status: [
            one["Status"] for one in member.http.get("health/checks/multi").json()] == [status])
        healthy.unlink(missing_ok=True)
    check.equal("a service is registered", agent.http.put("agent/service/register", {"Name": "old", "Port": 3, "Extra": [1]}).status, 200)
    agent.process.terminate()
    agent.process.wait(60)
    saved = agent.home / "data/registrations.json"
    saved.write_text(saved.read_text().replace('"Extra"', '"Namespace":"team","Ports"'))
    member.http.put("catalog/deregister", {"Node": "newer", "ServiceID": "old"}).json()
    agent.spawn("--join", member.consul_address)
    agent.wait_services(socket=0, multi=2, old=3)
    agent.wait("the catalog has it again", lambda: member.http.get("catalog/service/old").json())
    agent.process.terminate()


def settings(run, check, member):
    agent = Agent(run, "settings")
    join = f'retry_join = ["http://{member.consul_address}"]\n'
    for text, flags, message in (("", [], "--join"), (join + 'ca_path = "cas"', [], "a.hcl:2: ca_path"),
                                 (join + "service { port = 1 }", [], "a.hcl:2"), (join, ["--config-file=none"], "cannot read none"),
                                 (join, ["--token-file=/dev/null"], "is empty"), (join, ["--join=localhost:port"], "--join")):
        agent.write("a.hcl", text)
        code = agent.spawn(*flags).wait(60)
        check(f"exit code 2 with {message}", code == 2 and message in agent.log.read_text(), (code, agent.log.read_text()))
    agent.write("a.hcl", join + 'advertise_addr = "127.0.0.2" node_meta { a = 1 b = 1 }')
    agent.write("b.json", '{"advertise_addr": "127.0.0.3", "node_meta": {"c": "2"}}')
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0synod-agent-test-{os.getpid()}")
        manager.settimeout(60)
        agent.spawn("-node", "flag", "-node-meta", "b:3", NOTIFY_SOCKET=f"@synod-agent-test-{os.getpid()}")
        check.equal("systemd is notified", manager.recv(100), b"READY=1")
    node = agent.wait("the node has the flag's name", lambda: member.http.get("catalog/node/flag").json())["Node"]
    check.equal("later files and flags take precedence", [node["Address"], *map(node["Meta"].get, "abc")],
                ["127.0.0.3", "1", "3", "2"])
    check("data_dir is used", (agent.home / "data").is_dir())
    agent.process.terminate()


def tokens(run, check, member):
    """Each token has only the permission that it needs. Authentication stays enabled."""
    admin, secrets = Admin(run, member), {}
    for user, prefix in ("root", None), ("node", "_consul/node/"), ("a", "_consul/service/a"), ("b", "_consul/service/b"), ("kv", "k"):
        admin.add_user(user, *([("readwrite", prefix)] if prefix else []))
        secrets[user] = admin.add_token(user)["secret"]
    admin("auth", "enable")
    agent = Agent(run, "tokens")
    agent.write("acl.hcl", 'acl {{ tokens {{ agent = "{node}" default = "{a}" }} }}'.format(**secrets))
    agent.write("services.hcl", 'services = [{{ name = "a" }}, {{ name = "b" token = "{b}" }}]'.format(**secrets))
    agent.write("token", f"\ufeff{secrets['kv']}\r\n")
    agent.spawn("--join", member.consul_address, "--default-token-file=tokens/consul.d/token")
    agent.wait("each service is registered with its token",
               lambda: catalog(admin.client(secrets["root"]), "tokens")[0].keys() >= {"service a", "service b"})
    check.equal("callers get the token of the flag", [agent.http.put(f"kv/{key}").status for key in "kx"], [200, 403])
    check("no token is logged", not any(secret in agent.log.read_text() for secret in secrets.values()))
    agent.process.terminate()


def child_of(pid):
    for path in pathlib.Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{pid}\n".encode() in path.read_bytes():
                return int(path.parent.name)
    raise cluster.Failure(f"process {pid} has no child")


def dev(run, check, victim, number, code):
    agent = Agent(run, f"dev-{victim}-{int(number)}")
    agent.write("a.hcl", 'service { name = "a" port = 1 address = "192.0.2.1" }')
    agent.spawn("-dev", "-datacenter=west", ETCD_ENGINE="not for this member")
    agent.wait_services(a=1)
    check.equal("--dev stores a key", agent.http.put("kv/k", "v").json(), True)
    agent.wait("the service is in the catalog", lambda: agent.http.get("catalog/service/a").json())
    with socket.socket(type=socket.SOCK_DGRAM) as resolver:
        resolver.settimeout(60)
        resolver.sendto(b"id\0\0\0\1\0\0\0\0\0\0\1a\7service\4west\6consul\0\0\1\0\1", ("127.0.0.1", agent.dns_port))
        check("--dev answers DNS", socket.inet_aton("192.0.2.1") in resolver.recv(512))
    member = child_of(child_of(agent.process.pid))
    check("its data is temporary", any(agent.temporary.iterdir()) and not (agent.home / "data").exists())
    os.kill(member if victim == "member" else agent.process.pid, number)
    check.equal(f"the exit code after {number.name} to the {victim}", agent.process.wait(60), code)
    cluster.wait_until("the member and its data are gone", lambda: cluster.has_ended(member) and not any(agent.temporary.iterdir()))


def test(run):
    check = cluster.Checks()
    member = consul_cluster.Synod(run, 1).start().members[0]
    for part in same_as_consul, reloads, newer_fields, settings, tokens:
        try:
            part(run, check, member)
        except cluster.Unavailable as reason:
            cluster.skip_part(str(reason))
    if not run.arguments.no_dev:
        dev(run, check, "agent", signal.SIGINT, 0)
        dev(run, check, "agent", signal.SIGKILL, -signal.SIGKILL)
        dev(run, check, "member", signal.SIGKILL, 1)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--no-dev", action="store_true", help="leave out --dev, for which the systemd unit is not made")
    cluster.main(test, parser.parse_args())
