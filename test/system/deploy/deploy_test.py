#!/usr/bin/python3
"""An operator follows the README and the manual with `synod init` and `synod apply --ssh`, on hosts that run the Debian
package under systemd and sshd. The commands are read from the pages, and counted. An application writes all the time, and
must lose nothing.

  members    The cluster is created, has a host replaced, grows to five, gets a user and new certificates, and shrinks.
             A client without a login tries every host all the time, and must get nothing.
  bootstrap  The folders are copied by hand. Erased hosts must form no cluster. They are then bootstrapped one step at a
             time, and killed after each.
  settings   A good setting, a bad one, a changed host key, and a password for sudo.
  repair     All certificates expire, and root's password is lost.
  move       A host is reinstalled, and another gets a new address.
  kill       apply is killed after each of its calls of ssh and scp, and during an install.
  checkouts  Two operators and a pipeline work on one cluster, also at the same time, in an outage and after a restore.
  upgrade    The last release sets up the directory and the hosts. They are upgraded, and rolled back.
  restore    All hosts are restored from the archive.
  secrets    Both CAs, all passwords and the archive key are replaced. Then all secrets are lost.
  adopt      Hosts are configured by hand, and then taken over.

This needs root.
"""
import collections
import os
import pathlib
import re
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import hosts
import manual_pages
import releases
from deployment import Application, Deployment, Intruder, ready

PAGES = ["README.md", "doc/operations/clustering.md", "doc/operations/members.md", "doc/operations/tls.md",
         "doc/operations/authentication.md", "doc/operations/upgrade.md", "doc/operations/backup.md", "doc/operations/archive.md"]
ARCHIVER = "10.0.0.9"
PAUSE_MAX = 15  # seconds without an acknowledged write; restarts and elections take a few on a busy machine
CERTIFICATE_S = 2 * 365 * 24 * 3600
COMMANDS_MAX = {"Deploy": 4, "Change a setting": 3, "Rotate and revoke certificates": 2, "Replace a failed member": 3,
                "Rolling upgrade": 1, "Restore with synod apply": 4, "Replace the CAs and passwords": 20}


def addresses(*numbers):
    return [f"10.0.0.{number}" for number in numbers]


THREE = addresses(1, 2, 3)


def read_blocks():
    """{heading: blocks}, for the blocks that a page says this test runs. A block is a list of lines."""
    blocks = collections.defaultdict(list)
    for page in PAGES:
        for section in re.split(r"(?m)^#+ ", pathlib.Path(cluster.ROOT, page).read_text(encoding="utf-8")):
            for block in re.findall(r"<!-- run by: test/system/deploy/deploy_test.py -->\n\n((?:    .*\n)+)", section):
                lines = re.sub(r"\\\n|  +# .*", "", block).splitlines()
                blocks[section.partition("\n")[0]].append([line.strip() for line in lines])
    return dict(blocks)


def count_commands(lines, home):
    """An edit is a command, and the body of a loop counts once for each turn."""
    count = 0
    for line in lines:
        turns, body = 1, re.sub(r"'[^']*'|\"[^\"]*\"", "TEXT", line)
        if loop := re.fullmatch(r"for \w+ in (.*?); do (.*); done", body):
            turns, body = sum(len(list(home.glob(word))) or 1 for word in loop[1].split()), loop[2]
        count += turns * len(re.split(r"&&|\|\|?|;", body))
    return count


