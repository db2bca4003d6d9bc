"""Rounds by python-etcd3; libraries_test.py says what a round is. Its client knows one endpoint, so
after an error the next one is tried."""
import itertools
import sys
import urllib.parse

import etcd3
import grpc


def one_round(client, key, value):
    lease = client.lease(3600)
    lease.refresh()
    put = client.put(key, value, lease)
    got, _ = client.get(key)
    seen = client.watch_once(key, timeout=10, start_revision=put.header.revision)
    try:
        client.put("forbidden", value)
    except grpc.RpcError as error:
        if error.code() == grpc.StatusCode.PERMISSION_DENIED:
            return f"{got.decode()} {seen.value.decode()}"
    return "error not denied"


def main(endpoints, authority, certificate, key, user, password):
    urls = itertools.cycle(map(urllib.parse.urlparse, endpoints.split(",")))
    client = None
    for line in sys.stdin:
        try:
            if client is None:
                url = next(urls)
                client = etcd3.client(url.hostname, url.port, ca_cert=authority, cert_cert=certificate,
                                      cert_key=key, user=user, password=password, timeout=10)
            print(one_round(client, user, line.strip()), flush=True)
        except (grpc.RpcError, etcd3.Etcd3Exception) as error:
            print("error", repr(str(error)), flush=True)
            client = None


main(*sys.argv[1:])
