"""The client commands and their subcommands, run against a single member."""
from zookeeper_import import snapshot

from .build import Build
from .shell import Shell

KEYS = """
    put a 1 --json
    put a 2 --prev --commit-wait --json
    put b 1
    get a --json
    get a --prefix --count-only --json
    get a --as-of 0s --json
    get missing
    get missing --count-only
    get a --rev 1000000
    get
    get a --no-such-flag
    SYNOD_ENDPOINTS= ETCDCTL_ENDPOINTS={endpoint} SYNOD_TIMEOUT= ETCDCTL_COMMAND_TIMEOUT=30s get a
    watch a --rev 2 --prev --count 2 --json
    history a --json
    history missing
    del b --prev --json
    del missing
    moment --json
    undo a --revision 2 --json
    undo a --as-of 0s --apply --json
    undo a
    lease grant 600 --id a1 --json
    put leased 1 --lease a1
    get leased --json
    put leased 1 --lease dead
    lease ttl a1 --keys --json
    lease keep-alive a1 --once --json
    lease keepalive a1 --once
    lease list --json
    lease revoke a1 --json
    lease ttl a1
    lease keep-alive a1 --once
    lease no-such-subcommand
"""
TRANSACTION = "if version a > 0\nthen put c 1\nthen get a\nthen del b\n"
STREAMS = """
    queue push jobs one --json
    queue work jobs --drain --json -- true
    queue push jobs two
    queue work jobs --drain -- env
    queue set jobs --max-deliveries 1 --json
    queue push jobs three
    queue work jobs --drain --backoff 1ms --json -- false
    queue show jobs --json
    queue show --json
    queue jobs jobs --json
    queue jobs missing
    queue retry jobs --json
    queue release jobs 1-1
    queue remove jobs 1-1
    queue cancel jobs delayed-1-1
    queue trim jobs --leave 1 --json
    queue purge jobs --json
    queue delete jobs --json
    queue show missing
    topic publish news one --json
    topic follow news --all --count 1 --json
    topic set news --max-length 10 --json
    topic show news --json
    topic trim news --leave 1 --json
    topic purge news --json
    topic delete news --json
    topic show missing
"""
# A nested command runs while the outer one holds the lock.
LOCKS = """
    lock a --ttl 60s -- env
    lock a --ttl 60s -- sh -c 'exit 9'
    lock a --ttl 60s -- {synod} lock a --try -- true
    lock a --ttl 60s -- {synod} lock a --wait 200ms -- true
    lock a --ttl 60s -- {synod} lock --line a --json
    lock a --ttl 60s -- {synod} lock --line --json
    lock a --ttl 60s -- sh -c '{synod} lease revoke $SYNOD_LEASE; exec sleep 60'
    elect e me --ttl 60s -- env
    elect e me --ttl 60s -- {synod} elect e --json
    elect e me --ttl 60s -- {synod} elect e --line --json
    elect e me --ttl 60s -- {synod} elect e other --try -- true
    elect e
    barrier arrive alone --parties 1 --json
    barrier arrive alone --parties 1 -- env
    barrier arrive half --parties 2 --wait 200ms
    barrier close gate --json
    barrier show gate --json
    barrier wait gate --wait 200ms
    barrier open gate --json
    barrier wait gate --json
"""
MAINTENANCE = """
    top --once --json
    top --by user --once
    top --slow --once
    top --space --depth 1 --json
    top --space --slow
    compact 2 --json
    compact now
    defrag --json
    upgrade finish --json
    upgrade no-such-subcommand
    alarm list --json
    alarm disarm --json
    snapshot save {dir}/saved.db --json
    snapshot save -
    snapshot status {dir}/saved.db --json
    snapshot verify {dir}/saved.db --json
    snapshot restore {dir}/saved.db --data-dir {dir}/restored --json
    snapshot verify {dir}/missing.db
    import {endpoint} --check --endpoints {other} --json
    import {endpoint} --once --endpoints {other} --json
    import zookeeper {dir}/zookeeper --log-dir none --json
    import zookeeper {dir}/zookeeper --log-dir none
    import zookeeper {dir}/zookeeper --log-dir none --overwrite
"""
LIMITS = """
    limit set --user app --writes 500 --write-bytes 5MiB --read-bytes 50MiB --warn-only --json
    limit set --prefix app/ --space 1GiB --replace
    limit set --host nowhere --writes 1
    limit list --json
    limit sync --from m1 --json
    limit remove --for-user app --json
    limit remove --prefix app/
"""
BENCHMARKS = """
    bench put --total 5 --json
    bench get --total 5 --keys 5 --fill --json
    bench range --total 5 --keys 5 --span 2 --json
    bench mixed --total 40 --reads 50 --json
    bench watch --total 5 --watchers 1 --keys 1 --json
    bench lease grant --total 5 --json
    bench lease keepalive --total 5 --json
    bench lock --total 5 --json
    bench queue --duration 200ms --publishers 1 --consumers 1 --json
    bench topic --duration 200ms --publishers 1 --consumers 1 --json
"""
USERS = """
    role add reader --json
    role grant reader read a --prefix --json
    role grant-permission reader readwrite b
    role grant reader write c
    role add web
    role grant web --consul-policy {dir}/policy.hcl --json
    role get reader --json
    role list --json
    role revoke reader a --prefix --json
    role revoke-permission reader b
    user add alice:secret --json
    user passwd alice:other --json
    user grant alice reader --json
    user get alice --json
    user list --json
    user revoke alice reader --json
    user grant-role alice reader
    user revoke-role alice reader
    user delete alice --json
    role delete reader --json
    user get alice
    role get reader
    user add root:secret
    role add root
    user grant root root
    auth enable --json
    get a
    bench put --total 1 --json
    SYNOD_USER=root SYNOD_PASSWORD=secret get a
    ETCDCTL_USER=root ETCDCTL_PASSWORD=secret get a
    auth status --user root:secret --json
    auth disable --user root:secret --json
"""
STOPPED = """
    get a --timeout 200ms
    put a 1 --timeout 200ms
    status --timeout 200ms --json
    journal verify {data} --json
    journal dump {data} --json
    journal verify {dir}/missing
    recover {data} --force
"""


