"""MkDocs hooks that make a site of pages which are written to be read in the repository.

The navigation is the list of contents in docs/index.md. The pages that the list names in the repository's root appear
below `project/`. The site has no source files, so a link to a source file becomes plain text.
"""

from __future__ import annotations

import logging
import posixpath
import re
from pathlib import Path
from typing import Any, Final

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT: Final = Path(__file__).parents[2]
PROJECT: Final = "project/"
_LINK: Final = re.compile(r"\[((?:[^\[\]]|\[[^\[\]]*\])+)\]\(([\w./-]+)(#[\w-]+)?\)")
"""A link's text may have brackets, as `[tool.orch]` has."""
log: Final = logging.getLogger("mkdocs.hooks")


def contents() -> dict[str, dict[str, str]]:
    """For each part of the manual, its pages' titles and their paths in the repository."""
    parts = {}
    for section in (ROOT / "docs/index.md").read_text("utf-8").split("\n## ")[1:]:
        rows = re.findall(r"^\| \[(.+?)\]\((.+?)\) \|", section, re.MULTILINE)
        parts[section.partition("\n")[0]] = {title: posixpath.normpath(f"docs/{link}") for title, link in rows}
    return parts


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


def on_config(config: MkDocsConfig) -> None:
    parts = [{part: [{title: site_path(path)} for title, path in pages.items()]} for part, pages in contents().items()]
    config.nav = [{"Contents": "index.md"}, *parts]
    config.watch += [str(page) for page in ROOT.glob("*.md")]


def on_files(files: Files, config: MkDocsConfig) -> None:
    for pages in contents().values():
        for path in pages.values():
            if not path.startswith("docs/"):
                files.append(File.generated(config, PROJECT + path, abs_src_path=str(ROOT / path)))


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    if "/" not in page.file.src_uri:  # a guide: the longer reference pages would otherwise lead the results
        page.meta["search"] = {"boost": 2}
    return with_site_links(markdown, page.file.src_uri)


def on_page_content(html: str, page: Page, **_: Any) -> str:
    """Handle what Python-Markdown reads differently from GitHub. A warning fails a strict build."""
    prose = re.sub(r"<pre.*?</pre>", "", html, flags=re.DOTALL)
    for line in re.findall(r"^ *(?:-|\d+\.|\|) .*", prose, re.MULTILINE):
        log.warning("%s: a list or table needs a blank line before it: %s", page.file.src_uri, line)
    if prose.count("<ol") > len(re.findall(r"^ *1\. ", page.markdown or "", re.MULTILINE)):
        log.warning("%s: a list's numbers start again: indent a step's blocks by four spaces", page.file.src_uri)
    return re.sub(r"<td.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)
