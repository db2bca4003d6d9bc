#!/usr/bin/python3
"""Redis's protocol, as far as no comparison with Redis 7.0 and nobody else's suite shows it: the ports, commands of
later versions (by their documentation), waiting, transactions, broadcasts, clients that misbehave, the death of the
leader under a library that speaks SENTINEL, users and TLS. The first member has threads even with --set=front-threads=0,
except under the production profile.
"""
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import production
import redis.sentinel
import resp
import tls_setup
import user_commands
from resp import Client, Error, Null, code, named

PIECE = "x" * 100000


def metric(member, name):
    return float(re.search(rf"(?m)^synod_front_{name} (\S+)", cluster.http_get(member.client_url + "/metrics", 30)[1])[1])


def await_blocked(member, count):
    client = Client(member.client_port)
    cluster.wait_until(f"{count} blocked", lambda: f"blocked_clients:{count}\r" in client("INFO clients"))


def ids(answer):
    """Of all entries in the answer of a read, in RESP 2."""
    return [entry[0] for _, entries in answer for entry in entries]


def typed(port, text, **options):
    client = Client(port, **options)
    if isinstance(client.socket, ssl.SSLSocket):  # members have no half-close with TLS
        client.socket.sendall(text + b"QUIT\r\n")
        answers = client.rest()
        return answers[:-1] if answers[-1:] == ["+OK"] else answers
    client.socket.sendall(text)
    client.socket.shutdown(socket.SHUT_WR)
    return client.rest()


def check_ports(check, member):
    profile, app = member.cluster.profile, production.APP
    flags = ["--tls", "--cacert", profile.ca, "--user", app.name, "--pass", app.password] if profile else []
    said = subprocess.run(["redis-cli", *flags, "-p", str(member.client_port), "XADD", "jobs", "*", "data", "hello"],
                          capture_output=True, text=True, check=True, timeout=60).stdout
    check("redis-cli adds an entry at the client port; its id is the time",
          abs(int(said.split("-")[0]) / 1000 - time.time()) < 600, said)
    check.equal("typed commands are answered, also when the client has stopped sending",
                typed(member.redis_port, b'PING\nXADD typed 1 f "a b"\r\nXRANGE typed - +\nDEL typed\n'),
                ["+PONG", "1-0", [["1-0", ["f", "a b"]]], 1])
    check.equal("a browser's post is not obeyed", typed(member.redis_port, b"POST / HTTP/1.1\r\n\r\nPING\r\n", user=None), [])
    check.equal("what is no request ends the connection, behind the answers before it",
                list(map(code, typed(member.client_port, resp.encode("DEL none") + b"*1\r\n$999999999\r\n"))), [0, "ERR"])
    check.equal("what libraries ask first", list(map(code, Client(member.redis_port).send(
        "HELLO 4", "SELECT 0", "SELECT 16", "CLIENT SETINFO LIB-NAME x", "CLIENT TRACKING on", "CLIENT SETNAME n",
        "CLIENT GETNAME", "CONFIG GET x", "COMMAND", "ROLE", "WAIT 1 0", "AUTH x", "QUIT", "PING").rest())),
        ["NOPROTO", "+OK", "ERR", "+OK", "ERR", "+OK", "n", [], [], ["master", 0, []], 1, "WRONGPASS" if profile else "ERR", "+OK"])


