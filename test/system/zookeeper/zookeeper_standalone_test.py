#!/usr/bin/python3
"""A single server, as clients and tools see it. With --real, ZooKeeper 3.9 must meet the same expectations, except where
`differs` names both answers. --foreign adds Curator and zkServer.sh."""
import contextlib
import json
import logging
import os
import re
import socket
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import foreign
from backups import tool
from zookeeper_admin import command, connect, monitor
from zookeeper_real import Server, classpath, word

CONFIG = "/zookeeper/config"
UNIMPLEMENTED, NO_AUTH, RECONFIG_DISABLED = -6, -102, -123
DATE = r"\w{3} \w{3} \d\d \d\d:\d\d:\d\d \w+ \d{4}"


def single(run, name, line, settings=()):
    server = Server(run, name, ["initLimit=10", "syncLimit=5", *settings], synod=not run.arguments.real)
    server.admin, server.peer, server.api = run.take_ports(3)
    server.settings += ["admin.enableServer=true", "admin.serverAddress=127.0.0.1", f"admin.serverPort={server.admin}"]
    if line:
        server.settings.append(f"server.1=localhost:{server.peer}:{server.api};{server.port}")
        Path(server.data, "myid").write_text("1\n")
    else:
        server.flags = [f"listen-client-urls=http://127.0.0.1:{server.api}", f"advertise-client-urls=http://127.0.0.1:{server.api}",
                        f"listen-peer-urls=http://127.0.0.1:{server.peer}"]
    return server


def differs(server, zookeeper, synod):
    """Each use is a difference that doc/compatibility/zookeeper.md lists."""
    return synod if server.synod else zookeeper


def reconfig(server):
    """The error code. kazoo does not know them all."""
    with socket.create_connection(("127.0.0.1", server.port), 60) as link, link.makefile("rb") as answers:
        for packet in (struct.pack(">iqiqi16sb", 0, 0, 30000, 0, 16, b"", 0), struct.pack(">iiiiciq", 1, 16, -1, 1, b"7", -1, -1)):
            link.sendall(struct.pack(">i", len(packet)) + packet)
            answer = answers.read(int.from_bytes(answers.read(4), "big"))
    return struct.unpack(">i", answer[12:16])[0]


def config_node(check, server, client, standalone):
    if not standalone:
        check("the config node has the server", cluster.wait_until("its line", lambda: re.fullmatch(
            rf"server\.1=localhost:{server.peer}:\d+:participant;[\w.]+:{server.port}\nversion=\w+", client.get(CONFIG)[0].decode())))
        return
    data, stat = client.get(CONFIG)
    check.equal("the config node is empty", (data, tuple(stat)), (b"", (0, 0, 0, 0, 0, 0, -1, 0, 0, 0, 0)))
    check.equal("in every Stat", [client.exists(CONFIG), client.get_acls(CONFIG)[1], client.get_children(CONFIG, include_data=True)[1]],
                [stat] * 3)


def words(check, server, standalone):
    mode = "standalone" if standalone else "leader"
    check.equal("srvr and stat", [re.findall("Mode: .*|Node count: .*", word(server.port, letters)) for letters in ("srvr", "stat")],
                [[f"Mode: {mode}", "Node count: 6"]] * 2)
    check.equal("isro", word(server.port, "isro"), "rw")
    figures, conf = monitor(server), word(server.port, "conf")
    check.equal("mntr", [figures.get(name) for name in ("server_state", "znode_count", "ephemerals_count", "synced_followers")],
                [mode, "6", "1", differs(server, None, "0") if standalone else "0"])
    check.equal("conf", re.findall(r"serverId=.*|membership|server\.1", conf),
                ["serverId=0"] if standalone else ["serverId=1", "membership", "server.1"])


def commands(check, server, standalone):
    names = ["configuration", "config", "connections", "dirs", "dump", "environment", "env", "is_read_only", "monitor", "observers", "ruok",
             "server_stats", "stats", "voting_view", "watch_summary", "watches", "watches_by_path", "leader", "zabstate"]
    got = {name: command(server, name) for name in names}
    check.equal("commands that fail", [name for name in names if got[name]["error"]],
                differs(server, ["leader"], []) if standalone else [])
    check.equal("server_id", got["configuration"]["server_id"], 0 if standalone else 1)
    check.equal("voting_view", list(got["voting_view"]["current_config"]), [] if standalone else ["1"])
    check.equal("server_stats", got["server_stats"]["server_stats"]["server_state"], "standalone" if standalone else "leader")
    check("no command names the line's client address", not standalone or f"localhost:{server.port}" not in json.dumps(got))


def dump(check, server, client):
    number = client.client_id[0]
    session, port = hex(number), client._connection._socket.getsockname()[1]
    said = word(server.port, "dump")
    sets = rf"Sets \(\d+\)/\(\d+\):\n(?:\d+ expire at {DATE}:\n(?:\t%s\n)*)+"
    connection = r"ip: /127\.0\.0\.1:\d+ sessionId: 0x\w+"
    check("dump", re.fullmatch(rf"SessionTracker dump:\nSession {sets % session}ephemeral nodes dump:\nSessions with Ephemerals \(1\):\n"
                               rf"{session}:\n\t/held\nConnections dump:\nConnections {sets % connection}", said), said)
    check("it has the client's address, and that of the operator",
          f"\tip: /127.0.0.1:{port} sessionId: {session}\n" in said and " sessionId: 0x0\n" in said, said)
    due = re.search(rf"1 expire at ({DATE}):\n\t{session}\n", said)
    left = due and time.mktime(time.strptime(due[1], "%a %b %d %H:%M:%S %Z %Y")) - time.time()
    check("the session expires within its timeout", due and 10 < left < 44, left)
    report = command(server, "dump")
    check.equal("the admin server's dump", (list(filter(None, report["expiry_time_to_session_ids"].values())),
                                            report["session_id_to_ephemeral_paths"]),
                ([[number]], {str(number): ["/held"]}))


