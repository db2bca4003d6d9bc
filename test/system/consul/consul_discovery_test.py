"""dig, Prometheus, Traefik (KV and catalog providers) and consul-template follow the catalog while leaders are killed.

In each round, instances are registered, fail their HTTP check and are deregistered, and a key changes. Every client must
reflect each change: before the leader is killed, while it is down, and after its restart. No client is restarted.

These clients take one address and do not fail over. Each connects through a TCP balancer of the test, which prefers one
member and falls back to the others. Each client runs once per member, so each kill covers both cases: the client's member
survives, and the client's member is the killed leader. dig has no balancer: it queries every living member directly, as
a resolver with three name servers would.
"""
import json
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_clients
import consul_cluster
import consul_programs
from consul_clients import Program, eventually, read, write
from consul_traefik import Instance, Traefik, put

check = cluster.Checks()

# Each client has view(), which returns what it shows for each member, and expect(passing, critical, routed), which returns what
# it should show. `passing` and `critical` are the sorted ports of the instances; `routed` is the port that is stored in a key.

class Dig:
    def __init__(self, run, made, _):
        self.run, self.made = run, made

    def ask(self, member, *question):
        program = Program(self.run, "dig", [*consul_programs.dig(), "-r", "@127.0.0.1", "-p", str(member.dns_port), "+tries=1", *question])
        program.wait()
        return program.output

    def view_at(self, member):
        udp, tcp = ([line.split() for line in self.ask(member, "+short", *question, "SRV").splitlines()]
                    for question in (["web.service.consul"], ["+tcp", "blue.web.service.dc1.consul"]))
        if not all(len(record) == 4 for record in udp + tcp):
            return udp + tcp
        return {"udp": sorted(int(record[2]) for record in udp), "tcp": sorted(int(record[2]) for record in tcp),
                "targets": {self.ask(member, "+short", target, "A").strip() for target in {record[3] for record in udp}},
                "nxdomain": "status: NXDOMAIN" in self.ask(member, "web.service.consul", "A")}

    def view(self):
        return [self.view_at(member) for member in self.made.living()]

    def expect(self, passing, _critical, _routed):
        return [{"udp": passing, "tcp": passing, "targets": {"127.0.0.1"} if passing else set(), "nxdomain": not passing}
                for _ in self.made.living()]


class Prometheus:
    """One server with a scrape job for each member."""

    def __init__(self, run, _, balancers):
        self.port, = run.take_ports(1)
        jobs = [{"job_name": str(number), "consul_sd_configs": [{"server": b.consul_address, "tags": ["blue"], "refresh_interval": "1s"}]}
                for number, b in enumerate(balancers)]
        config = write(os.path.join(run.folder, "prometheus.yml"),
                       json.dumps({"global": {"scrape_interval": "1s"}, "scrape_configs": jobs}))
        self.program = Program(run, "prometheus", [*consul_programs.prometheus(), f"--config.file={config}",
                                                   f"--web.listen-address=127.0.0.1:{self.port}"])

    def view(self):
        self.program.require_alive()
        status, body = cluster.http_get(f"http://127.0.0.1:{self.port}/api/v1/targets")
        if status != 200:
            return body
        jobs = [{}, {}, {}]
        for target in json.loads(body)["data"]["activeTargets"]:
            labels = target["discoveredLabels"]
            jobs[int(target["scrapePool"])][labels["__address__"]] = (
                target["health"], *(labels.get(f"__meta_consul_{name}") for name in ("health", "dc", "service_metadata_version")))
        return jobs

    def expect(self, passing, critical, _routed):
        return [{f"127.0.0.1:{port}": ("up", "passing" if port in passing else "critical", "dc1", "1") for port in passing + critical}] * 3


