#!/usr/bin/python3
"""2,000 stalled connections do not take a member past the 1 GiB of the Kubernetes manifest.

The member has the manifest's quota and a well-filled store. Each connection asks for several lists. It either never opens its
HTTP/2 windows, or opens them wide and never reads its socket. A container is also charged for the kernel's send queues.
Meanwhile other clients are served. Most of the time goes to TLS handshakes.
"""
import os
import pathlib
import re
import resource
import selectors
import ssl
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import http2
from member_process import peak_resident
from slow_readers import QUOTA, connect, metric, window

MIB = 1 << 20
LIMIT = 4 * QUOTA
CLIENTS = 2000
LISTS = 8
VALUE = 10_000
KEYS = 100  # of one list
WIDE = 2**31 - 1
WINDOWS = {"mixed": [0, WIDE], "closed-windows": [0], "unread-sockets": [WIDE]}
LIST = api.RangeRequest(key=b"0/", range_end=b"00")


def fill(member):
    for batch in range(QUOTA * 4 // 5 // (KEYS * VALUE)):
        member.api.Txn(api.TxnRequest(success=[api.RequestOp(request_put=api.PutRequest(key=b"%d/%d" % (batch, i), value=os.urandom(VALUE)))
                                               for i in range(KEYS)]), timeout=120)


def send_queues(member):
    """Includes sockets that the member has closed."""
    rows = map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines())
    return sum({row[2]: int(row[4][:8], 16) for row in rows if row[1].endswith(f":{member.client_port:04X}")}.values())


def crowd(member, windows, lists):
    """Connects all clients first, so that their requests arrive together."""
    access, clients = member.cluster.access, []
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE  # saves a third of the handshake
    for number in range(CLIENTS):
        client = connect(member.client_port)
        clients.append(tls.wrap_socket(client) if access else client)
        clients[-1].sendall(window(windows[number % len(windows)]) + http2.frame(http2.SETTINGS, flags=1))
    token = [(name.encode(), value.encode()) for name, value in (access.app if access else ())]
    body = LIST.ByteSize().to_bytes(5, "big") + LIST.SerializeToString()
    requests = b"".join(http2.call(body, 2 * i + 1, extra=token) for i in range(lists))
    for client in clients:
        client.sendall(requests)
    return clients


def leave(member, clients):
    for client in clients:
        client.close()
    cluster.wait_until("the calls have ended", lambda: metric(member, "calls") == 0)


def stalled(check, member, windows):
    """Calls take turns, so the crowd's have had many while another client reads 10 lists in a row."""
    clients = crowd(member, windows, LISTS)
    cluster.wait_until("the crowd's calls", lambda: metric(member, "calls") > CLIENTS)
    queued, served = send_queues(member), True
    for _ in range(10):
        served &= len(member.api.Range(api.RangeRequest(key=b"0/0"), timeout=120).kvs) == 1
        served &= len(member.api.Range(LIST, timeout=120).kvs) == KEYS
        queued = max(queued, send_queues(member))
    check("small reads and lists are served", served)
    cluster.say(f"  {metric(member, 'calls'):.0f} calls wait, and {metric(member, 'calls_cut_total'):.0f} clients were cut off")
    resident = peak_resident(member)
    if re.search(rb"__[at]san_init", pathlib.Path(member.cluster.run.binary).read_bytes()):
        cluster.skip_part("the bound on memory: a sanitizer keeps freed memory")
    else:
        check(f"at most {resident // MIB} MiB resident and {queued // MIB} MiB in send queues", resident + queued < LIMIT)
    leave(member, clients)


def readers(check, member):
    size = member.api.Range(LIST, timeout=120).ByteSize()
    left = dict.fromkeys(crowd(member, [WIDE], 1), size)
    with selectors.DefaultSelector() as selector:
        for client in left:
            client.setblocking(False)
            selector.register(client, selectors.EVENT_READ)
        while selector.get_map() and (ready := selector.select(120)):
            for key, _ in ready:
                try:
                    got = len(key.fileobj.recv(1 << 16))
                except ssl.SSLWantReadError:
                    continue
                except OSError:
                    got = 0
                left[key.fileobj] -= got
                if got == 0 or left[key.fileobj] <= 0:
                    selector.unregister(key.fileobj)
    check.equal(f"readers that failed, and that were cut off (at most {peak_resident(member) // MIB} MiB resident)",
                (sum(rest > 0 for rest in left.values()), metric(member, "calls_cut_total")), (0, 0))
    leave(member, left)


def test(run):
    check = cluster.Checks()
    descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if descriptors < 4 * CLIENTS:
        raise cluster.Unavailable(f"it needs a limit of {4 * CLIENTS} open files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    member = run.cluster(1, extra=["--quota-backend-bytes", str(QUOTA)]).start().members[0]
    fill(member)
    cluster.say(f"  the store has {member.status(60).dbSize // MIB} MiB; at most {peak_resident(member) // MIB} MiB resident")
    if run.arguments.crowd == "readers":
        readers(check, member)
    else:
        stalled(check, member, WINDOWS[run.arguments.crowd])
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--crowd", choices=[*WINDOWS, "readers"], default="mixed",
                        help="readers: the clients do read, and each must get one list of 1 MB (default: mixed)")
    cluster.main(test, parser.parse_args())
