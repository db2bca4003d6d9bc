"""The record: one sorted file of facts for each part of the interface."""
from pathlib import Path


def path(part: str) -> Path:
    return Path(__file__).parent / "record" / f"{part}.txt"


def read(part: str) -> set[str]:
    return set(path(part).read_text().splitlines()) if path(part).exists() else set()


def add(part: str, facts: set[str]) -> int:
    """Returns the number of new facts."""
    known = read(part)
    path(part).write_text("".join(f"{fact}\n" for fact in sorted(known | facts)))
    return len(facts - known)