class Template:
    TEXT = """{"url": "{{ key "traefik/http/services/kv/loadbalancer/servers/0/url" }}",
"tree": "{{ range tree "traefik/http/routers" }}{{ .Key }} {{ end }}",
"passing": "{{ range service "blue.web" }}{{ .Address }}:{{ .Port }} {{ end }}",
"critical": "{{ range service "web|critical" }}{{ .Address }}:{{ .Port }} {{ end }}",
"services": "{{ range services }}{{ .Name }} {{ end }}",
"nodes": "{{ range nodes }}{{ with node .Node }}{{ range .Services }}{{ .ID }} {{ end }}{{ end }}{{ end }}",
"datacenters": "{{ range datacenters }}{{ . }} {{ end }}"}"""

    def __init__(self, run, _, balancers):
        source = write(os.path.join(run.folder, "template"), self.TEXT)
        self.paths = [os.path.join(run.folder, f"rendered-{number}") for number in range(3)]
        self.programs = [Program(run, "consul-template", [*consul_programs.consul_template(), "-consul-addr", balancer.consul_address,
                                                          "-template", f"{source}:{path}"])
                         for path, balancer in zip(self.paths, balancers)]

    def view(self):
        for program in self.programs:
            program.require_alive()
        return [{name: sorted(words.split()) for name, words in json.loads(read(path) or "{}").items()} for path in self.paths]

    def expect(self, passing, critical, routed):
        return [{"url": [f"http://127.0.0.1:{routed}"], "tree": ["kv/rule", "kv/service"], "datacenters": ["dc1"],
                 "passing": [f"127.0.0.1:{port}" for port in passing], "critical": [f"127.0.0.1:{port}" for port in critical],
                 "services": ["consul", "web"] if passing or critical else ["consul"],
                 "nodes": ["consul"] * 3 + [f"web-{port}" for port in sorted(passing + critical)]}] * 3


CLIENTS = {"dig": (consul_programs.dig, Dig), "prometheus": (consul_programs.prometheus, Prometheus),
           "traefik": (consul_programs.traefik, Traefik), "consul-template": (consul_programs.consul_template, Template)}


def one_round(made, clients, first, second):
    leader = made.leader()
    survivor = consul_clients.follower(made, leader)

    def step(what, passing, critical, routed):
        put(survivor, "kv/traefik/http/services/kv/loadbalancer/servers/0/url", f"http://127.0.0.1:{routed.port}")
        for name, client in clients.items():
            eventually(check, f"{name}: {what}", client.view,
                       client.expect([i.port for i in passing], [i.port for i in critical], routed.port))
    first.register(survivor)
    step("an instance is registered", [first], [], first)
    with consul_cluster.without(made, leader):
        consul_clients.wait_writable(made)
        second.register(survivor)
        step("a second one is registered after the leader is killed", [first, second], [], second)
        first.healthy = False
        step("the first fails its HTTP check", [second], [first], first)
    first.healthy = True
    second.deregister(survivor)
    step("after the restart, the first recovers and the second is deregistered", [first], [], second)
    first.deregister(survivor)
    step("the last instance is deregistered", [], [], first)


def installed(names):
    for name in names:
        try:
            CLIENTS[name][0]()
            yield name
        except cluster.Unavailable as missing:
            cluster.skip_part(missing)


def test(run):
    names = list(installed(run.arguments.client or CLIENTS))
    if names:
        made = consul_cluster.start(run, dns=True)
        instances = [Instance(run), Instance(run)]
        for key, value in (("routers/kv/rule", "Path(`/kv`)"), ("routers/kv/service", "kv")):
            put(made.members[0], f"kv/traefik/http/{key}", value)
        balancers = consul_clients.balancers(made)
        clients = {name: CLIENTS[name][1](run, made, balancers) for name in names}
        for number in range(cluster.by_level(1, 1, 3)):
            for balancer in balancers if number else []:
                balancer.move_to(balancer.preferred)  # the previous kill moved some connections to other members
            one_round(made, clients, *instances)
    check.finish()


if __name__ == "__main__":
    options = consul_cluster.parser(__doc__)
    options.add_argument("--client", action="append", choices=CLIENTS, help="test only this client; may be repeated")
    cluster.main(test, options.parse_args())
