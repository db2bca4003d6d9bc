#!/bin/sh
# Runs while its worker leads: gives each task that has no living worker to one of the candidates.
# The first comparison fences it: a master that was deposed, and does not know yet, assigns nothing.
echo "master with token $SYNOD_TOKEN"
while sleep 0.3; do
    living=$(etcdctl get --prefix pool/master/ --print-value-only) || continue
    etcdctl get --prefix pool/task/ | while read -r task && read -r worker; do
        echo "$living" | grep -qxF "$worker" || etcdctl txn >/dev/null <<END
create("$SYNOD_LOCK_KEY") = "$SYNOD_TOKEN"
value("$task") = "$worker"

put $task $(echo "$living" | shuf -n 1)


END
    done
done
