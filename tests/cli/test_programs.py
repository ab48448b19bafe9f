"""Users' programs keep their results. They use only what docs/public.md lists, so they must keep running.

In `programs/`, a line `## NAME` starts a program, and its lines `#> TEXT` are the expected output.
"""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.manual.shell import cluster_shell
from tests.support.marks import needs_isolation

pytestmark = [pytest.mark.slow, needs_isolation]

DIRECTORY = Path(__file__).with_name("programs")
PROGRAMS = dict(
    section.split("\n", 1)
    for path in sorted(DIRECTORY.glob("*.sh"))
    for section in re.split(r"(?m)^## ", path.read_text())[1:]
)


@pytest.fixture(scope="module")
def shell(tmp_path_factory):
    with cluster_shell(tmp_path_factory.mktemp("programs")) as shell:
        yield shell


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program_gives_its_result(shell, name, tmp_path):
    (tmp_path / "project").mkdir()
    own = replace(shell, directory=tmp_path / "project")
    own.environment |= {"HOME": str(tmp_path), "TMPDIR": str(tmp_path)}
    done = own.attempt((DIRECTORY / "prelude.sh").read_text() + PROGRAMS[name])
    assert (done.stdout.splitlines(), done.returncode) == (re.findall(r"(?m)^#> (.*)", PROGRAMS[name]), 0), done.stderr
