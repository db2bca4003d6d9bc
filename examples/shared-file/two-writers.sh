#!/bin/bash
# Two writers share a file under a lock, and the first one freezes for longer than its lease.
#   ./two-writers.sh unfenced      both are told that they wrote, and bob's word is lost
#   ./two-writers.sh fenced        ann is refused by her token, and bob's word stays
append=$(dirname "$0")/append.py mode=${1:?fenced or unfenced} file=$(mktemp)
echo '{"token": 0, "words": []}' >"$file"

coproc ann { exec synod lock "$file" --ttl 3s -- "$append" "$file" ann "$mode"; }
head -n 1 <&"${ann[0]}"
guard=$(pgrep -P "$ann_PID") # would kill her command in time, but freezes with her machine
kill -STOP "$ann_PID" "$guard" && echo "ann freezes"

synod lock "$file" -- "$append" "$file" bob "$mode" </dev/null

echo "ann goes on, before her synod lock can notice anything"
echo >&"${ann[1]}"
head -n 1 <&"${ann[0]}"
kill -CONT "$guard" "$ann_PID" && wait -f "$ann_PID"
cat "$file" && echo && rm "$file"