def check_later_commands(check, c):
    c.pipeline(*(f"XADD s {i} f v" for i in range(1, 10)), "XGROUP CREATE s g 0", "XGROUP CREATE s h 0",
               "XREADGROUP GROUP g a COUNT 8 STREAMS s >", "XREADGROUP GROUP h a COUNT 8 STREAMS s >")

    def pending(group):
        return [int(row[0][:-2]) for row in c(f"XPENDING s {group} - + 9")]
    check.equal("XACKDEL ACKED deletes what the last group settles",
                c.pipeline("XACKDEL s g ACKED IDS 2 1 77", "XACKDEL s h ACKED IDS 1 1", "XLEN s"), [[2, -1], [1], 8])
    check.equal("XDELEX", c.pipeline("XDELEX s ACKED IDS 2 2 9", "XDELEX s DELREF IDS 1 2", "XDELEX s IDS 2 3 3",
                                     "XDELEX none IDS 1 1"), [[2, 2], [1], [1, -1], [-1]])
    check.equal("trimming heeds references", c.pipeline("XTRIM s MAXLEN 0 ACKED", "XTRIM s MINID 5 DELREF"), [0, 1])
    check.equal("and only DELREF drops them", pending("h"), [3, 5, 6, 7, 8])
    c.pipeline("XACK s g 3", "XNACK s g SILENT IDS 1 5", "XNACK s g FAIL IDS 1 6", "XNACK s g FATAL IDS 1 7")
    check.equal("XNACK leaves entries without an owner", c("XPENDING s g - + 3"),
                [["5-0", "", -1, 0], ["6-0", "", -1, 1], ["7-0", "", -1, 2 ** 63 - 1]])
    claimed = c("XREADGROUP GROUP g b CLAIM 3600000 STREAMS s >")[0][1]
    check.equal("CLAIM brings them before new ones, with their earlier deliveries",
                [(entry[0], entry[3]) for entry in claimed], [("5-0", 0), ("6-0", 1), ("9-0", 0)])
    c.pipeline("XGROUP CREATE low g 0 MKSTREAM", "XADD low 1 f v", "XADD s 10 f v")
    check.equal("MAXCOUNT makes priorities", [ids(c("XREADGROUP GROUP g b MAXCOUNT 1 STREAMS s low > >")) for _ in "12"],
                [["10-0"], ["1-0"]])
    check.equal("MAXSIZE, and the last entry", [ids(c("XREAD MAXSIZE 1 STREAMS s low 0 0")), ids(c("XREAD STREAMS s +"))],
                [["5-0"], ["10-0"]])
    added = c.pipeline("XADD i IDMP p 1 * f v", "XADD i IDMP p 1 * f w", "XADD i IDMP q 1 * f v",
                       "XADD i IDMPAUTO p * a 1 b 2", "XADD i IDMPAUTO p * b 2 a 1", "XADD i IDMPAUTO p * a 2 b 1")
    check.equal("a repeat gets the first id", [added.index(one) for one in added], [0, 0, 2, 3, 3, 5])
    c("XREADGROUP GROUP g new STREAMS s >")
    check.equal("a consumer that never got anything was never active",
                [named(one)["inactive"] >= 0 for one in c("XINFO CONSUMERS s g")], [True, True, False])
    cluster.wait_until("idle times grow without traffic", lambda: named(c("XINFO CONSUMERS s g")[2])["idle"] > 50)


def check_waiting(check, made):
    first, *others = made.members
    second, third = sorted(others, key=lambda member, leader=made.leader(): member is leader)  # who sleeps does not lead
    c = Client(third.client_port)
    c("XGROUP CREATE w g 0 MKSTREAM")
    take = "XREADGROUP GROUP g a BLOCK 0 STREAMS w >"
    for behind in cluster.by_level([0], [0], [0, 5]):  # so much that its socket is not read any more
        gone = Client(first.client_port).send(take, *[["ECHO", PIECE]] * behind)
        await_blocked(first, 1)
        gone.close()
        await_blocked(first, 0)
    consumer = Client(first.client_port).send(take, "PING", take)
    reader = Client(second.client_port).send("XREAD BLOCK 0 STREAMS w $")
    await_blocked(second, 1)
    c("XADD w 1 f v")
    check.equal("who waits at other members gets an entry; who has gone does not",
                [ids(consumer.read()), consumer.read(), ids(reader.read())], [["1-0"], "+PONG", ["1-0"]])
    await_blocked(first, 1)
    c("XGROUP DESTROY w g")
    check.equal("a consumer hears that its group has gone", code(consumer.read()), "NOGROUP")
    reader.send("XLEN w").read()
    second.send(signal.SIGSTOP)
    c("XADD w 2 f v")
    reader.send("XLEN w")
    second.send(signal.SIGCONT)
    check.equal("a member that slept does not answer from the past", reader.read(), 2)


