#!/bin/sh
# One of N workers that count the words of a text in a shared folder. Nobody reduces before all have
# mapped. A worker that died is just started again: it counts once.
#   for i in 0 1 2; do ./count-words.sh job1 $i 3 /usr/share/common-licenses/GPL-3 & done; wait; head job1/result
set -e
job=$1 me=$2 n=$3 text=$4
mkdir -p "$job"
publish() { cat >"$job/.$1" && mv "$job/.$1" "$job/$1"; }

awk "NR % $n == $me" "$text" | tr -cs 'A-Za-z' '\n' | publish "mapped.$me"
synod barrier arrive "$job" --parties "$n" --as "worker$me" --phase 1

awk "length && length % $n == $me" "$job"/mapped.* | sort | uniq -c | publish "reduced.$me"
synod barrier arrive "$job" --parties "$n" --as "worker$me" --phase 2

[ "$me" != 0 ] || sort -rn "$job"/reduced.* | publish result
