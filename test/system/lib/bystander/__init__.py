"""An application that uses every pattern while an operator's tool runs beside it, and reports what the tool has broken.

    bystander.install(run, build)
    app = bystander.Bystander().start(addresses)
    ...                                    # run the tool
    app.verify(check, "after the tool")

Each part is under a prefix, so that a tool can be given some of them:

| Prefix | Parts |
|---|---|
| LIVE | A lock through etcd's API, a lock through Synod's, an election, a group, a barrier and etcd keys |
| WORK | A queue with its results, a held job, a Redis stream and a pending Redis entry |
| MACHINE | A state machine with two replicas |
| ZNODES | A ZooKeeper lock and znodes |
| CONSUL | A Consul lock and Consul keys |

Each lock, the election, the held job and the pending entry has a holder and a contender.
"""
from .application import Bystander
from .clients import CONSUL, LIVE, MACHINE, PREFIX, TTL, WORK, ZNODES, Addresses, install
from .part import Actor, Fault, Finding

__all__ = ["CONSUL", "LIVE", "MACHINE", "PREFIX", "TTL", "WORK", "ZNODES", "Actor", "Addresses", "Bystander", "Fault", "Finding", "install"]
