"""redis-py for sentinel_clients_test.py, which describes the arguments and the output."""
import itertools
import os
import sys
import threading
import time

import redis

stream, name, *addresses = sys.argv[1:]
sentinel = redis.Sentinel([(host, int(port)) for host, port in (address.split(":") for address in addresses)],
                          sentinel_kwargs={"socket_timeout": 0.5})
client = sentinel.master_for(name, socket_timeout=3, decode_responses=True)
numbers, last = itertools.count(1), "0"


def say(line):
    os.write(1, f"{line}\n".encode())


def write():
    number = next(numbers)
    client.xadd(stream, {"n": number})
    say(f"acked {number}")
    time.sleep(0.05)


def read():
    global last
    for _, entries in client.xread({stream: last}, block=1000):
        for entry, fields in entries:
            say(f"read {fields['n']}")
            last = entry


def repeat(call):
    while True:
        try:
            call()
        except redis.RedisError as error:
            say(f"failed {call.__name__}: {error!r}")
            time.sleep(0.1)


threading.Thread(target=repeat, args=[read]).start()
repeat(write)
