#!/usr/bin/python3
"""script/site builds a site that has every command and RPC and needs no other host, and refuses broken links and anchors."""
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster

ROOT = Path(cluster.ROOT)
MISTAKES = {"[a](absent.md)": "absent.md does not exist",
            "[a](../src/absent.c)": "../src/absent.c does not exist",
            "[a](cli.md#absent)": "cli.md#absent names no heading",
            "[a](#absent)": "#absent names no heading",
            "![a](https://example.invalid/a.png)": "https://example.invalid/a.png would be loaded from another host"}


def build(run, root, folder):
    return subprocess.run([root / "script/site", "--binary", os.path.abspath(run.binary), folder],
                          capture_output=True, text=True, timeout=280, check=False)


def whole_site(run, check):
    site = Path(run.folder, "site").absolute()
    done = build(run, ROOT, site)
    if done.returncode != 0:
        raise cluster.Failure(done.stdout + done.stderr)
    pages = {path: path.read_text() for path in site.rglob("*.html") if path.name != "404.html"}
    links = {(path.parent, url) for path, text in pages.items() for url in re.findall(r'<a\b[^<>]* href="(?!\w+:)([^"#]+)', text)}
    loaded = {(path.parent, url) for path, text in pages.items()
              for url in re.findall(r'<(?!a\b)\w+[^<>]* (?:href|src)="([^"]+)', text)}
    check("the pages have links and assets", links and loaded)
    check.equal("all of them are in the site", [(folder, url) for folder, url in links | loaded if not (folder / url).exists()], [])
    index = json.loads((site / "search/search_index.json").read_text())["docs"]
    titles, text = {entry["title"] for entry in index}, " ".join(entry["text"] for entry in index)
    commands = re.findall(r"(?m)^  (?!synod )([a-z-]+) ", subprocess.check_output([run.binary, "help"], text=True))
    check.equal("the search finds every command",
                {f"synod {name}" for name in [*commands, "archive run", "bench engines", "sim"]} - titles, set())
    check("with its flags", "--commit-wait" in text and "--flush-interval" in text)
    for proto in sorted(ROOT.glob("proto/synod*.proto")):
        names = re.findall(r"(?m)^\s*(?:rpc|message|enum) (\w+)", proto.read_text())
        page = pages[site / f"doc/rpc/{proto.stem}.html"]
        check(f"{proto.name} has its {len(names)} methods and types", names and all(f"{name}<" in page for name in names))
    check("source files are pages, but not in the search",
          site / "examples/go/lock.go.html" in pages and "examples/go/lock.go" not in titles)


def mistakes(run, check):
    root, site = Path(run.folder, "source").absolute(), Path(run.folder, "refused").absolute()
    root.mkdir()
    for entry in ROOT.iterdir():
        if entry.name in ("doc", "script"):
            shutil.copytree(entry, root / entry.name)
        elif entry.name != "build":
            (root / entry.name).symlink_to(entry)
    (root / "doc/new.md").write_text("# New\n\n" + "\n".join(MISTAKES))
    done = build(run, root, site)
    check.equal("mistakes fail the build", (done.returncode, site.exists()), (1, False))
    for mistake, message in MISTAKES.items():
        check(f"it reports {mistake}", f"doc/new.md: {message}" in done.stderr, done.stderr)
    done = build(run, ROOT, root / "doc")
    check("a folder with other files is not erased", done.returncode == 1 and (root / "doc/new.md").exists(), done.stderr)


def test(run):
    cluster.need_program("mkdocs")
    check = cluster.Checks()
    whole_site(run, check)
    mistakes(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
