"""Measure the strength of the fast tests. After an interruption, the same command continues."""

from __future__ import annotations

import argparse
import difflib
import hashlib
import shutil
import subprocess
from collections import Counter
from collections.abc import Iterable
from itertools import islice
from pathlib import Path
from typing import Final

from coverage import Coverage

from scripts.strength.lines import all_lines, changed_lines
from scripts.strength.operators import changes_at
from scripts.strength.sample import Mutant, draw
from scripts.strength.selection import file_of, related_files, within_budget
from scripts.strength.workspace import ROOT, TIMED_OUT, Workspace, load, save
from tests.tidy.cores import PURE

COVERAGE_TESTS: Final = [f"tests/{name}" for name in (*PURE, "guarantees", "sim", "vectors")]
TOO_SLOW: Final = (
    "tests/guarantees/test_search.py", "tests/reconcile/test_table.py", "tests/sim/test_clocks.py",
    "tests/sim/test_cluster.py", "tests/sim/test_mutants.py", "tests/model/spec/test_hostile.py",
)  # fmt: skip
"""Left out unless `--tests` names the file."""


def find_files(root: Path, paths: list[str]) -> list[str]:
    found = {file.relative_to(root).as_posix() for path in paths for file in (root / path).rglob("test_*.py")}
    return [*found.difference(TOO_SLOW), *(path for path in paths if path.endswith(".py"))]


def report_coverage(workspace: Workspace) -> None:
    coverage = Coverage(workspace.coverage.data_filename(), config_file=False)
    coverage.load()
    print(f"{'package':16}{'branches':>9}{'taken':>9}")
    missing = []
    for package in PURE:
        total = taken = 0
        for path in sorted((workspace.copy / "orch" / package).rglob("*.py")):
            for line, (exits, used) in sorted(coverage.branch_stats(str(path)).items()):
                total, taken = total + exits, taken + used
                if used < exits:
                    text = path.read_text().splitlines()[line - 1].strip()
                    missing.append(f"{path.relative_to(workspace.copy)}:{line}: {used} of {exits}: {text}\n")
        print(f"{package:16}{total:9}{taken / total:9.1%}")
    (listing := workspace.directory / "branches.txt").write_text("".join(missing))
    print(f"{listing} has the lines with an untaken branch")


def sample_name(options: argparse.Namespace) -> str:
    """Names the files of one sample. Another release or other paths give other mutants for the same seed."""
    lines = hashlib.sha256(repr((options.since, sorted(options.paths))).encode()).hexdigest()[:8]
    return f"{options.seed}-{lines}"


def sample_of(workspace: Workspace, options: argparse.Namespace) -> dict[int, Mutant]:
    """The mutants to run, by number. A smaller sample is the start of a larger sample with the same seed."""
    path = workspace.directory / f"sample-{sample_name(options)}.json"
    if len(load(path, [])) < options.count:
        if options.since:
            lines = changed_lines(ROOT, workspace.copy, options.since, options.paths)
        else:
            lines = all_lines(workspace.copy, options.paths)
        print(f"drawing from {sum(map(len, lines.values()))} lines of {len(lines)} files", flush=True)
        save(path, list(islice(draw(workspace.copy, lines, options.seed, changes_at), options.count)))
    numbered = enumerate(load(path, [])[: options.count], 1)
    return {number: Mutant(*fields) for number, fields in numbered if not options.only or number in options.only}


def record(workspace: Workspace, files: Iterable[str]) -> None:
    workspace.record(list(files))
    for test in (test for file in workspace.files.values() for test in file["failed"]):
        print(f"{test} fails without a mutant, so no mutant runs against this test")


def files_for(sample: Iterable[Mutant], root: Path) -> set[str]:
    sources = {file: (root / file).read_text() for file in find_files(root, ["tests"])}
    return {file for path in {mutant.path for mutant in sample} for file in related_files(path, sources)}


