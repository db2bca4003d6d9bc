#!/bin/sh
# One worker of a pool. Every worker is also a candidate for master, who hands out the tasks.
#   ./worker.sh ann & ./worker.sh bob &
#   etcdctl put pool/task/1 nobody          then kill a worker, the master, or a member of the cluster
me=$1
while :; do synod elect pool/master "$me" --ttl 3s -- "$(dirname "$0")/master.sh"; sleep 1; done &
candidate=$!
trap 'kill $candidate $(pgrep -P $candidate); exit' INT TERM

while sleep 0.3; do
    etcdctl get --prefix pool/task/ | while read -r task && read -r worker; do
        [ "$worker" = "$me" ] && echo "$me does $task" && etcdctl del "$task" >/dev/null
    done
done
