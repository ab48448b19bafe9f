"""`orch data`."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.sdk.data.named_data import NamedData
from tests.cli.commands.members import fields, rows
from tests.support.projects import write
from tests.support.secured import shell_task


@pytest.fixture
def member(member):
    """With `corpus@1`, which has the file a, and `corpus@2`, which adds the file b."""
    write(Path.cwd(), {"first/a": "1", "second/b": "22"})
    assert member("data put corpus first").out == "corpus@1\n"
    assert member("data put -base corpus corpus second").out == "corpus@2\n"
    return member


def versions(member):
    return [version.ref for version in member.cluster.data.show("corpus").versions]


def test_a_version_is_listed_and_downloaded(member):
    name = member("data list").out.splitlines()[1].split()
    assert name[:4] == ["corpus", "2", "3", "B"] and name[5] == "2"
    assert f"\n{member.namespace}/corpus " in member("data list -namespace '*'").out
    assert json.loads(member("data show -files -json corpus").out) == {"a": 1, "b": 2}
    assert rows(member("data show -files corpus@1").out) == [{"Size": "1 B", "Path": "a"}]
    assert member("data get corpus").out == "Downloaded corpus@2 to corpus: 2 file(s), 3 B\n"
    member("data get corpus@1 old")
    assert [sorted(path.name for path in Path(top).iterdir()) for top in ("corpus", "old")] == [["a", "b"], ["a"]]


def test_a_tag_points_at_one_version_until_it_is_removed(member):
    assert member("data tag corpus best").out == 'Tagged corpus@2 as "best"\n'
    member("data tag corpus@1 best")
    assert fields(member("data show corpus@best").out)["Version"] == "corpus@1"
    member("data tag -delete corpus best")
    member("data show corpus@best", code=1)


def test_a_note_and_metadata_change_apart_and_cannot_control_the_terminal(member):
    member("data note corpus@1 'clean\nset\x1b[2J'")
    member("data note -meta score=0.9 corpus@1")
    shown = fields(member("data show corpus@1").out)
    assert (shown["Note"], shown["Meta"]) == (r"clean\nset\x1b[2J", "score=0.9")
    assert member("data show corpus").out.endswith("clean score=0.9\n")
    member("data note corpus@1 ''")
    assert "Note" not in fields(member("data show corpus@1").out)
    assert "Pass a text, or -meta" in member("data note corpus", code=1).err


def test_another_team_reads_a_name_only_while_it_is_shared(member):
    stranger = member.stranger()
    get = f"data get {member.namespace}/corpus copy"
    stranger(get, code=1)
    member(f"data share corpus {stranger.namespace}")
    assert f"Shared with: {stranger.namespace}" in member("data show corpus").out
    stranger(get)
    member(f"data share -revoke corpus {stranger.namespace}")
    stranger(get, code=1)


def test_only_all_deletes_more_than_one_version(member):
    member("data delete corpus", code=1)
    assert versions(member) == ["corpus@2", "corpus@1"]
    member("data delete corpus@2")
    assert versions(member) == ["corpus@1"]
    member("data delete -all corpus")
    assert member("data list").out.startswith("No named data")


def test_a_job_names_the_version_that_it_reads_and_keeps_that_version(member):
    task = shell_task("true", Orch={"Inputs": ["corpus:local/data"]})
    job = {"ID": "reader", "Type": "batch", "NodePool": "empty", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    Path("job.json").write_text(json.dumps({"Job": job}))
    assert "corpus@2" in member("job run -detach -json job.json").err
    assert "corpus@2" in fields(member("job status reader").out)["Input"]
    assert fields(member("data show corpus@2").out)["Used By"] == "reader"
    member("data delete corpus@2", code=1)


def test_a_summary_is_short_and_printable_and_warnings_and_origins_are_shown(member, monkeypatch):
    member(f"data note corpus@1 '\x1b{'x' * 99}'")
    show = NamedData.show

    def of_a_run(data, ref):
        name = show(data, ref)
        return replace(name, versions=[replace(one, job_id="run", warnings=("stale",)) for one in name.versions])

    monkeypatch.setattr(NamedData, "show", of_a_run)
    shown = member("data show corpus")
    assert shown.out.endswith(f" \\x1b{'x' * 53}...\n") and "Warning about corpus@1: stale" in shown.err
    assert fields(member("data show corpus@1").out)["Warning"] == "stale"
    assert [name["Ref"] for name in json.loads(member("data list -json").out)] == ["corpus"]


def test_the_flags_of_an_import_are_passed_on(run, monkeypatch):
    given = []
    monkeypatch.setattr(NamedData, "put", lambda _, *__, **options: given.append(options) or SimpleNamespace(ref="a@1"))
    for flags in ((), ("-anonymous", "-disk", "9GiB")):
        assert run("data", "put", *flags, "a", "s3://bucket/a").out == "a@1\n"
    assert [(one["anonymous"], one["disk"]) for one in given] == [(False, None), (True, "9GiB")]
