#!/usr/bin/python3
"""`synod snapshot save` and `synod backup` report success only for a good backup, wherever they write it."""
import concurrent.futures
import fcntl
import hashlib
import json
import os
import pathlib
import pty
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc


class Commands:
    def __init__(self, run, endpoint):
        self.run, self.endpoint = run, endpoint

    def start(self, *words, stdout=subprocess.PIPE, stderr=subprocess.PIPE):
        return self.run.spawn([self.run.binary, *words, "--endpoints", self.endpoint], stdout=stdout, stderr=stderr)

    def __call__(self, *words, **streams):
        """The exit code, standard output and standard error."""
        process = self.start(*words, **streams)
        out, said = process.communicate(timeout=60)
        return process.returncode, out, (said or b"").decode()


def is_whole(data):
    return len(data) > 512 and hashlib.sha256(data[:-32]).digest() == data[-32:]


def standard_output(check, synod, folder):
    for name in ("-", "/dev/fd/1"):
        status, out, said = synod("snapshot", "save", name)
        check(f"{name} on a pipe gets only the snapshot", status == 0 and is_whole(out) and "standard output" in said, said)
        with open(folder / "redirected", "wb") as file:
            status, _, said = synod("snapshot", "save", name, stdout=file)
        check("and so does a file", status == 0 and is_whole((folder / "redirected").read_bytes()), said)
    master, terminal = pty.openpty()
    with open("/dev/full", "wb") as full:
        for words, streams, code, part in (
                (["--json"], {}, 2, "--json"), ([], {"stdout": terminal}, 1, "terminal"), ([], {"stdout": full}, 1, "No space"),
                ([], {"stderr": subprocess.STDOUT}, 1, "standard error")):
            status, out, said = synod("snapshot", "save", "-", *words, **streams)
            check(f"refused: {part}", status == code and part.encode() in said.encode() + (out or b""), said)
    os.close(master)
    os.close(terminal)
    process = synod.start("snapshot", "save", "-")
    process.stdout.close()
    check.equal("a closed pipe is a failure", process.wait(60), 1)
    process = synod.start("snapshot", "save", "-", "--timeout", "2s")
    first = process.stdout.read(100000)
    time.sleep(3)
    check("a slow reader is no timeout", is_whole(first + process.stdout.read()) and process.wait(60) == 0, process.stderr.read())
    check.equal("backup refuses -", synod("backup", "-")[0], 2)
    check("nothing is named -", not (folder / "-").exists())


