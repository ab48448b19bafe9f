"""`fmt` on files, on directories, and on standard input."""

from __future__ import annotations

import io
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.support.cli import Run

UGLY: Final = """job "a" {
   type="batch"  // why
}
"""
TIDY: Final = """job "a" {
  type = "batch" // why
}
"""


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "below").mkdir()
    for name in ("a.hcl", "b.nomad", "notes.txt", "below/c.hcl"):
        (tmp_path / name).write_text(UGLY)
    return tmp_path


def test_a_directory_is_formatted_idempotently(run: Run, directory: Path) -> None:
    assert run("fmt") == (0, "a.hcl\nb.nomad\n", "")
    assert [(directory / name).read_text() for name in ("a.hcl", "notes.txt", "below/c.hcl")] == [TIDY, UGLY, UGLY]
    assert run("fmt", "-recursive", ".") == (0, "below/c.hcl\n", "")
    assert run("fmt", "-recursive", "-check", ".") == (0, "", "")


def test_check_changes_nothing(run: Run, directory: Path) -> None:
    assert run("fmt", "-check", "a.hcl") == (1, "a.hcl\n", "")
    assert (directory / "a.hcl").read_text() == UGLY


def test_diff_shows_what_changes(run: Run, directory: Path) -> None:
    assert run("fmt", "-diff", "-list=false", "-write=false", "a.hcl").out.splitlines() == [
        *("--- old/a.hcl", "+++ new/a.hcl", "@@ -1,3 +1,3 @@"),
        *(' job "a" {', '-   type="batch"  // why', '+  type = "batch" // why', " }"),
    ]
    assert (directory / "a.hcl").read_text() == UGLY


def test_files_with_errors_do_not_stop_formatting_of_other_files(run: Run, directory: Path) -> None:
    (directory / "a.hcl").write_text("job {{")
    (directory / "below/a.hcl").write_text("job = ")
    ran = run("fmt", "-recursive", ".")
    assert (ran.code, ran.out) == (1, "b.nomad\nbelow/c.hcl\n")
    assert "a.hcl:1:6" in ran.err and "below/a.hcl:1:" in ran.err


def test_stdin_is_formatted_to_stdout(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    def piped(*flags: str) -> tuple[int, str]:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(UGLY.encode())))
        return run("fmt", *flags, "-")[:2]

    assert piped() == (0, TIDY)
    assert piped("-check") == (1, "")
