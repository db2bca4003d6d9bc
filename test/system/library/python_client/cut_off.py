"""A client's only endpoint leads to a member that is cut off: directly, through a proxy, or through a load balancer."""
import contextlib
import pathlib
import subprocess
import time

import cluster
import synod

from proxy import Proxy

from .partitions import isolate
from .rig import PATIENCE


class Command:
    def __init__(self, run, made, server, *words):
        self.name = f"`synod {words[0]}` at {server.name}"
        self.path = pathlib.Path(run.folder, f"{words[0]}-{server.name}.log")
        with self.path.open("w") as log:
            self.process = run.spawn([run.binary, *words, "--endpoints", server.client_url, *made.client_flags()],
                                     stdout=log, stderr=subprocess.STDOUT, env=run.environment())

    def await_text(self, text):
        def printed():
            if self.process.poll() is not None:
                raise cluster.Failure(f"{self.name} has exited: {self.path.read_text()}")
            return text in self.path.read_text()
        cluster.wait_until(f"{self.name} prints {text!r}", printed)


def test(rig):
    run, check = rig.run, rig.check
    made = run.cluster(name="cut-off", proxied=True, extra=["--bcrypt-cost=4"]).start()
    leader = made.leader()
    lone = next(member for member in made.members if member is not leader)
    front = Proxy(run, [lone.endpoint]).start()
    balancer_port, = run.take_ports(1)
    made.proxy.listen("balancer", lone.client_port, balancer_port, "clients")

    with contextlib.ExitStack() as stack:
        writer = stack.enter_context(synod.Client(endpoints=leader.endpoint, timeout_ms=PATIENCE * 1000))

        def write(value):
            writer.put("key", value).wait()
            writer.publish("news", value).wait()

        direct, proxied, balanced, observer = (stack.enter_context(synod.connect(endpoint, timeout=PATIENCE)) for endpoint in
                                               (lone.endpoint, front.endpoint, f"127.0.0.1:{balancer_port}", lone.endpoint))
        watches = [stack.enter_context(db.watch("key")) for db in (direct, proxied, balanced)]
        stack.enter_context(observer.observe("no-candidates"))
        follower = stack.enter_context(synod.Client(endpoints=lone.endpoint, thread=True))
        write("before")
        entries = follower.follow("news", "")
        commands = [Command(run, made, server, *words) for server in (lone, front)
                    for words in (("watch", "key", "--rev=1"), ("topic", "follow", "news", "--all"))]
        for command in commands:
            command.await_text("before")
        check.equal("the watches work", [watch.get(PATIENCE).value for watch in watches], [b"before"] * 3)
        check.equal("the follower works", next(reply for reply in entries if reply.count).entries[0].body, b"before")

        def outages():
            return [direct.outage, proxied.outage, observer.outage, follower.outage_ms() / 1000]

        check.equal("there is no outage", outages(), [0] * 4)
        made.proxy.redirect("balancer", leader.client_port)
        isolate(made, [lone])
        write("after")
        cluster.wait_until("every client counts the outage", lambda: all(outages()))
        for command in commands:
            command.await_text("still trying: etcdserver: no leader")
        check.equal("behind a load balancer, the watch finds another member", watches[2].get(PATIENCE).value, b"after")
        check.equal("which ends its outage", balanced.outage, 0)
        time.sleep(7)  # longer than the commands' timeout
        check("the count goes on through the retries", min(outages()) >= 7, outages())
        check("a stale read still works", direct.get("key", stale=True).value == b"before")

        made.proxy.heal()
        check.equal("the watches resume without a gap", [watch.get(PATIENCE).value for watch in watches[:2]], [b"after"] * 2)
        check.equal("so does the follower", next(reply for reply in entries if reply.count).entries[0].body, b"after")
        cluster.wait_until("every outage has ended", lambda: not any(outages()))
        for command in commands:
            command.await_text("after")
            command.await_text("receiving updates again")
            check.equal(f"{command.name} has warned once", command.path.read_text().count("warning"), 1)

        lone.kill()
        cluster.wait_until("a proxy without a member is an outage", lambda: proxied.outage > 0)
        check.equal("without a connection, `synod watch` gives up", commands[0].process.wait(PATIENCE), 4)
    for command in commands:
        command.process.terminate()
        command.process.wait(PATIENCE)
    front.stop()
    made.stop()