def special_files(check, synod, folder):
    os.mkfifo(folder / "fifo")
    with open(folder / "copy", "wb") as copy:
        reader = synod.run.spawn(["cat", "fifo"], stdout=copy)
    status, _, said = synod("snapshot", "save", "fifo")
    check("a FIFO is written, not replaced", status == 0 and (folder / "fifo").is_fifo() and reader.wait(60) == 0
          and is_whole((folder / "copy").read_bytes()), said)
    (folder / "real").write_text("old")
    (folder / "directory").mkdir()
    for target, code in (("real", 0), ("/dev/null", 0), ("/dev/full", 1), ("missing", 1), ("directory", 1)):
        link = folder / f"to-{os.path.basename(target)}"
        link.symlink_to(target)
        status, _, said = synod("snapshot", "save", link)
        check(f"a link to {target} stays, and the exit code is {code}", status == code and link.is_symlink(), said)
    check("the link's target has the snapshot", is_whole((folder / "real").read_bytes()))
    check("a directory is refused", "synod backup" in synod("snapshot", "save", "directory")[2])
    with open(folder / "busy.part", "wb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        check("two commands do not share a file", "another command" in synod("snapshot", "save", "busy")[2])
    check("a leftover is no obstacle", synod("snapshot", "save", "busy")[0] == 0 and not list(folder.glob("*.part")))


def bad_servers(run, check, good, folder):
    """The server confirms its data only while it has the method Range."""
    replies = {}

    class Handler(grpc.GenericRpcHandler):
        def service(self, details):
            reply = replies.get(details.method.rpartition("/")[2])
            return None if reply is None else grpc.unary_stream_rpc_method_handler(lambda *_: iter([reply]))
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), [Handler()])
    synod = Commands(run, f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
    server.start()
    kept = folder / "kept"
    kept.mkdir()
    before = dict.fromkeys(["synod-20000101T000000Z.db", "unconfirmed.db", "single.db"], b"old")
    for name, content in before.items():
        (kept / name).write_bytes(content)
    noise = bytes(8192)
    for what, blob, left in (("a changed byte", good[:-99] + bytes([good[-99] ^ 1]) + good[-98:], 0), ("no checksum", good[:-32], 0),
                             ("nothing", b"", 0), ("half", good[:4096], 1), ("no database", noise + hashlib.sha256(noise).digest(), 0)):
        replies["Snapshot"] = api.SnapshotResponse(blob=blob, remaining_bytes=left).SerializeToString()
        saves = [] if what == "no database" else [("snapshot", "save", kept / "single.db"), ("snapshot", "save", "-")]
        for replies["Range"] in (b"", None):
            check.equal(f"{what}: every command fails", {synod(*words)[0] for words in (*saves, ("backup", kept, "--keep", "1"))}, {1})
        check("and changes no file", {one.name: one.read_bytes() for one in kept.iterdir()} == before, os.listdir(kept))
    replies["Snapshot"] = api.SnapshotResponse(blob=good).SerializeToString()
    check.equal("a good snapshot that is not confirmed fails", synod("backup", kept)[0], 1)
    check.equal("but is kept beside the other files", sorted(one.read_bytes() for one in kept.iterdir()), sorted([good, *before.values()]))
    server.stop(0)


def wrong_clock(check, synod, folder):
    dated = folder / "dated"
    dated.mkdir()
    names = [f"synod-{year}0101T000000Z.db" for year in (1970, 2001, 2998, 2999)]
    for name in names:
        synod("snapshot", "save", dated / name)
    status, out, said = synod("backup", dated, "--keep", "2")
    new = os.path.basename(out.decode().partition(":")[0])
    check.equal("later dates do not count towards --keep", sorted(os.listdir(dated)), [names[1], new, *names[2:]])
    check("and cause a warning", status == 0 and names[3] in said and "clock" in said, said)


def lost_data(run, check, synod, folder):
    kept = folder / "wiped"
    kept.mkdir()
    synod("snapshot", "save", full := kept / "synod-20010101T000000Z.db")
    empty = run.cluster(1, name="empty").start()
    status, _, said = Commands(run, empty.endpoints[0])("backup", kept, "--keep", "1")
    check("a backup of a wiped cluster does not replace a full one", status == 0 and full.exists() and "a former" in said, said)
    empty.stop()


def commented_settings(run, check):
    """systemd keeps a comment that follows a value in an EnvironmentFile."""
    def warnings(*words):
        settings = dict.fromkeys(["SYNOD_PASSWORD", "ETCD_NAME"], "hidden  # first")
        return subprocess.run([run.binary, *words], env={**run.environment(), **settings}, cwd=run.folder, capture_output=True,
                              text=True, timeout=60, check=False).stderr
    said = warnings("backup", "-")
    check("a command warns once, without the value", said.count("SYNOD_PASSWORD has a '#'") == 1 and "hidden" not in said, said)
    said = warnings("serve", "--version")
    check("a service warns in its log's format", "ETCD_NAME" in json.loads(said)["msg"], said)


def test(run):
    check, folder = cluster.Checks(), pathlib.Path(run.folder)
    member = run.cluster(1).start().members[0]
    synod = Commands(run, member.endpoint)
    synod("snapshot", "save", "small.db")
    bad_servers(run, check, (folder / "small.db").read_bytes(), folder)
    for n in range(20):
        member.api.Put(api.PutRequest(key=b"%d" % n, value=os.urandom(1000000)), timeout=20)
    wrong_clock(check, synod, folder)
    lost_data(run, check, synod, folder)
    special_files(check, synod, folder)
    standard_output(check, synod, folder)
    commented_settings(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
