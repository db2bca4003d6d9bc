#!/usr/bin/python3
"""A restored shard touches no live one, a proxy with --to knows the owner, and `synod apply` restores no file from before a move."""
import os
import pathlib
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import shards
from apply_site import Site, host, says
from backups import restore
from shards import get, put

from proxy import Proxy

PREFIX = b"/app/orders/"
KEY = PREFIX + b"k"
NAME = PREFIX.decode()


def one(made):
    return made.members[0].api


def urls(made):
    return ",".join(member.client_url for member in made.members)


def synod(run, made, *words):
    return shards.synod(run, *words, "--endpoints", urls(made), *made.client_flags())


def login(made):
    return made.access.app if made.profile else ()


def save(made, name):
    made.as_root("snapshot", "save", path := os.path.join(made.folder, name))
    return path


def go_back(run, made, path, *flags):
    for member in made.members:
        if member.alive():
            member.kill()
        shutil.rmtree(member.data, ignore_errors=True)
    restore(run, made, path, *flags)
    for member in made.members:
        member.start()
    made.wait_healthy()
    if made.profile:
        made.log_in()
    made.wait_ready()


def split(source, target, prefix=NAME):
    source.as_root("shard", "split", prefix, "--to", urls(target))


def proxy_to(run, source, target, prefix=NAME):
    return Proxy(run, source.endpoints, "--prefix", prefix, "--to", urls(target))


def refusal(front):
    """The error of a write; empty if it succeeds."""
    try:
        front.api.Put(api.PutRequest(key=KEY, value=b"astray"), timeout=60, wait_for_ready=True)
    except grpc.RpcError as error:
        return error.details()
    return ""


def check_unconfirmed(run, check, what, copy, live):
    """Returns a proxy for the copy."""
    says(check, f"{what}: a command is refused", synod(run, copy, "del", NAME, "--prefix"), 1, "synod shard repair")
    says(check, "and so is drop", synod(run, copy, "shard", "drop", NAME), 1, "synod shard repair")
    front = Proxy(run, copy.endpoints, "--prefix", NAME).launch()
    check("and a proxy's client", "synod shard repair" in refusal(front), front.log())
    check.equal("the live key stays", get(one(live), KEY), b"v")
    says(check, "the status has the remedy", synod(run, copy, "status"), 0, "synod shard repair")
    return front


def drill(run, check):
    source, live, other = (shards.start(run, plain=True) for _ in range(3))
    put(one(source), KEY)
    split(source, live)
    split(source, other, "other/")
    path = save(source, "source.db")
    for command, flags in ("repair", []), ("split", ["--keep-revisions"]):
        copy = run.cluster(1, name=f"copy-{command}", plain=True)
        go_back(run, copy, path, *flags)
        copy.stop()
        copy.start()
        front = check_unconfirmed(run, check, f"a restore with {flags}", copy, live)
        check.equal("another target confirms nothing", synod(run, copy, "shard", command, NAME, "--to", urls(other))[0], 1)
        says(check, f"{command} confirms", synod(run, copy, "shard", command, NAME, "--to", urls(live)), 0, "now refers clients")
        front.wait_for("/readyz")
        check.equal("the proxy follows without a restart", get(front.api, KEY), b"v")
        says(check, "and so does a command", synod(run, copy, "get", KEY.decode()), 0, "v")
        says(check, "the other move stays unconfirmed", synod(run, copy, "put", "other/k", "v"), 1, "synod shard repair")


def recovery(run, check):
    source, live = shards.start(run, 2, plain=True), shards.start(run, plain=True)
    put(one(source), KEY)
    split(source, live)
    source.settle()
    source.stop()
    says(check, "recover names the command", shards.synod(run, "recover", source.members[0].data, "--force"), 0,
         f"synod shard repair {NAME} --endpoints SOURCE --to {urls(live)}")
    for member, flags in zip(list(source.members), ([], ["--force-new-cluster"])):
        source.members[:] = [member]
        member.start(*flags)
        cluster.wait_until("the recovered member is healthy", member.healthy)
        check_unconfirmed(run, check, f"a recovery with {flags}", source, live).stop()
        says(check, "repair confirms", synod(run, source, "shard", "repair", NAME, "--to", urls(live)), 0, "now refers clients")
        says(check, "a command follows", synod(run, source, "get", KEY.decode()), 0, "v")
        member.stop()


