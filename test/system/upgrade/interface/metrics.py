"""The names, types and labels in a member's /metrics."""
import re

import cluster

# Labels with a fixed set of values, which queries select by.
ENUMERATED = {"alarm", "kind", "type"}


def scrape(role: str, url: str) -> set[str]:
    text = cluster.http_get(f"{url}/metrics", 30)[1]
    facts = {f"metric {name} at the {role}: {kind}" for name, kind in re.findall(r"(?m)^# TYPE (\S+) (\S+)", text)}
    for name, labels in re.findall(r"(?m)^(\w+)(?:\{(.*)\})? \S+$", text):
        facts.add(f"metric {name} at the {role}: has samples")
        for label, value in re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels):
            facts.add(f"metric {name} at the {role}: label {label}" + (f"={value}" if label in ENUMERATED else ""))
    return facts
