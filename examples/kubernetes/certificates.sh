#!/bin/sh
# certificates.sh DIR ADDRESS...: an authority, a certificate for the member at each IP address, one
# for the API servers and one for root. What DIR has already stays, such as kubeadm's ca.crt and ca.key.
set -eu
[ $# -ge 2 ] || { echo "usage: $0 DIR ADDRESS..." >&2; exit 2; }
umask 077
mkdir -p "$1"
cd "$1"
shift

certificate() {
    name=$1
    shift
    [ -e "$name.crt" ] || openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
        -subj "/CN=$name" -keyout "$name.key" -out "$name.crt" "$@"
}

signed() {
    certificate "$@" -days 365 -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE
}

certificate ca -days 3650
signed root -addext extendedKeyUsage=clientAuth
signed kube-apiserver-etcd-client -addext extendedKeyUsage=clientAuth
for address; do
    signed "$address" -addext extendedKeyUsage=serverAuth,clientAuth -addext "subjectAltName=IP:$address"
done
