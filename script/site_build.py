"""Builds the site for script/site: site_build.py PROGRAM FOLDER

The site has the layout of the repository. It holds README.md, doc/, the generated references, and all that they link to.
A source file or a directory becomes a page, so the site needs no repository behind it.

markdown-it renders the pages, because they are written in GitHub's Markdown. MkDocs' own parser reads nested lists and
the code in them differently, and MkDocs 1.4 does not check anchors. MkDocs adds the theme, the navigation and the search.
"""
import dataclasses
import html
import itertools
import json
import logging
import posixpath
import re
import shlex
import subprocess
import sys
import tempfile
import urllib.parse
from pathlib import Path
from typing import Any

import pygments.formatters
import pygments.lexers
import site_references
from markdown_it import MarkdownIt
from mkdocs.commands.build import build
from mkdocs.config import load_config
from mkdocs.plugins import BasePlugin
from mkdocs.structure.nav import Navigation
from mkdocs.structure.toc import get_toc

ROOT = Path(__file__).resolve().parent.parent
CONTENTS = "doc/README.md"
IMAGES = (".png", ".svg", ".jpg", ".gif")
LINK = re.compile(r'(<(\w+)\b[^<>]*?\s(?:href|src|srcset)=")([^"]*)')
GUIDE = re.compile(r"doc/((operations|compatibility|services)/)?[^/]*")
LANGUAGES = {".c": "c", ".go": "go", ".proto": "protobuf", ".sh": "bash", ".yaml": "yaml"}


@dataclasses.dataclass
class Page:
    title: str
    html: str
    toc: list[dict[str, Any]]
    is_source: bool


def highlight(code: str, language: str, _attributes: str) -> str:
    try:
        lexer = pygments.lexers.get_lexer_by_name(language or "text")
    except ValueError:
        return ""
    return str(pygments.highlight(code, lexer, pygments.formatters.HtmlFormatter(nowrap=True)))


PARSER = MarkdownIt("commonmark", {"highlight": highlight}).enable(["table", "strikethrough"])


def render(markdown: str, is_source: bool) -> Page:
    tokens = PARSER.parse(markdown)
    top: dict[str, Any] = {"level": 0, "children": []}
    parents = [top]
    taken: set[str] = set()
    for opening, content in itertools.pairwise(tokens):
        if opening.type not in ("heading_open", "td_open"):
            continue
        parts = content.children or []
        text = "".join(part.content for part in parts if part.type in ("text", "code_inline"))
        if opening.type == "td_open":  # for site.css
            if len(text) > 40:
                opening.attrSet("class", "long")
            for part in parts:
                if part.type == "code_inline" and len(part.content) <= 30:
                    part.attrSet("class", "short")
            continue
        slug = re.sub(r"[^\w -]", "", text.lower()).replace(" ", "-")  # as on GitHub
        anchor = next(name for name in [slug, *(f"{slug}-{n}" for n in range(1, len(taken) + 1))] if name not in taken)
        taken.add(anchor)
        opening.attrSet("id", anchor)
        entry = {"level": int(opening.tag[1]), "id": anchor, "name": html.escape(text, quote=False), "children": []}
        while parents[-1]["level"] >= entry["level"]:
            parents.pop()
        parents[-1]["children"].append(entry)
        parents.append(entry)
    body = PARSER.renderer.render(tokens, PARSER.options, {})
    body = re.sub(r"(?s)<pre>.*?</pre>", r'<div class="highlight">\g<0></div>', body)
    body = re.sub(r'(<h[2-6] id="([^"]*)">.*?)(</h[2-6]>)', r'\1<a class="headerlink" href="#\2" title="Link to this section"></a>\3', body)
    return Page(top["children"][0]["name"] if top["children"] else "", body, top["children"], is_source)


def source_page(name: str) -> str:
    path, title = ROOT / name, f"# {site_references.inline(name)}\n\n"
    if path.is_dir():
        entries = sorted(entry for entry in path.iterdir() if not entry.name.startswith((".", "__pycache__")))
        return title + "".join(f"- [`{entry.name}{'/' * entry.is_dir()}`](<{path.name}/{entry.name}>)\n" for entry in entries)
    language = LANGUAGES.get(path.suffix, "") if name.startswith(("examples/", "proto/")) else ""  # all of src/ would take long
    return f"{title}``````{language}\n{path.read_text(encoding='utf-8', errors='replace').rstrip()}\n``````\n"


class Site:
    """`pages` and `assets` are named by their paths below MkDocs' docs_dir."""

    def __init__(self, generated: dict[str, str]) -> None:
        self.generated = generated
        self.pages: dict[str, Page] = {}
        self.assets: set[str] = set()
        self.problems: list[str] = []
        anchors: list[tuple[str, str, str, str]] = []
        self.pending = ["README.md", *generated, *sorted(str(path.relative_to(ROOT)) for path in ROOT.glob("doc/**/*.md"))]
        while self.pending:
            if (name := self.pending.pop()) not in self.pages:
                self.add(name, anchors)
        self.problems += [f"{name}: {url} names no heading" for name, url, target, anchor in anchors
                          if target not in self.pages or f' id="{anchor}"' not in self.pages[target].html]

    def add(self, name: str, anchors: list[tuple[str, str, str, str]]) -> None:
        def rewrite(link: re.Match[str]) -> str:
            url = urllib.parse.urlsplit(html.unescape(link[3]))
            if url.scheme or url.netloc:
                if link[2] != "a":
                    self.problems.append(f"{name}: {link[3]} would be loaded from another host; add the file to the repository")
                return link[0]
            target = self.find(posixpath.join(posixpath.dirname(name), urllib.parse.unquote(url.path)) if url.path else name)
            if not target:
                self.problems.append(f"{name}: {link[3]} does not exist")
                return link[0]
            if url.fragment:
                anchors.append((name, link[3], target, urllib.parse.unquote(url.fragment)))
            built = re.sub(r"\.md$", ".html", re.sub(r"(^|/)README\.md$", r"\1index.md", target))
            path = urllib.parse.quote(posixpath.relpath(f"/{built}", f"/{posixpath.dirname(name)}")) if url.path else ""
            return link[1] + path + (f"#{url.fragment}" if url.fragment else "")

        if name in self.generated or (ROOT / name).is_file():
            page = render(self.generated.get(name) or (ROOT / name).read_text(encoding="utf-8"), is_source=False)
        else:
            page = render(source_page(name.removesuffix(".md")), is_source=True)
        self.pages[name] = page
        page.html = LINK.sub(rewrite, page.html)

    def find(self, link: str) -> str | None:
        """Adds what a link leads to, and returns its name."""
        name = posixpath.normpath(link)
        if name not in self.generated and name not in self.pages:
            if name.startswith(("/", "..")) or not (ROOT / name).exists():
                return None
            if name.endswith(IMAGES):
                self.assets.add(name)
                return name
            if (ROOT / name / "README.md").exists():
                name = posixpath.normpath(f"{name}/README.md")
            name = name if name.endswith(".md") else f"{name}.md"
        self.pending.append(name)
        return name


