#!/usr/bin/env python3
"""synod lock FILE -- append.py FILE WORD fenced|unfenced: reads a list, and writes it back with one more word."""
import fcntl
import json
import os
import sys

path, word, mode = sys.argv[1:]
token = int(os.environ["SYNOD_TOKEN"])


def storage(words=None):
    """One request to whoever keeps the file. To fence is to refuse a token below the greatest seen."""
    with open(path, "r+", encoding="utf-8") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        kept = json.load(file)
        if mode == "fenced" and token < kept["token"]:
            print(f"{word} is refused: token {token} is older than {kept['token']}")
            sys.exit(1)
        file.seek(0)
        json.dump({"token": token, "words": words or kept["words"]}, file)
        file.truncate()
        return kept["words"]


before = storage()
print(f"{word} holds the lock and has read", flush=True)
sys.stdin.readline()  # a pause of any length may come here
storage(before + [word])
print(f"{word} has written")