def check_order(check, made):
    clients = [Client(member.client_port) for member in made.members]
    listeners = [Client(member.client_port, 3) for member in made.members]
    for listener in listeners:
        listener("PSUBSCRIBE n?ws")
    for at, client in enumerate(clients):
        for i in range(20):
            client.send("MULTI", "XLEN t", "XADD t * f v", "XLEN t", f"PUBLISH news {at}.{i}", "XADD t * f v",
                        "XREAD BLOCK 0 STREAMS t $", "XLEN t", "EXEC")
    done = [[client.read() for _ in range(9)][-1] for client in clients for _ in range(20)]
    check.equal("nothing comes between the steps of transactions", sorted((d[0], d[2], d[6]) for d in done),
                [(n, n + 1, n + 2) for n in range(0, 120, 2)])
    order = [f"{i // 20}.{i % 20}" for i in sorted(range(60), key=lambda i: done[i][0])]
    check.equal("subscribers of all members hear the order of the log",
                [[listener.read()[3] for _ in range(60)] for listener in listeners], [order] * 3)
    answers = clients[0].pipeline("MULTI", *[f"XADD t * f {PIECE}"] * 20, "EXEC", "XLEN t")
    check.equal("a transaction that is too large is refused whole", list(map(code, answers[-2:])), ["EXECABORT", 120])
    taken = clients[0].pipeline("XGROUP CREATE t g 0", "XREADGROUP GROUP g c STREAMS t >", "MULTI",
                                *["XREADGROUP GROUP g c STREAMS t 0"] * 64, "EXEC")[-1]
    check.equal("its steps share what may be taken at once", sum(len(ids(one)) for one in taken), 4096)


def check_databases(check, made):
    c, listener = (Client(member.client_port) for member in made.members[:2])
    listener.pipeline("SELECT 15", "SUBSCRIBE room")
    check.equal("channels belong to no database", (c.pipeline("SELECT 1", "PUBLISH room m")[0], listener.read()),
                ("+OK", ["message", "room", "m"]))
    check("CLIENT INFO shows the database", " db=1 " in c("CLIENT INFO"))
    check.equal("streams exist only in database 0", list(map(code, c.pipeline(
        "XADD db 1 f v", "XLEN db", "FLUSHDB", "SELECT -1", "KEYS *", "SELECT 0", "XLEN db"))), ["ERR"] * 5 + ["+OK", 0])
    check.equal("also after a SELECT in a transaction", list(map(code, c.pipeline(
        "MULTI", "SELECT 1", "XADD db 1 f v", "EXEC", "XLEN db"))), ["+OK", "+QUEUED", "ERR", "EXECABORT", 0])
    check.equal("which can return to database 0", c.pipeline("SELECT 1", "MULTI", "SELECT 0", "XADD db 1 f v", "EXEC", "DEL db")[-2:],
                [["+OK", "1-0"], 1])


def check_counts(check, made):
    leader = made.leader()
    members = sorted(made.members, key=lambda member: member is not leader)
    askers, listeners = ([Client(member.client_port, 3) for member in members] for _ in "12")
    names = [f"c{i}" for i in range(4000)]  # more than one bulletin holds

    def await_counts(what, command, wanted):
        cluster.wait_until(what, lambda: all(asker(command)[1::2] == wanted for asker in askers))
    for listener in listeners:
        listener("SUBSCRIBE all")
    listeners[2]("SSUBSCRIBE all")
    await_counts("every member counts all subscribers", "PUBSUB NUMSUB all none", [3, 0])
    await_counts("and shard channels separately", "PUBSUB SHARDNUMSUB all", [1])
    listeners[1]("UNSUBSCRIBE all")
    await_counts("a subscriber that left is not counted", "PUBSUB NUMSUB all", [2])
    listeners[0].send(["SUBSCRIBE", *names])
    check.equal("many subscriptions are confirmed", [listeners[0].read()[1] for _ in names], names)
    await_counts("and counted", ["PUBSUB", "NUMSUB", *names], [1] * len(names))
    members[2].kill()
    askers.pop()
    await_counts("a dead member's subscribers are dropped", "PUBSUB NUMSUB all", [1])
    start(members[2])
    made.wait_ready()
    askers.append(Client(members[2].client_port, 3))
    await_counts("a restarted member learns the counts", ["PUBSUB", "NUMSUB", "all", *names], [1] * (len(names) + 1))
    for client in askers + listeners:
        client.close()


def check_many_streams(check, port):
    c = Client(port)
    c.pipeline(*(f"XADD many{i} 1 f v" for i in range(2100)))
    cursor, deleted = None, 0
    while cursor != "0":
        cursor, names = c(f"SCAN {cursor or 0} MATCH many*[05]")
        deleted += c(["DEL", "none", *names])
    check.equal("SCAN misses nothing while streams are deleted", deleted, 420)
    root = Client(port, user=production.ROOT)
    check.equal("FLUSHALL takes as many rounds as it needs", root.pipeline("FLUSHALL", "KEYS *"), ["+OK", []])