def navigation(site: Site, references: dict[str, list[str]]) -> list[Any]:
    """A section for each row of the manual's table of contents, and one for each generated reference."""
    sections: list[Any] = [{"Overview": "README.md"}, {"Contents": CONTENTS}]
    listed = {"README.md", CONTENTS}
    for task, cell in re.findall(r"(?m)^\| (.*?) \| (.*\]\(.*) \|$", (ROOT / CONTENTS).read_text(encoding="utf-8")):
        entries = []
        for label, link in re.findall(r"\[(.*?)\]\(([^)#]*)\)", cell):
            if (name := site.find(f"doc/{link}")) and name not in listed:
                listed.add(name)
                entries.append({label if label.startswith("etcd") else label[0].upper() + label[1:]: name})
        sections.append({task: entries})
    return [*sections, *({title: names} for title, names in references.items()), {"Changelog": "CHANGELOG.md"}]


class Rendered(BasePlugin):  # type: ignore[misc]
    """Hands MkDocs the finished pages."""

    def __init__(self, pages: dict[str, Page]) -> None:
        self.pages = pages

    def on_page_content(self, html: str, *, page: Any, config: Any, files: Any) -> str:
        rendered = self.pages[page.file.src_uri]
        page.toc = get_toc(rendered.toc)
        if rendered.is_source:
            page.meta["hide"] = ["toc"]
        return rendered.html

    def on_page_context(self, context: Any, *, page: Any, config: Any, nav: Any) -> Any:
        """The full navigation on every source file would double the build time."""
        if self.pages[page.file.src_uri].is_source:
            context["nav"] = Navigation(nav.items[:2], nav.pages[:2])
        return context

    def on_post_build(self, *, config: Any) -> None:
        """Leaves source files out of the search, and ranks by tags: a section's flags, and the headings of the written manual."""
        path = Path(config["site_dir"], "search/search_index.json")
        index = json.loads(path.read_text(encoding="utf-8"))
        kept = []
        for entry in index["docs"]:
            location = urllib.parse.unquote(entry["location"]).partition("#")[0]
            name = re.sub(r"(^|/)index\.md$", r"\1README.md", location.removesuffix(".html") + ".md")
            tags = re.findall(r"--([a-z0-9]+(?:-[a-z0-9]+)+)", entry["text"]) if name.startswith("doc/") else []
            if GUIDE.fullmatch(name):
                tags += re.findall(r"\w+", entry["title"])
            if not self.pages[name].is_source:
                kept.append({**entry, "tags": sorted(set(tags))})
        path.write_text(json.dumps({**index, "docs": kept}), encoding="utf-8")


def main(program: str, folder: Path) -> None:
    if folder.exists() and not (folder / "search/search_index.json").exists() and (folder.is_file() or any(folder.iterdir())):
        sys.exit(f"script/site: {folder} is not an earlier site, and MkDocs would erase it; remove it, or name another folder")
    try:
        commands, rpcs = site_references.command_pages(program), site_references.rpc_pages(ROOT / "proto")
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"script/site: cannot generate the references: {error}")
    contents = (ROOT / CONTENTS).read_text(encoding="utf-8").replace(
        "\n| Look up formats |", "\n| Look up commands and RPCs | [All commands](commands/README.md), [all gRPC services](rpc/README.md) |"
        "\n| Look up formats |")
    site = Site({**commands, **rpcs, CONTENTS: contents})
    if site.problems:
        sys.exit("\n".join(f"script/site: {problem}" for problem in sorted(set(site.problems))))
    with tempfile.TemporaryDirectory() as staging:
        files = {name: f"# {page.title}\n".encode() for name, page in site.pages.items()}
        for name, content in (files | {name: (ROOT / name).read_bytes() for name in site.assets}).items():
            Path(staging, name).parent.mkdir(parents=True, exist_ok=True)
            Path(staging, name).write_bytes(content)
        logging.basicConfig(level=logging.WARNING, format="script/site: %(message)s")
        config = load_config(str(ROOT / "mkdocs.yml"), docs_dir=staging, site_dir=str(folder),
                             nav=navigation(site, {"Command reference": list(commands), "gRPC reference": list(rpcs)}))
        config["plugins"]["rendered"] = Rendered(site.pages)
        build(config)
    print(f"Built {len(site.pages)} pages. The search needs a web server, such as:\n"
          f"  python3 -m http.server --bind 127.0.0.1 --directory {shlex.quote(str(folder))}")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]).absolute())