def status_script(server):
    """Debian's package has the script, and Maven's artifacts do not."""
    folder = foreign.make("zookeeper-script", ["apt-get", "dpkg"], "test -f zkServer.sh || (apt-get download zookeeper && "
                          "dpkg -x zookeeper_*.deb package && cp package/usr/share/zookeeper/bin/zkServer.sh .)", ": >zkEnv.sh")
    variables = {**os.environ, "JAVA": "java", "CLASSPATH": classpath(), "ZOOCFG": f"{server.data}.cfg", "JMXDISABLE": "true",
                 "ZOOCFGDIR": os.path.dirname(server.data), "ZOO_LOG_DIR": server.data}
    done = subprocess.run(["bash", f"{folder}/zkServer.sh", "status"], env=variables, capture_output=True, text=True, timeout=120,
                          check=False)
    return done.returncode, re.findall("Mode: .*", done.stdout)


class Relay:
    """Stands for the network between a client and a server on another machine."""

    def __init__(self, run, server):
        port, = run.take_ports(1)
        self.address, self.links = f"127.0.0.1:{port}", []
        threading.Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", port)), server.port), daemon=True).start()

    def accept(self, listener, port):
        while True:
            pair = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            self.links += pair
            for ends in (pair, pair[::-1]):
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)

    def cut(self):
        links, self.links = self.links, []
        for link in links:
            link.shutdown(socket.SHUT_RDWR)


def curator(run, check, server):
    relay = Relay(run, server)
    with open(Path(run.folder, "curator.log"), "a") as log:
        program = run.spawn([*foreign.java("curator"), "Reconnect", relay.address], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                            stderr=log, text=True)
    for moment in ("at first", "after a broken connection"):
        print(file=program.stdin, flush=True)
        check.equal(f"Curator uses the given address {moment}",
                    (program.stdout.readline().strip(), bool(relay.links)), (relay.address, True))
        relay.cut()
    program.kill()


def compare(run, check, name, line, settings, standalone, refusal):
    cluster.say(name)
    server = single(run, name, line, settings).start()
    client = connect(server.address)
    client.create("/held", ephemeral=True)
    config_node(check, server, client, standalone)
    words(check, server, standalone)
    commands(check, server, standalone)
    dump(check, server, client)
    check.equal("reconfig", reconfig(server), refusal)
    client.stop()
    if run.arguments.foreign:
        check.equal("zkServer.sh status", status_script(server), (0, ["Mode: standalone" if standalone else "Mode: leader"]))
        if line and standalone:
            curator(run, check, server)
    server.kill()


def read_config(server):
    client = connect(server.address)
    try:
        return client.get(CONFIG)[0].decode()
    finally:
        client.stop()


def life_of_a_directory(run, check):
    """A stored address is not shown until the server grows into an ensemble."""
    first = single(run, "first", True, ["standaloneEnabled=false"]).start()
    cluster.wait_until("the address is stored", lambda: f";localhost:{first.port}" in read_config(first))
    first.kill()
    first.settings.remove("standaloneEnabled=false")
    check.equal("a stored address is not shown", read_config(first.start()), "")
    first.kill()
    first.flags = ["advertise-zookeeper-address=127.0.0.1:1"]
    first.start()
    check("an address from the flag is", cluster.wait_until("the flag's address", lambda: ";127.0.0.1:1\n" in read_config(first)))
    first.kill()
    first.flags = []
    second = Server(run, "second", [first.settings[-1]], synod=True)
    Path(second.data, "myid").write_text("2\n")
    peer, api = run.take_ports(2)
    line = f"server.2=localhost:{peer}:{api};{second.port}"
    for server in (first, second):
        server.settings.append(line)
        server.start(wait=False)
    wanted = [f"localhost:{server.port}" for server in (first, second)]
    check("an ensemble lists all addresses",
          cluster.wait_until("both", lambda: sorted(re.findall(";(.*)", read_config(first.wait()))) == sorted(wanted), 120))


def growth_by_command(run, check):
    server = single(run, "added", True).start()
    tool(run, run.binary, "member", "add", "server.2", "--learner", "--peer-urls", f"http://127.0.0.1:{run.take_ports(1)[0]}",
         "--endpoints", server.socket, "--timeout", "60s")
    check("the line appears with a second member, without a restart",
          cluster.wait_until("the line", lambda: f";localhost:{server.port}\n" in read_config(server)))


def test(run):
    logging.disable()
    check = cluster.Checks()
    enabled = "reconfigEnabled=true"
    compare(run, check, "no-line", False, [], True, RECONFIG_DISABLED)
    compare(run, check, "one-line", True, ["standaloneEnabled=true", enabled], True, UNIMPLEMENTED if run.arguments.real else NO_AUTH)
    compare(run, check, "ensemble-of-one", True, ["standaloneEnabled=false", enabled], False, NO_AUTH)
    if not run.arguments.real:
        life_of_a_directory(run, check)
        growth_by_command(run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--real", action="store_true", help="test a real ZooKeeper")
    parser.add_argument("--foreign", action="store_true", help="also run Curator and zkServer.sh")
    cluster.main(test, parser.parse_args())
