"""A shard split behind a proxy, and a source that serves Consul's API to an agent: their commands, routes and metrics."""
import cluster

from . import json_shape, metrics, routes
from .build import Build
from .shell import Shell

CONSUL = """
    user add web:secret
    user token add web --description servers --json
    user token list --json
    user token add missing
    user token delete 00000000-0000-0000-0000-000000000001
    import consul {consul} --endpoints {target} --json
"""
SPLIT = """
    put /jobs/a 1
    shard drop /jobs/
    shard split /jobs/ --to {target} --check --json
    shard split /jobs/ --to {target} --json
    shard list --json
    shard list --endpoints {target} --json
"""
DROP = """
    shard drop /jobs/ --json
    shard split /other/ --to {target}
    shard no-such-subcommand
"""
CONSUL_ROUTES = ["kv/a", "session/list", "status/leader", "status/peers", "agent/self", "agent/members", "agent/services", "agent/checks",
                 "catalog/datacenters", "catalog/nodes", "catalog/services", "catalog/service/consul", "health/service/consul",
                 "health/state/any"]


def consul_routes(url: str) -> set[str]:
    cluster.wait_until("a write to Consul's API", lambda: routes.request(url, "PUT", "/v1/kv/a", "1")[0] == 200)
    replies = {path: routes.request(url, "GET", f"/v1/{path}") for path in CONSUL_ROUTES}
    return {f"consul GET /v1/{path}: {media_type}" for path, (status, media_type, _) in replies.items() if status == 200}


def proxy_routes(url: str) -> set[str]:
    cluster.wait_until("the proxy is healthy", lambda: routes.request(url, "GET", "/health")[0] == 200)
    facts = metrics.scrape("proxy", url)
    for path in ("/health", "/livez", "/readyz", "/version", "/proxy/health", "/proxy/metrics"):
        status, media_type, body = routes.healthy_response(url, path)
        if status == 200:
            facts |= {f"proxy GET {path}: {media_type}", *json_shape.facts(f"proxy GET {path}", body)}
    return facts


def agent_facts(shell: Shell) -> set[str]:
    url, metrics_url = (f"http://127.0.0.1:{port}" for port in shell.build.run.take_ports(2))
    shell.values |= {"agent": url, "metrics": metrics_url}
    line = ("agent --join {consul} --node web --data-dir {dir}/agent --listen-consul-urls {agent} --listen-consul-dns= "
            "--listen-metrics-url {metrics}")
    process, files = shell.start(line)
    cluster.wait_until("the agent is connected", lambda: "\nsynod_agent_connected 1" in routes.request(metrics_url, "GET", "/metrics")[2])
    facts = metrics.scrape("agent", metrics_url)
    process.terminate()
    return facts | shell.finish(line, process, files)[2]


def collect(build: Build, _recorded: set[str]) -> set[str]:
    groups = build.new_cluster(1), build.new_cluster(1)
    source, target = (group.members[0] for group in groups)
    consul, proxy = (f"http://127.0.0.1:{port}" for port in build.run.take_ports(2))
    shell = Shell(build, source.endpoint, target=target.endpoint, consul=consul)
    source.start(f"--listen-consul-urls={consul}")
    target.start()
    process, _ = shell.start(f"proxy --prefix /jobs/ --listen-client-urls {proxy}")
    try:
        for group in groups:
            group.wait_ready()
        facts = consul_routes(consul) | proxy_routes(proxy)
        shell.script(SPLIT)
        shell.until("status --json")
        shell.until("status --endpoints {target} --json")
        shell.script(DROP)
        shell.script(CONSUL)
        facts |= metrics.scrape("source", source.client_url) | agent_facts(shell)
    finally:
        process.kill()
        source.kill()
        target.kill()
    return facts | shell.facts
