#!/usr/bin/python3
"""Stale reads tell the truth about their age. With --reference, Consul's servers must pass the same checks.

 - A member that restarts without a quorum fails stale reads and DNS queries, and serves them once it has caught up.
 - An agent finds the member that has kept running, and passes on the errors if there is none.
 - The age includes the time for which a member was frozen."""
import concurrent.futures
import os
import re
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_programs
import production
from cluster import wait_until

KEY = "kv/app/allowed"
READS = [f"{KEY}?stale", "kv/app/?keys&stale", f"{KEY}?max_stale=1h", f"{KEY}?stale&index=1&wait=1s",
         "catalog/service/web?stale", "health/service/web?cached"]
NEVER_MS = (2**63 - 1) // 10**6  # Go's longest duration
background = concurrent.futures.ThreadPoolExecutor(16).submit


def dig(port):
    """The response code and the addresses of the service."""
    text = subprocess.run([*consul_programs.dig(), "@127.0.0.1", "-p", str(port), "+time=30", "+tries=1", "web.service.consul"],
                          capture_output=True, text=True, check=False).stdout
    return re.findall(r"status: (\w+)|\sA\s+([\d.]+)", text)


def age_ms(reply):
    return int(reply.headers["X-Consul-LastContact"])


def check_refusal(check, who, http, dns_port):
    replies = {path: background(http.get, path, timeout=90) for path in READS}
    replies["txn?stale"] = background(http.put, "txn?stale", [{"KV": {"Verb": "get-tree", "Key": "app/"}}], timeout=90)
    check.equal(f"{who}: DNS fails", dig(dns_port), [("SERVFAIL", "")])
    for path, future in replies.items():
        reply = future.result()
        check(f"{who}: {path} fails", reply.status == 500 and "No cluster leader" in reply.text, reply)


class Agent:
    """It asks the members in the given order."""

    def __init__(self, made, members):
        port, self.dns_port = made.run.take_ports(2)
        self.http = consul_cluster.Client(port, production.APP.consul_token if made.profile else None)
        login = ["--cacert", made.profile.ca, "--token-file", made.profile.token_file(), "--default-token-file",
                 made.profile.token_file()] if made.profile else []
        with open(f"{made.folder}/agent-{port}.log", "wb") as log:
            self.process = made.run.spawn(
                [made.run.binary, "agent", "--join", ",".join(m.consul_address for m in members), "--node", f"host{port}",
                 "--data-dir", f"{made.folder}/agent-{port}", "--listen-consul-urls", f"http://127.0.0.1:{port}",
                 "--listen-consul-dns", f"127.0.0.1:{self.dns_port}", *login], stderr=log)
        wait_until("the agent listens", lambda: self.http.get("synod/").status == 400)


def through_agents(check, made, restarted, survivor):
    """A request can move its agent to another member, so each kind gets its own agent."""
    for_dns, for_read, for_watch = (Agent(made, [restarted, survivor]) for _ in range(3))
    replies = {"a stale read": background(for_read.http.get, f"{KEY}?stale&raw"),
               "a blocking one": background(for_watch.http.get, f"{KEY}?stale&raw&index=1")}
    check.equal("an agent's DNS finds the member that has kept running", dig(for_dns.dns_port), [("NOERROR", ""), ("", "10.0.0.7")])
    for name, reply in replies.items():
        check.equal(f"so does {name}", (reply.result().status, reply.result().text), (200, "10.0.0.7"))
    alone = Agent(made, [restarted])
    check_refusal(check, "an agent without such a member", alone.http, alone.dns_port)
    for agent in for_dns, for_read, for_watch, alone:
        agent.process.kill()


def own_knowledge(check, restarted):
    root = consul_cluster.Client(restarted.consul_port, production.ROOT.consul_token if restarted.http.profile else None,
                                 profile=restarted.http.profile)
    if root.profile:
        reply = root.put(KEY, "x", headers={"X-Consul-Token": "created-meanwhile"})
        check.equal("it cannot know that a token does not exist", (reply.status, reply.text), (500, "No cluster leader"))
    reply = root.get("snapshot?stale")
    check.equal("a stale snapshot is served, with the greatest age", (reply.status, age_ms(reply)), (200, NEVER_MS))
    reply = root.get("operator/autopilot/health?stale")
    check.equal("members that were never heard have no time of contact",
                (reply.status, reply.text.count('"LastContact":"-1ns"')), (429, 3))


def power_cut(run, check):
    """Of five members, one has missed the last writes and restarts, one keeps running, and three stay down."""
    if run.arguments.reference:
        made = consul_cluster.Reference(run, 5).start()
    else:
        made = consul_cluster.Synod(run, 5, ["--consul-default-user", production.APP.name], dns=True).start()
    leader = made.leader()
    restarted, survivor, *others = (member for member in made.members if member is not leader)
    if not run.arguments.reference:
        made.settle()
        restarted.stop()  # it keeps the tokens
    restarted.kill()
    leader.http.put(KEY, "10.0.0.7")
    leader.http.put("catalog/register", {"Node": "web-1", "Address": "10.0.0.7", "Service": {"Service": "web"}})
    wait_until("the writes arrive", lambda: survivor.http.get("catalog/service/web?stale").json())
    for member in *others, leader:
        member.kill()
    restarted.start()
    wait_until("the member listens", lambda: restarted.http.get("status/leader").status == 200)
    check_refusal(check, "a restarted member", restarted.http, restarted.dns_port)
    reply = survivor.http.get(f"{KEY}?stale&raw")
    check("a member that has kept running answers, with its age", reply.text == "10.0.0.7" and 3000 < age_ms(reply) < 600000, reply)
    if not run.arguments.reference:
        own_knowledge(check, restarted)
        through_agents(check, made, restarted, survivor)

    def first_answer():
        reply = restarted.http.get(f"{KEY}?stale&raw")
        return reply.status != 500 and reply
    leader.start()
    reply = wait_until("the restarted member answers", first_answer)
    if not run.arguments.reference:  # Consul answers as soon as it has heard a leader
        check.equal("its first answer has the writes that it missed", (reply.text, age_ms(reply) < 60000), ("10.0.0.7", True))
    wait_until("and so has DNS", lambda: ("", "10.0.0.7") in dig(restarted.dns_port))
    leader.kill()
    survivor.kill()
    check.equal("it then needs no quorum", restarted.http.get(f"{KEY}?stale&raw").text, "10.0.0.7")
    made.stop()


def frozen(run, check):
    """As in a paused virtual machine, nothing arrives during the pause."""
    made = consul_cluster.Synod(run, name="frozen", proxied=True).start()
    leader = made.leader()
    member = next(member for member in made.members if member is not leader)
    for other in made.members:
        if other is not member:
            made.proxy.cut(other.name, member.name)
    time.sleep(0.2)
    member.send(signal.SIGSTOP)
    time.sleep(6)
    member.send(signal.SIGCONT)
    check("the age includes a pause", age_ms(member.http.get(f"{KEY}?stale")) >= 6000)
    wait_until("the member gives up its leader", lambda: member.http.get("status/leader").json() == "")
    check("also once the leader is given up", age_ms(member.http.get(f"{KEY}?stale")) >= 6000)
    made.proxy.heal()
    wait_until("a new contact counts", lambda: age_ms(member.http.get(f"{KEY}?stale")) < 1000)
    made.stop()


def test(run):
    check = cluster.Checks()
    power_cut(run, check)
    if not run.arguments.reference:
        frozen(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, consul_cluster.parser(__doc__).parse_args())
