#!/usr/bin/python3
"""A client that cannot reach a member gives advice only on evidence, and a slow name lookup delays nothing else.

It runs in a network and a mount namespace of its own, whose name server never answers.
"""
import os
import signal
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster


def synod(run, *words):
    began = time.monotonic()
    done = subprocess.run([run.binary, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False,
                          env=run.environment())
    return done.returncode, " ".join((done.stdout + done.stderr).split()), time.monotonic() - began


def listener(run, answer=None):
    """Reads from each client, sends what `answer` returns, and closes. Without `answer` it is like a frozen process."""
    server = socket.create_server(("127.0.0.1", run.take_ports(1)[0]))

    def serve():
        while answer:
            with server.accept()[0] as client:
                client.sendall(answer(client.recv(4096)))

    threading.Thread(target=serve, daemon=True).start()
    return server, f"127.0.0.1:{server.getsockname()[1]}"


def advice(run, check):
    def alert(number):
        return lambda request: bytes([21, 3, 3, 0, 2, 2, number]) if request[:1] == b"\x16" else b""

    for what, answer, scheme, wanted, unwanted in (
            ("a server that closes is not taken for TLS", lambda _: b"", "http", "closed the connection", ("TLS", "start the")),
            ("one that answers only a handshake is", alert(50), "http", "use https:// with --cacert", ("start the",)),
            ("a frozen server is not taken for plaintext", None, "https", "not responding", ("http://", "start the")),
            ("a refused TLS version is not blamed on certificates", alert(70), "https", "protocol version", ("--cert", "start the"))):
        _keep_open, endpoint = listener(run, answer)
        for words in (["status"], ["get", "k"]):
            code, text, _ = synod(run, *words, "--timeout=1s", f"--endpoints={scheme}://{endpoint}")
            check(f"{words[0]}: {what}", code == 4 and wanted in text and not any(each in text for each in unwanted), text)
    nobody = f"--endpoints=127.0.0.1:{run.take_ports(1)[0]}"
    text = synod(run, "status", nobody)[1]
    check("refused connections are a reason to start the members", "start the members" in text, text)
    text = synod(run, "top", "--user=root:secret", nobody)[1]
    check("and none to suspect the quorum", "connection refused" in text and "quorum" not in text, text)

    made = run.cluster(size=1, name="plain").start()
    member = made.members[0]
    text = synod(run, "get", "k", "--timeout=1s", f"--endpoints=https://{member.endpoint}")[1]
    check("a plaintext member is recognized", "does not speak TLS" in text, text)
    member.process.send_signal(signal.SIGSTOP)
    threading.Timer(0.5, member.kill).start()
    text = synod(run, "status", f"--endpoints={member.endpoint}")[1]
    check("a member that is killed during the handshake is not taken for TLS", "No status" in text and "TLS" not in text, text)


def slow_names(run, check):
    silent = socket.socket(type=socket.SOCK_DGRAM)
    silent.bind(("127.0.0.1", 53))
    for name, text in (("resolv.conf", "nameserver 127.0.0.1\noptions timeout:30 attempts:1\n"),
                       ("nsswitch.conf", "hosts: files dns\n"), ("hosts", "127.0.0.1 localhost quick.test\n")):
        with open(os.path.join(run.folder, name), "w", encoding="ascii") as file:
            file.write(text)
        subprocess.run(["mount", "--bind", file.name, f"/etc/{name}"], check=True)
    made = run.cluster(size=1, name="names").start()
    port = made.members[0].client_port
    both = f"--endpoints=slow.test:{port},quick.test:{port}"
    code, text, took = synod(run, "put", "k", "v", both)
    check("a write passes over a slow name", code == 0 and took < 10, (text, took))
    code, text, took = synod(run, "status", both)
    check("the status misses only that name", code == 0 and took < 15 and text.count("No status") == 1 and "resolve" in text, (text, took))
    for words in (["get", "k"], ["status"]):
        code, text, took = synod(run, *words, "--timeout=1s", f"--endpoints=slow.test:{port}")
        check(f"{words[0]} ends during the lookup, and names it", code == 4 and took < 10 and "resolve" in text and "start" not in text,
              (text, took))
    silent.setblocking(False)
    questions = 0
    for measured in (False, True):
        if measured:
            synod(run, "get", "k", "--timeout=2s", f"--endpoints=a.test:{port},b.test:{port}")
        try:
            while silent.recv(512):
                questions += measured
        except BlockingIOError:
            pass
    check("retries wait for the first lookup of a name", 2 <= questions <= 4, questions)
    made.stop()


def test(run):
    check = cluster.Checks()
    cluster.side_by_side([lambda part=part: part(run, check) for part in (advice, slow_names)], 120)
    check.finish()


if __name__ == "__main__":
    cluster.in_namespaces("--net", "--mount")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