def waiting_commands(shell: Shell) -> None:
    shell.interrupt("lock held --ttl 60s --json")
    shell.interrupt("elect led me --ttl 60s --json")
    shell.interrupt("backup {dir}/backups --json")
    shell.interrupt("make-mirror {other} --prefix a --dest-prefix mirrored/a --json")
    party, _ = shell.start("barrier arrive pair --parties 2 --as first --ttl 60s")
    shell.until("barrier show pair --json", containing="first")
    party.terminate()


def collect(build: Build, _recorded: set[str]) -> set[str]:
    source, destination = build.new_cluster(1), build.new_cluster(1)
    member, other = source.members[0], destination.members[0]
    shell = Shell(build, member.endpoint, other=other.endpoint, data=member.data)
    (shell.directory / "zookeeper").mkdir()
    (shell.directory / "zookeeper/snapshot.1").write_bytes(snapshot((b"/a", 1)))
    (shell.directory / "policy.hcl").write_text('key_prefix "app/" { policy = "read" }\n')
    try:
        other.start()
        source.start()
        destination.wait_ready()
        shell.script(KEYS)
        shell.run("txn --json", TRANSACTION)
        shell.run("txn --require", "if version missing > 0\nthen get a\n")
        for lines in (STREAMS, LOCKS, MAINTENANCE):
            shell.script(lines)
        waiting_commands(shell)
        shell.script(LIMITS)
        shell.script(BENCHMARKS)
        shell.script(USERS)
        member.stop()
        shell.script(STOPPED)
    finally:
        member.kill()
        other.kill()
    return shell.facts