def diff_of(mutant: Mutant, root: Path) -> str:
    before, after = ((root / mutant.path).read_text(), mutant.code)
    names = (f"a/{mutant.path}", f"b/{mutant.path}")
    return "".join(difflib.unified_diff(before.splitlines(True), after.splitlines(True), *names, n=2))


def run_mutants(workspace: Workspace, options: argparse.Namespace) -> None:
    """A survivor of an earlier run meets only the tests that are new to that survivor."""
    sample = sample_of(workspace, options)
    if not sample:
        raise SystemExit("these lines have no mutant: name an earlier release, or other paths")
    record(workspace, {*files_for(sample.values(), workspace.copy), *find_files(workspace.copy, options.tests)})
    path = workspace.directory / f"results-{sample_name(options)}.json"
    results = load(path, {})
    totals: Counter[str] = Counter()
    for number, mutant in sample.items():
        result = results.setdefault(str(number), {"killer": "", "passed": {}})
        if not result["killer"]:
            costs = workspace.tests_for(mutant)
            seconds = {test: cost.cpu for test, cost in costs.items()}
            chosen = within_budget(seconds, mutant.path, options.seconds)
            digests = {test: workspace.files[file_of(test)]["digest"] for test in chosen}
            if due := {test: costs[test] for test in chosen if result["passed"].get(test) != digests[test]}:
                result["killer"] = workspace.killer_of(mutant, due)
                result["passed"] = {} if result["killer"] else result["passed"] | digests
            save(path, results)
            if not result["killer"]:
                passed = len(seconds.keys() & result["passed"])
                print(f"Mutant {number} survived {passed} of the {len(seconds)} tests that reach line {mutant.line}:")
                print(diff_of(mutant, workspace.copy), flush=True)
        totals[{"": "survived", TIMED_OUT: "timed out"}.get(result["killer"], "killed")] += 1
    print(", ".join(f"{totals[outcome]} {outcome}" for outcome in ("killed", "timed out", "survived")))


def is_commit(name: str) -> bool:
    command = ["git", "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}"]
    return subprocess.run(command, cwd=ROOT, capture_output=True, check=False).returncode == 0


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m scripts.strength", description=__doc__)
    parser.add_argument("measure", choices=("coverage", "mutants"))
    parser.add_argument("--state", type=Path, default=ROOT / "build/strength", help="the directory for the results")
    parser.add_argument("--tests", nargs="+", default=[], metavar="PATH", help="add these to the recorded tests")
    parser.add_argument("--since", metavar="COMMIT", help="mutate only the lines that have changed since this release")
    parser.add_argument("--paths", nargs="+", default=["orch"], metavar="PATH", help="mutate only below these paths")
    parser.add_argument("--count", type=int, default=100, help="the number of mutants")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=5, help="the recorded CPU time that each mutant gets")
    parser.add_argument("--only", nargs="+", type=int, metavar="NUMBER", help="run only these mutants of the sample")
    options = parser.parse_args()
    if not shutil.which("bwrap"):
        parser.error("the sandbox needs bwrap: install the package bubblewrap")
    if unknown := [path for path in options.tests if not (path.split("/")[0] == "tests" and (ROOT / path).exists())]:
        parser.error(f"{unknown[0]} is no path in tests/")
    if unknown := [path for path in options.paths if not (path.split("/")[0] == "orch" and (ROOT / path).exists())]:
        parser.error(f"{unknown[0]} is no path in orch/")
    if options.since and not is_commit(options.since):
        parser.error(f"{options.since} is no commit of this clone; docs/upgrades.md lists the commits of the releases")
    workspace = Workspace(options.state)
    if options.measure == "coverage":
        record(workspace, find_files(workspace.copy, [*COVERAGE_TESTS, *options.tests]))
        report_coverage(workspace)
    else:
        run_mutants(workspace, options)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        raise SystemExit("interrupted: the same command continues") from None
