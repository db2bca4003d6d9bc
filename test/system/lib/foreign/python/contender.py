"""ENDPOINTS NAME TTL: a contender by python-etcd3; lock_clients_test.py says what that is.

Its lock is one key, and looks at no line. Put under NAME/, that key makes all others wait; to wait for
them in turn takes the loop that doc/services/locks.md shows.
"""
import itertools
import select
import sys
import time

import etcd3

endpoints, name, ttl = sys.argv[1:]


def contend(client):
    lock = client.lock(name.removeprefix("/locks/") + "/python", ttl=int(ttl))
    if not lock.acquire(timeout=0):
        return
    while next(client.get_prefix(name + "/", sort_target="create", sort_order="ascend"))[0] != lock.uuid:
        if not lock.refresh()[0].TTL:
            return
        time.sleep(0.1)
    print(lock.key, f"{lock.lease.id:x}", flush=True)
    try:
        while not select.select([sys.stdin], [], [], 0.3)[0]:
            lock.refresh()
    finally:
        sys.stdin.readline()
    lock.release()
    time.sleep(0.5)  # it has no line, so the other one gets its turn like this


for endpoint in itertools.cycle(endpoints.split(",")):
    try:
        with etcd3.client(*endpoint.split(":"), timeout=2) as connected:
            contend(connected)
    except Exception as error:  # the library has no common class for them
        print(repr(error), file=sys.stderr)
    time.sleep(0.2)
