"""Acts on what `synod status` claims, for soak_test.py."""
import os
import re
import shlex
import signal
import time

import archives
import cluster
import soak_clients
from soak_clients import NotDone, Refused
from soak_site import PATIENCE_S

# A busy test machine or the test's own restarts cause these at any time. They excuse no failed write.
AMBIENT = {"little CPU", "slow disk", "slow link", "restarting"}
REPORT_DELAY_S = 20  # by then the one-second reports show a lasting condition, even on a busy machine
MIB = 1 << 20
MEMORY_MAX, DESCRIPTORS_MAX, DISK_MAX = 64 * MIB, 80, 100 * MIB  # for each process; a log segment takes 16 MiB


def warnings(status):
    return [one for one in status.warnings if one["kind"] not in AMBIENT]


def notice(kind):
    """Returns a function that finds this notice in a status."""
    return lambda status: next((one for one in status.notices if one["kind"] == kind), None)


def is_quiet(status):
    return status.serves and not warnings(status)


def disk_bytes(folder):
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            try:
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
            except FileNotFoundError:
                pass
    return total


def persist(what, operation):
    """Repeats a client's operation until it is acknowledged."""
    end = time.monotonic() + PATIENCE_S
    while True:
        try:
            return operation()
        except NotDone as error:
            if time.monotonic() > end:
                raise cluster.Failure(f"waited {PATIENCE_S} s in vain: {what}: {error}") from None
        time.sleep(0.5)


