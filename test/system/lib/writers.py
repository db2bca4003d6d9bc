"""Clients that hold every failure against the cluster, unless the machine itself stood still."""
import os
import threading
import time

import grpc

import etcd_api as api


class Pulse(threading.Thread):
    """Writes and syncs a few bytes all the time, as members do."""

    def __init__(self, folder, patience):
        super().__init__(daemon=True)
        self.path, self.patience = os.path.join(folder, "pulse"), patience
        self.last, self.missed = time.monotonic(), 0.0

    def run(self):
        with open(self.path, "wb", buffering=0) as file:
            while True:
                file.write(b"pulse")
                os.fdatasync(file.fileno())
                self.beat()
                time.sleep(0.005)

    def beat(self):
        now = time.monotonic()
        if now - self.last > self.patience:
            self.missed = now
        self.last = now

    def steady(self, since):
        """Has the machine worked all the time?"""
        return self.missed < since and time.monotonic() - self.last <= self.patience


class Writer(threading.Thread):
    """Writes a key through one member and reads it back. Nothing may fail: requests wait while the
    leadership moves."""

    def __init__(self, member, pulse):
        super().__init__(daemon=True)
        self.member, self.pulse, self.running = member, pulse, True
        self.key = b"move/" + member.name.encode()
        self.count, self.longest, self.failures = 0, 0.0, []
        self.times = []  # when each write was acknowledged

    def run(self):
        with api.Api(self.member.endpoint) as one:
            while self.running:
                began = time.monotonic()
                try:
                    self.write(one, b"%d" % self.count)
                    self.count += 1
                except grpc.RpcError as error:
                    if self.pulse.steady(began):
                        self.failures.append(error.details())
                self.longest = max(self.longest, time.monotonic() - began)

    def write(self, one, value):
        one.Put(api.PutRequest(key=self.key, value=value), timeout=10)
        self.times.append(time.monotonic())
        found = one.Range(api.RangeRequest(key=self.key), timeout=10).kvs[0].value
        if found != value:
            self.failures.append(f"{value} was written, and then {found} read")
