apiVersion: v2
name: synod
description: A Synod cluster with TLS and authentication, for clients of etcd, ZooKeeper, Consul and Redis streams
type: application
version: 0.9.0
appVersion: 0.9.0
# The image has no shell, so the preStop delay needs the sleep action.
kubeVersion: ">=1.30.0-0"
