"""Builds the manual as a site with search, and fails on a broken link.

usage: build.py HOLDFAST OUT

docs/README.md is the table of contents: each of its sections with a list of pages is a
part of the site. The command reference comes from the binary HOLDFAST.
"""

import json
import re
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

HERE = Path(__file__).resolve().parent

PROJECT = {"Contributing": "CONTRIBUTING.md", "Changelog": "CHANGELOG.md"}

# People paste flags and messages, in which the search would find its operators.
PLAIN_QUERY = """query => query.replace(/[-+:^~*"]/g, " ").trim()"""

# A part's pages, by title.
Parts = dict[str, dict[str, str]]


def read_parts(index: str) -> Parts:
    parts: Parts = {}
    for section in index.split("\n## ")[1:]:
        title, _, body = section.partition("\n")
        pages = re.findall(r"^- \[(.+?)\]\(([\w/-]+\.md)\)", body, re.MULTILINE)
        if pages:
            parts[title] = dict(pages)
    parts["Project"] = PROJECT
    return parts


def stage(holdfast: str, source: Path) -> None:
    """Copies the pages into one directory, in the Markdown that MkDocs reads."""
    subprocess.run([HERE / "copy", source], check=True)
    for page in source.rglob("*.md"):
        text = page.read_text()
        text = re.sub(r"(?m)^(```\w+) .*", r"\1", text)  # instructions for the tests
        page.write_text(text)
    subprocess.run([holdfast, "manual", "markdown", source / "commands"], check=True)


def navigation(parts: Parts, source: Path) -> list[object]:
    nav: dict[str, list[object]] = {}
    for part, pages in parts.items():
        nav[part] = [{title: page} for title, page in pages.items()]
    commands = sorted((source / "commands").iterdir())
    nav["Commands"] = [{page.stem: f"commands/{page.name}"} for page in commands]
    return [{"Home": "README.md"}, *({part: pages} for part, pages in nav.items())]


def search_offline(site: Path) -> None:
    """A page that is opened as a file may load scripts, but no data and no worker."""
    index = json.loads((site / "search/search_index.json").read_text())
    # It mentions every topic, and would come before the page on each.
    index["docs"] = [
        doc for doc in index["docs"] if not doc["location"].startswith("CHANGELOG")
    ]
    worker = next(site.glob("assets/javascripts/workers/search*.js")).read_text()
    (site / "search/offline.js").write_text(
        f"var __search = {{index: Promise.resolve({json.dumps(index)}),"
        f" worker: URL.createObjectURL(new Blob([{json.dumps(worker)}])),"
        f" transform: {PLAIN_QUERY}}};\n"
    )


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = {""}
        self.links: set[str] = set()
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if name == "id" and value:
                self.anchors.add(value)
            elif name in ("href", "src") and value:
                self.links.add(value)


def broken_links(site: Path) -> list[str]:
    pages = {path: Page(path) for path in site.rglob("*.html")}
    broken = []
    for path, page in pages.items():
        for link in sorted(page.links):
            url = urlsplit(link)
            if url.scheme:
                continue
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            no_anchor = target in pages and url.fragment not in pages[target].anchors
            if no_anchor or not target.exists():
                broken.append(f"{path.relative_to(site)}: broken link to {link}")
    return broken


def main(holdfast: str, site: Path) -> None:
    with tempfile.TemporaryDirectory() as work:
        source = Path(work, "docs")
        stage(holdfast, source)
        parts = read_parts((source / "README.md").read_text())
        config = {
            "INHERIT": str(HERE / "mkdocs.yml"),
            "docs_dir": str(source),
            "site_dir": str(site),
            "theme": {"custom_dir": str(HERE / "theme")},
            "nav": navigation(parts, source),
        }
        Path(work, "mkdocs.yml").write_text(json.dumps(config))
        built = subprocess.run(["mkdocs", "build", "--strict"], cwd=work, check=False)
        if built.returncode != 0:
            sys.exit(built.returncode)
        listed = {page for pages in parts.values() for page in pages.values()}
        written = set(source.rglob("*.md")) - set(source.glob("commands/*"))
        names = {str(page.relative_to(source)) for page in written}
        unlisted = names - listed - {"README.md"}
        for part, pages in parts.items():
            words = sum(len((source / p).read_text().split()) for p in pages.values())
            print(f"{part}: {len(pages)} pages, {words} words")

    (site / "404.html").unlink()  # only a web server would show it
    search_offline(site)
    problems = broken_links(site)
    problems += [f"docs/README.md lists {page} in no part" for page in sorted(unlisted)]
    if problems:
        sys.exit("\n".join(problems))
    print(f"Open {site / 'index.html'}")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1], Path(sys.argv[2]).resolve())
