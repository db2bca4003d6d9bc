"""Writes sets of keys, and finds out which of them a member has."""
import pathlib

import cluster
import etcd_api as api


def put(member, keys):
    with api.Api(member.endpoint) as one:
        for key in keys:
            one.Put(api.PutRequest(key=key, value=b"of " + key), timeout=20)


def keys_of(member):
    everything = api.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True)
    with api.Api(member.endpoint) as one:
        return {kv.key for kv in one.Range(everything, timeout=30).kvs}


def names(prefix, count=20):
    return {b"%s%03d" % (prefix, number) for number in range(count)}


def wait_logged(member, keys):
    """Any quorum commits a write, so even the leader may acknowledge it before its own log has it."""
    def logged():
        log = b"".join(path.read_bytes() for path in pathlib.Path(member.data, "log").glob("*.log"))
        return all(key in log for key in keys)
    cluster.wait_until(f"the log of {member.name} has all writes", logged)
