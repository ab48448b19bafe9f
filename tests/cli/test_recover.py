"""Errors in a peers file are reported before anything is modified."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.cli import Run

CASES = {
    "no JSON": ("2, 3", "must be a list like"),
    "no list of servers": ('{"id": "2"}', "must be a list like"),
    "an id that is no number": ('[{"id": "x"}]', "must be a list like"),
    "nobody votes": ('[{"id": "2", "non_voter": true}]', "at least one voter"),
    "one server twice": ('[{"id": "2"}, {"id": "2"}]', "each server once"),
}


@pytest.mark.parametrize(("text", "complaint"), CASES.values(), ids=CASES)
def test_an_invalid_peers_file_is_rejected(run: Run, tmp_path: Path, text: str, complaint: str) -> None:
    path = tmp_path / "peers.json"
    path.write_text(text)
    ran = run("operator", "raft", "recover", str(path))
    assert ran.code == 1
    assert complaint in ran.err


def test_a_missing_peers_file_is_named(run: Run) -> None:
    ran = run("operator", "raft", "recover", "/nowhere/peers.json")
    assert (ran.code, ran.err.strip()) == (1, "Error: cannot read /nowhere/peers.json: no such file or directory")
