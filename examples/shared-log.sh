#!/bin/bash
# A log that three subscribers print alike: three writers publish at the same time, each through
# another member, and everybody sees one order.
#
# Needs `synod` in PATH and a cluster: the quickstart's, or the one that SYNOD_ENDPOINTS names.
set -eu
IFS=, read -ra members <<<"${SYNOD_ENDPOINTS:-127.0.0.1:2379}"
topic=example-$$
cd "$(mktemp -d)"
trap 'rm -r "$PWD"' EXIT

names=(ann bob cho)
for i in 0 1 2; do
    member=${members[i % ${#members[@]}]}
    synod topic follow "$topic" --all --count 15 --endpoints "$member" >"${names[i]}" &
    synod topic publish "$topic" "${names[i]}-"{1..5} --endpoints "$member" >/dev/null &
done
wait

paste "${names[@]}"
synod topic delete "$topic" >/dev/null
cmp ann bob
cmp ann cho
echo "all three have printed the same $(wc -l <ann) lines"
