#!/usr/bin/python3
"""Copies the manual into a folder in which all of its links work.

  pages.py FOLDER

Starts at README.md and follows links. Pages, images, protocol definitions, examples and packaging files
are copied. A link to anything else, such as source code, is replaced by its text. All of proto/ is
copied, because its files import each other.
"""
import os
import re
import shutil
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LINK = re.compile(r"\[((?:[^][]|\[[^][]*\])*)\]\((?![a-z]+:|#)([^)\s#]+)[^)]*\)")


def is_shipped(path: Path) -> bool:
    if path.is_relative_to(ROOT / "examples"):
        return path.exists()
    return path.is_file() and (path.suffix in (".md", ".png", ".svg", ".proto") or path.is_relative_to(ROOT / "packaging"))


def without_source_links(page: Path, linked: list[Path]) -> str:
    """Returns the page's text, and appends the targets of its remaining links to `linked`."""
    def replace(link: re.Match[str]) -> str:
        target = Path(os.path.normpath(page.parent / link[2]))
        if not is_shipped(target):
            return link[1]
        linked.append(target)
        return link[0]
    return LINK.sub(replace, page.read_text(encoding="utf-8"))


def main(folder: Path) -> None:
    pending = [ROOT / "README.md", ROOT / "doc", ROOT / "examples", ROOT / "proto"]
    seen: set[Path] = set()
    while pending:
        path = pending.pop()
        if path in seen or path.name == "__pycache__":
            continue
        seen.add(path)
        if path.is_dir():
            pending.extend(path.iterdir())
            continue
        copy = folder / path.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix == ".md":
            copy.write_text(without_source_links(path, pending), encoding="utf-8")
        else:
            shutil.copy(path, copy)
        copy.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