def forgotten(run, check):
    source, target = shards.start(run, 3), shards.start(run)
    idle, cut_off = proxy_to(run, source, target).start(), proxy_to(run, source, target).start()
    put(idle.api, KEY, b"old")
    before = save(source, "before.db")
    with cut_off.paused():
        split(source, target)
        put(one(target), KEY, b"new")
        go_back(run, source, before)
    late = proxy_to(run, source, target).start()
    for name, front in ("an idle proxy", idle), ("one that missed the split", cut_off), ("a new one", late):
        front.wait_for("/readyz")
        put(front.api, KEY, name.encode(), metadata=login(target))
        check.equal(f"{name} writes to the target", get(one(target), KEY), name.encode())
        cluster.wait_until("it reports two owners", lambda front=front: front.metric("synod_proxy_two_owners") == 1)
    check("with the repair", f"synod shard repair {NAME} --endpoints" in late.log(), late.log())

    target.stop()
    blind = proxy_to(run, source, target).launch()
    check("without the target, a restored source gets no call", "--to" in refusal(blind), blind.log())
    check.equal("its copy is unchanged", get(one(source), KEY), b"old")
    source.stop()
    target.start()
    blind.wait_for("/readyz")
    check.equal("the target needs no source", get(blind.api, KEY, metadata=login(target)), b"a new one")


def target_away(run, check):
    source, target = shards.start(run, plain=True), shards.start(run, plain=True)
    empty = save(target, "empty.db")
    target.stop()
    front = proxy_to(run, source, target).start()
    check.equal("a source that was never restored needs no target", refusal(front), "")
    target.start()
    load = shards.Load(front, PREFIX)
    split(source, target)
    check.equal("a split under load", load.problems(target), [])
    complete = save(target, "complete.db")
    go_back(run, target, empty)
    check("a target that has forgotten the move gets no call", "does not serve it" in refusal(front), front.log())
    target.token = "another ID"
    go_back(run, target, complete)
    front.wait_for("/readyz")
    check.equal("a restored target needs no restart of the proxy", get(front.api, PREFIX + b"last"), b"v")
    for flags in (["--to", "no such:address"], ["--to", urls(target), "--from-etcd", urls(source)]):
        says(check, f"{flags}", shards.synod(run, "proxy", "--endpoints", urls(source), *flags), 2, "--to")


def apply(run, check):
    source, target = Site(run, "source", [1]), Site(run, "target", [2])
    tools = pathlib.Path(run.folder, "tools")
    tools.mkdir()
    for name in ("ssh", "scp"):  # they change nothing
        (tools / name).symlink_to(shutil.which("true"))
    os.environ["PATH"] = f"{tools}:{os.environ['PATH']}"
    sides = (source, 1, "two owners"), (target, 2, "no owner")

    def restores(site, file, *flags):
        return site.apply("--ssh", "--restore", site.path(file), "--timeout=20s", *flags)

    def save_both(file):
        for site, number, _ in sides:
            says(check, "a backup", site.client("snapshot", "save", site.path(file), at=number), 0)

    for site, number, _ in sides:
        site.start(number)
        says(check, "bootstrap", site.apply("--bootstrap"), 0)
    save_both("before.db")
    says(check, "a split", source.client(
        "shard", "split", NAME, "--to", f"https://{host(2)}:{target.ports[0]}", "--to-cacert", target.path("secrets/client-ca.crt"),
        "--to-user", f"root:{target.password('root')}", "--accept=tls"), 0)
    save_both("after.db")
    for site, number, harm in sides:
        unaware = site.read("bootstrapped")
        says(check, "the cluster knows the move", restores(site, "before.db", "--dry-run"), 1, f'"{NAME}"', harm, "No host was changed")
        check.equal("a dry run records nothing", site.read("bootstrapped"), unaware)
        password = site.password("root")
        site.write("secrets/root.password", "outdated\n")
        says(check, "so does a member's status", restores(site, "before.db", "--dry-run"), 1, "a prefix", harm)
        site.write("secrets/root.password", password + "\n")
        says(check, "an ordinary run", site.apply(), 0)
        site.kill(number)
        says(check, "has recorded it", restores(site, "before.db", "--yes"), 1, f'"{NAME}"', harm, "--force", "No host was changed")
        says(check, "--force warns", restores(site, "before.db", "--dry-run", "--force"), 0, harm, "Afterwards")
        says(check, "a later file is accepted", restores(site, "after.db", "--dry-run"), 0)


PARTS = {part.__name__: part for part in (drill, recovery, forgotten, target_away, apply)}

if __name__ == "__main__":
    shards.main(PARTS, shards.parser(__doc__, PARTS).parse_args())
