#!/usr/bin/python3
"""synod apply, with members that run from the folders of synod init, on loopback addresses."""
import contextlib
import itertools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import releases
from apply_site import AWAITS_BOOTSTRAP, MEMBER, REMOVED, USERS, Site, host, meanwhile, says


def times_out(check, name, site, flags, *words):
    """The timeout also bounds each call, so it must outlast an election and a slow host's answer."""
    code, output = site.apply(*flags, "--timeout", "5s")
    says(check, name, (code, output), 4, *words)
    return output


def before_the_bootstrap(check, site):
    site.start(1, 2)
    site.wait_state(AWAITS_BOOTSTRAP, 1, 2)
    says(check, "a bootstrap waits for every host, and names the missing one", site.apply("--bootstrap", "--timeout", "200ms"), 4,
         "timed out waiting for all listed hosts", "m3 does not answer", "Nothing was changed", "--ssh --bootstrap")
    output = times_out(check, "it says what the empty hosts wait for", site, ["--bootstrap"], "m1: it is empty")
    check("and does not tell the operator to run itself", "synod apply DIR" not in output, output)
    site.start(3)
    site.wait_state(AWAITS_BOOTSTRAP, 3)
    says(check, "no bootstrap without the flag", site.apply(), 1, "use --bootstrap")
    says(check, "the hook does not block a first installation", site.apply("--prune", "--leaving", host(4)), 0, "warning")
    says(check, "a dry run prints the changes", site.apply("--bootstrap", "--dry-run"), 0,
         "bootstrap the cluster with m1, m2, m3", "enable authentication", "grant readwrite on prefix app/ to role app")
    site.describe([1, 2], init=False)
    says(check, "hosts with another member list are refused", site.apply("--bootstrap"), 1, "other members")
    site.describe([1, 2, 3], init=False)
    check("all that has left no trace", not os.path.exists(site.path("bootstrapped")) and site.state(1) == AWAITS_BOOTSTRAP)
    right = site.password("root")
    site.write("secrets/root.password", "wrong")
    says(check, "a bootstrap needs root's password", site.apply("--bootstrap"), 1, "refuses the bootstrap")
    site.write("secrets/root.password", right)


def interrupted_bootstrap(check, site):
    """Kills members between the requests, when the first has bootstrapped, and together with apply after each change."""
    site.request_bootstrap(1)
    site.request_bootstrap(2)
    site.kill(1)
    site.start(1)
    running = site.spawn("apply", site.folder, "--bootstrap")
    victim = site.run.random.choice([1, 2, 3])
    site.wait_state(MEMBER, victim)
    running.kill()
    site.kill(1, 2, 3)
    site.start(1, 2, 3)
    for turn in range(20):
        running = site.spawn("apply", site.folder, "--bootstrap", "--timeout", "60s")
        lines = []
        for line in running.stdout:
            lines.append(line)
            if line.startswith("done:") and "password" not in line:
                break
        else:
            says(check, f"a bootstrap that was killed {turn + 1} times is finished", (running.wait(), "".join(lines)), 0)
            return
        running.kill()
        victims = [1, 2, 3] if turn % 2 == 0 else [site.run.random.choice([1, 2, 3])]
        site.kill(*victims)
        site.start(*victims)
    raise cluster.Failure("the bootstrap makes no progress")