def check_greed(check, member):
    c = Client(member.client_port)
    check.equal("a pipeline may be written whole before anything is read",
                c.pipeline(*[["ECHO", PIECE]] * 200).count(PIECE), 200)
    c.pipeline(*[["XADD", "big", "*", "f", PIECE]] * 90)
    check("a range that is too large says what to do", "COUNT" in c("XRANGE big - +").text)
    check("XREAD gives a part instead", 0 < len(ids(c("XREAD STREAMS big 0"))) < 90)
    before = metric(member, "calls_cut_total")
    deaf = [Client(member.client_port).send(*[f"XRANGE big - + COUNT {80 - n}"] * 100) for n in range(4)]  # equal replies are shared
    cluster.wait_until("clients that do not read are cut off", lambda: metric(member, "calls_cut_total") > before)
    check("what waits for them stays within the budget", metric(member, "held_bytes") <= 16 << 20)
    for one in deaf:
        one.close()
    c("DEL big")
    slow = Client(member.client_port)
    slow("SUBSCRIBE flood")
    check("a subscriber that does not read is closed",
          any(c(["PUBLISH", "flood", PIECE * 10]) == 0 for _ in range(40)))
    cluster.wait_until("all of it is given back",
                       lambda: metric(member, "held_bytes") == 0 and metric(member, "input_bytes") < 10000)


def check_failover(check, made):
    """Programs as one would write them: they know three sentinels, and try again when a connection breaks."""
    options = {"socket_timeout": 30, **resp.library_options(made)}
    sentinel = redis.sentinel.Sentinel([("127.0.0.1", m.client_port) for m in made.members], min_other_sentinels=2,
                                       sentinel_kwargs=options, **options)
    server = sentinel.master_for("mymaster")
    server.xgroup_create("work", "g", 0, mkstream=True)
    sent, done, enough = [], [], threading.Event()

    def persistently(step):
        while True:  # it ends only behind a step that was answered
            try:
                step()
                if enough.is_set() and (step is publish or len(set(done)) >= len(sent)):
                    return
            except redis.RedisError:
                time.sleep(0.02)

    def publish():
        sent.append(server.execute_command("XADD", "work", "IDMP", "p", len(sent), "*", "job", len(sent)))

    def work():
        for place in "0>":
            for _, entries in server.xreadgroup("g", "worker", {"work": place}, block=20):
                for entry, _ in entries:
                    done.append(entry)
                    server.xack("work", "g", entry)
    threads = [threading.Thread(target=persistently, args=[step], daemon=True) for step in (publish, work)]
    for thread in threads:
        thread.start()

    def progress():
        before = len(done)
        cluster.wait_until("jobs are done", lambda: len(done) > before + 20)
    for _ in range(cluster.by_level(1, 1, 20)):
        progress()
        leader = made.leader()
        listener = Client(next(m for m in made.members if m is not leader).client_port)
        listener("SUBSCRIBE +switch-master")
        leader.kill()
        announced = listener.read()[2].split()
        progress()
        start(leader)
        made.wait_ready()
    check("the new leader is announced", announced[2] != announced[4] and f"{announced[3]}:{announced[4]}" in made.endpoints)
    enough.set()
    cluster.wait_until("all jobs are done", lambda: not any(thread.is_alive() for thread in threads))
    work()
    check.equal("each job is in the stream once", [entry for entry, _ in server.xrange("work")], sent)
    check.equal("and was done", (set(done), server.xpending("work", "g")["pending"]), (set(sent), 0))


def check_bench(check, run, made):
    port = resp.start_redis(run, "--appendonly", "yes", "--appendfsync", "always")
    for load in ("queue", "topic"):
        def figures():
            said = user_commands.must(user_commands.Shell(run, made)(
                   "bench", load, "--duration=200ms", "--publishers=2", "--consumers=2", "--backlog=100", "--json",
                   "--timeout=60s", f"--redis=redis://127.0.0.1:{port}", *made.client_flags()))
            return [name for name, one in json.loads(said).items() if one["consumed_per_second"] > 0]
        cluster.wait_until(f"bench {load} measures both", lambda: figures() == ["synod", "redis"])
    check.equal("synod bench leaves nothing behind", Client(port)("KEYS *"), [])


