#!/usr/bin/python3
"""`synod quorum` as a command: what it says of each kind of quorum system, and its exit status.

No cluster is started. What a line may be is for test/unit/quorum/quorum_text_test.c to show; the figures are
recomputed here from their definition: one set of members after another fails.
"""
import argparse
import itertools
import json
import subprocess
import sys


def count(needed):
    return lambda left: len(left) >= needed


def weight(weights):
    return lambda left: 2 * sum(weights[i] for i in left) > sum(weights)


def groups(*sizes):
    starts = [sum(sizes[:i]) for i in range(len(sizes))]
    parts = [set(range(start, start + size)) for start, size in zip(starts, sizes)]
    return lambda left: 2 * sum(2 * len(part & left) > len(part) for part in parts) > len(parts)


# (system, members, who elects a leader, who accepts a write)
SYSTEMS = [
    ("majority", 1, count(1), count(1)),
    ("majority", 4, count(3), count(3)),
    ("q1=4 q2=2", 5, count(4), count(2)),
    ("q1=2 q2=4", 5, count(2), count(4)),
    ("q1=5 q2=1", 5, count(5), count(1)),
    ("weights m1=2 m2=1 m3=1", 3, weight([2, 1, 1]), weight([2, 1, 1])),
    ("weights m1=2 m2=1 m3=1 m4=1", 4, weight([2, 1, 1, 1]), weight([2, 1, 1, 1])),
    ("weights m1=3 m2=1 m3=1", 3, weight([3, 1, 1]), weight([3, 1, 1])),
    ("groups m1+m2+m3 m4+m5+m6 m7+m8+m9", 9, groups(3, 3, 3), groups(3, 3, 3)),
    ("groups m1+m2+m3+m4 m5 m6", 6, groups(4, 1, 1), groups(4, 1, 1)),
]

# (arguments, exit status, a part of the output)
CASES = [
    (["explain", "q1=4 q2=2", "--members", "5"], 0, "any 3"),
    (["explain", "q1=4", "q2=2", "--members", "5"], 0, "q1=4 q2=2, with 5 members"),
    (["explain", "weights a=2 b=1 c=1 d=1", "--members", "a,b,c,d"], 0, "without a b, writes stop"),
    (["explain", "q1=2 q2=4", "--members", "5"], 0, "zab engine does not support it, because two leaders could be elected"),
    (["explain", "majority", "--members", "3"], 0, "any 1"),
    (["explain", "q1=2 q2=2", "--members", "a,b,c,d"], 2, "a b could elect a leader that does not know what c d"),
    (["explain", "q1=2 q2=2"], 2, "--members 5"),
    (["explain", "majority", "--members", "21"], 2, "1 to 20"),
    (["explain", "majority", "--members", "0"], 2, "1 to 20"),
    (["explain", "x" * 2000, "--members", "3"], 2, "too long"),
    (["explain", "--members", "3"], 2, "explain SYSTEM"),
    (["praise", "majority", "--members", "3"], 2, "praise"),
    (["--help"], 0, "Examples"),
]


def run(binary, *arguments):
    done = subprocess.run([binary, "quorum", *arguments], capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, done.stdout + done.stderr


def survives(members, works):
    """How many may fail: whoever they are, and at best."""
    everybody = set(range(members))
    outcomes = [[works(everybody - set(failed)) for failed in itertools.combinations(everybody, number)]
                for number in range(members + 1)]
    return (max(n for n, works_without in enumerate(outcomes) if all(works_without)),
            max(n for n, works_without in enumerate(outcomes) if any(works_without)))


def expected(text, members, elects, accepts):
    writing = survives(members, accepts)
    electing = survives(members, lambda left: elects(left) and accepts(left))
    sets = [set(s) for n in range(members + 1) for s in itertools.combinations(range(members), n)]
    return {"text": text, "write_waits_for": members - writing[1], "write_waits_for_at_most": members - writing[0],
            "may_fail_while_leader_lives": writing[0], "may_fail_while_leader_lives_at_best": writing[1],
            "may_fail_with_leader": electing[0], "may_fail_with_leader_at_best": electing[1],
            "raft": not any(elects(s) and elects(set(range(members)) - s) for s in sets)}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--binary", required=True)
    binary = parser.parse_args().binary
    failed = []
    for arguments, status, part in CASES:
        got, output = run(binary, *arguments)
        if got != status or part not in output:
            failed.append(f"{arguments}: exit status {got}, not {status}, or no \"{part}\" in:\n{output}")
    for text, members, elects, accepts in SYSTEMS:
        _, output = run(binary, "explain", text, "--members", str(members), "--json")
        half = count(members // 2 + 1)
        wanted = {"members": [f"m{i + 1}" for i in range(members)],
                  "system": expected(text, members, elects, accepts),
                  "majority": expected("majority", members, half, half)}
        if json.loads(output) != wanted:
            failed.append(f"{text}: not {wanted}, but\n{output}")
    for problem in failed:
        print(problem)
    print(f"{len(CASES) + len(SYSTEMS) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


sys.exit(main())
