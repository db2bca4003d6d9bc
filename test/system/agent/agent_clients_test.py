#!/usr/bin/python3
"""Nomad, RabbitMQ, Spring Cloud Consul and Patroni work through `synod agent` with their default Consul settings.

Each machine is a set of namespaces with an agent on its default ports, and has no route to anywhere else.
There is no load balancer.
"""
import contextlib
import json
import os
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_network
import consul_programs
import foreign
from consul_clients import eventually, write
from consul_network import Host

check = cluster.Checks()

NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
PATRONI_TTL = 30  # its default

# RabbitMQ discovers no peers unless at least one Consul setting is present, so this repeats a default.
RABBITMQ_CONFIG = """
cluster_formation.peer_discovery_backend = consul
cluster_formation.consul.host = localhost
"""
# By default, Nomad contacts the metadata addresses of clouds, its update service and Docker's socket.
NOMAD_CONFIG = """
data_dir = "FOLDER/nomad"
disable_update_check = true
bind_addr = "ADDRESS"
server {
  enabled = true
  bootstrap_expect = 1
}
client {
  enabled = true
  network_interface = "eth0"
  cpu_total_compute = 1000
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
    "driver.allowlist" = "raw_exec"
  }
}
plugin "docker" {
  config { endpoint = "unix://FOLDER/docker.sock" }
}
plugin "raw_exec" {
  config { enabled = true }
}
"""
NOMAD_JOB = """
job "web" {
  group "web" {
    network {
      port "http" {}
    }
    service {
      name = "web"
      port = "http"
      check {
        type = "http"
        path = "/"
        interval = "1s"
        timeout = "5s"
      }
    }
    task "web" {
      driver = "raw_exec"
      config {
        command = "/usr/bin/python3"
        args = ["-m", "http.server", "${NOMAD_PORT_http}"]
      }
    }
  }
}
"""


def unprivileged(host, command):
    """The command for the user nobody, who gets the host's folder."""
    os.chown(host.folder, 65534, 65534)
    for path in (command[0], host.folder):
        if subprocess.run([*NOBODY, "test", "-x", path], check=False).returncode:
            raise cluster.Unavailable(f"the user nobody cannot access {path}: use a checkout that all can read")
    return [*NOBODY, *command]


def service_checks(made, service):
    return [(one["Node"], one["Status"]) for one in made.get(f"health/checks/{service}")]


def nomad(made, command):
    host = Host(made, "worker").boot()
    command = unprivileged(host, command)  # as root, Nomad would create cgroups on the real machine
    config = write(f"{host.folder}/nomad.hcl", NOMAD_CONFIG.replace("FOLDER", host.folder).replace("ADDRESS", host.address))
    daemon = host.start("nomad", [*command, "agent", "-config", config])
    url = f"http://{host.address}:4646"

    def job(*words):
        return host.start("job", [*command, "job", *words], NOMAD_ADDR=url).succeed()
    eventually(check, "Nomad's server and client register passing services",
               lambda: daemon.require_alive() or made.passing("nomad") + made.passing("nomad-client"), [host.name] * 4)
    cluster.wait_until("Nomad's node is ready", lambda: '"Status":"ready"' in cluster.http_get(f"{url}/v1/nodes")[1], 120, 0.2)
    output = job("run", write(f"{host.folder}/web.hcl", NOMAD_JOB))
    check("the deployment, which waits for the check, succeeds", "Deployment completed successfully" in output, output)
    check.equal("the job's check passes", service_checks(made, "web"), [(host.name, "passing")])
    instance, = made.get("catalog/service/web")
    check.equal("the registered address serves",
                cluster.http_get(f"http://{instance['ServiceAddress']}:{instance['ServicePort']}/", 30)[0], 200)
    before = made.get(f"health/node/{host.name}"), made.get(f"catalog/node/{host.name}")
    time.sleep(35)  # every 30 s, Nomad registers again whatever the agent reports differently
    check.equal("Nomad's periodic synchronization changes nothing",
                (made.get(f"health/node/{host.name}"), made.get(f"catalog/node/{host.name}")), before)
    job("stop", "web")
    eventually(check, "stopping the job deregisters its service and check",
               lambda: made.get("catalog/service/web") + service_checks(made, "web"), [])
    check.equal("Nomad logs no failed synchronization", [
        line for line in daemon.output.splitlines() if "consul.sync" in line and "[INFO]" not in line], [])


def rabbitmq(made, command):
    hosts = [Host(made, name).boot() for name in ("broker1", "broker2")]
    path = f"{os.path.dirname(command[0])}:{os.environ['PATH']}"
    brokers = []
    for host in hosts:
        os.chmod(write(f"{host.folder}/.erlang.cookie", "shared"), 0o400)
        brokers.append(host.start(
            "rabbitmq", command, PATH=path, RABBITMQ_MNESIA_BASE=f"{host.folder}/data", RABBITMQ_LOG_BASE=host.folder,
            RABBITMQ_LOGS="-",
            RABBITMQ_CONFIG_FILE=write(f"{host.folder}/rabbitmq.conf", RABBITMQ_CONFIG),
            RABBITMQ_ENABLED_PLUGINS_FILE=write(f"{host.folder}/plugins", "[rabbitmq_peer_discovery_consul].\n")))
    cluster.wait_until("both brokers start", lambda: all(
        broker.require_alive() or "Server startup complete" in broker.output for broker in brokers), 300, 0.5)
    for host in hosts:
        output = host.start("status", ["rabbitmqctl", "cluster_status", "--formatter=json"], PATH=path, LC_ALL="C.UTF-8").succeed()
        check.equal(f"{host.name} is in a cluster of both brokers", sorted(json.loads(output)["running_nodes"]),
                    [f"rabbit@{one.name}" for one in hosts])
    eventually(check, "both brokers' TTL checks pass", lambda: sorted(service_checks(made, "rabbitmq")),
               [(host.name, "passing") for host in hosts])


