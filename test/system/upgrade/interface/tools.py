"""The commands that need no cluster, or start their own."""
from .build import Build
from .shell import Shell

LINES = """
    version
    --version
    -version
    help
    help put
    -h
    --help
    put -h
    no-such-command
    serve --version
    serve --no-such-flag
    ETCD_NAME=a serve --name b --version
    quorum explain majority --members 3 --json
    quorum explain "q1=4 q2=2" --members 5 --json
    quorum explain "q1=1 q2=1" --members 3
    plan "members vir iow ams" "survive region" --json
    plan "layout vir* ams tok" "engine raft" "read-mode local" --json
    plan "members vir" "survive region"
    plan nonsense
    init {dir}/prod m1=127.0.0.2
    init {dir}/prod m1=127.0.0.2 --renew
    init {dir}/second --like {dir}/prod m1=127.0.0.3
    init {dir}/other m1
    apply {dir}/missing
    demo --once --port {port} --json
    bench engines --engines multipaxos --regions virginia,virginia,virginia --duration 100ms --port {port} --json
"""
PORTS = 18  # demo takes six consecutive ports for each member


def collect(build: Build, _recorded: set[str]) -> set[str]:
    ports = build.run.take_ports(PORTS)
    while ports[-1] - ports[0] != PORTS - 1:
        ports = ports[1:] + build.run.take_ports(1)
    shell = Shell(build, f"127.0.0.1:{ports[0]}", port=ports[0])
    shell.script(LINES)
    return shell.facts