class Scenario:
    def __init__(self, site):
        self.site, self.check, self.blocks = site, cluster.Checks(), read_blocks()
        self.deployment, self.application, self.intruders, self.followed = None, None, {}, set()

    # --- Steps that the parts share ---

    def type(self, commands):
        return self.site.do("\n".join(f"{line} || exit" for line in commands))

    def commands(self, heading):
        lines = [line for block in self.blocks[heading] for line in block]
        if heading in COMMANDS_MAX and heading not in self.followed:
            count = count_commands(lines, self.site.home)
            self.check(f"{heading}: {count} commands, at most {COMMANDS_MAX[heading]}", count <= COMMANDS_MAX[heading])
        self.followed.add(heading)
        return lines

    def follow(self, heading, members=THREE):
        """Runs that section's commands under writes. They must leave these members."""
        began = time.monotonic()
        printed = self.type(self.commands(heading))
        self.check_unharmed(heading, members, began)
        return printed

    def check_unharmed(self, what, members, began):
        self.check_writes(what, members)
        pause = self.application.longest_pause(began)
        self.check(f"{what}: the longest pause of the writes was {pause:.1f} s", pause < PAUSE_MAX)

    def check_writes(self, what, members):
        self.check(f"{what}: the voters are {', '.join(members)}", self.deployment.wait_voters(members))
        self.application.members = members
        self.application.wait_writes()
        keys = set(self.application.keys)
        for address in members:
            if lost := keys - {one.key for one in self.deployment.read_all(address).kvs if one.value == one.key}:
                raise cluster.Failure(f"{what}: {address} lacks {len(lost)} acknowledged writes, such as {min(lost)}")
        self.check(f"{what}: every member has all {len(keys)} acknowledged writes", len(keys) >= 20)

    def start_writes(self):
        self.application = Application(self.deployment, addresses(3, 1, 2))
        self.application.wait_writes()

    def deploy(self, *others, watched=()):
        """The README's cluster, under writes. The other hosts stay empty."""
        self.site.boot([*THREE, ARCHIVER, *others])
        first, *rest = self.commands("Deploy")
        self.site.do(first)
        self.deployment = Deployment(self.site)
        self.intruders = {address: Intruder(self.deployment, address) for address in watched}
        printed = self.type(rest)
        self.check("the application's user writes", "app/greeting set at revision" in printed, printed)
        self.check("the members vote", self.deployment.wait_voters(THREE))
        self.start_writes()

    def on_hosts(self, command, members=THREE):
        """What it prints on each. $unit is the host's service, and $pid its process."""
        units = {address: "synod-archive" if address == ARCHIVER else "synod" for address in members}
        return [self.site.hosts[address].do(f"unit={unit}; pid=$(systemctl show -P MainPID $unit); {command}")
                for address, unit in units.items()]

    def processes(self, members=THREE):
        return self.on_hosts("echo $pid", members)

    def running_setting(self, name):
        return self.on_hosts(f"tr '\\0' '\\n' </proc/$pid/environ | sed -n s/^{name}=//p")

    def set_snapshot_count(self, count):
        self.site.do(f"sed -i -e '/snapshot-count/d' -e '/^settings:/a\\  snapshot-count: {count}' prod/cluster.yaml")

    def check_no_copies(self, what):
        found = self.on_hosts("find /srv /root /tmp /var/tmp -name '*.key' -o -name '*.default'", [*THREE, ARCHIVER])
        self.check.equal(f"{what}: no copy of a folder stays on a host", found, [""] * 4)

    def check_archive(self, what, keys):
        def archived():
            host = self.site.hosts[ARCHIVER]
            done = host.attempt("set -a; . /etc/default/synod-archive; synod archive export $SYNOD_ARCHIVE out.db --as-of latest")
            data = (host.root / "root/out.db").read_bytes() if done.returncode == 0 else b""
            return keys <= set(re.findall(rb"app/(?:\d+|greeting)", data))
        keys = set(keys)
        self.check(f"the archive covers {what}", cluster.wait_until(f"the archive covers {what}", archived, pause=1))

    def check_intruders(self):
        for address, intruder in self.intruders.items():
            self.check(f"{address} refused each kind of request without a login, {intruder.refusals.total()} times in all",
                       all(thread.is_alive() for thread in intruder.threads) and set(+intruder.refusals) == set(intruder.kinds),
                       intruder.refusals)
        self.check.equal("no request without a login ever succeeded", self.successes(), [])

    # --- members ---

    def members(self):
        self.check.equal("the manual shows the README's commands", self.commands("Bootstrap a cluster"), self.blocks["Deploy"][0])
        self.deploy(*addresses(4, 5, 6), watched=addresses(1, 2, 3, 4, 5, 6))
        self.check_archive("the first write", [b"app/greeting"])
        self.check.equal("the services run as the units' user", self.on_hosts("stat -c %U /proc/$pid", [*THREE, ARCHIVER]), ["synod"] * 4)
        denied = self.site.attempt(". prod/app.env; synod put other 1")
        self.check("the application's user is kept to its prefix", "permission denied" in denied.stdout, denied.stdout)
        self.check_no_copies("Deploy")
        self.site.hosts["10.0.0.3"].power_off()
        self.change_members("Replace a failed member", addresses(1, 2, 4), addresses(1, 2))
        five = addresses(1, 2, 4, 5, 6)
        self.change_members("Add a member", five, addresses(1, 2, 4))
        self.follow("Add a user", five)
        self.check_new_user()
        before, processes = self.deployment.certificates(five), self.processes(five)
        self.follow("Rotate and revoke certificates", five)
        after = self.deployment.certificates(five)
        self.check("all 10 served certificates are new", len(before) == len(after) == 10 and not before & after)
        self.check.equal("new certificates restart no member", self.processes(five), processes)
        self.change_members("Remove a member", addresses(4, 5, 6), addresses(4, 5, 6))
        self.application.stop()
        self.check_archive("every acknowledged write", self.application.keys)
        self.check_intruders()

    def change_members(self, heading, members, staying):
        before = self.processes(staying)
        self.follow(heading, members)
        self.check.equal(f"{heading}: no other member restarts", self.processes(staying), before)
        listed = self.on_hosts("grep -E '^(ETCD_INITIAL_CLUSTER|SYNOD_ENDPOINTS)=' /etc/default/$unit", [*members, ARCHIVER])
        self.check.equal(f"{heading}: every host's settings list the members",
                         [re.findall(r"//([\d.]+)", line) for line in listed], [members] * len(listed))

    def check_new_user(self):
        printed = self.site.attempt(f""". prod/web.env; set +e; synod put web/a 1; {cluster.DEBIAN_ETCDCTL} get app/greeting
            synod put app/a 1
            redis-cli --tls --cacert prod/secrets/client-ca.crt -h 10.0.0.1 -p 2379 --user web --pass "$(<prod/secrets/web.password)" \\
                XADD web/stream 1-1 a b""").stdout
        self.check("the new user logs in with synod, etcdctl and redis-cli",
                   re.search(r"(?s)web/a set.*\nhello\n.*permission denied.*\n1-1\n", printed), printed)

    # --- bootstrap ---

    def bootstrap(self):
        self.site.boot(THREE)
        self.site.do("synod init prod m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3")
        self.deployment = Deployment(self.site)
        self.intruders = {address: Intruder(self.deployment, address) for address in THREE}
        self.type([*self.commands("Copy the folders by hand"), "synod apply prod --bootstrap"])
        self.start_writes()
        self.set_snapshot_count(777)
        printed = self.site.do("synod init prod")
        self.check.equal("init names every folder", set(re.findall(r"\bprod/(m\d)", printed)), {"m1", "m2", "m3"})
        self.follow("Copy the folders by hand")
        self.check.equal("folders that are copied by hand change a setting", self.running_setting("ETCD_SNAPSHOT_COUNT"), ["777"] * 3)
        self.application.stop()
        self.erase(THREE)
        self.interrupt_bootstrap(THREE)
        self.check_intruders()

    def erase(self, members):
        """All hosts that their settings list are erased, so nobody can tell them of the old cluster."""
        for address in members:
            self.site.hosts[address].do("systemctl stop synod; rm -r /var/lib/synod")
        self.type(self.blocks["Copy the folders by hand"][0])
        self.deployment.wait_state(members, "AWAITS_BOOTSTRAP")
        refused = self.site.attempt("synod apply prod --bootstrap --timeout 3s")
        self.check("apply refuses a second bootstrap", refused.returncode == 1 and "bootstrapped" in refused.stdout, refused.stdout)
        self.try_anonymously(members, None)
        time.sleep(3)
        self.check.equal("erased hosts form no cluster", [(self.deployment.state(at), ready(at)) for at in members],
                         [("AWAITS_BOOTSTRAP", False)] * len(members))

    def interrupt_bootstrap(self, members):
        """Makes the calls of `synod apply` one at a time. The client without a login tries before and after each kill."""
        def request(some):
            for address in some:
                with self.deployment.connect(address) as member:
                    member.Bootstrap(api.BootstrapRequest(password=self.deployment.password("root")), timeout=10)

        def as_root(method, message):
            self.deployment.wait_voters(members)
            with self.deployment.connect(members[0]) as member:
                getattr(member, method)(message, timeout=10, metadata=self.deployment.log_in(member, "root"))

        root = api.AuthUserAddRequest(name="root", password=self.deployment.password("root"))
        steps = [("nothing", lambda: None, "AWAITS_BOOTSTRAP", "AWAITS_BOOTSTRAP"),
                 ("a request to some members", lambda: request(members[1:]), None, "AWAITS_BOOTSTRAP"),
                 ("a request to all", lambda: request(members), "MEMBER", "MEMBER"),
                 ("adding root", lambda: as_root("UserAdd", root), "MEMBER", "MEMBER"),
                 ("granting its role", lambda: as_root("UserGrantRole", api.AuthUserGrantRoleRequest(user="root", role="root")),
                  "MEMBER", "MEMBER"),
                 ("enabling authentication", lambda: as_root("AuthEnable", api.AuthEnableRequest()), "MEMBER", "MEMBER")]
        for name, step, before, after in steps:
            step()
            self.try_anonymously(members, before)
            self.deployment.kill(members)
            self.try_anonymously(members, after)
            self.check.equal(f"killed after {name}, the members refuse a client without a login", self.successes(), [])
        printed = self.site.do("synod apply prod; . prod/app.env; synod put app/a 1")
        self.check("apply finishes the bootstrap, and nobody wrote before", "app/a set at revision 2" in printed, printed)

    def try_anonymously(self, members, state):
        if state:
            self.deployment.wait_state(members, state)
        if state == "MEMBER":
            self.deployment.wait_voters(members)
        wanted = [(one.tries, kind, one.tries[kind] + 2) for one in map(self.intruders.get, members) for kind in one.kinds]
        cluster.wait_until("each request without a login is tried again", lambda: all(tries[kind] >= n for tries, kind, n in wanted))

    def successes(self):
        return [line for intruder in self.intruders.values() for line in intruder.successes[:5]]

    # --- settings ---

    def settings(self):
        self.deploy()
        before = self.processes()
        self.set_snapshot_count(40000)
        self.site.do("synod apply prod --ssh --dry-run; sed -i /snapshot-count/d prod/cluster.yaml")
        self.check.equal("a dry run changes no host", (self.processes(), self.on_hosts("grep -c SNAPSHOT /etc/default/synod || :")),
                         (before, ["0"] * 3))
        self.follow("Change a setting")
        self.check.equal("every member runs with the setting", self.running_setting("ETCD_SNAPSHOT_COUNT"), ["50000"] * 3)
        before = self.processes([*THREE, ARCHIVER])
        self.site.do("synod apply prod --ssh")
        self.check.equal("a second run restarts nothing", self.processes([*THREE, ARCHIVER]), before)
        self.one_connection(self.site.hosts["10.0.0.1"])
        self.bad_setting()
        self.changed_host_key(self.site.hosts["10.0.0.2"])
        self.wrong_quota()
        self.data_directory()
        self.sudo_password()
        self.check_no_copies("settings")

    def one_connection(self, host):
        def logins_of(script):
            before = int(host.do("journalctl --sync; journalctl -u sshd | grep -c Accepted"))
            self.site.do(script)
            return int(host.do("journalctl --sync; journalctl -u sshd | grep -c Accepted")) - before
        self.check.equal("a run logs in once to a host", logins_of("synod apply prod --ssh"), 1)
        config = self.site.keys / "config"
        usual = config.read_text()
        config.write_text(f"{usual}ControlPath /run/ssh-%h\n")
        self.site.do(f"ssh -fNM {host.address} >/dev/null 2>&1")
        self.check.equal("or uses the operator's connection", logins_of(f"synod apply prod --ssh; ssh -O exit {host.address}"), 0)
        config.write_text(usual)

    def bad_setting(self):
        """Only a start on the host shows that the path is wrong."""
        before, began = self.processes(), time.monotonic()
        self.site.do("sed -i '/^settings:/a\\  peer-crl-file: /etc/synod/typo.crl' prod/cluster.yaml")
        done = self.site.attempt("synod apply prod --ssh")
        self.check("a bad setting fails, and is taken back", done.returncode == 1 and "old settings" in done.stdout, done.stdout)
        self.check_unharmed("a bad setting", THREE, began)
        self.check.equal("it restarted one member", sum(a != b for a, b in zip(before, self.processes())), 1)
        self.check.equal("no host keeps it", self.on_hosts("grep -c typo /etc/default/synod || :"), ["0"] * 3)
        self.site.do("sed -i /typo/d prod/cluster.yaml; synod apply prod --ssh")

    def wrong_quota(self):
        self.site.do("sed -i '/^settings:/a\\  quota-backend-bytes: 1024' prod/cluster.yaml")
        for what, said in ("a member that refuses writes", "no longer does"), ("also in a retry, it", "takes no writes"):
            done = self.site.attempt("synod apply prod --ssh")
            self.check(f"{what} stops the rollout", done.returncode == 1 and said in done.stdout, done.stdout)
            self.check.equal("after one host", sorted(self.on_hosts("grep -c QUOTA /etc/default/synod || :")), ["0", "0", "1"])
        done = self.site.attempt("sed -i /quota/d prod/cluster.yaml; synod apply prod --ssh")
        self.check("the repair fails while writes are refused", done.returncode == 1 and "alarm disarm" in done.stdout, done.stdout)
        self.site.do(". prod/root.env; synod alarm disarm; synod apply prod --ssh; synod put probe 1")

    def data_directory(self):
        self.site.do("sed -i '/^settings:/a\\  data-dir: /srv/synod' prod/cluster.yaml")
        for _ in THREE:
            done = self.site.attempt("synod apply prod --ssh")
            self.check("a member does not leave its data behind", done.returncode == 1 and "To move it" in done.stdout, done.stdout)
            host = self.site.hosts[re.findall(r"has failed on ([\d.]+);", done.stdout)[0]]
            host.do("systemctl stop synod; mv /var/lib/synod /srv")
        self.site.do("synod apply prod --ssh")
        self.check.equal("all members run in data-dir", self.running_setting("ETCD_DATA_DIR"), ["/srv/synod"] * 3)

    def changed_host_key(self, host):
        known, began = (self.site.keys / "known_hosts").read_text(), time.monotonic()
        host.do("cd /etc/ssh; mv key old; rm key.pub; ssh-keygen -q -t ed25519 -N '' -f key; systemctl restart sshd")
        logins = host.do("journalctl -u sshd | grep -c Accepted")
        self.set_snapshot_count(60000)
        done = self.site.attempt("synod apply prod --ssh")
        self.check("a changed host key fails", done.returncode != 0 and "Host key verification failed" in done.stdout, done.stdout)
        self.check.equal("nobody logs in to that host, and its key is not recorded",
                         (host.do("journalctl -u sshd | grep -c Accepted"), (self.site.keys / "known_hosts").read_text()), (logins, known))
        host.do("mv /etc/ssh/old /etc/ssh/key; systemctl restart sshd")
        self.site.do("synod apply prod --ssh")
        self.check.equal("with the right key, the rollout finishes", self.running_setting("ETCD_SNAPSHOT_COUNT"), ["60000"] * 3)
        self.check_unharmed("a changed host key", THREE, began)

    def sudo_password(self):
        self.on_hosts("sed -i 's/NOPASSWD: //' /etc/sudoers; usermod -p $(openssl passwd -6 sesame) admin", [*THREE, ARCHIVER])
        self.set_snapshot_count(70000)
        status, printed = self.site.in_terminal("synod apply prod --ssh", {"password for admin: ": "sesame"})
        self.check("in a terminal, sudo asks for its password", status == 0 and "password for admin" in printed, printed)
        self.check.equal("and the rollout finishes", self.running_setting("ETCD_SNAPSHOT_COUNT"), ["70000"] * 3)

    # --- repair ---

    def repair(self):
        self.site.do(f"cc -shared -fPIC -o clock.so {cluster.LIB}/fixture_clock.c")
        self.init_in_the_past(self.blocks["Deploy"][0][0], CERTIFICATE_S)  # so that the CAs are old enough
        self.deploy()
        self.expire_certificates()
        self.type(self.commands("Rotate and revoke certificates"))
        self.check_writes("after the certificates have expired", THREE)
        self.check_archive("the writes after the renewal", self.application.keys)
        self.reset_root()

    def init_in_the_past(self, command, seconds):
        self.site.do(f"LD_PRELOAD=$PWD/clock.so FIXTURE_TIME={int(time.time()) - seconds} {command}")

    def expire_certificates(self):
        """One member keeps running. The others restart, which ends the connections that would outlast the certificates."""
        self.init_in_the_past("synod init prod --renew", CERTIFICATE_S - 10)
        for address in THREE:
            self.site.do(f"cp prod/m{address[-1]}/{{server,peer}}.{{crt,key}} ../{address}/machine/etc/synod")
        self.deployment.certificates(THREE)  # a handshake makes a member read the files
        cluster.wait_until("the certificates expire", lambda: self.site.attempt("openssl x509 -checkend 0 -in prod/m3/peer.crt").returncode,
                           pause=0.5)
        self.deployment.kill(THREE[1:])
        cluster.wait_until("the cluster is down", lambda: not any(map(ready, THREE)), pause=0.2)

    def reset_root(self):
        self.site.do(". prod/root.env; echo forgotten | synod user passwd root")
        self.check("root is locked out", not self.deployment.accepts(THREE[0], "root", self.deployment.password("root")))
        self.follow("Reset root's password")
        self.check("the lost password no longer works", not self.deployment.accepts(THREE[0], "root", "forgotten"))
        self.check.equal("no member still trusts a CA for logins", self.running_setting("ETCD_TRUSTED_CA_FILE"), [""] * 3)
        self.site.do("synod apply prod --ssh")

    # --- move ---

    def move(self):
        self.deploy()
        began, host = time.monotonic(), self.site.hosts["10.0.0.3"]
        self.site.hosts["10.0.0.2"].do("systemctl disable --now synod; rm -r /var/lib/synod /etc/synod/*; : >/etc/default/synod")
        self.site.do("synod apply prod --ssh")
        self.check_unharmed("an empty host with the old address", THREE, began)
        host.do("systemctl stop synod; ip address del 10.0.0.3/24 dev eth0; ip address add 10.0.0.7/24 dev eth0")
        self.site.hosts["10.0.0.7"] = self.site.hosts.pop("10.0.0.3")
        self.site.do(f"""sed -i s/^10.0.0.3/10.0.0.7/ '{self.site.keys}/known_hosts'
            (. prod/root.env; synod member update m3 --peer-urls https://10.0.0.7:2380)
            sed -i s/10.0.0.3/10.0.0.7/ prod/cluster.yaml; synod apply prod --ssh""")
        self.check_unharmed("a new address", addresses(1, 2, 7), began)

    # --- kill ---

    def kill(self):
        self.site.boot([*THREE, ARCHIVER])
        self.site.do(self.blocks["Deploy"][0][0])
        self.deployment, calls = Deployment(self.site), 1
        while self.killed_after(calls, "synod apply prod --ssh --bootstrap"):
            calls += 1
        self.check(f"a bootstrap that was killed {calls - 1} times finishes", calls > 4 and self.deployment.wait_voters(THREE))
        self.start_writes()
        began, calls = time.monotonic(), 0
        while self.change_and_repeat(calls := calls + 1, lambda: self.killed_after(calls, "synod apply prod --ssh")):
            pass
        self.check(f"a rollout was killed after each of its {calls - 1} calls", calls > 4)
        for address in THREE:
            self.change_and_repeat(calls := calls + 1, lambda at=address: self.kill_during_install(self.site.hosts[at]))
        self.check_unharmed("killed rollouts", THREE, began)
        self.check_archive("every acknowledged write", self.application.keys)

    def killed_after(self, calls, command):
        """False if it finishes with fewer calls of ssh and scp."""
        done = self.site.attempt(f""": >calls; export APPLY=$$ AFTER_SSH='echo >>calls; [ $(wc -l <calls) != {calls} ] || kill -KILL $APPLY'
                                     exec {command}""")
        if done.returncode not in (0, -signal.SIGKILL):
            raise cluster.Failure(f"{command} failed after an earlier run was killed:\n{done.stdout}")
        return done.returncode != 0

    def kill_during_install(self, host):
        """With its ssh, as when the operator's machine fails."""
        with self.site.start("exec synod apply prod --ssh", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as apply:
            cluster.wait_until(f"{host.address} is about to restart", (host.root / "etc/synod/.restart-synod").exists, 180, 0.002)
            os.killpg(apply.pid, signal.SIGKILL)

    def change_and_repeat(self, number, interrupt):
        self.set_snapshot_count(50000 + number)
        result = interrupt()
        self.site.do("synod apply prod --ssh")
        self.check.equal(f"kill {number}: the next run finishes", self.running_setting("ETCD_SNAPSHOT_COUNT"), [str(50000 + number)] * 3)
        self.check_no_copies(f"kill {number}")
        return result

    # --- checkouts ---

    def checkouts(self):
        self.deploy()
        self.site.do("cp -r prod stale")
        self.simultaneous_rollouts()
        self.pipeline()
        self.application.stop()
        self.site.do(". prod/root.env; synod snapshot save saved.db")
        self.on_hosts("systemctl stop synod")
        for flags in "", "--restore saved.db --yes":
            done = self.site.attempt(f"synod apply stale --ssh {flags}")
            self.check(f"in an outage the hosts know that a checkout is outdated {flags}",
                       done.returncode == 1 and "newest description" in done.stdout and self.processes() == ["0"] * 3, done.stdout)
        self.site.do("cp -r prod before")
        self.site.attempt("""export APPLY=$$ AFTER_SSH='case $* in *--restore*) kill -KILL $APPLY; esac'
                             exec synod apply prod --ssh --restore saved.db --yes""")
        done = self.site.attempt("synod apply before --ssh")
        self.check("no checkout starts the hosts of an interrupted restore",
                   done.returncode == 1 and "restore was interrupted" in done.stdout and self.processes() == ["0"] * 3, done.stdout)
        self.interrupted_restore()
        self.site.do("synod apply prod --ssh --restore saved.db --yes --gone m2,m3")
        done = self.site.attempt("synod apply stale --prune")
        self.check("the record survives a restore", done.returncode == 1 and "newest description" in done.stdout, done.stdout)
        self.on_hosts("systemctl stop synod")
        printed = self.site.do("synod apply before --ssh")
        self.check.equal("no checkout starts a host that the restore left out", self.processes(THREE[1:]), ["0"] * 2)
        self.check("apply says how it can return", "m3 was not installed" in printed, printed)
        self.on_hosts("rm -r /var/lib/synod", THREE[1:])
        self.site.do("synod apply prod --ssh --prune")
        self.check("that works", self.deployment.wait_voters(THREE))
        self.site.do("synod apply prod --ssh")
        self.on_hosts("systemctl stop synod")
        self.site.do("synod apply prod --ssh")
        self.check("and they are members like the others", self.deployment.wait_voters(THREE))
        self.site.hosts[THREE[0]].reboot()
        self.check("which start with their hosts", self.deployment.wait_voters(THREE))
        self.restored_user()

    def restored_user(self):
        self.site.do("""sed -i '/^users:/a\\  temp: {read: [app/]}' prod/cluster.yaml; synod apply prod --ssh
            (. prod/root.env; synod snapshot save temp.db); sed -i /temp:/d prod/cluster.yaml; synod apply prod --prune""")
        done = self.site.attempt("synod apply prod --ssh --restore temp.db --yes")
        self.check("a restore leaves out a pruned user", done.returncode == 0 and "without user temp" in done.stdout, done.stdout)
        self.check("so the cluster lacks it", "temp" not in self.site.do(". prod/root.env; synod user list"))

    def interrupted_restore(self):
        """Only m1 has the restored data."""
        for address in THREE:
            self.site.hosts[address].reboot()
        self.check.equal("nor does a reboot", self.processes(), ["0"] * 3)
        for flags in "--overwrite", "--overwrite --force", "":
            done = self.site.attempt(f"synod apply prod --ssh --timeout 15s {flags}")
            self.check(f"a half restored cluster is not done {flags}", done.returncode != 0 and "Done" not in done.stdout, done.stdout)
            self.check("and the run advises another restore", re.search("--restore FILE|a restore of all hosts", done.stdout), done.stdout)
        self.on_hosts("systemctl stop synod")

    def simultaneous_rollouts(self):
        """The second lists the members in another order, so each run begins with another host."""
        self.set_snapshot_count(1000)
        self.site.do("cp -r prod second; sed -i '/^  m1:/{h;d}; /^  m3:/G' second/cluster.yaml")
        self.on_hosts("""mkdir -p /etc/systemd/system/synod.service.d; systemctl daemon-reload
            printf '[Service]\\nExecStartPre=sleep 2\\n' >/etc/systemd/system/synod.service.d/slow.conf""")
        began, most = time.monotonic(), 0
        runs = [self.site.start(f"exec synod apply {name} --ssh", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
                for name in ("prod", "second")]
        while any(run.poll() is None for run in runs):
            most = max(most, sum(cluster.http_get(f"http://{address}:2381/livez")[0] != 200 for address in THREE))
            time.sleep(0.1)
        printed = "".join(run.communicate()[0] for run in runs)
        self.check("of two simultaneous rollouts, one waits",
                   [run.returncode for run in runs] == [0, 0] and "waiting for another" in printed, printed)
        self.check.equal("so one member is down at a time", most, 1)
        self.check_unharmed("simultaneous rollouts", THREE, began)
        self.on_hosts("rm /etc/systemd/system/synod.service.d/slow.conf")

    def pipeline(self):
        self.site.do("git init -q; git config user.name test; git config user.email test@localhost; git add prod/cluster.yaml; "
                     "git commit -qm first")
        for count in 2000, 3000:
            self.set_snapshot_count(count - 1)
            self.site.do("git commit -qam skipped")
            self.set_snapshot_count(count)
            self.site.do("git commit -qam next; rm prod/bootstrapped")
            self.follow("Apply from a pipeline")
            self.check.equal("a pipeline changes a setting", self.running_setting("ETCD_SNAPSHOT_COUNT"), [str(count)] * 3)

    # --- upgrade ---

    def upgrade(self):
        run, everywhere = self.site.run, [*THREE, ARCHIVER]
        old = os.path.abspath(run.arguments.old or releases.release())
        self.site.boot(everywhere)
        self.install_program(old)
        printed = self.site.do(f"'{old}' init prod m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3 --archive /var/lib/synod-archive")
        self.type([*re.findall(r"(?m)^  (scp .*)", printed.replace("ARCHIVER_HOST", ARCHIVER)), f"'{old}' apply prod --bootstrap"])
        self.deployment = Deployment(self.site)
        self.start_writes()
        before, began = self.processes(), time.monotonic()
        self.site.do("synod apply prod; synod apply prod --ssh")
        self.check.equal("this release manages the last one's directory and hosts, and restarts no member", self.processes(), before)
        self.check_unharmed("the last release", THREE, began)
        self.site.do(f"synod init prod --archive-host {ARCHIVER}")
        for name, program in ("upgrade", run.binary), ("rollback", old):
            self.install_program(program)
            self.follow("Rolling upgrade")
            self.check.equal(f"after the {name}, every host runs the installed program",
                             self.on_hosts("readlink /proc/$pid/exe", everywhere), ["/usr/bin/synod"] * 4)
            self.check_archive(f"the writes after the {name}", self.application.keys)

    def install_program(self, program):
        for host in self.site.hosts.values():
            host.install_program(program)

    # --- restore ---

    def restore(self):
        self.deploy()
        saved = list(self.application.keys)
        self.check_archive("the writes before the export", saved)
        *export, restore = self.commands("Restore with synod apply")
        self.type(export)
        passwords = {user: self.deployment.password(user) for user in ("root", "app")}
        self.site.do(""". prod/root.env; synod put app/late 1
            for user in app root; do echo $user-new | tee prod/secrets/$user.password | synod user passwd $user; done""")
        for _ in range(2):
            self.restore_all(restore, saved, THREE)
        self.check("the backup's passwords do not return", not any(self.deployment.accepts(THREE[0], *one) for one in passwords.items()))
        self.check.equal("the old data is kept", self.on_hosts("ls /var/lib/synod.old-*/identity | wc -l"), ["2"] * 3)
        self.check_archive("the writes after the restore", self.application.keys)
        self.check_no_copies("restore")
        self.site.hosts["10.0.0.3"].power_off()
        self.check("a host that refuses ssh is not taken for lost", "--gone" not in self.site.attempt(f"{restore} --yes").stdout)
        self.site.do("ip link set v10.0.0.3 down")  # until now, its network namespace has answered
        before, done = self.processes(THREE[:2]), self.site.attempt(f"{restore} --yes")
        self.check("with an unreachable host, a restore stops no member",
                   done.returncode == 1 and "--gone" in done.stdout and self.processes(THREE[:2]) == before, done.stdout)
        self.restore_all(f"{restore} --gone m3", saved, THREE[:2])

    def restore_all(self, command, saved, members):
        """The application writes meanwhile. Only its writes after the restore must then survive."""
        before = self.deployment.read_all(members[0]).header.revision
        status, printed = self.site.in_terminal(command, {"Type yes to continue: ": "yes"})
        if status != 0:
            raise cluster.Failure(f"exit status {status} of {command}:\n{printed}")
        self.application.stop()
        found = self.deployment.read_all(members[0])
        keys = {one.key for one in found.kvs}
        self.check("the cluster has the backup's keys, and no later one", keys >= set(saved) and b"app/late" not in keys)
        self.check("no revision is used twice", found.header.revision > before + len(self.application.keys))
        self.application = Application(self.deployment, members, next(self.application.numbers))
        self.check_writes("after the restore", members)

    # --- secrets ---

    def secrets(self):
        self.deploy()
        secrets = self.deployment.secrets
        passwords = {user: self.deployment.password(user) for user in ("root", "app", "archiver")}
        old = [(secrets / f"{name}-ca.crt").read_text() for name in ("client", "peer")]
        keys = {(secrets / f"{name}-ca.key").read_text() for name in ("client", "peer")}
        before = self.processes()
        self.follow("Replace the CAs and passwords")
        self.check.equal("no member restarts", self.processes(), before)
        self.check("both CAs have new keys", not keys & {(secrets / f"{name}-ca.key").read_text() for name in ("client", "peer")})
        for user, password in passwords.items():
            self.check(f"only the new password of {user} works", not self.deployment.accepts(THREE[0], user, password)
                       and self.deployment.accepts(THREE[0], user, self.deployment.password(user)))
        trusted = "\n".join(self.on_hosts("cat /etc/synod/*.crt", [*THREE, ARCHIVER])) + "\n"
        self.check("no host trusts an old CA", not any(certificate in trusted for certificate in old))
        self.check_archive("the writes with the new secrets", self.application.keys)
        key = (secrets / "archive.key").read_text()
        self.follow("Change the key")
        self.check("the archiver has a new key",
                   key != (secrets / "archive.key").read_text() == (self.site.hosts[ARCHIVER].root / "etc/synod/archive.key").read_text())
        self.check_archive("the writes with the new key", self.application.keys)
        self.deployment.kill(THREE)
        self.check_writes("after a restart with the new secrets", THREE)
        self.lose_secrets()
        self.second_user()

    def lose_secrets(self):
        before = self.processes()
        self.site.do("""mv prod lost; mkdir -p prod/secrets; cp lost/cluster.yaml lost/bootstrapped prod
                        cp lost/secrets/app.password prod/secrets""")
        self.follow("Replace lost secrets")
        self.check.equal("no member restarts for that", self.processes(), before)
        self.deployment.kill(THREE)
        self.check_writes("after a restart with the replaced secrets", THREE)
        self.check_archive("the writes with the replaced secrets", self.application.keys)

    def second_user(self):
        (add, remove), old = self.blocks["Change a password without an outage"], self.deployment.password("app")
        self.commands("Change a password without an outage")
        self.type(add)
        printed = self.site.do("for user in app app2; do . prod/$user.env; synod put app/a 1; done")
        self.check.equal("both users write", printed.count("set at"), 2)
        self.type(remove)
        self.check("then only the second does", "set at" in self.site.do(". prod/app2.env; synod put app/a 2")
                   and not self.deployment.accepts(THREE[0], "app", old))

    # --- adopt ---

    def adopt(self):
        self.site.boot([*THREE, "10.0.0.7"])
        page = pathlib.Path(cluster.ROOT, "doc/operations/tls.md")
        recipe = "\n".join(command for _, command, shown in manual_pages.read_page(page)
                           if shown is not None and re.search(r"\b(new|sign)\b", command))
        install = re.search(r"`sudo (install .*?)`", page.read_text(encoding="utf-8"))[1]
        self.configure_by_hand(self.site.hosts["10.0.0.7"], recipe, install)
        self.site.do(recipe)
        for address in THREE:
            name = f"m{address[-1]}"
            self.site.do(f"cp {name}* *-ca.crt ../{address}/machine/root")
            self.site.hosts[address].do(f"""set -e; {install.replace("m1", name)}
                sed -i -E '/CONSUL|ETCD_TRUSTED|ETCD_CLIENT_CERT/d; s/^#ETCD/ETCD/; s/http:/https:/g
                           /INITIAL_CLUSTER/!{{s/m1/{name}/; s/10.0.0.1/{address}/}}' /etc/default/synod
                systemctl enable --now --no-block synod""")
        self.deployment = Deployment(self.site, ".")
        self.deployment.wait_state(THREE, "MEMBER")
        self.site.do("""export SYNOD_ENDPOINTS=https://10.0.0.1:2379 SYNOD_CACERT=client-ca.crt
            for user in root app; do echo $user-secret | tee $user.password | synod user add $user --timeout 60s; done
            synod user grant root root; synod role add app; synod role grant app readwrite app/ --prefix; synod user grant app app
            synod auth enable""")
        self.start_writes()
        before = self.deployment.read_all(THREE[0]).header.cluster_id
        self.follow("Adopt a cluster that was made by hand")
        self.check.equal("it is still the same cluster", self.deployment.read_all(THREE[0]).header.cluster_id, before)
        self.follow("Change a setting")
        self.check.equal("apply changes its settings", self.running_setting("ETCD_SNAPSHOT_COUNT"), ["50000"] * 3)

    def configure_by_hand(self, host, recipe, install):
        """The certificates of the page on TLS and the lines of the package's default file give a member on 127.0.0.1."""
        printed = host.do(f"""set -e; {recipe}; {install}
            sed -i -E '/CONSUL/d; s/^#ETCD/ETCD/; s/http:/https:/g; s/,(m2=|https).*//; s/10.0.0.1/127.0.0.1/' /etc/default/synod
            timeout 60 systemctl enable --now synod
            synod put a 1 --endpoints https://127.0.0.1:2379 --cacert client-ca.crt --cert alice.crt --key alice.key""")
        self.check("a member that is configured by hand serves TLS", "a set at revision" in printed, printed)
        host.power_off()


# For each part, the sections that it must have followed.
PARTS = {"members": {"Deploy", "Bootstrap a cluster", "Replace a failed member", "Add a member", "Add a user",
                     "Rotate and revoke certificates", "Remove a member"},
         "bootstrap": {"Copy the folders by hand"}, "settings": {"Change a setting"}, "repair": {"Reset root's password"},
         "move": set(), "kill": set(), "checkouts": {"Apply from a pipeline"},
         "upgrade": {"Rolling upgrade"}, "restore": {"Restore with synod apply"},
         "secrets": {"Replace the CAs and passwords", "Change the key", "Replace lost secrets",
                     "Change a password without an outage"},
         "adopt": {"Adopt a cluster that was made by hand"}}


def test(run):
    with hosts.Site(run, run.arguments.package) as site:
        scenario = Scenario(site)
        getattr(scenario, run.arguments.part)()
        scenario.check.equal("this part has run its blocks", PARTS[run.arguments.part] - scenario.followed, set())
        scenario.check.equal("every block of the pages has a part", set(scenario.blocks).difference(*PARTS.values()), set())
        scenario.check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--part", choices=PARTS, default="members")
    parser.add_argument("--package", help="the Debian package for the hosts (default: made from the build of --binary)")
    parser.add_argument("--old", help="the last release's program (default: built from the history)")
    arguments = parser.parse_args()
    cluster.in_namespaces("--net", "--mount")
    cluster.main(test, arguments)
