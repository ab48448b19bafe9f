"""Which lines are mutated and how, and the choice of the tests that run against a mutant."""

import shutil
import subprocess

import pytest

from scripts.strength.deletions import deletions_at
from scripts.strength.lines import added_by, all_lines, changed_lines
from scripts.strength.omissions import omissions_at
from scripts.strength.sample import draw
from scripts.strength.selection import imports, reaching, related_files, within_budget

SOURCE = """LIMIT = 3
@cache
def first(step=1):
    if step:
        return (
            2,
        )
    return 4
def second():
    return 5
"""
REACHED = {1: ["import"], 2: ["import"], 3: ["import"], 4: ["a", "b"], 5: ["a"], 10: ["c"]}


@pytest.mark.parametrize(
    ("line", "tests"), [(1, "import a b c"), (2, "import a b"), (3, "import a b"), (4, "a b"), (6, "a"), (8, "")]
)
def test_a_mutant_meets_the_tests_that_it_can_affect(line, tests):
    assert reaching(SOURCE, line, REACHED) == set(tests.split())


def test_quick_tests_of_the_package_come_first_and_the_budget_cuts_the_rest():
    seconds = {
        "tests/core/acl/a::quick": 0.1,
        "tests/core/acl/a::next": 0.5,
        "tests/server/api/b::other": 0.1,
        "tests/core/acl/a::long": 9,
    }
    shuffled = dict(sorted(seconds.items()))
    assert within_budget(shuffled, "orch/core/acl/policy.py", 5) == list(seconds)
    assert within_budget(shuffled, "orch/core/acl/policy.py", 0.6) == list(seconds)[:2]


def test_the_tests_of_the_module_come_before_quicker_tests():
    seconds = {"tests/core/acl/test_grants.py::quick": 0.1, "tests/core/acl/test_policy.py::own": 1}
    assert within_budget(seconds, "orch/core/acl/policy.py", 1) == ["tests/core/acl/test_policy.py::own"]


def test_both_forms_of_import_name_a_module():
    lines = [
        "from orch.core.raft.log import RaftLog",
        "from orch.core.raft import core, log",
        "from orch.core.raft import logs",
    ]
    assert [imports(f"import os\n{line}\n", "orch/core/raft/log.py") for line in lines] == [True, True, False]


@pytest.mark.parametrize(
    ("path", "files"),
    [
        ("orch/server/api/routes/jobs.py", ["tests/server/api/test_a.py"]),
        ("orch/server/intake.py", ["tests/server/test_b.py", "tests/cli/test_c.py"]),
    ],
)
def test_only_the_tests_of_the_subject_and_the_importers_are_recorded(path, files):
    sources = dict.fromkeys(["tests/server/api/test_a.py", "tests/server/test_b.py", "tests/node/test_d.py"], "")
    sources["tests/cli/test_c.py"] = "from orch.server.intake import check\n"
    assert related_files(path, sources) == set(files)


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_changed_lines_follow_a_moved_file_and_include_an_untracked_file(tmp_path):
    repository, copy = tmp_path / "repository", tmp_path / "copy"
    edited, moved = ("".join(f"{name}_{number} = {number}\n" for number in range(20)) for name in ("LIMIT", "other"))
    write(repository, {"orch/old/a.py": edited, "orch/old/b.py": moved, "orch/gone.py": "gone = True\n"})
    git = ["git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for command in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--no-gpg-sign", "--message=release"]):
        subprocess.run([*git, *command], check=True)
    write(copy, {"orch/new/a.py": edited.replace("= 3\n", "= 33\n"), "orch/new/b.py": moved})
    write(copy, {"orch/c.py": "x = 1\ny = 2\n", "orch/page.html": "<p>\n"})
    assert changed_lines(repository, copy, "HEAD", ["orch"]) == {"orch/c.py": [1, 2], "orch/new/a.py": [4]}
    assert changed_lines(repository, copy, "HEAD", ["orch/new"]) == {"orch/new/a.py": [4]}
    assert subprocess.check_output([*git, "status", "--porcelain"]) == b""
    shutil.rmtree(copy / "orch/new")
    assert all_lines(copy, ["orch", "orch/c.py"]) == {"orch/c.py": [1, 2]}


def test_a_diff_adds_no_line_by_a_removal_or_by_text_that_looks_like_a_header():
    diff = "diff --git a a\n--- a\n+++ a\n@@ -1 +0,0 @@\n-x\n@@ -5,0 +5,2 @@\n+++ b\n+@@ -1 +9 @@\n"
    assert added_by(diff) == {"a": [5, 6]}


@pytest.mark.parametrize(
    ("statement", "is_deleted"),
    [
        ("queue.remove(\n        ticket,\n    )", True),
        ("await save('é')", True),
        ("queue.size = 0", True),
        ("queue[0] = 0", True),
        ("queue = []", True),
        ("known = 2", True),
        ("known += 1", True),
        ("del queue[0]", True),
        ("raise Full", True),
        ("return 1", True),
        ("fresh = 1", False),
        ("known, fresh = 1, 2", False),
        ("'A docstring.'", False),
        ("log.info('left')", False),
        ("assert queue", False),
        ("import os", False),
    ],
)
def test_which_statements_are_deleted(statement, is_deleted):
    source = "async def leave(queue):\n    known = 1\n    {}  # why\n    return known\n"
    assert deletions_at(source.format(statement), 3) == [source.format("pass")] * is_deleted


@pytest.mark.parametrize(
    ("source", "line", "mutants"),
    [
        ("x = a and b", 1, ["x = (b)", "x = (a)"]),
        ("x = (\n  a\n  or b\n  or c\n)", 3, ["x = (\n  (a or c)\n)"]),
        ("@route('/', needs=READ)\ndef f(): pass", 1, ["@route('/')\ndef f(): pass"]),
        ("class A:\n  x = about('é', restarts=True)", 2, ["class A:\n  x = about('é')"]),
        ("def f():\n  send(timeout=1)", 2, []),
        ("f = lambda: send(timeout=1)", 1, []),
    ],
)
def test_which_parts_of_an_expression_are_left_out(source, line, mutants):
    assert omissions_at(source, line) == mutants


def test_neither_a_last_return_nor_a_statement_of_a_module_is_deleted():
    source = "register()\ndef first():\n    return 1\n"
    assert deletions_at(source, 1) == deletions_at(source, 3) == []


def test_a_sample_has_one_usable_mutant_for_each_given_line_that_is_no_import(tmp_path):
    source = "from a import (\n    b,\n)\nX = 1\nY = 2\nZ = 3\ndef run():\n    b()\n    b()\n"
    write(tmp_path, {"a.py": source})

    def changes_at(source, line, rng):
        return {2: [source + "#"], 4: [source + "#"], 5: [source, source + "("], 6: [source + "#"]}.get(line, [])

    samples = [list(draw(tmp_path, {"a.py": [2, 4, 5, 8]}, seed, changes_at)) for seed in (1, 1, *range(2, 8))]
    assert samples[0] == samples[1]
    assert {tuple(mutant.line for mutant in sample) for sample in samples} == {(4, 8), (8, 4)}
    assert {mutant.code for mutant in samples[0]} == {source + "#", source.replace("b()", "pass", 1)}
