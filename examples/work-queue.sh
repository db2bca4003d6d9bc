#!/bin/bash
# A work queue whose workers are killed while they work. No job is lost, and the one that always
# fails ends as a dead letter.
#
# Needs `synod` in PATH and a cluster: the quickstart's, or the one that SYNOD_ENDPOINTS names.
set -eu
queue=example-$$
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; rm -r "$PWD"' EXIT

# A job returns when its worker has been silent for a second, but not for ever.
synod queue set "$queue" --hold 1s --max-deliveries 8 >/dev/null
synod queue push "$queue" photo-{1..12} broken >/dev/null

# A job comes on standard input; exit code 0 says that it is done.
cat >resize <<'END'
photo=$(cat)
echo "$photo" >working
sleep "$1"
[ "$photo" != broken ] && touch "$photo.small"
END

for worker in 1 2 3; do
    rm -f working
    synod queue work "$queue" -- sh resize 600 &
    until [ -s working ]; do sleep 0.05; done
    kill -9 $!
    wait $! 2>/dev/null || true
    echo "killed worker $worker in the middle of $(cat working)"
done

synod queue work "$queue" --jobs 4 --backoff 1ms --drain -- sh resize 0.01
synod queue show "$queue"
synod queue delete "$queue" >/dev/null
resized=(photo-*.small)
echo "${#resized[@]} of 12 photos are resized"
[ "${#resized[@]}" = 12 ]