class Claims:
    """`note` records a line in the list of steps. `random` is replaced for each step."""

    def __init__(self, site, note):
        self.site, self.note, self.random = site, note, site.run.random
        ca = site.authority.path
        self.etcd, self.zookeeper, self.redis, self.consul = self.protocols = [
            kind(ca) for kind in (soak_clients.Etcd, soak_clients.ZooKeeper, soak_clients.Redis, soak_clients.Consul)]
        self.clients = [*self.protocols, soak_clients.Agent(ca, site.agent_port)]
        self.ledger = soak_clients.Ledger()
        self.counts = dict.fromkeys(["rounds of writes", "restarts", "printed commands", "restored archives"], 0)
        self.peaks = dict.fromkeys(["memory", "descriptors", "disk"], 0)

    def wait(self, what, condition, seconds=PATIENCE_S):
        """Returns the first status that meets the condition."""
        return cluster.wait_until(what, lambda: condition(status := self.site.status()) and status, seconds, 0.5)

    def within(self, seconds, condition):
        """Like wait(), but returns None if the time passes."""
        end = time.monotonic() + seconds
        while not condition(status := self.site.status()):
            if time.monotonic() > end:
                return None
            time.sleep(0.5)
        return status

    def wait_healthy(self):
        return self.wait("no warning, and one more failure is safe", lambda status: is_quiet(status) and status.safe)

    def wait_for_new_reports(self):
        """A report that is 2 s younger than the one at hand was made after this call."""
        def uptimes(status):
            return [report["uptime_s"] for report in status.reports]
        before = uptimes(self.wait("all members report", lambda status: len(status.reports) == 3))
        self.wait("new reports", lambda status: sum(new >= old + 2 for new, old in zip(uptimes(status), before)) == 3)

    def draw_for_restart(self):
        """Prefers a member whose restart will not look like a crash loop, because the run would wait for that warning to end."""
        return min(self.random.sample(self.site.members, 3), key=lambda member: member.recent_restarts() >= 2)

    def act(self, restart=True):
        """Acts on the present status, whatever it is."""
        status = self.site.status()
        writable = is_quiet(status) and self.writes_succeed()
        if status.safe and restart:
            self.restart_is_safe(writable)

    def writes_succeed(self):
        """With no warning, a write succeeds through each protocol. Returns False if a warning explains a failure in time."""
        for client in self.clients:
            member, began = self.random.choice(self.site.members), time.monotonic()
            while True:
                try:
                    self.ledger.write(client, member)
                    break
                except NotDone as error:
                    waited = time.monotonic() - began
                    if not is_quiet(self.site.status()):
                        return False
                    if waited > (REPORT_DELAY_S if isinstance(error, Refused) else PATIENCE_S):
                        raise cluster.Failure(f"the status has no warning, but for {waited:.0f} s no write through {client} at "
                                              f"{member.name} succeeded: {error}") from None
                time.sleep(0.5)
        self.counts["rounds of writes"] += 1
        return True

    def restart_is_safe(self, writable):
        """The others serve while any one member is down, and it returns. A deletion is a write that no quota refuses."""
        member = self.draw_for_restart()
        other = self.random.choice([one for one in self.site.members if one is not member])
        how = self.random.choice([signal.SIGTERM, signal.SIGKILL])
        self.note(f"one more failure is safe: restart {member.name} with {how.name}")

        def serves(one, when):
            what = f"one more failure was called safe, but {one.name} takes no write {when}"
            if writable:
                for protocol in self.protocols:
                    persist(f"{what} through {protocol}", lambda p=protocol: self.ledger.write(p, one))
            else:
                cluster.wait_until(what, lambda: self.site.synod("del", "nothing", "--endpoints", one.client_url).returncode == 0,
                                   PATIENCE_S, 0.5)
        member.stop(how)
        serves(other, f"while {member.name} is down")
        member.start()
        serves(member, "after its restart")
        self.counts["restarts"] += 1

    def run_commands(self, finding, advice):
        """Runs the commands in a part of a finding's advice as they are printed, in their order. Returns how many there were."""
        commands = re.findall(r"(?<!the command that )`((?:synod|kill) [^`]*)`", advice)
        commands = [one for one in commands if not re.match(r"synod (help|recover|snapshot restore)\b", one)]
        for command in commands:
            self.note(f"{finding['kind']}: run `{command}`")
            program, *words = shlex.split(command.replace("FILE", "advised.db").replace("MEMBER", self.site.members[0].name))
            if program == "kill":
                named = next(member for member in self.site.members if finding["text"].startswith(member.name))
                named.send(signal.Signals["SIG" + words[0].removeprefix("-")])
            else:
                self.site.must(*words, repeated="required revision has been compacted" if words[0] == "compact" else "not found")
            self.counts["printed commands"] += 1
        return len(commands)

    def advice_works(self, finding, ended, by_hand=None):
        """Following the advice in its order ends the warning. `by_hand` is (pattern, action): a step that it may ask for in words."""
        advice = finding["advice"]
        if words := by_hand and re.search(by_hand[0], advice):
            self.run_commands(finding, advice[:words.start()])
            self.note(f"{finding['kind']}: as advised, {words[0]}")
            by_hand[1]()
            self.run_commands(finding, advice[words.start():])
        elif not self.run_commands(finding, advice):
            raise cluster.Failure(f"the advice has no step that the test can follow: {advice}")
        self.wait(f"following the advice ends the warning '{finding['text']}'", ended, 2 * REPORT_DELAY_S)

    def has_writes(self, member, time_ms, where):
        for client, generation, wanted in self.ledger.until(time_ms):
            group = self.ledger.group(generation)
            found = persist(f"reading {group} through {client} {where}", lambda c=client, g=group: c.read(member, g))
            if lost := [name for name, text in wanted.items() if found.get(name) != text]:
                raise cluster.Failure(f"{len(lost)} acknowledged writes through {client} are missing or changed {where}: "
                                      f"{group}, entries {lost[:10]}")

    def nothing_is_lost(self, members):
        for member in members:
            self.has_writes(member, archives.now_ms(), f"at {member.name}")

    def archive_is_complete(self):
        """Kills the archiver, as a disaster would. The archive has every write up to the time that the status calls covered."""
        began = archives.now_ms()
        self.ledger.generation += 1
        self.wait("the status calls the present covered", lambda status: status.covered_ms >= began)
        location, unmounted = self.site.archive.location, self.random.random() < 0.5
        if unmounted:
            self.note("the archive's volume is missing for the archiver's last seconds")
            os.rename(location, f"{location}.away")
            time.sleep(5)
        self.site.archiver.kill()
        if unmounted:
            os.rename(f"{location}.away", location)
        covered_ms = max(self.site.last_status.covered_ms, self.site.status().covered_ms)
        with self.site.restored_archive() as member:
            self.has_writes(member, covered_ms, f"in the archive, which the status calls covered until {covered_ms}")
        self.counts["restored archives"] += 1

    def delete_old_writes(self):
        """Keeps a long run within the quota. The first group stays to the end."""
        for client, generation, _ in self.ledger.until(0):
            if 0 < generation < self.ledger.generation - 1:
                self.ledger.forget(client, generation)
                persist("deleting old writes", lambda c=client, g=generation: c.drop(self.site.members[0], self.ledger.group(g)))

    def resources_are_bounded(self):
        site = self.site
        site.agent.require_alive()
        for name, process, folder in [*((member.name, member.process, member.data) for member in site.members),
                                      ("the archiver", site.archiver.process, site.archive.location),
                                      ("the agent", site.agent.process, os.path.join(site.run.folder, "agent"))]:
            if process.poll() is not None:
                raise cluster.Failure(f"{name} exited with status {process.returncode}")
            for what, used, bound in (("memory", cluster.resident_bytes(process.pid), MEMORY_MAX),
                                      ("descriptors", len(os.listdir(f"/proc/{process.pid}/fd")), DESCRIPTORS_MAX),
                                      ("disk", disk_bytes(folder), DISK_MAX)):
                self.peaks[what] = max(self.peaks[what], used)
                if used > bound:
                    raise cluster.Failure(f"{what} of {name}: {used} is above the bound of {bound}")
