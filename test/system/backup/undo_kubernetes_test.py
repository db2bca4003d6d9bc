#!/usr/bin/python3
"""A Kubernetes namespace is deleted, and `synod undo` brings it back under a running API server."""
import json
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from kube_apiserver import EXAMPLE, KUBERNETES, Kubernetes, Storage, example_flags, execute, programs, with_members

NAMESPACES = "/api/v1/namespaces/"
KINDS = ("configmaps", "secrets")


def contents(kube, namespace):
    return {(kind, name): (item["metadata"]["uid"], item["data"]) for kind in KINDS
            for name, item in kube.objects(f"{NAMESPACES}{namespace}/{kind}").items()}


def elections(check, kube, storage):
    leases, config_maps = "/apis/coordination.k8s.io/v1/namespaces/shop/leases", NAMESPACES + "shop/configmaps"

    def lease(holder):
        return {"metadata": {"name": "lock"}, "spec": {"holderIdentity": holder}}

    def config_map(holder):
        return {"metadata": {"name": "lock", "annotations": {"control-plane.alpha.kubernetes.io/leader": holder}}}
    kube.insist("POST", leases, lease("ann"))
    kube.insist("POST", config_maps, config_map("ann"))
    storage.as_root("sh", "-c", "synod get /registry/leases/shop/lock --value-only | synod put /other/leases/shop/lock --file -")
    then = time.time()
    kube.insist("PATCH", leases + "/lock", lease("bob"))
    kube.insist("PATCH", config_maps + "/lock", config_map("bob"))
    storage.as_root("synod", "del", "/other/leases/shop/lock")
    done = json.loads(storage.as_root("synod", "undo", "/", "--as-of", f"@{then:.3f}", "--match", "*/shop/lock", "--apply", "--json"))
    check.equal("elections are skipped, also under another prefix", [key["action"] for key in done["keys"]], ["skip"] * 3)
    check.equal("the Lease keeps its holder", json.loads(kube.insist("GET", leases + "/lock"))["spec"]["holderIdentity"], "bob")


def test(run):
    check = cluster.Checks()
    folder = programs(run)
    execute(run, os.path.join(EXAMPLE, "certificates.sh"), "pki", "127.0.0.1")
    storage = Storage(run, "main")
    kube = Kubernetes(run, folder, [*with_members(example_flags("apiserver.flags"), storage, storage), "--etcd-compaction-interval=1h"])
    kube.spawn("kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false",
               "--controllers=namespace-controller,garbage-collector-controller,serviceaccount-controller")
    for namespace in ("shop", "shop2"):
        kube.insist("POST", NAMESPACES, {"metadata": {"name": namespace}})
        for kind in KINDS:
            for i in range(3):
                kube.insist("POST", f"{NAMESPACES}{namespace}/{kind}", {"metadata": {"name": f"item-{i}"}, "data": {"key": f"abc{i}"}})
    before, then = contents(kube, "shop"), time.time()
    kube.insist("DELETE", NAMESPACES + "shop2/configmaps/item-0")
    kube.insist("DELETE", NAMESPACES + "shop")
    cluster.wait_until("the namespace is gone", lambda: "shop" not in kube.objects(NAMESPACES), 300, 1)
    check.equal("its objects are gone", contents(kube, "shop"), {})
    other = contents(kube, "shop2")

    preview = storage.as_root("synod", "undo", "/registry/", "--as-of", f"@{then:.3f}",
                              "--match", "/registry/*/shop/*", "--match", "/registry/namespaces/shop")
    cluster.say(preview)
    cluster.say(storage.as_root("sh", "-c", preview.splitlines()[-1]))
    check.equal("the API server shows the same objects", contents(kube, "shop"), before)
    check.equal("the namespace is active", json.loads(kube.insist("GET", NAMESPACES + "shop"))["status"]["phase"], "Active")
    check("a restored object can be changed", kube.attempt("PATCH", NAMESPACES + "shop/configmaps/item-1", {"data": {"key": "new"}}))
    check.equal("the other namespace is not reverted", contents(kube, "shop2"), other)
    elections(check, kube, storage)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--kubernetes", metavar="DIR", type=os.path.abspath,
                        help=f"has kube-apiserver and kube-controller-manager (default: {KUBERNETES} from PATH or conda-forge)")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