def check_wait(check, run):
    made = run.cluster(3, ["--engine=multipaxos"], "flexible").start()
    user_commands.must(user_commands.Shell(run, made)("member", "quorum", "q1=3", "q2=1", *made.client_flags(production.ROOT)))
    check.equal("WAIT counts only the replicas that a write quorum must have",
                Client(made.members[0].client_port).pipeline("XADD s 1 f v", "WAIT 1 0"), ["1-0", 0])


def check_users(check, run, made, authority):
    shell, member, secret = user_commands.Shell(run, made), made.members[0], user_commands.SECRETS
    early = Client(member.client_port).send("XREAD BLOCK 0 STREAMS secret $")
    user_commands.make_users(shell)
    root, app, listener = (Client(member.client_port) for _ in range(3))
    root.pipeline(f"AUTH root {secret['root']}", "XADD secret 1 f v", "XGROUP CREATE secret g 0")
    check.equal("who waited since before there were users gets nothing", code(early.read()), "NOAUTH")
    check.equal("logging in", list(map(code, app.pipeline(
        "XLEN app/s", "HELLO 3", "INFO", "AUTH app wrong", "AUTH nobody x", f"AUTH app {secret['app']}\0", "PING",
        f"AUTH app {secret['app']}", "XADD app/s 1 f v", "KEYS *", "SCAN 0"))),
        [*["NOAUTH"] * 3, *["WRONGPASS"] * 3, "NOAUTH", "+OK", "1-0", ["app/s"], ["0", ["app/s"]]])
    forbidden = ["XADD secret * f v", "XLEN secret", "XRANGE secret - +", "XREAD STREAMS app/s secret 0 0", "TYPE secret",
                 "XREADGROUP GROUP g c STREAMS secret >", "XREADGROUP GROUP g c STREAMS none >", "XACK secret g 1",
                 "XPENDING secret g", "XCLAIM secret g c 0 1 FORCE", "XAUTOCLAIM secret g c 0 0", "XINFO STREAM secret",
                 "XINFO GROUPS secret", "XINFO CONSUMERS secret g", "XGROUP DESTROY secret g", "XTRIM secret MAXLEN 0",
                 "XDEL secret 1", "XACKDEL secret g IDS 1 1", "XSETID secret 9", "EXISTS secret", "DEL app/s secret",
                 "FLUSHALL", "PUBLISH secret m", "SUBSCRIBE app/c secret", "PUBSUB NUMSUB secret", ["XLEN", ""]]
    check.equal("names are judged as keys are", [one for one in forbidden if code(app(one)) != "NOPERM"], [])
    answers = app.pipeline("MULTI", "DEL app/s", "DEL secret", "EXEC", "MULTI", "XADD app/s 2 f v", "XLEN app/s", "EXEC")
    check.equal("a transaction needs the rights for all of its writes", [code(answers[3]), answers[7]], ["EXECABORT", ["2-0", 2]])
    listener.pipeline(f"HELLO 3 AUTH app {secret['app']}", "PSUBSCRIBE *")
    root.pipeline("PUBLISH secret m", "PUBLISH app/c m")
    check.equal("a pattern brings only what may be read", listener.read(), ["pmessage", "*", "app/c", "m"])
    check.equal("RESET logs out", code(root.pipeline("RESET", "XLEN secret")[1]), "NOAUTH")

    context = ssl.create_default_context(cafile=authority.path)
    try:
        check("TLS wants a certificate", False, Client(member.redis_port, tls=context)("PING"))
    except OSError:
        check("TLS wants a certificate", True)
    context.load_cert_chain(*authority.issue("app")[1::2])
    for port in (member.client_port, made.members[1].redis_port):
        check.equal("which says who the client is",
                    list(map(code, Client(port, tls=context).pipeline("XLEN app/s", "XLEN secret"))), [2, "NOPERM"])
    user_commands.must(shell("user", "passwd", "app", user="root", stdin=secret["new"] + "\n"))
    check.equal("a new password ends the login", code(app("XLEN app/s")), "NOAUTH")
    check.equal("and closes who only listens", listener.rest(), [])
    log = member.log_tail(1000)
    check("the audit log has logins, and no password", '"command":"auth","name":"app"' in log and secret["app"] not in log)
    user_commands.must(shell("auth", "disable", user="root"))


