"""Three members with every listener open: their routes and metrics, and the commands that show and change a cluster."""
import os
from pathlib import Path

import cluster

from . import metrics, routes
from .build import Build
from .shell import Shell

LISTENERS = {"client-http": "http", "metrics": "http", "redis": "redis", "zookeeper": "zk", "zookeeper-admin": "http"}
CHANGES = """
    member list --json
    member engine --json
    member quorum --json
    member acks --json
    member rank m1 1 --json
    member remove missing
    member add m4 --peer-urls {spare} --learner --json
"""
CHANGES_OF_AGREEMENT = ["member acks direct --json", "member acks leader", "member quorum q1=2 q2=2 --json", "member engine raft --json"]


def start(build: Build, member: cluster.Member, getenv_log: Path) -> dict[str, str]:
    """Returns the URL of each listener."""
    tls_port, *ports = build.run.take_ports(1 + len(LISTENERS))
    urls = {name: f"{scheme}://127.0.0.1:{port}" for (name, scheme), port in zip(LISTENERS.items(), ports)}
    command = ["env", f"LD_PRELOAD={build.getenv_log}", f"GETENV_LOG={getenv_log}", build.binary, "serve", *member.flags(),
               f"--listen-client-urls=https://127.0.0.1:{tls_port}", "--auto-tls", "--zookeeper-words=*",
               *(f"--listen-{name}-urls={url}" for name, url in urls.items())]
    with open(member.log_path, "ab") as log:
        member.process = build.run.spawn(command, stdout=log, stderr=log, env={"PATH": os.environ["PATH"]})
    return {"client": member.client_url, **urls}


def change_members(shell: Shell, group: cluster.Cluster) -> None:
    spare = group.machines[3]
    shell.script(CHANGES)
    spare.joined = group.machines
    spare.start()
    shell.until("member promote m4 --json")
    shell.until("member update m4 --peer-urls {spare} --json")
    shell.until("member remove m4 --json")
    for line in CHANGES_OF_AGREEMENT:
        shell.until(line)


def lose_quorum(shell: Shell, group: cluster.Cluster) -> None:
    leader = group.leader()
    first, second = (member for member in group.members if member is not leader)
    shell.variables["SYNOD_ENDPOINTS"] = leader.endpoint
    shell.facts.add(f"exit serve, after SIGTERM: {first.stop()}")
    shell.until("status --json", 1, "silent_ms")
    second.kill()
    shell.run("put a 1 --timeout 500ms")
    shell.until("status --timeout 1s", 3)


def collect(build: Build, recorded: set[str]) -> set[str]:
    group = build.new_cluster(3, spare=1)
    shell = Shell(build, ",".join(group.endpoints), spare=group.machines[3].peer_url)
    getenv_log = shell.directory / "serve.env"
    try:
        urls = {member: start(build, member, getenv_log) for member in group.members}
        group.wait_ready()
        shell.script("put a 1\nqueue push jobs one\nqueue work jobs --drain -- true\ntopic publish news one")
        shell.until("status --json")
        shell.run('plan "rtt from {endpoint}" "layout m1 m2 m3"')
        leader = group.leader()
        follower = next(member for member in group.members if member is not leader)
        cluster.wait_until("a sample in the history", lambda: "[[" in cluster.http_get(f"{leader.client_url}/status.json?history")[1])
        facts = routes.probe(build, recorded, urls[leader]) | routes.synod_responses(leader.client_url)
        for role, member in (("leader", leader), ("follower", follower)):
            facts |= metrics.scrape(role, urls[member]["metrics"])
        if group.leader() is not leader:
            raise cluster.Failure("the leader changed while its metrics were read")
        change_members(shell, group)
        lose_quorum(shell, group)
    finally:
        for member in group.machines:
            member.kill()
    # A name with a leading underscore is private: the process sets it for its own restart.
    return facts | shell.facts | {f"env serve: reads {name}" for name in getenv_log.read_text().split() if not name.startswith("_")}
