"""Writes, reads and compacts single keys through etcd's API."""
import etcd_api as api
import grpc


def compact(member):
    revision = member.api.Range(api.RangeRequest(key=b"a"), timeout=60).header.revision
    member.api.Compact(api.CompactionRequest(revision=revision), timeout=60)


def put(member, key, value, seconds=20):
    """The revision of the write."""
    with api.Api(member.endpoint) as one:
        return one.Put(api.PutRequest(key=key, value=value), timeout=seconds,
                       wait_for_ready=True).header.revision


def fails_to_put(member, seconds=3):
    try:
        put(member, b"nobody", b"decides", seconds)
    except grpc.RpcError:
        return True
    return False


def get(member, key):
    """Its revision and value, or None."""
    with api.Api(member.endpoint) as one:
        kvs = one.Range(api.RangeRequest(key=key), timeout=20, wait_for_ready=True).kvs
        return (kvs[0].mod_revision, kvs[0].value) if kvs else None
