#!/usr/bin/python3
"""Draws faults and operator steps from a seed, and acts on every claim of `synod status`.

Three members run with TLS, authentication, a quota of 4 MiB, short certificates and a short retention, beside an archiver,
an agent, and slow clients of all four protocols. During faults and after repairs:

 - if the status has no warning, a write succeeds through each protocol;
 - if it says that one more failure is safe, a drawn member is stopped, the others take writes, and it returns;
 - if it prints commands, running them ends the warning;
 - no acknowledged write is lost, nor missing from the archive up to the time that the status calls covered;
 - memory, disk use and descriptors stay bounded.

Every run fills the quota through a protocol other than etcd's, lets the peer certificates expire, exceeds a limit, and kills the
leader under each engine, even if that takes longer than --seconds.
A seed fixes the steps, but their timing can change which member restarts.
"""
import base64
import contextlib
import itertools
import os
import random
import shutil
import signal
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import engine_rounds
import etcd_api as api
from consul_clients import Loop
from soak_claims import REPORT_DELAY_S, Claims, notice, persist, warnings
from soak_clients import NotDone, Refused
from soak_site import CERTIFICATE_LIFE_S, PATIENCE_S, QUOTA, ROOT, Site

RAISE = r"(?i)\braise\b[^.,;]*"
RENEW = r"(?i)\b(renew|put|repair)\b[^.,;(]*"


def about(word):
    """Returns a function that finds the warning with this word in its kind or text."""
    return lambda status: next((one for one in warnings(status) if word in one["kind"] or word in one["text"]), None)


def write_slowly(soak, client, members, pause_s):
    turns = itertools.cycle(members)

    def write():
        with contextlib.suppress(NotDone):
            soak.ledger.write(client, next(turns))
    return Loop(write, pause_s)


