"""Build the manual as a site, with Zensical. Exits with 1 after any problem, such as a broken link or anchor.

    python -m scripts.docs.website [DIRECTORY]    the site is DIRECTORY/site, by default build/manual/site
    python -m scripts.docs.website --serve        at http://localhost:8000/, rebuilt after each edit

The pages are written to be read in the repository, and Zensical has no hooks, so it gets a rewritten copy of them.
The navigation is the list of contents in docs/index.md. The pages that the list names in the repository's root appear
below `project/`. The site has no source files, so a link to a source file becomes plain text.
"""

from __future__ import annotations

import argparse
import posixpath
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import yaml

ROOT: Final = Path(__file__).parents[2]
PROJECT: Final = "project/"
CONFIG: Final = "zensical.yml"
ZENSICAL: Final = (sys.executable, "-m", "zensical")
SETTINGS: Final = {
    "site_name": "orch",
    "docs_dir": "pages",
    "site_dir": "site",
    "theme": {
        "font": False,  # the default fonts come from another host
        "features": ["content.code.copy", "navigation.footer", "search.highlight"],
    },
    "extra_css": ["site.css"],
    # Zensical's default extensions give a meaning to characters such as ~ and ^, which GitHub shows as they are.
    "markdown_extensions": ["tables", "pymdownx.highlight", "pymdownx.superfences", {"toc": {"permalink": True}}],
    "validation": {"invalid_links": True, "invalid_link_anchors": True},
}
POLL_SECONDS: Final = 0.5
_LINK: Final = re.compile(r"\[((?:[^\[\]]|\[[^\[\]]*\])+)\]\(([\w./-]+)(#[\w-]+)?\)")
"""A link's text may have brackets, as `[tool.orch]` has."""
_COLOR: Final = re.compile(r"\x1b\[[\d;]*m")
"""Zensical colors its messages even in a pipe."""


def contents(root: Path) -> dict[str, dict[str, str]]:
    """For each part of the manual, its pages' titles and their paths in the repository."""
    parts = {}
    for section in (root / "docs/index.md").read_text("utf-8").split("\n## ")[1:]:
        rows = re.findall(r"^\| \[(.+?)\]\((.+?)\) \|", section, re.MULTILINE)
        parts[section.partition("\n")[0]] = {title: posixpath.normpath(f"docs/{link}") for title, link in rows}
    return parts


def listed_pages(root: Path) -> set[str]:
    """The navigation's pages, as paths in the repository."""
    return {"docs/index.md", *(path for pages in contents(root).values() for path in pages.values())}


def docs_files(root: Path) -> set[str]:
    """The files of docs/ without the diagrams' sources, as paths in the repository."""
    paths = (path for path in (root / "docs").rglob("*") if path.is_file() and path.suffix != ".dot")
    return {path.relative_to(root).as_posix() for path in paths}


def site_path(path: str) -> str | None:
    """Where the site has a file of the repository, or None for a source file."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    return PROJECT + path if re.fullmatch(r"\w+\.md", path) else None


def with_site_links(markdown: str, page: str) -> str:
    """`page` is a path in the site."""
    directory = "" if page.startswith(PROJECT) else posixpath.dirname(f"docs/{page}")

    def rewrite(link: re.Match[str]) -> str:
        text, path, anchor = link.groups("")
        target = site_path(posixpath.normpath(posixpath.join(directory, path)))
        if target is None:
            return text
        return f"[{text}]({posixpath.relpath(target, posixpath.dirname(page) or '.')}{anchor})"

    return _LINK.sub(rewrite, markdown)


def with_plain_pipes(markdown: str) -> str:
    """In a table, GitHub needs a backslash before a `|` in code, and Python-Markdown would show that backslash."""

    def rewrite(row: re.Match[str]) -> str:
        return re.sub(r"`[^`]*`", lambda code: code[0].replace("\\|", "|"), row[0])

    return re.sub(r"^ *\|.*", rewrite, markdown, flags=re.MULTILINE)


def inputs(root: Path) -> dict[str, bytes]:
    """The files that Zensical reads, by their paths in the build's directory."""
    parts = [
        {part: [{title: site_path(path)} for title, path in pages.items()]} for part, pages in contents(root).items()
    ]
    files = {CONFIG: yaml.safe_dump({**SETTINGS, "nav": [{"Contents": "index.md"}, *parts]}).encode()}
    for path in docs_files(root) | listed_pages(root):
        target = site_path(path)
        if target is None or not (root / path).is_file():
            continue  # the build reports the link in docs/index.md
        content = (root / path).read_bytes()
        if path.endswith(".md"):
            content = with_plain_pipes(with_site_links(content.decode(), target)).encode()
        files[f"pages/{target}"] = content
    return files


