"""The docs match the code: the rules, modules, commands, job files and links that they mention are all checked."""

from __future__ import annotations

import ast
import re
import shlex
from collections.abc import Iterator
from itertools import groupby, takewhile
from pathlib import Path
from typing import Final, NamedTuple

import orch
from orch.drivers.configs import CONFIGS
from orch.model.spec.load import load as load_job
from scripts.docs import diagrams, generate
from tests.support.manual.examples import GENERATED
from tests.support.manual.problems import EXAMPLE_PLUGIN, problem_of, problems_of_job
from tests.support.paths import ROOT

RULE: Final = re.compile(r"\b[RT]-\d{3,4}\b")


class Block(NamedTuple):
    """A code block in a page, with its language and first line number."""

    place: str
    language: str
    text: str


def pages() -> list[Path]:
    """The project's own Markdown files, without the generated reference."""
    manual = set(generate.DOCS.rglob("*.md")) - {generate.DOCS / path for path in GENERATED}
    return [*sorted(ROOT.glob("*.md")), *sorted(manual)]


def blocks(*languages: str) -> Iterator[Block]:
    """The code blocks in these languages, from all pages."""
    for page in pages():
        text = page.read_text(encoding="utf-8")
        for found in re.finditer(r"^```(\w*)\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
            if found[1] in languages:
                line = text.count("\n", 0, found.start()) + 2
                yield Block(f"{page.relative_to(ROOT)}:{line}", found[1], found[2])


def anchors(page: Path) -> set[str]:
    """The link anchors of a page's headings."""
    titles = re.findall(r"^#+ (.+)$", page.read_text(encoding="utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in titles}


# --- the rules -------------------------------------------------------------------------------------------------------


def cited_rules() -> dict[str, set[str]]:
    """The rules that code and tests cite, each with the files that cite it."""
    cited: dict[str, set[str]] = {}
    for directory in ("orch", "tests", "benchmarks"):
        for path in (ROOT / directory).rglob("*.py"):
            for rule in RULE.findall(path.read_text(encoding="utf-8")):
                cited.setdefault(rule, set()).add(str(path.relative_to(ROOT)))
    return cited


def test_every_rule_is_documented_once_and_cited_in_its_listed_file() -> None:
    cited = cited_rules()
    page = (ROOT / "docs/internals/semantics.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| ([RT]-\d+) \| .+ \| \[.+\]\(\.\./\.\./(.+)\) \|$", page, re.MULTILINE)
    listed = [rule for rule, _ in rows]
    assert len(listed) == len(set(listed)), "a rule is explained twice"
    assert not sorted(cited.keys() - set(listed)), "these rules are cited, but semantics.md does not explain them"
    assert not sorted(set(listed) - cited.keys()), "these rules are explained, but nothing cites them any more"
    moved = [f"{rule}: {path} does not name it, but {sorted(cited[rule])}" for rule, path in rows
             if path not in cited[rule]]  # fmt: skip
    assert not moved, "\n".join(moved)


# --- links and modules -----------------------------------------------------------------------------------------------


def test_links_resolve() -> None:
    broken = []
    for page in pages():
        for target in re.findall(r"\]\(([^)\s]+)\)", page.read_text(encoding="utf-8")):
            if re.match(r"\w+:", target):
                continue
            name, _, anchor = target.partition("#")
            there = (page.parent / name).resolve() if name else page
            if not there.exists() or (anchor and anchor not in anchors(there)):
                broken.append(f"{page.relative_to(ROOT)}: {target}")
    assert not broken, "\n".join(broken)


def test_modules_that_pages_name_exist() -> None:
    missing = []
    for page in pages():
        for name in re.findall(r"`((?:[\w.-]+/)+(?:[\w*-]+\.py)?|\w+\.py)`", page.read_text(encoding="utf-8")):
            if page.parent != ROOT and not name.startswith(("orch/", "tests/", "benchmarks/", "deploy/", "examples/")):
                continue  # the manual also names users' files and the directories of tasks
            if not any(next(found, None) for found in (ROOT.glob(name), (ROOT / "orch").glob(f"**/{name}"))):
                missing.append(f"{page.relative_to(ROOT)}: {name}")
    assert not missing, "\n".join(missing)


def test_only_the_page_on_upgrades_and_the_changelog_name_a_version_of_orch_or_a_level() -> None:
    changelog, upgrades = ROOT / "CHANGELOG.md", generate.DOCS / "upgrades.md"
    versions = re.findall(r"^## ([\d.]+)$", changelog.read_text(encoding="utf-8"), re.MULTILINE)
    pattern = re.compile(rf"(?<![\d.])(?:{'|'.join(map(re.escape, versions))})(?!\.?\d)|\blevel \d")
    naming = {page for page in pages() if pattern.search(page.read_text(encoding="utf-8"))}
    assert naming == {changelog, upgrades}


def test_generated_pages_are_current() -> None:
    stale = [path for path, render in generate.PAGES.items() if (generate.DOCS / path).read_text() != render()]
    assert not stale, "run `python -m scripts.generate`"


def test_diagrams_are_current() -> None:
    assert not list(diagrams.outdated()), "run `python -m scripts.generate`"


# --- commands --------------------------------------------------------------------------------------------------------


def command_lines() -> Iterator[tuple[str, tuple[str, ...]]]:
    """Every shell command line in the docs, split into words, without a prompt such as `a$`."""
    for block in blocks("bash", "console"):
        for line in block.text.replace("\\\n", " ").splitlines():
            shown = re.match(r"(?:[\w-]*\$ )(.*)", line)
            if block.language == "console" and not shown:
                continue  # output
            words = shlex.split(shown[1] if shown else line, comments=True)
            while words and re.match(r"\w+=", words[0]):
                words = words[1:]
            for is_separator, command in groupby(words, lambda word: word == "&&"):
                if not is_separator:
                    yield block.place, tuple(takewhile(lambda word: word != ">", command))


def mentions() -> Iterator[tuple[str, tuple[str, ...]]]:
    """Inline commands in prose, which may omit their arguments."""
    for page in pages():
        text = re.sub(r"^```.*?^```", "", page.read_text(encoding="utf-8"), flags=re.MULTILINE | re.DOTALL)
        for found in re.findall(r"`(orch [^`{]+)`", text):
            yield page.name, tuple(shlex.split(found))


def test_commands_exist_with_their_flags() -> None:
    lines = list(command_lines())
    wrong = [f"{place}: {' '.join(words)}: {problem}" for place, words in lines if (problem := problem_of(words))]
    wrong += [f"{place}: {' '.join(words)}: {problem}" for place, words in mentions()
              if (problem := problem_of(words, is_complete=False))]  # fmt: skip
    assert not wrong, "\n".join(wrong)
    assert any(words[0] == "orch" for _, words in lines), "no page shows a command any more"


def test_an_invalid_command_is_detected() -> None:
    assert problem_of(("orch", "jbo", "run", "x.hcl"))
    assert problem_of(("orch", "job", "run", "-detatch", "x.hcl"))
    assert problem_of(("scripts/none.sh",))
    assert not problem_of(("orch", "job", "run", "-detach", "x.hcl"))


# --- job files and Python --------------------------------------------------------------------------------------------


def test_job_files_are_accepted() -> None:
    jobs = [block for block in blocks("hcl") if re.search(r"^job ", block.text, re.MULTILINE)]
    wrong = [f"{block.place}: {problem}" for block in jobs for problem in problems_of_job(block.text)]
    assert not wrong, "\n".join(wrong)
    shown = {task.driver for block in jobs for group in load_job(block.text).task_groups for task in group.tasks}
    assert shown == CONFIGS.keys() - {"mock_driver"} | {EXAMPLE_PLUGIN}, "every driver has an example"


def names_of_orch(source: str) -> set[str]:
    """The names that a program uses from the top-level `orch` package."""
    taken = (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Attribute))
    return {node.attr for node in taken if isinstance(node.value, ast.Name) and node.value.id == "orch"}


def test_python_examples_use_only_existing_names() -> None:
    wrong = [f"{block.place}: orch.{name}" for block in blocks("python") for name in names_of_orch(block.text)
             if not hasattr(orch, name)]  # fmt: skip
    assert not wrong, "\n".join(wrong)