def spring(made, command):
    host = Host(made, "shop").boot()

    def store(value):
        made.members[0].http.put("kv/config/orders/greeting", value).json()

    def greeting():
        application.require_alive()
        return cluster.http_get(f"http://{host.address}:8080/greeting")[1]
    store(100)
    application = host.start("spring", [*command, "Orders", "--spring.application.name=orders", "--spring.config.import=consul:"])
    eventually(check, "Spring reads its setting", greeting, "100", 180)
    eventually(check, "Spring registers a service whose check passes", lambda: service_checks(made, "orders"), [(host.name, "passing")])
    for value in range(1, 6):
        time.sleep(3)  # Spring pauses for 1 s before its next blocking query
        began = time.monotonic()
        store(value)
        cluster.wait_until("Spring sees the change", lambda value=value: greeting() == str(value), 300, 0.05)
        took = time.monotonic() - began
        check(f"Spring sees change {value} within 2 s: {took:.2f} s", took < 2)


def start_patroni(host, command):
    config = write(f"{host.folder}/patroni.yml", json.dumps({
        "scope": "demo", "name": host.name, "watchdog": {"mode": "off"}, "consul": {"register_service": True},
        "restapi": {"listen": f"{host.address}:8008", "connect_address": f"{host.address}:8008"},
        "bootstrap": {"dcs": {}, "initdb": ["no-sync", {"locale": "C"}]},
        "postgresql": {"listen": f"{host.address}:5432", "connect_address": f"{host.address}:5432",
                       "data_dir": f"{host.folder}/data", "bin_dir": consul_programs.postgresql(),
                       "basebackup": {"checkpoint": "fast"},
                       "pg_hba": ["host all all samenet trust", "host replication all samenet trust"],
                       "parameters": {"shared_buffers": "16MB", "unix_socket_directories": "", "dynamic_shared_memory_type": "mmap"},
                       "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}}}}))
    return host.start("patroni", [*unprivileged(host, command), config])


def sql(host, statement):
    """The result as text; None after an error."""
    psql = host.start("psql", [f"{consul_programs.postgresql()}/psql", "-h", host.address, "-U", "postgres", "-Atc", statement])
    return psql.output.strip() if psql.wait() == 0 else None


def find_primary(made, hosts):
    """Waits until one host is the primary and the others are its replicas, in PostgreSQL and in the catalog."""
    began = time.monotonic()
    primary = cluster.wait_until("a primary", lambda: next(
        (host for host in hosts if sql(host, "SELECT pg_is_in_recovery()") == "f"), None), 180, 0.5)
    cluster.say(f"  {primary.name} is the primary after {time.monotonic() - began:.1f} s")
    eventually(check, "the passing services are the primary and its replicas",
               lambda: {e["Node"]["Node"]: "primary" in e["Service"]["Tags"] for e in made.get("health/service/demo?passing")},
               {host.name: host is primary for host in hosts}, 180)
    sql(primary, f"CREATE TABLE {primary.name} AS SELECT 1")
    eventually(check, "a write reaches every replica", lambda: {sql(host, f"TABLE {primary.name}") for host in hosts}, {"1"})
    return primary


@contextlib.contextmanager
def frozen(made, member):
    member.send(signal.SIGSTOP)
    yield
    member.send(signal.SIGCONT)
    made.wait_ready()


def patroni(made, command):
    hosts = [Host(made, f"pg{number}").boot() for number in (1, 2, 3)]
    for host in hosts:
        start_patroni(host, command)
    primary = find_primary(made, hosts)

    def state():
        """A demotion restarts PostgreSQL, so the start time shows even a short one."""
        return (sql(primary, "SELECT pg_postmaster_start_time() WHERE NOT pg_is_in_recovery()"),
                [entry.get("Session") for entry in made.get("kv/service/demo/leader")])
    before = state()
    check.equal("the primary's session belongs to its node", made.get(f"session/info/{before[1][0]}")[0]["Node"], primary.name)
    for what, fault in (("killed", consul_cluster.without), ("frozen", frozen)):
        for member in made.members:
            made.make_leader(member)  # the worst case: the agents must also wait for an election
            with fault(made, member):
                time.sleep(PATRONI_TTL + 5)  # a session that is not renewed ends in this time
                check.equal(f"the leader {member.name} is {what}: the primary keeps its role and its session", state(), before)
    cluster.say(f"  killing the host {primary.name}")
    primary.kill()
    find_primary(made, [host for host in hosts if host is not primary])


CLIENTS = {"nomad": (nomad, consul_programs.nomad), "rabbitmq": (rabbitmq, consul_programs.rabbitmq),
           "spring": (spring, lambda: foreign.java("spring")), "patroni": (patroni, consul_programs.patroni)}


def test(run):
    scenario, install = CLIENTS[run.arguments.client]
    command = install()
    consul_network.build(run)
    scenario(consul_network.Synod(run).start(), command)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--client", choices=CLIENTS, required=True)
    arguments = parser.parse_args()
    consul_network.enter(CLIENTS[arguments.client][1])
    cluster.main(test, arguments)