def write_inputs(root: Path, directory: Path) -> None:
    """Only changed files are written, because a served site is rebuilt after each write."""
    wanted = {directory / name: content for name, content in inputs(root).items()}
    for path in list((directory / "pages").rglob("*")):
        if path.is_file() and path not in wanted:
            path.unlink()
    for path, content in wanted.items():
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)


def problems_of_page(markdown: str, html: str) -> Iterator[str]:
    """What Python-Markdown has read differently from GitHub, and what the page would load from other hosts."""
    article = html.partition("<article")[2].partition("</article>")[0]
    prose = re.sub(r"<pre.*?</pre>", "", article, flags=re.DOTALL)
    for line in re.findall(r"^ *(?:-|\d+\.|\|) .*", prose, re.MULTILINE):
        yield f"a list or table needs a blank line before it: {line}"
    if prose.count("<ol") > len(re.findall(r"^ *1\. ", markdown, re.MULTILINE)):
        yield "a list's numbers start again: indent a step's blocks by four spaces"
    for url in re.findall(r'<(?:script|link|img|iframe)\b[^>]*\b(?:src|href)="((?:https?:)?//[^"]*)', html):
        yield f"the site must load nothing from other hosts: {url}"


def problems(root: Path, directory: Path) -> Iterator[str]:
    """What Zensical does not check in the site that it has built."""
    listed = listed_pages(root)
    for path in sorted(docs_files(root) - listed):
        if path.endswith(".md"):
            yield f"{path}: add the page to a table of docs/index.md"
    for path in sorted(listed):
        name = (site_path(path) or path).removesuffix(".md")
        html = directory / "site" / ("" if name == "index" else name) / "index.html"
        for problem in problems_of_page((root / path).read_text("utf-8"), html.read_text("utf-8")):
            yield f"{path}: {problem}"


def build(root: Path, directory: Path) -> list[str]:
    """Build the site of the repository `root`, and return its problems."""
    write_inputs(root, directory)
    command = [*ZENSICAL, "build", "--strict", "--clean", "--config-file", directory / CONFIG]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8", check=False)
    if done.returncode:
        return [_COLOR.sub("", done.stdout)]
    return list(problems(root, directory))


def serve(root: Path, directory: Path) -> int:
    """Serve the site until Ctrl-C, and return the server's exit code. Zensical watches only the copy of the pages."""
    write_inputs(root, directory)
    command = [*ZENSICAL, "serve", "--config-file", directory / CONFIG]
    with subprocess.Popen(command) as server:
        try:
            while server.poll() is None:
                time.sleep(POLL_SECONDS)
                with suppress(FileNotFoundError):  # an editor is replacing the file
                    write_inputs(root, directory)
        except KeyboardInterrupt:
            return 0
        finally:
            server.terminate()
    return server.returncode


def main() -> None:
    """Build or serve the site of this checkout."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", nargs="?", type=Path, default=ROOT / "build/manual")
    parser.add_argument("--serve", action="store_true")
    options = parser.parse_args()
    if options.serve:
        sys.exit(serve(ROOT, options.directory))
    if found := build(ROOT, options.directory):
        sys.exit("\n".join(found))
    print(f"The manual's site is in {options.directory / 'site'}")


if __name__ == "__main__":
    main()
