"""Three members with every listener open: their routes and metrics, and the commands that show and change a cluster."""
import os
from pathlib import Path

import cluster

from . import metrics, routes
from .build import Build
from .shell import Shell

LISTENERS = {"client-http": "http", "metrics": "http", "redis": "redis", "zookeeper": "zk", "zookeeper-admin": "http"}
PATIENT = "--election-timeout=10000"  # a pause of the machine must not depose the leader in the middle of a change
CHANGES = """
    member list --json
    member engine --json
    member quorum --json
    member acks --json
    member remove missing
"""
CHANGES_OF_AGREEMENT = ["member acks direct --json", "member acks leader", "member quorum q1=2 q2=2 --json", "member engine raft --json"]


def start(build: Build, member: cluster.Member, getenv_log: Path) -> dict[str, str]:
    """Returns the URL of each listener."""
    tls_port, *ports = build.run.take_ports(1 + len(LISTENERS))
    urls = {name: f"{scheme}://127.0.0.1:{port}" for (name, scheme), port in zip(LISTENERS.items(), ports)}
    command = ["env", f"LD_PRELOAD={build.getenv_log}", f"GETENV_LOG={getenv_log}", build.binary, "serve", *member.flags(),
               f"--listen-client-urls=https://127.0.0.1:{tls_port}", "--auto-tls", "--zookeeper-words=*", PATIENT,
               *(f"--listen-{name}-urls={url}" for name, url in urls.items())]
    with open(member.log_path, "ab") as log:
        member.process = build.run.spawn(command, stdout=log, stderr=log, env={"PATH": os.environ["PATH"]})
    return {"client": member.client_url, **urls}


def observe_roles(build: Build, recorded: set[str], group: cluster.Cluster, urls: dict[cluster.Member, dict[str, str]]) -> set[str]:
    """Routes and metrics depend on the member's role. Returns no facts if the leadership moved, or a member was silent."""
    leader = group.leader()
    follower = next(member for member in group.members if member is not leader)
    cluster.wait_until("a sample in the history", lambda: "[[" in cluster.http_get(f"{leader.client_url}/status.json?history")[1])
    before = leader.status(30, patient=True)
    facts = routes.probe(build, recorded, urls[leader])
    for role, member in (("leader", leader), ("follower", follower)):
        facts |= metrics.scrape(role, urls[member]["metrics"])
    after = leader.status(30, patient=True)
    stayed = before and after and before.raftTerm == after.raftTerm and before.leader == after.leader == after.header.member_id
    return facts if stayed and not any(".unreported[]" in fact for fact in facts) else set()


def change_members(shell: Shell, group: cluster.Cluster) -> None:
    spare = group.machines[3]
    shell.script(CHANGES)
    shell.until("member add m4 --peer-urls {spare} --learner --json")
    spare.joined = group.machines
    spare.start(PATIENT)
    shell.until("member promote m4 --json")
    shell.until("member update m4 --peer-urls {spare} --json")
    shell.until("member remove m4 --json")
    for line in CHANGES_OF_AGREEMENT:
        shell.until(line)
    shell.until("member rank m1 1 --json")  # last, because it moves the leadership
    group.make_leader(group.members[0])


def lose_quorum(shell: Shell, group: cluster.Cluster) -> None:
    leader = group.leader()
    first, second = (member for member in group.members if member is not leader)
    shell.variables["SYNOD_ENDPOINTS"] = leader.endpoint
    shell.facts.add(f"exit serve, after SIGTERM: {first.stop()}")
    shell.until("status --json", 1, '"unreported":["')
    second.kill()
    shell.until("put a 1 --timeout 500ms", 5)  # 4 if the time ran out before it was connected
    shell.until("status --timeout 1s", 3)


def collect(build: Build, recorded: set[str]) -> set[str]:
    group = build.new_cluster(3, spare=1)
    shell = Shell(build, ",".join(group.endpoints), spare=group.machines[3].peer_url)
    getenv_log = shell.directory / "serve.env"
    try:
        urls = {member: start(build, member, getenv_log) for member in group.members}
        group.wait_ready()
        shell.script("put a 1\nqueue push jobs one\nqueue work jobs --drain -- true\ntopic publish news one")
        shell.until("status --json", containing='"unreported":[]')
        shell.run('plan "rtt from {endpoint}" "layout m1 m2 m3"')
        facts = routes.synod_responses(group.leader().client_url)
        facts |= cluster.wait_until("a steady leader that hears all members", lambda: observe_roles(build, recorded, group, urls))
        change_members(shell, group)
        lose_quorum(shell, group)
    finally:
        for member in group.machines:
            member.kill()
    # A name with a leading underscore is private: the process sets it for its own restart.
    return facts | shell.facts | {f"env serve: reads {name}" for name in getenv_log.read_text().split() if not name.startswith("_")}