def check_no_quorum(check, made):
    last, *others = sorted(made.members, key=lambda member, leader=made.leader(): member is leader)
    c, listener = Client(last.client_port), Client(last.client_port)
    cluster.wait_until("nobody has to log in", lambda: c("XLEN s") == 0)
    listener("SUBSCRIBE news")
    unsure = Client(last.client_port)  # a login needs a quorum
    unsure("PING")
    late = Client(last.client_port)
    late("PING")
    stopped = Client(others[0].client_port).send("XREAD BLOCK 0 STREAMS s $")
    await_blocked(others[0], 1)
    check.equal("a member stops although a client waits", (others[0].stop(), stopped.rest()), (-signal.SIGTERM, []))
    others[1].kill()
    unsure.send("XADD s * f v")
    check.equal("a member that is cut off closes subscribers", listener.rest(), [])
    check.equal("and sends others away", c.pipeline("XADD s * f v", "XLEN s", "SENTINEL get-master-addr-by-name any"),
                [Error("TRYAGAIN no leader; nothing was changed")] * 2 + [Null("*")])
    check.equal("a subscription that fails closes its connection", late.send("SUBSCRIBE news", "PING").rest(), [])
    check.equal("also after a login that has failed for lack of a quorum", list(map(code, Client(last.client_port, user=None).send(
        "AUTH app any", "SUBSCRIBE news", "QUIT").rest())), ["TRYAGAIN"])
    if cluster.LEVEL == "nightly":  # it takes as long as a request may
        check("a write that may still be applied says so", unsure.read().text.startswith("ERR outcome unknown"))


def check_limits(check, run):
    """A member with 200 descriptors and 8 MiB for its data."""
    made = run.cluster(1, [f"--quota-backend-bytes={8 << 20}"], "small", server=["prlimit", "--nofile=200", *run.server])
    member, = made.start().members
    c = Client(member.client_port)
    add = ["XADD", "s", "*", "f", PIECE]
    check("publishers are refused before the quota is used up", any(code(c(add)) == "OOM" for _ in range(80)))
    check.equal("a transaction then is refused whole, and deleting works",
                list(map(code, c.pipeline("MULTI", "DEL s", add, "EXEC", "DEL none", add, "DEL s")[3:])), ["OOM", 0, "OOM", 1])
    crowd = []
    try:
        while True:
            crowd.append(Client(member.client_port, 3))
    except (ConnectionError, ssl.SSLEOFError):
        check("connections leave descriptors for the log and for probes",
              c("XADD s 1 f v") == "1-0" and metric(member, "connections_refused_total") > 0)


def start(member):
    address = f"127.0.0.1:{member.redis_port}"
    api.SECURED[address] = member.cluster.access
    if member.cluster.profile:
        member.start("--listen-redis-urls", f"rediss://{address}")
    else:
        member.start("--listen-client-urls", f"{member.client_url},https://{member.endpoint}",
                     "--listen-redis-urls", f"redis://{address},rediss://{address}",
                     *["--front-threads=2"] * (member is member.cluster.members[0]))


def start_cluster(run, authority, **options):
    made = run.cluster(extra=["--bcrypt-cost=4", "--audit-log=admin", f"--quota-backend-bytes={256 << 20}"], **options)
    if not made.profile:
        _, certificate, _, key = authority.issue("server")
        made.extra += ["--cert-file", certificate, "--key-file", key, "--client-cert-auth", "--trusted-ca-file", authority.path]
    for member, member.redis_port in zip(made.members, run.take_ports(3)):
        start(member)
    return made.wait_ready()


def test(run):
    check = cluster.Checks()
    authority = tls_setup.Authority(run.folder, "authority")
    made = start_cluster(run, authority)
    for member in made.members[:2]:
        check_ports(check, member)
    check_later_commands(check, Client(made.members[1].client_port))
    check_waiting(check, made)
    check_order(check, made)
    check_databases(check, made)
    check_counts(check, made)
    check_many_streams(check, made.members[0].client_port)
    check_failover(check, made)
    for member in made.members[:cluster.by_level(1, 1, 2)]:
        check_greed(check, member)
    check_bench(check, run, made)
    if run.profile:  # this part enables authentication itself, and needs client certificates
        own = start_cluster(run, authority, name="users", plain=True)
        check_users(check, run, own, authority)
        own.stop()
    else:
        check_users(check, run, made, authority)
    check_no_quorum(check, made)
    check_limits(check, run)
    check_wait(check, run)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
