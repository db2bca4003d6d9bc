#!/usr/bin/python3
"""A slip deletes nothing: an empty prefix needs --all-keys, and the commands for queues and for topics leave each other's
entries alone. A follower that has missed entries fails. With --upgrade, the cluster is at the previous release's version."""
import json
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import applications
import cluster
import releases

check = cluster.Checks()
REFUSED, USAGE, LOST = 1, 2, 76


def synod(made, words, *more, stdin=""):
    noun, *rest = words.split()
    return subprocess.run([made.run.binary, noun, "--timeout=60s", *rest, *more], env=applications.environment(made), input=stdin,
                          capture_output=True, text=True, timeout=120, check=False)


def must(made, words):
    return applications.synod(made, *words.split())


def shown(made, name):
    stream = json.loads(must(made, f"queue show {name} --json"))
    return {field: stream[field] for field in ("length", "delayed", "settings")}


def empty_prefixes(made):
    for name, words, more, stdin in (("del --prefix", "del --prefix", [""], ""), ("del --from-key", "del --from-key", [""], ""),
                                     ("txn", "txn", [], 'then put app/other v\nthen del "" --prefix\n')):
        must(made, "put app/k v")
        done = synod(made, words, *more, stdin=stdin)
        check(f"{name} refuses an empty key", done.returncode == USAGE and "--all-keys" in done.stderr, done.stderr)
        check.equal("and changes nothing", must(made, "get app/ --prefix --count-only").strip(), "1")
        done = synod(made, f"{words} --all-keys", *more, stdin=stdin.replace("then put app/other v", ""))
        check.equal("with --all-keys it deletes all", (done.returncode, must(made, "get app/ --prefix --count-only").strip()), (0, "0"))


def wrong_names(made):
    for right, add, wrong, keep in ("queue", "push", "topic", "all"), ("topic", "publish", "queue", "until-done"):
        name = f"app/{right}"
        first = must(made, f"{right} {add} {name} a b c d").split()[0]
        must(made, f"{right} {add} {name} later --delay 1h")
        delayed = json.loads(must(made, f"queue jobs {name} --state delayed --json"))["id"]
        before = shown(made, name)
        verbs = [f"remove {name} {first}", f"cancel {name} {delayed}", f"trim {name} --leave 2", f"trim {name} --upto {first}",
                 f"purge {name}", f"set {name} --max-length 1", f"set {name} --max-age 1ms", f"delete {name}"]
        for verb in *verbs, f"set {name} --keep {keep}":
            done = synod(made, f"{wrong} {verb}")
            check(f"{wrong} {verb} is refused", done.returncode == REFUSED and f"use `synod {right}`" in done.stderr, done.stderr)
        check.equal(f"the {right} is as it was", shown(made, name), before)
        check.equal(f"`synod {right}` does all that", [synod(made, f"{right} {verb}").returncode for verb in verbs], [0] * len(verbs))


def conversions(made):
    must(made, "topic publish app/both a")
    for noun, keep, queue in ("topic", "until-done", True), ("queue", "all", False):
        for _ in range(2):
            must(made, f"{noun} set app/both --keep {keep}")
        check.equal(f"{noun} set converts a stream, and can be repeated", shown(made, "app/both")["settings"]["queue"], queue)
    must(made, "queue set app/both --hold 1m")
    check("a topic can have workers", "done" in synod(made, "queue work app/both --drain -- true").stderr)
    must(made, "queue delete app/both --group workers")
    check.equal("and loses nothing with their group", shown(made, "app/both")["length"], 1)


def dead_letters(made):
    must(made, "queue set app/mail --dead app/mail.dead")
    must(made, "queue push app/mail a b")
    synod(made, "queue work app/mail --drain -- sh -c", "exit 65")
    check.equal("queue purge empties a dead-letter stream, and can be repeated",
                [must(made, "queue purge app/mail.dead") for _ in range(2)], ["2 removed\n", "0 removed\n"])


def gaps(made):
    ids = must(made, "topic publish app/log a b c d").split()
    must(made, f"topic trim app/log --upto {ids[1]}")
    done = synod(made, f"topic follow app/log --count 1 --from {ids[0]}")
    check("follow stops at a gap", (done.returncode, done.stdout) == (LOST, "") and "--skip-gaps" in done.stderr, done)
    for flags, warns in (f"--from {ids[0]} --skip-gaps", True), (f"--from {ids[1]}", False), ("--all", False):
        done = synod(made, f"topic follow app/log --count 1 {flags}")
        check.equal(f"follow {flags} goes on", (done.returncode, done.stdout, "removed" in done.stderr), (0, f"{ids[2]}  c\n", warns))
    must(made, f"topic remove app/log {ids[3]}")
    last = must(made, "topic publish app/log e").strip()
    check.equal("an earlier removal is no gap for --all", must(made, "topic follow app/log --all --count 2").split()[::2], [ids[2], last])

    follower = applications.Application(made, [made.run.binary, "topic", "follow", "app/log", "--all", "--timeout=60s"])
    follower.wait_for(last)
    must(made, "topic set app/log --max-length 1")
    must(made, "topic publish app/log missed kept")
    check.equal("a running follower stops too", follower.process.wait(60), LOST)

    revisions = [json.loads(must(made, f"put app/w {n} --json"))["header"]["revision"] for n in range(3)]
    made.as_root("compact", str(revisions[-1]))
    done = synod(made, f"watch app/w --count 1 --rev {revisions[0]}")
    check("so does a watch whose history is compacted", done.returncode == REFUSED and "compacted" in done.stderr, done)


def test(run):
    made = run.cluster(1, server=[releases.release(), "serve"] if run.arguments.upgrade else None).start()
    if run.arguments.upgrade:
        made.stop()
        made.server = None
        made.start()
    if not run.profile:  # its user may not delete all keys
        empty_prefixes(made)
    for part in wrong_names, conversions, dead_letters, gaps:
        part(made)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--upgrade", action="store_true", help="test a cluster whose upgrade is not finished")
    cluster.main(test, parser.parse_args())