def bootstrap(check, site):
    served, refused = [], []
    calls = [lambda one: one.Range(api.RangeRequest(key=b"app/k"), timeout=0.2),
             lambda one: one.Put(api.PutRequest(key=b"anonymous"), timeout=0.2),
             lambda one: one.UserAdd(api.AuthUserAddRequest(name="anonymous", password="x"), timeout=0.2)]
    apis = [site.api(number) for number in (1, 2, 3)]

    def try_anonymously(count):
        try:
            served.append(calls[count // 3 % 3](apis[count % 3]))
        except grpc.RpcError as error:
            refused.append(error.details())
    with meanwhile(try_anonymously):
        before_the_bootstrap(check, site)
        interrupted_bootstrap(check, site)
        site.settle()
        cluster.wait_until("the anonymous client gets an answer", lambda: served or any("user name is empty" in why for why in refused))
    check("an anonymous client was refused throughout", not served, served)
    check.equal("and has changed nothing", (site.client("get", "anonymous")[0], site.client("user", "list")[1]), (3, "app\nroot\n"))
    says(check, "the user writes", site.client("put", "app/k", "v", user="app"), 0)
    says(check, "but not where it may only read", site.client("put", "shared/k", "v", user="app"), 1, "permission denied")
    says(check, "a second run has nothing to do, and says what it has not checked", site.apply("--bootstrap"), 0,
         "Nothing to do", "Not checked: health (see synod status)")


def users(check, site):
    site.client("user", "passwd", "app:changed")
    site.describe([1, 2, 3], "  app: {read: [app/]}\n  all: {read: ['']}\n", init=False)
    says(check, "a new user needs its password file", site.apply(), 1, "all.password", "synod init")
    says(check, "which the hook may lack", site.apply("--leaving=", "--dry-run"), 0, "user all has no password yet")
    site.command("init", site.folder)
    says(check, "unlisted permissions stay, and fail the run", site.apply(), 1, "done: add user all",
         "role app has write on prefix app/", "role app has read on prefix shared/")
    says(check, "and so does a changed password", site.client("put", "app/k", "v", user="app", password="changed"), 0)
    says(check, "--prune revokes them, but leaves the password", site.apply("--prune"), 1,
         "done: revoke write on prefix app/", "done: revoke read on prefix shared/")
    check.equal("exactly", site.client("role", "get", "app")[1].split(), ["read", "prefix", "app/"])
    says(check, "the password is named", site.apply(), 1, "user app cannot log in with", "--set-passwords")
    check("but not by the hook, whose secrets may be old", "cannot log in" not in site.apply("--leaving=")[1])
    says(check, "a dry run sets no password", site.apply("--set-passwords", "--dry-run"), 0, "  set the password of user app")
    result = json.loads(site.apply("--set-passwords", "--json")[1].splitlines()[-1])
    check.equal("--set-passwords sets only those that fail", result["made"], ["set the password of user app"])
    os.rename(site.path("secrets/all.password"), site.path("away"))
    says(check, "a missing password file is no failure", site.apply(), 0, "Could not check:\n  the password of user all")
    os.rename(site.path("away"), site.path("secrets/all.password"))
    says(check, "the empty prefix is every key", site.client("get", "app/k", user="all"), 0)
    site.describe([1, 2, 3])
    says(check, "and users", site.apply("--prune"), 0, "done: delete user all")
    right = site.password("root")
    site.client("user", "passwd", "root:changed")
    says(check, "root's changed password is asked for", site.apply("--set-passwords"), 1, "Put root's current password into")
    site.client("user", "passwd", f"root:{right}", password="changed")


def roles(check, site):
    site.describe([1, 2, 3], USERS.replace("{", "{roles: [services, web], ") + "  web: {read: [web/]}\n")
    says(check, "listed roles are granted, if they exist", site.apply(), 0, "done: grant role web to user app",
         "user app lacks role services, which does not exist")
    site.client("role", "add", "services")
    says(check, "a listed role is no difference", site.apply(), 0, "done: grant role services to user app", "Done: the cluster has")
    site.describe([1, 2, 3])
    says(check, "--prune revokes them", site.apply("--prune"), 0, "done: revoke role services from user app", "done: delete user web")
    site.client("user", "grant", "app", "services")
    says(check, "but none that was granted by hand", site.apply("--prune"), 0, "user app also has role services", "Nothing was changed")
    site.client("role", "delete", "services")


def drift(check, site):
    """A colleague's checkout gets a new setting and new certificates, which no host has."""
    other = site.folder + "-colleague"
    shutil.copytree(site.folder, other)
    description = pathlib.Path(other, "cluster.yaml")
    description.write_bytes(description.read_bytes().replace(b"\n", b"\r\n"))
    os.utime(os.path.join(other, "m1/synod.default"), (0, 0))
    code, output = site.command("apply", other)
    check("line ends and the times of files are no difference",
          code == 0 and "Nothing to do" in output and "Could not" not in output, output)
    description.write_bytes(description.read_bytes().replace(b"settings:\r\n", b"settings:\r\n  audit-log: admin\r\n"))
    says(check, "an edit is noticed before init runs", site.command("apply", other), 0,
         "m1, m2, m3: running with other settings", f"synod apply {other} --ssh", "Nothing was changed")
    site.command("init", other, "--renew")
    kept = json.loads(site.command("apply", other, "--json")[1].splitlines()[-1])["kept"]
    check("and after it, with the older certificates",
          len(kept) == 2 and "other settings" in kept[0] and "older certificates" in kept[1], kept)
    site.kill(3)
    os.rename(site.path("m3"), site.path("m3-before"))
    shutil.copytree(os.path.join(other, "m3"), site.path("m3"))
    site.start(3)
    site.wait_state(MEMBER, 3)
    shutil.copy(site.path("m3-before/synod.default"), site.path("m3"))
    says(check, "an install by hand is a difference", site.apply(), 0, "  m3: running with other settings")
    says(check, "the rest of a rollout is named", site.command("apply", other), 0, "  m1, m2: running with other settings",
         "  m1, m2: using older")
    site.kill(3)
    site.start(3, more={"ETCD_SETTINGS_STAMP": ""})
    site.wait_state(MEMBER, 3)
    says(check, "a member without a stamp was not checked", site.apply(), 0, "m3: settings, because no stamp is reported")
    site.settle()


def grow(check, site):
    site.describe([1, 2, 3, 4, 5])
    site.start(4)
    says(check, "--keep-members adds none", site.apply("--keep-members"), 0, "m4 is not a member", "Nothing was changed")
    results = cluster.side_by_side([site.apply, site.apply])
    for result in results:
        says(check, "concurrent runs add members, and do not wait for them", result, 0, "m5 has not started")
    check.equal("each once", site.members(), [1, 2, 3, 4, 5])
    site.describe([1, 2, 4, 5], init=False)
    says(check, "no member is removed without --prune", site.apply(), 0, "member m3", "--prune removes it")
    cluster.wait_until("m4 votes", lambda: "m4 " not in site.apply()[1])
    times_out(check, "a live voter stays until the new ones vote", site, ["--prune"],
              "timed out waiting for m5 to start, before m3 is removed")
    site.describe([1, 2, 3, 4, 5], init=False)
    site.start(5)
    site.settle()
    site.kill(5)
    site.describe([5, 1, 2], init=False)
    site.write("next-stamp", "helm-1")
    says(check, "the hook refuses a shrink that would make its restarts unsafe",
         site.apply("--prune", "--timeout", "5s", "--leaving", f"{host(3)},{host(4)}"), 1, "would restart m2")
    os.remove(site.path("next-stamp"))
    site.describe([1, 2, 3, 4, 5], init=False)
    site.start(5)
    site.settle()
    site.write("cluster.yaml", site.read("cluster.yaml").replace(host(5), host(6)))
    says(check, "a changed address is refused", site.apply("--prune"), 1, "give the new one a new name")


def restart_guard(check, site):
    """m3 is down. The order of the list stands for the pods' ordinals."""
    def hook(order, stamp):
        site.describe(order, init=False)
        site.write("next-stamp", stamp)
        return site.apply("--leaving=", "--dry-run", "--timeout", "5s")
    running = re.search(r"ETCD_SETTINGS_STAMP=(\w+)", site.read("m1/synod.default"))[1]
    says(check, "the hook refuses to restart a needed member", hook([3, 1, 2], "helm-1"), 1, "would restart m2", "allowQuorumLoss")
    os.rename(site.path("secrets"), site.path("away"))
    says(check, "also without its secrets", hook([3, 1, 2], "helm-1"), 1, "would restart m2")
    os.rename(site.path("away"), site.path("secrets"))
    says(check, "but not if nothing restarts", hook([3, 1, 2], running), 0)
    says(check, "or if the failed member is replaced first", hook([1, 2, 3], "helm-1"), 0)
    os.remove(site.path("next-stamp"))


def shrink(check, site):
    site.describe([1], init=False)
    cluster.wait_until("m3 leads", lambda: take_leadership(site, 3))
    for result in cluster.side_by_side([lambda: site.apply("--prune", "--leaving", f"{host(2)},{host(3)}")] * 2):
        says(check, "concurrent runs shrink five members to one, the leader included", result, 0)
    check.equal("which is m1", site.members(), [1])
    site.describe([1, 2, 3], init=False)
    site.wait_state(REMOVED, 2, 3)
    says(check, "removed members are not added again", site.apply(), 0, "m2 was removed", "m3 was removed")
    says(check, "except with --prune", site.apply("--prune"), 0, "done: add member m2", "done: add member m3")
    site.settle()
    site.kill(3, 4, 5)
    restart_guard(check, site)
    stale = site.folder + "-stale"
    shutil.copytree(site.folder, stale)
    site.describe([1, 2, 6])
    site.start(6)
    result = site.apply("--prune", "--json")
    check.equal("a dead member is removed before its replacement is added",
                [line.split(" (")[0] for line in json.loads(result[1].splitlines()[-1])["made"]], ["remove member m3", "add member m6"])
    site.settle()
    cluster_line = re.search(r"cluster \w+", site.read("bootstrapped"))[0]
    merged = f"\ufeff{cluster_line}\r\n<<<<<<< HEAD\r\n=======\r\napplied 1 0\r\n>>>>>>> theirs"
    record = pathlib.Path(stale, "bootstrapped")
    for name in "a stale checkout does not add the dead member again", "nor after a merge, with CRLF":
        says(check, name, site.command("apply", stale), 0, "does not start from the newest", "m3 was removed from the cluster",
             "m3: settings and certificates, for lack of an answer", "Nothing was changed")
        record.write_bytes(merged.encode())
    shutil.copy(site.path("cluster.yaml"), stale)
    site.command("apply", stale, "--overwrite")
    appended = record.read_bytes().decode()
    check("new lines begin after a line end", appended.startswith(merged + "\napplied ") and appended.count("cluster ") == 1, appended)


def login(site, number):
    request = api.AuthenticateRequest(name="root", password=site.password("root"))

    def attempt():
        with contextlib.suppress(grpc.RpcError):
            return site.api(number).Authenticate(request, timeout=30, wait_for_ready=True).token
    return [("token", cluster.wait_until("root logs in", attempt))]


def take_leadership(site, number):
    token = login(site, number)
    status = site.api(number).Status(api.StatusRequest(), timeout=30, metadata=token)
    for other in site.processes:
        with contextlib.suppress(grpc.RpcError):
            site.api(other).MoveLeader(api.MoveLeaderRequest(targetID=status.header.member_id), timeout=5,
                                       wait_for_ready=True, metadata=token)
    return status.leader == status.header.member_id


def resize(check, site):
    token, written = login(site, 1), {}

    def write(count):
        with contextlib.suppress(grpc.RpcError):
            site.api(1).Put(api.PutRequest(key=b"load/%d" % count), timeout=5, metadata=token)
            written[b"load/%d" % count] = time.monotonic()
    with meanwhile(write):
        grow(check, site)
        shrink(check, site)
    found = site.api(6).Range(api.RangeRequest(key=b"load/", range_end=b"load0"), timeout=30, wait_for_ready=True, metadata=token)
    times = list(written.values())
    cluster.say(f"  {len(times)} writes; the longest pause was {max(b - a for a, b in itertools.pairwise(times)):.2f} s")
    check("no acknowledged write is lost", len(written) > 20 and set(written) <= {pair.key for pair in found.kvs})


def disasters(check, site):
    site.kill(2, 6)
    times_out(check, "without a quorum it times out", site, [], "waiting for a quorum", "m6 does not answer", "recover")
    site.kill(1)
    elsewhere = f"https://{host(2)}:{site.run.take_ports(1)[0]}"  # out of the former members' reach
    site.start(2, more={"ETCD_FORCE_NEW_CLUSTER": "true", "ETCD_LISTEN_PEER_URLS": elsewhere,
                        "ETCD_INITIAL_ADVERTISE_PEER_URLS": elsewhere})
    site.wait_state(MEMBER, 2)
    site.describe([1], init=False)
    hook = ["--prune", "--timeout", "200ms", "--leaving"]
    says(check, "the hook passes without a quorum", site.apply(*hook, host(7)), 0, "warning")
    says(check, "unless a leaving host answers", site.apply(*hook, f"{host(7)},{host(2)}"), 4, f"{host(2)} is about to stop")
    os.rename(site.path("secrets"), site.path("away"))
    says(check, "the same without secrets", site.apply(*hook, host(7)), 0, "warning")
    says(check, "also then it notices the host", site.apply(*hook, host(2)), 1, "is about to stop")
    os.rename(site.path("away"), site.path("secrets"))
    site.describe([1, 2, 6], init=False)
    site.start(1, 6)
    site.wait_state(MEMBER, 1, 6)
    check.equal("a mistaken recovery has made two clusters", (site.members(1), site.members(2)), ([1, 2, 6], [2]))
    site.members(6)
    says(check, "which are refused", site.apply("--prune"), 1, "different clusters")
    site.kill(1, 2, 6, erase=True)
    site.start(1, 2, 6)
    says(check, "erased hosts form no second cluster", site.apply("--bootstrap"), 1, "records that this cluster exists",
         "--ssh --restore FILE")
    says(check, "they do not block the hook", site.apply("--leaving="), 0, "warning")
    site.write("next-bootstraps", "yes")
    says(check, "unless the chart would then bootstrap them", site.apply("--leaving="), 1, "Set bootstrap=false")
    site.kill(1, 2, 6)
    says(check, "hosts that do not run may be a first install", site.apply("--leaving=", "--timeout", "200ms"), 0, "warning")
    os.remove(site.path("next-bootstraps"))
    site.describe([7])
    site.start(7)
    says(check, "nor does a new host", site.apply("--bootstrap"), 1, "records that this cluster exists")
    os.remove(site.path("bootstrapped"))
    for result in cluster.side_by_side([lambda: site.apply("--bootstrap")] * 2):
        says(check, "until the record is deleted; concurrent bootstraps do no harm", result, 0)
    site.describe([8])
    site.start(8, more={"ETCD_INITIAL_CLUSTER_STATE": "new"})
    site.wait_state(MEMBER, 8)
    site.describe([7, 8], init=False)
    says(check, "hosts with different cluster IDs are refused", site.apply("--prune"), 1, "different clusters: m7 to")


def restored_root(check, site):
    """m8 has never had authentication, and gets a user root with another password, as from an old backup."""
    site.describe([8], init=False)
    says(check, "a cluster may have a dormant root", site.client("user", "add", "root:forgotten", at=8), 0)
    says(check, "which does not lock the operator out", site.apply(), 0, "ID has changed", "done: enable authentication", "Done")


def expired(check, site):
    signer = "-CA secrets/client-ca.crt -CAkey secrets/client-ca.key"
    for words in (f"req -new -key m8/server.key -subj /O=synod -addext subjectAltName=IP:{host(8)} -out expired.csr",
                  "x509 -req -in expired.csr -copy_extensions copy -days -1 -out expired.crt " + signer):
        subprocess.run(["openssl", *words.split()], cwd=site.folder, capture_output=True, check=True, timeout=60)
    os.replace(site.path("expired.crt"), site.path("m8/server.crt"))
    site.kill(8)  # a running member would keep its valid certificate
    site.start(8)
    output = times_out(check, "an expired certificate is named", site, [], "certificate has expired")
    check("and is no reason to restore a backup", "--ssh" in output and "backup" not in output, output)
    site.describe([8])
    says(check, "init repairs it", site.apply(), 0, "Nothing to do")


def variants(check, run):
    """Client certificates; and a description without TLS or authentication, as the chart can write it."""
    site = Site(run, "certificates", [1])
    site.write("cluster.yaml", site.read("cluster.yaml") + "client-certificates: true\narchive: /var/lib/synod-archive\n")
    site.describe([1])
    site.start(1)
    says(check, "client certificates and the archiver", site.apply("--bootstrap"), 0, "done: grant role root to user archiver",
         "the archiver, which may have just started")
    says(check, "an archiver that does not report is a difference", site.apply(), 0, "the archiver has not reported", "Nothing was changed")
    description = site.read("cluster.yaml")
    site.describe([1, 2, 3], init=False)
    site.write("next-stamp", "helm-1")
    os.rename(site.path("secrets/root.key"), site.path("away"))
    says(check, "a hook without the certificate does not pass", site.apply("--leaving=", "--timeout", "1s"), 1, "cannot check",
         "allowQuorumLoss")
    os.rename(site.path("away"), site.path("secrets/root.key"))
    site.write("cluster.yaml", description)
    site.write("secrets/archiver.password", "new\r\n")
    says(check, "its password is set too", site.apply("--set-passwords"), 0, "done: set the password of user archiver",
         "archiver: the folder here is out of date")
    site.kill(1)
    made = run.cluster(size=1)
    made.start()
    member = made.members[0]
    shutil.rmtree(site.folder)
    os.makedirs(site.folder)
    site.write("cluster.yaml", f"members: {{m1: 127.0.0.1, m2: {host(2)}}}\ntls: false\nauthentication: false\n"
               f"client-port: {member.client_port}\npeer-port: {member.peer_port}\n")
    says(check, "no TLS, no authentication and no secrets", site.apply(), 0, "done: add member m2", "has the members of")


def upgrade(check, run):
    """From the last release. Apply names the command that finishes the upgrade, until it has run."""
    site = Site(run, "upgraded", [1, 2, 3])
    site.start(1, 2, server=[releases.release(), "serve"])
    cluster.wait_until("apply knows why a host of the last release waits",
                       lambda: "has heard of no cluster" in site.apply("--bootstrap", "--timeout", "2s")[1])
    site.start(3, server=[releases.release(), "serve"])
    says(check, "the last release is bootstrapped", site.apply("--bootstrap"), 0)
    for number in 1, 2, 3:
        site.kill(number)
        site.start(number)
        site.wait_state(MEMBER, number)
        says(check, f"{number} of 3 are upgraded", site.apply(), 0, "Left for you to do", "synod upgrade finish")
    left, = json.loads(site.apply("--json")[1])["next"]
    env = {**run.environment(), "PATH": f"{os.path.dirname(run.binary)}:{os.environ['PATH']}"}
    command = re.search("`(.*)`", left)[1]
    cluster.wait_until(f"{command} succeeds",
                       lambda: subprocess.run(["sh", "-c", command], env=env, timeout=60, check=False).returncode == 0)
    check.equal("nothing is left afterwards", json.loads(site.apply("--json")[1])["next"], [])


def test(run):
    check = cluster.Checks()
    if run.arguments.upgrade:
        upgrade(check, run)
        check.finish()
        return
    site = Site(run, "prod", [1, 2, 3])
    for part in (bootstrap, users, roles, drift, resize, disasters, restored_root, expired):
        began = time.monotonic()
        part(check, site)
        cluster.say(f"{part.__name__}: {time.monotonic() - began:.1f} s")
    variants(check, run)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--upgrade", action="store_true", help="instead, upgrade a cluster of the last release")
    cluster.main(test, parser.parse_args())
