"""Source and documentation use the field's terms, so that an operator can search for them."""

from __future__ import annotations

import ast
import re
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]
STANDARD_TERMS: Final = {
    "heartbeat": ("sign of life", "signs of life"),
    "misses heartbeats, disconnects": ("fall silent", "falls silent", "fell silent"),
    "leadership": ("its office", "term of office", "reign", "leads no more"),
    "fake": ("pretended",),
    "idempotent": ("fine to repeat",),
    "unpromoted canary": ("on trial",),
    "disconnected": ("out of sight",),
    "filter reason, error": ("speaks against",),
    "auth method": ("way to log in", "ways to log in"),
    "CSI plugin": ("storage plugin", "storage plugins"),
    "catalog": ("catalogue",),
    "cgroup": ("control group", "control groups"),
    "CPU time": ("processor time",),
    "stateful": ("(an owner",),
    "unrelated process, unauthenticated peer": ("stranger", "strangers"),
    "again, restart, reload": ("anew",),
    "the client, the caller, the operator": ("somebody",),
}
"""Paraphrases that are never the right word. Everyday words such as "answer" have harmless uses, and are not listed."""

RETIRED_WORDS: Final = {
    "desk", "door", "folder", "folders", "patience", "pretended", "refusal", "remedy", "stock", "wish",
}  # fmt: skip
"""Only the parameters and public members of release 0.1.0 have these words; CONTRIBUTING.md translates them."""


def retired_names(source: str) -> list[str]:
    """The variables, constants, classes, top-level functions and private members whose name has a retired word."""
    tree = ast.parse(source)
    nodes = list(ast.walk(tree))
    released = {id(field.target) for one in nodes if isinstance(one, ast.ClassDef) for field in one.body
                if isinstance(field, ast.AnnAssign)}  # fmt: skip
    parameters = {one.arg for one in nodes if isinstance(one, ast.arg)}
    names = {getattr(one, "name", "") for one in tree.body}
    for one in nodes:
        if isinstance(one, ast.Name) and isinstance(one.ctx, ast.Store) and id(one) not in released:
            names |= {one.id} - parameters
        elif (member := getattr(one, "attr", None) or getattr(one, "name", None) or "").startswith("_"):
            names.add(member)
    words = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+")
    return sorted(name for name in names if RETIRED_WORDS & {word.lower() for word in words.findall(name)})


def paraphrases(text: str) -> list[str]:
    """A phrase may wrap across lines. Names such as `start_anew` do not match."""
    flat = " ".join(text.lower().replace("#", " ").split())
    return [
        f"{phrase!r}: write {term}"
        for term, phrases in STANDARD_TERMS.items()
        for phrase in phrases
        if phrase in flat and re.search(rf"(?<!\w){re.escape(phrase)}\b", flat)
    ]


def test_source_and_documentation_use_standard_terms() -> None:
    patterns = ("*.md", "docs/**/*.md", "orch/**/*.py", "benchmarks/*.py", "examples/*.*")
    paths = sorted(path for pattern in patterns for path in ROOT.glob(pattern))
    found = [f"{path.relative_to(ROOT)}: {one}" for path in paths for one in paraphrases(path.read_text("utf-8"))]
    assert not found, "\n".join(found)


def test_a_paraphrase_is_found_across_lines() -> None:
    assert paraphrases("x = 1\n# a sign of\n# life") == ["'sign of life': write heartbeat"]
    assert not paraphrases("def start_anew(): ...")


def test_names_use_standard_terms() -> None:
    found = {str(path.relative_to(ROOT)): retired_names(path.read_text("utf-8")) for path in ROOT.glob("orch/**/*.py")}
    assert not {path: names for path, names in found.items() if names}


def test_only_parameters_and_public_members_may_have_a_retired_word() -> None:
    source = """
MAX_PATIENCE = 1
class NodeDesk:
    folder: str
    def run_folder(self, patience):
        self._folder = wish = patience
"""
    assert retired_names(source) == ["MAX_PATIENCE", "NodeDesk", "_folder", "wish"]
