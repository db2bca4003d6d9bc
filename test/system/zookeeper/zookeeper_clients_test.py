#!/usr/bin/python3
"""One script through kazoo, the C client, zkCli and go-zookeeper: each prints the same with Synod as with ZooKeeper 3.9.

Zxids count from a common beginning. Libraries hand out events in another thread, so these are compared as a list of their
own. At the end the client is frozen until its session has expired, and must say so.
"""
import difflib
import os
import pathlib
import re
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import foreign
import jute
import zookeeper_real

# Verb, path, data, and a mode, a version or rights. Every read sets a watch. A multi creates a numbered child,
# checks the version and sets the data. No watch sees /t/mortal go: in ZooKeeper that event races with the connection's end.
SCRIPT = [line.split() for line in """
exists /t - 0; get /t - 0; create /t/a x 0; create /t root 0; create /t again 0; get /t - 0; children /t - 0
set /t one 1; set /t one 0; set /t two -1; create /t/s- a 2; create /t/s- b 3; create /t/plain c 0; children /t - 0
get /t/s-0000000001 - 0; create /t/s-0000000001/child x 0; delete /t - -1; delete /t/s-0000000001 - 3
delete /t/s-0000000001 - 0; delete /t/s-0000000001 - 0; create /t/s- d 2; children /t - 0; get /t - 0
multi /t no 9; multi /t/none no 0; multi /t yes 2; sync /t - 0; children /t - 0; children /t/plain - 0
delete /t/plain - -1; create /t/own x 0; setacl /t/own auth 31; setacl /t/own nothing 31; auth - ann:pw 0
setacl /t/own auth 31; getacl /t/own - 0; setacl /t/own auth 1; getacl /t/own - 0; set /t/own y -1
create /t/own/child x 0; setacl /t/own world 31; create /t/blind x 0; get /t/blind - 0; setacl /t/blind world 2
set /t/blind y 0; exists /t/blind - 0; children /t/blind - 0; delete /zookeeper/quota - -1
create /t/mortal x 1; exists /t/last - 0; create /t/last finished 0; get /t/last - 0
""".strip().replace("\n", ";").split(";")]
# zkCli has no multi, but it has what the others lack.
ZKCLI_ONLY = """create /u; addWatch /u; create -c /u/box; create -t 900000 /u/box/ttl x; create -e /u/e; getEphemerals /u
getAllChildrenNumber /u; removewatches /u -a; removewatches /u -a; setquota -N 5 /u; create /u/5 five; create /u/6
listquota /u; delquota /u; setquota -B 8 /u; set /u 1234; set /u 123; listquota /u; delquota /u; ls -R /u; whoami; deleteall /u
""".replace("; ", "\n")
EVENT = r"(?m)^event .*\n|\nWatchedEvent .*path:/.*\n"


def for_zkcli(verb, path, data, number):
    rights = "".join(letter for bit, letter in enumerate("rwcda") if int(number) >> bit & 1)
    return {"create": f"create {['', '-e', '-s', '-e -s'][int(number) % 4]} {path} {data}", "get": f"get -s -w {path}",
            "set": f"set -s -v {number} {path} {data}", "delete": f"delete -v {number} {path}", "exists": f"stat -w {path}",
            "children": f"ls -s -w {path}", "getacl": f"getAcl -s {path}", "setacl": f"setAcl -s {path} {data}:anyone:{rights}",
            "auth": f"addauth digest {data}", "sync": f"sync {path}", "multi": ""}[verb]


def kazoo():
    return ["/usr/bin/python3", os.path.join(foreign.SOURCES, "python/zookeeper.py")]


def c():
    return [foreign.make("zookeeper-c", ["cc"], "dpkg -s libzookeeper-mt-dev", "cc -o client client.c -lzookeeper_mt") + "/client"]


def zkcli():
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", zookeeper_real.classpath(),
            "org.apache.zookeeper.ZooKeeperMain", "-timeout", "4000", "-server"]


def go():
    return [foreign.make("zookeeper-go", ["go"], "(test -f go.mod || go mod init foreign) && go get github.com/go-zookeeper/zk@v1.0.4",
                         "go build -buildvcs=false -ldflags=-s -o client .") + "/client"]


def transcript(run, client, port):
    output = pathlib.Path(run.folder, f"{client.__name__}-{port}.txt")
    lines = [ZKCLI_ONLY, *(for_zkcli(*words) for words in SCRIPT)] if client is zkcli else map(" ".join, SCRIPT)
    command, observer = client(), jute.Connection(port)
    base = observer("sync", "/").zxid
    with output.open("w") as file:
        process = run.spawn([*command, f"127.0.0.1:{port}"], stdin=subprocess.PIPE, stdout=file, stderr=file, bufsize=0)
    process.stdin.write(("\n".join(lines) + "\n").encode())
    cluster.wait_until(f"the end of {output}", lambda: "finished" in (text := output.read_text()) and "/last" in str(re.findall(EVENT, text)))
    process.send_signal(signal.SIGSTOP)
    cluster.wait_until("its session expires", lambda: observer("exists", "/t/mortal", False).error, pause=0.1)
    left = observer("exists", "/t", False).fields[0]
    process.send_signal(signal.SIGCONT)
    cluster.wait_until(f"{output} says so", lambda: "Expired" in output.read_text())
    process.kill()
    text = f"{output.read_text()}afterwards {left.pzxid:#x} {left.cversion} {left.children}"
    text = re.sub(r"\nWATCHER::\n|\nWatchedEvent .*path:null.*\n|[cm]time = .*|Connecting to .*|(?<=Owner = )0x\w\w+", "", text)
    text = re.sub(r"0x[1-9a-f]\w*|(?<=zxid: )\d+", lambda zxid: f"z{int(zxid[0], 0) - base}", text)
    return [*re.sub(EVENT, "", text).splitlines(), *map(str.strip, re.findall(EVENT, text))]


def test(run):
    check = cluster.Checks()
    for client in (kazoo, c, zkcli, go):  # each with new servers: the end of a leftover session would take a zxid
        real = zookeeper_real.Server(run, f"zookeeper-{client.__name__}", settings=["enforceQuota=true"]).start()
        theirs = transcript(run, client, real.port)
        real.kill()
        made = run.cluster(name=client.__name__, extra=["--zookeeper-enforce-quota"])
        for member in made.members:
            jute.start(member)
        jute.wait_listed(made)
        ours = transcript(run, client, made.members[1].zk_port)
        made.stop()
        check(f"{client.__name__}: the same {len(theirs)} lines", theirs == ours and len(ours) > len(SCRIPT),
              "\n".join(difflib.unified_diff(theirs, ours, "ZooKeeper", "Synod", lineterm="")))
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
