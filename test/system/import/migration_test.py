#!/usr/bin/python3
"""Follows the three migration pages, from a real server with authentication into a cluster from `synod init`.

Each import is killed once. Addresses are replaced, and the members are started without ssh."""
import contextlib
import json
import os
import re
import select
import shlex
import signal
import socket
import socketserver
import subprocess
import sys
import threading
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import agent_from_files
import apply_ssh
import cluster
import consul_cluster
import consul_programs
import zookeeper_real
from apply_site import Site, host, meanwhile
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

PAGES = {"etcd": "doc/operations/migrate-from-etcd.md", "zookeeper": "doc/operations/migrate-from-zookeeper.md",
         "consul": "doc/operations/migrate-from-consul.md"}
TOKEN = "11111111-master-token"


class Migration:
    def __init__(self, run, check, page):
        self.run, self.check, self.source, self.variables = run, check, None, {}
        text = Path(cluster.ROOT, PAGES[page]).read_text()
        blocks = re.findall(r"<!-- run by: test/system/import/migration_test.py -->\n\n((?:    .*\n)+)", text)
        lines = [line.strip() for line in "".join(blocks).splitlines()]
        self.commands = [line for line in lines if line.startswith("synod import")]
        check.equal("the page prepares the cluster as this test does",
                    [line for line in lines if not line.startswith(("synod import", "sed"))],
                    ["synod init prod m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3", "synod apply prod --ssh --bootstrap", ". prod/root.env"])
        self.site, (self.port,) = Site(run, "prod", [1, 2, 3]), run.take_ports(1)
        for line in lines:
            if line.startswith("sed"):
                subprocess.run(re.sub(r"(0\.0\.0\.0):\d+", rf"\1:{self.port}", line), shell=True, cwd=run.folder, check=True)

    def start_members(self):
        for number in 1, 2, 3:  # they share one machine
            settings = f"m{number}/synod.default"
            self.site.write(settings, self.site.read(settings).replace("0.0.0.0", host(number)))
        self.site.start(1, 2, 3)

    def start(self):
        self.site.describe([1, 2, 3])
        self.start_members()
        code, said = self.site.apply("--bootstrap")
        self.check("the cluster starts", code == 0, said)

    def spawn(self, line):
        line = re.sub(r"10\.0\.0\.7:\d+", self.source, line).replace("synod", shlex.quote(self.run.binary), 1)
        return self.run.spawn(["bash", "-c", f". prod/root.env; exec {line} --timeout 30s"],
                              env={**self.run.environment(), **self.variables}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def expect(self, what, line, code, *words):
        process = self.spawn(line)
        said = process.communicate(timeout=180)[0]
        self.check(what, process.returncode == code and all(word in said for word in words), f"exit {process.returncode}: {said}")

    def follow(self, line, number):
        """Sends the signal once the import follows its source. Returns its exit code."""
        process, said = self.spawn(line), ""
        for text in process.stdout:
            said += text
            if text.startswith("following"):
                break
        process.send_signal(number)
        said += process.communicate(timeout=180)[0]
        self.check(f"the import follows until {signal.Signals(number).name}", "following" in said
                   and process.returncode == (-number if number == signal.SIGKILL else 0), f"exit {process.returncode}: {said}")

    def unfinished(self):
        """Does any warning of the status name an import?"""
        status = json.loads(self.spawn("synod status --json").communicate(timeout=180)[0])
        return "import" in json.dumps(status["verdict"]["findings"])

    def await_status(self, unfinished):
        cluster.wait_until(f"the status shows {'an' if unfinished else 'no'} unfinished import", lambda: self.unfinished() == unfinished)

    def prove(self, name, change_source, change_target):
        """The two functions each change one value: that of `name`, and another."""
        self.await_status(False)
        self.expect("the check passes on the filled cluster", self.commands[-1], 0, "0 different")
        change_source()
        self.expect("and fails after a change at the source", self.commands[-1], 1, name, "1 different")
        change_target()
        self.expect("and after one at the target", self.commands[-1], 1, "2 different")


def etcd(run, check):
    migration, (port, peer) = Migration(run, check, "etcd"), run.take_ports(2)
    migration.source, migration.variables = f"127.0.0.1:{port}", {"SYNOD_SOURCE_USER": "root:old"}
    url = f"http://{migration.source}"
    with open(os.path.join(run.folder, "etcd.log"), "w", encoding="utf-8") as log:
        run.spawn([cluster.DEBIAN_ETCD, "--data-dir=etcd", "--bcrypt-cost=4", f"--listen-client-urls={url}",
                   f"--advertise-client-urls={url}", f"--listen-peer-urls=http://127.0.0.1:{peer}"], stdout=log, stderr=log)

    def at_source(words):
        return subprocess.run([run.binary, *words.split(), "--endpoints", url, "--user", "root:old", "--timeout", "60s"],
                              capture_output=True, check=True, env=run.environment())
    cluster.wait_until("etcd serves", lambda: cluster.http_get(url + "/health")[0] == 200)
    for words in ("user add root:old", "user grant root root", "user add web:kept", "role add web",
                  "role grant web readwrite web/ --prefix", "user grant web web", "put web/a 1", "put web/b 2", "auth enable"):
        at_source(words)
    migration.start()
    first_check, copy, _ = migration.commands
    migration.expect("the check names a missing user", first_check, 1, "web")
    migration.site.write("secrets/web.password", "kept\n")
    migration.site.describe([1, 2, 3], users="  web: {readwrite: [web/]}\n")
    migration.site.apply("--prune")
    migration.expect("and passes once it is listed", first_check, 0)
    migration.follow(copy, signal.SIGKILL)
    migration.await_status(True)
    at_source("put web/c 3")
    migration.follow(copy, signal.SIGINT)
    check.equal("the user reads with its old password",
                migration.site.client("get", "web/c", user="web", password="kept"), (0, "web/c\t3\n"))
    migration.prove("web/a", lambda: at_source("put web/a other"), lambda: migration.site.client("put", "web/b", "other"))


def zookeeper(run, check):
    migration, server = Migration(run, check, "zookeeper"), zookeeper_real.Server(run, settings=["clientPortAddress=127.0.0.1"]).start()
    migration.source, migration.variables = server.address, {"SYNOD_DIGEST": "ann:secret"}
    migration.start()
    logins = [("digest", "ann:secret")]
    source = KazooClient(server.address, timeout=30, auth_data=logins)
    target = KazooClient(f"{host(1)}:{migration.port}", timeout=30, use_ssl=True, ca=migration.site.path("secrets/client-ca.crt"),
                         auth_data=[("synod", "root:" + migration.site.password("root")), *logins])
    with contextlib.ExitStack() as stack:
        for client in source, target:
            client.start(120)
            stack.callback(client.stop)
        for path in "/kafka", "/kafka/a", "/kafka/b", "/other":
            source.create(path, b"1", [make_digest_acl("ann", "secret", all=True)])
        first_check, copy, _ = migration.commands
        migration.expect("the check passes", first_check, 0)
        migration.follow(copy, signal.SIGKILL)
        migration.await_status(True)
        with meanwhile(lambda count: source.set("/kafka", b"%d" % count)):
            migration.expect("it fails while a client writes", copy + " --replace --once", 1, "still receiving writes")
        migration.follow(copy + " --replace", signal.SIGINT)
        check.equal("only the subtree has moved", (target.get("/kafka/a"), target.exists("/other")), (source.get("/kafka/a"), None))
        migration.prove("/kafka/a", lambda: source.set("/kafka/a", b"2"), lambda: target.set("/kafka/b", b"2"))


@contextlib.contextmanager
def relay(run, address, holds):
    """Yields an address that leads to `address`, and an event that is set when a request is dropped because holds() is true."""
    held = threading.Event()

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(tuple(address.split(":"))) as server, contextlib.suppress(OSError):
                other = {self.request: server, server: self.request}
                while data := (ready := select.select(other, [], [])[0][0]).recv(65536):
                    if ready is self.request and holds():
                        held.set()
                    else:
                        other[ready].sendall(data)
    socketserver.ThreadingTCPServer.allow_reuse_address = True  # an earlier test's connections may linger
    with socketserver.ThreadingTCPServer(("127.0.0.1", run.take_ports(1)[0]), Handler) as listener:
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{listener.server_address[1]}", held
        listener.shutdown()


def agent_joins(migration, token):
    """With the page's TLS settings."""
    page, site = Path(cluster.ROOT, PAGES["consul"]).read_text(), migration.site
    tls = re.search(r"<!-- agent settings: .* -->\n\n((?:    .*\n)+)", page)[1]
    agent = agent_from_files.Agent(migration.run, "app")
    agent.write("tls.hcl", tls.replace("/etc/consul.d/client-ca.crt", str(site.path("secrets/client-ca.crt"))))
    agent.write("web.hcl", f'acl {{ tokens {{ agent = "{token}" }} }} service {{ name = "web" port = 80 }}')
    agent.http.token = token
    agent.spawn("--join", ",".join(f"{host(number)}:{migration.port}" for number in (1, 2, 3)))
    agent.wait_services(web=80)


def second_apply(migration):
    """Step 1, with the settings of the page's table. The stand-in for ssh restarts no member, so the test does."""
    page, site, (port,) = Path(cluster.ROOT, PAGES["consul"]).read_text(), migration.site, migration.run.take_ports(1)
    values = {"listen-consul-dns": f"0.0.0.0:{port}", "consul-default-user": "dns"}
    migration.check.equal("the table has these settings", set(re.findall(r"`([a-z-]+)` under `settings`", page)),
                          {"listen-consul-urls", "data-dir", *values})
    migration.check("the page applies them", "run `synod apply prod --ssh` again" in page)
    site.write("cluster.yaml", site.read("cluster.yaml").replace(
        "settings:\n", "settings:\n" + "".join(f"  {name}: {value}\n" for name, value in values.items())).replace(
        "users:\n", "users:\n  dns: {read: [_consul/]}\n"))
    operator = apply_ssh.Operator(migration.run, site)
    done = operator.apply()
    migration.check("the second apply visits every member", done.returncode == 0 and set(operator.visited()) == {1, 2, 3}, done)
    site.kill(1, 2, 3)
    migration.start_members()
    site.settle()
    question = b"id\0\0\0\1\0\0\0\0\0\0\6consul\7service\6consul\0\0\1\0\1"

    def addresses():
        with socket.socket(type=socket.SOCK_DGRAM) as resolver:
            resolver.settimeout(30)
            resolver.sendto(question, (host(1), port))
            return resolver.recv(512)[7]
    cluster.wait_until("the members answer DNS as the default user", addresses)


def consul(run, check):
    consul_programs.consul()
    acl = {"enabled": True, "default_policy": "deny", "tokens": {"master": TOKEN, "agent": TOKEN}}
    server = consul_cluster.Reference(run, 1, config={"acl": acl, "primary_datacenter": "dc1"}).members[0]
    server.http.token = TOKEN
    server.cluster.start()
    migration = Migration(run, check, "consul")
    migration.source, migration.variables = server.consul_address, {"CONSUL_HTTP_TOKEN": TOKEN}
    migration.start()
    second_apply(migration)
    for number in range(3):
        server.http.put(f"kv/app/{number}", "1").json()
    secret = re.search(r"secret: (\S+)", migration.site.client("user", "token", "add", "root")[1])[1]

    def at_target(key, *flags):
        return subprocess.run(["curl", "-sf", "--noproxy", "*", "--cacert", migration.site.path("secrets/client-ca.crt"), *flags, "-H",
                               f"X-Consul-Token: {secret}", f"https://{host(1)}:{migration.port}/v1/kv/{key}"],
                              check=False, capture_output=True).returncode == 0
    first_check, copy, _ = migration.commands
    migration.expect("the check passes", first_check, 0)
    with relay(run, server.consul_address, lambda: at_target("app/0")) as (address, held):
        process = migration.spawn(re.sub(r"10\.0\.0\.7:\d+", address, copy))
        check("the import reads the source again after it has written", held.wait(120))
        process.kill()
        process.communicate()
    migration.await_status(True)
    migration.expect("it finishes with --replace", copy + " --replace", 0, "done")
    migration.expect("a comparison with itself fails", f"synod import consul https://{host(1)}:{migration.port} --check --source-cacert "
                     f"prod/secrets/client-ca.crt --source-token-file - <<<{secret}", 1, "is a member of this cluster")
    shown = subprocess.check_output(["openssl", "x509", "-noout", "-text", "-in", migration.site.path("m1/server.crt")], text=True)
    check("the members have the name that agents verify", "DNS:server.dc1.consul" in shown)
    agent_joins(migration, secret)
    migration.prove("app/0", lambda: server.http.put("kv/app/0", "2").json(), lambda: at_target("app/1", "-X", "PUT", "-d", "2"))


def test(run):
    check = cluster.Checks()
    {"etcd": etcd, "zookeeper": zookeeper, "consul": consul}[run.arguments.page](run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--page", choices=PAGES, default="etcd")
    cluster.main(test, parser.parse_args())
