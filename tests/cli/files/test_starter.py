"""The `init` commands that write HCL or JSON."""

import json

import pytest


@pytest.mark.parametrize(("command", "stem"), [(("var", "init"), "spec.nsv"), (("node", "pool", "init"), "pool.nomad")])
def test_a_starter_file_has_the_chosen_format_and_replaces_nothing(run, tmp_path, monkeypatch, command, stem):
    monkeypatch.chdir(tmp_path)
    assert f"{stem}.hcl" in run(*command).out
    assert run(*command, "-quiet", "-out", "json") == (0, "", "")
    assert json.loads((tmp_path / f"{stem}.json").read_text())
    assert not (tmp_path / f"{stem}.hcl").read_text().startswith("{")
    (tmp_path / "own").write_text("mine")
    for words, error in {"own": "already exists", "absent/own": "cannot write", "-out=yaml": "use hcl or json"}.items():
        ran = run(*command, words)
        assert ran.code == 1 and error in ran.err
    assert (tmp_path / "own").read_text() == "mine"
