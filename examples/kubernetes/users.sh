#!/bin/sh
# users.sh: lets only root and the API servers use the cluster at SYNOD_ENDPOINTS, each known by its
# certificate. The API server needs the role root, because it is the one that compacts.
set -eu
synod role add root
for user in root kube-apiserver-etcd-client; do
    synod user add "$user" --no-password
    synod user grant "$user" root
done
synod auth enable