class Soak(Claims):
    """The steps. Each begins with a healthy cluster, and repairs what it breaks."""

    engines = itertools.cycle(engine_rounds.ORDER)

    def noticed(self, what, find, seconds=3 * REPORT_DELAY_S):
        """Waits for a warning, acts on the status with or without it, and returns the warning."""
        status = self.within(seconds, find)
        if status:
            self.note(f"status: {status.text}")
        self.act()
        if not status:
            raise cluster.Failure(f"the status does not warn that {what}")
        return find(self.site.status()) or find(status)

    def draw_member(self):
        return self.random.choice(self.site.members)

    # The quota and limits

    def fill_until_refused(self, protocol, one_key):
        """Until the status warns, every protocol must take writes. Then the store is filled as far as `protocol` can."""
        member, data, warned = self.draw_member(), random.Random(self.random.random()), False
        end = time.monotonic() + 5 * PATIENCE_S
        for number in itertools.count():
            if time.monotonic() > end:
                raise cluster.Failure(f"{protocol} is never refused")
            try:
                careful = not warned and self.etcd.call(member, "Status", api.StatusRequest()).dbSize > 0.55 * QUOTA
                text = base64.b85encode(data.randbytes(QUOTA * (2 if careful else 8) // 100)).decode()  # 2.5% or 10% of the quota
                protocol.put(member, "ballast", "0" if one_key else str(number), text)
                if careful:
                    revision = self.ledger.write(self.etcd, member)
                    for other in self.protocols[1:]:
                        self.ledger.write(other, member)
                    warned = about("quota")(self.wait("the reports include the last write", lambda status, r=revision: sum(
                        report["revision"] >= r for report in status.reports) == 3))
            except Refused as error:
                if warned:
                    return
                raise cluster.Failure(f"a write is refused ({error}), and the status did not warn before") from None
            except NotDone:
                time.sleep(0.5)

    def fill(self, protocol, one_key=False):
        self.note(f"fill the quota through {protocol}" + (", with the history of one key" if one_key else ""))
        self.fill_until_refused(protocol, one_key)
        self.wait_for_new_reports()
        finding = self.noticed("the quota is full", about("quota"))

        def delete():
            persist("deleting under a full quota", lambda: protocol.drop(self.site.members[0], "ballast"))
            if protocol is self.etcd:
                self.site.must("compact", "now", repeated="compacted")
        self.advice_works(finding, lambda status: status.serves and not about("quota")(status),
                          None if one_key else (r"(?i)\bdelete\b[^.,;]*", delete))
        delete()

    def fill_other(self):
        self.fill(self.random.choice(self.protocols[1:]))

    def fill_etcd(self):
        self.fill(self.etcd)

    def fill_history(self):
        self.fill(self.etcd, one_key=True)

    def space_limit(self):
        self.note("limit the space of the prefix that the etcd client writes")
        self.site.must("limit", "set", "--prefix=ledger-", "--space=1")
        self.writes_succeed()
        finding = self.noticed("a limit refuses writes", about("limit"), REPORT_DELAY_S)
        self.advice_works(finding, lambda status: status.serves and not about("limit")(status),
                          (RAISE, lambda: self.site.must("limit", "remove", "--prefix=ledger-")))

    def rate_limit(self):
        member = self.draw_member()
        self.note(f"limit the clients to one write a second, and exceed that at {member.name}")
        self.site.must("limit", "set", "--for-user=app", "--writes=1")
        hasty = [write_slowly(self, self.etcd, [member], 0.2) for _ in range(3)]
        finding = about("limit")(self.wait("the status warns that a limit refuses or delays requests", about("limit")))
        self.advice_works(finding, lambda status: status.serves and not about("limit")(status),
                          (RAISE, lambda: self.site.must("limit", "set", "--for-user=app", "--writes=100000")))
        for writer in hasty:
            writer.stop()
        self.site.must("limit", "remove", "--for-user=app", repeated="no limit")

    def missed_limit(self):
        member = self.draw_for_restart()
        self.note(f"set a generous limit while {member.name} is down")
        member.stop()
        self.site.synod("limit", "set", "--for-user=app", "--writes=100000")
        member.start()
        differ = notice("limits differ")
        finding = differ(self.wait("the status says that the limits differ", lambda status: len(status.reports) == 3 and differ(status)))
        self.advice_works(finding, lambda status: len(status.reports) == 3 and not differ(status))
        self.site.must("limit", "set", "--for-user=app", "--writes=100000")
        self.site.must("limit", "remove", "--for-user=app", repeated="no limit")

    # Certificates

    def expire(self, kind, members):
        self.note(f"let the {kind} certificates of {', '.join(member.name for member in members)} expire")
        authority = self.site.authority
        ports = {f"{member.name}-{kind}": member.peer_port if kind == "peer" else member.client_port for member in members}
        for life in 5, 10, 20, 40, 80:  # a member does not load a certificate that has already expired
            expiry = int(time.time()) + life
            for name in ports:
                authority.renew(name, expiry)
            waiting = set(ports)
            while waiting and time.time() < expiry:
                waiting = {name for name in waiting if not authority.is_served(name, ports[name])}
                time.sleep(0.3)
            if not waiting:
                break
        else:
            raise cluster.Failure(f"the members do not load {waiting}")
        time.sleep(max(0, expiry + 1 - time.time()))
        self.within(REPORT_DELAY_S, lambda status: about("certificate")(status) and (kind == "server" or not status.safe))
        finding = self.noticed("certificates have expired", about("certificate"), 0)
        self.advice_works(finding, lambda status: status.serves and not about("certificate")(status),
                          (RENEW, lambda: [authority.renew(name) for name in ports]))

    def expire_peers(self):
        self.expire("peer", self.site.members)

    def expire_some(self):
        self.expire(self.random.choice(["peer", "server"]), self.random.sample(self.site.members, self.random.randint(1, 3)))

    def near_expiry(self):
        name, expiring = f"{self.draw_member().name}-{self.random.choice(['peer', 'server'])}", notice("certificate expiring")
        self.note(f"bring the certificate {name} into the last tenth of its life")
        self.site.authority.renew(name, age=10 * CERTIFICATE_LIFE_S)
        finding = expiring(self.wait("the status announces the expiry", expiring))
        self.act()
        self.advice_works(finding, lambda status: len(status.reports) == 3 and not expiring(status),
                          (RENEW, lambda: self.site.authority.renew(name)))

    def damage_certificate(self):
        name = f"{self.draw_member().name}-{self.random.choice(['peer', 'server'])}"
        self.note(f"truncate the file of the certificate {name}")
        os.truncate(self.site.authority.file(name), 100)
        self.advice_works(self.noticed("a restart could not load a certificate", about("certificate")),
                          lambda status: len(status.reports) == 3 and not about("certificate")(status),
                          (RENEW, lambda: self.site.authority.renew(name)))

    def renew_certificates(self):
        for name, expiry in self.site.authority.expiry.items():
            if expiry < time.time() + 0.75 * CERTIFICATE_LIFE_S:
                self.site.authority.renew(name)

    # Processes, the network and clocks

    def down(self):
        member, how = self.draw_for_restart(), self.random.choice([signal.SIGTERM, signal.SIGKILL])
        self.note(f"stop {member.name} with {how.name}")
        member.stop(how)
        self.noticed(f"{member.name} is down", about(f"{member.name} is down"))
        member.start()

    def freeze(self):
        member = self.draw_member()
        self.note(f"freeze {member.name}")
        member.send(signal.SIGSTOP)
        self.advice_works(self.noticed(f"{member.name} is frozen", about("frozen")), lambda status: len(status.reports) == 3)

    def no_quorum(self):
        members = self.random.sample(self.site.members, self.random.choice([2, 3]))
        self.note(f"kill {', '.join(member.name for member in members)}")
        for member in members:
            member.kill()
        self.wait("the status says that the cluster does not serve", lambda status: not status.serves)
        time.sleep(self.random.uniform(0, 8))
        for member in members:
            member.start()

    def cut(self):
        members = self.random.sample(self.site.members, self.random.choice([1, 1, 2]))
        self.note(f"cut the network from the peers to {', '.join(member.name for member in members)}")
        for member in members:
            self.site.proxy.cut("peers", member.name)
        self.noticed("the network is cut", lambda status: not status.safe and about("cut")(status))
        self.site.proxy.heal()

    def wrong_clock(self):
        member, error = self.draw_member(), self.random.choice([-90, 90])
        self.note(f"set the clock of {member.name} off by {error} s")
        archives.set_clock(member.clock, error)
        self.noticed("a clock is wrong", about("clock off"))
        os.remove(member.clock)

    def empty_disk(self):
        member = self.draw_for_restart()
        self.note(f"replace the disk of {member.name} with an empty one")
        member.kill()
        shutil.rmtree(member.data)
        member.joined = self.site.members
        member.start()
        persist(f"{member.name} serves again", lambda: self.ledger.write(self.etcd, member))

    # The operator

    def move_leader(self):
        member = self.draw_member()
        self.note(f"transfer the leadership to {member.name}")

        def transfer():
            states = [self.etcd.call(one, "Status", api.StatusRequest()) for one in self.site.members]
            wanted = states[self.site.members.index(member)].header.member_id
            leader = next((one for one, state in zip(self.site.members, states) if state.leader == state.header.member_id), member)
            self.etcd.call(leader, "MoveLeader", api.MoveLeaderRequest(targetID=wanted), ROOT.split(":"))
        persist("a leadership transfer", transfer)

    def next_engine(self):
        engine = next(self.engines)
        self.note(f"switch to {engine}, write through every protocol at every member, and kill the leader")
        self.site.must("member", "engine", engine)
        crowd = [write_slowly(self, protocol, [member], 0.05) for protocol in self.protocols for member in self.site.members]
        time.sleep(1)

        def leading():
            states = {one: self.etcd.call(one, "Status", api.StatusRequest()) for one in self.site.members}
            return next((one for one, state in states.items() if state.leader == state.header.member_id), None)
        leader = cluster.wait_until("a leader", lambda: persist("asking for the leader", leading))
        leader.kill()
        for protocol, member in itertools.product(self.protocols, set(self.site.members) - {leader}):
            persist(f"a write under {engine} without its leader", lambda p=protocol, m=member: self.ledger.write(p, m))
        leader.start()
        time.sleep(1)
        for writer in crowd:
            writer.stop()

    def add_absent_member(self):
        self.note("add a member that never starts")
        self.site.must("member", "add", "absent", f"--peer-urls=https://127.0.0.1:{self.site.unused_port}", repeated="already")
        finding = self.noticed("the added member has not started", about("was added"))
        self.advice_works(finding, lambda status: len(status.document.get("members", [])) == 3)

    def restart_agent(self):
        self.note("kill and start the agent")
        self.site.agent.kill()
        self.site.start_agent()

    def dead_archiver(self):
        self.note("kill the archiver")
        began = archives.now_ms()
        self.wait("the archiver reports", lambda status: status.covered_ms >= began)
        self.site.archiver.kill()
        overdue = about("archive overdue")
        finding = self.noticed("the archiver has stopped", overdue)
        if self.random.random() < 0.5:  # the advice offers to retire it, or to start it
            self.advice_works(finding, lambda status: status.serves and not overdue(status))
        self.site.start_archiver()

    def restore_archive(self):
        self.note("kill the archiver, and restore the archive elsewhere")
        self.nothing_is_lost(self.site.members)
        self.archive_is_complete()
        self.site.start_archiver()
        self.delete_old_writes()


REQUIRED = ["fill_other", "expire_peers", "space_limit"]
STEPS = [*REQUIRED, "fill_etcd", "fill_history", "rate_limit", "missed_limit", "expire_some", "near_expiry", "damage_certificate",
         "down", "freeze", "no_quorum", "cut", "wrong_clock", "empty_disk", "move_leader", "add_absent_member", "restart_agent",
         "dead_archiver", "restore_archive", "next_engine"]


def plan(run, end):
    """The required steps, and one step under each engine. Then shuffled rounds of all steps until the time is over. The archive is
    checked last."""
    if run.arguments.steps:
        yield from run.arguments.steps
        return
    others = STEPS[len(REQUIRED):-1]
    deck = run.random.sample(others, len(others))
    first = [*REQUIRED, *(deck.pop() for _ in engine_rounds.ORDER[len(REQUIRED):])]
    for step in run.random.sample(first, len(first)):
        yield from ("next_engine", step)
    while time.monotonic() < end:
        yield deck.pop()
        deck = deck or run.random.sample(STEPS, len(STEPS))
    yield "restore_archive"


def test(run):
    began, steps = time.monotonic(), []

    def note(text):
        cluster.say(f"  {time.monotonic() - began:5.0f} s  {text}")
    site = Site(run)
    soak = Soak(site, lambda text: note(f"  {text}"))
    try:
        site.start()
        writers = [write_slowly(soak, client, site.members, 1.5) for client in soak.clients]
        soak.wait_healthy()
        for name in plan(run, began + run.arguments.seconds):
            steps.append(name)
            note(name)
            soak.random = random.Random(f"{run.arguments.seed} {len(steps)}")
            soak.renew_certificates()
            getattr(soak, name)()
            soak.random = random.Random(f"{run.arguments.seed} {len(steps)} repaired")
            soak.wait_healthy()
            soak.resources_are_bounded()
            soak.nothing_is_lost([soak.draw_member()])
            soak.act(restart=name != "next_engine" and sum(member.recent_restarts() for member in site.members) < 3)
            soak.wait_healthy()
        for writer in writers:
            writer.stop()
        soak.nothing_is_lost(site.members)
    except BaseException:
        cluster.say(f"the last status: {site.last_status}\nto repeat: --seed {run.arguments.seed} --steps {' '.join(steps)}")
        raise
    if not run.arguments.steps and not all(soak.counts.values()):
        raise cluster.Failure(f"a claim was never acted on: {soak.counts}")
    cluster.say(f"{len(steps)} steps, {soak.ledger.acknowledged} acknowledged writes, "
                + ", ".join(f"{count} {what}" for what, count in soak.counts.items()) + f"; peaks: {soak.peaks}")


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--seconds", type=int, default=cluster.by_level(120, 120, 1800), help="begin no drawn step after this time")
    parser.add_argument("--steps", nargs="+", choices=STEPS, metavar="STEP", help=f"run only these, in this order: {', '.join(STEPS)}")
    cluster.main(test, parser.parse_args())
