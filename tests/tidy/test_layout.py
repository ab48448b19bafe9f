"""Tests lie where their source does, and directories share helpers only through `tests/support`."""

import ast
import re
from importlib.util import resolve_name

import pytest

from tests.support.paths import ROOT

TESTS = ROOT / "tests"
SUITES = {
    "benchmarks": "the programs in benchmarks/",
    "campaign": "random faults on whole hosts",
    "compat": "what earlier releases have stored",
    "deploy": "the files in deploy/",
    "guarantees": "the model checker",
    "ledger": "the ledger, from its decisions to Ray",
    "manual": "the examples in docs/",
    "metrics": "each metric, from its event to a scrape",
    "named_data": "named data on a whole cluster",
    "node/run_data/crashes": "random ends of programs that save",
    "procedures": "the operator's procedures in docs/",
    "scenarios": "job fields and commands on a whole cluster",
    "scripts": "the programs in scripts/",
    "sdk/launch/oracle": "generated runs against their local results",
    "security": "rules that hold across all packages",
    "server/ui/journeys": "the web UI in a browser",
    "serving": "endpoints on a whole cluster",
    "survival": "failures of hosts and of Ray",
    "tidy": "the source text",
    "vectors": "recorded responses",
    "windows": "Windows Python under wine",
    "windows/inside": "what Windows Python runs",
}
"""The directories whose subject is no single package of orch."""
IMPORTED_FOR_EFFECT = {
    "tests.sdk.launch.oracle.__main__": "tests.conftest",  # sets the addresses of the metadata services
    "tests.scenarios.test_flag_coverage": "tests.scenarios.test_",  # these count the rows that other modules declare
    "tests.scenarios.test_pages": "tests.scenarios.test_",
}


def is_allowed(importer, imported):
    parts = imported.split(".")
    if parts[0] == "benchmarks":  # a subject of two suites, and no source of helpers
        return importer.split(".")[1] in ("benchmarks", "campaign")
    if parts[0] != "tests" or imported.startswith(IMPORTED_FOR_EFFECT.get(importer, ())):
        return True
    if any(part == "conftest" or part.startswith("test_") for part in parts):
        return False
    depth = 3 if parts[1] == "core" else 2  # the cores are independent of each other, and so are their tests
    return parts[1] == "support" or parts[:depth] == importer.split(".")[:depth]


def wrong_imports(importer, source):
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = ""
            if isinstance(node, ast.ImportFrom):
                prefix = resolve_name("." * node.level + (node.module or ""), importer.rpartition(".")[0]) + "."
            yield from (prefix + alias.name for alias in node.names if not is_allowed(importer, prefix + alias.name))


def test_each_directory_mirrors_a_package_or_is_a_listed_suite():
    directories = {path.parent.relative_to(TESTS).as_posix() for path in TESTS.rglob("test_*.py")}
    packages = {path.parent.relative_to(ROOT / "orch").as_posix() for path in ROOT.glob("orch/*/**/__init__.py")}
    assert directories - packages == SUITES.keys(), "move these tests to the directory of their source"


def test_a_harness_is_named_for_its_subject():
    assert [path for path in TESTS.rglob("*.py") if re.search(rb"(?m)^class World\b", path.read_bytes())] == []


def test_helpers_come_from_the_own_directory_or_from_support():
    found = []
    for path in TESTS.rglob("*.py"):
        importer, source = ".".join(path.relative_to(ROOT).with_suffix("").parts), path.read_text(encoding="utf-8")
        if re.search(r"(from|import) (tests\b(?!\.support)|benchmarks\b|\.)", source):  # parsing all is slow
            found += [f"{importer} imports {name}" for name in wrong_imports(importer, source)]
    assert found == [], "move these helpers to tests/support"


@pytest.mark.parametrize(
    ("statement", "is_wrong"),
    [
        ("from tests.support.wait import wait_until", False),
        ("from tests.core.raft.group import Group", False),
        ("from tests.core.raft.test_log import entries", True),
        ("from tests.core.raft import conftest", True),
        ("from . import test_log", True),
        ("from ..acl.policies import acl", True),
        ("from benchmarks.job_queue import trace", True),
        ("def late(): import tests.core.acl.policies", True),
    ],
)
def test_the_check_finds_each_form_of_import(statement, is_wrong):
    assert any(wrong_imports("tests.core.raft.test_core", statement)) == is_wrong
