"""`outputs` and `job outputs`: which files of a run come back, and where to."""

from pathlib import Path
from types import SimpleNamespace

import pytest

import orch
from orch.sdk.launch.downloads import outputs as downloads
from tests.cli.commands.members import SMALL
from tests.cli.commands.responses import respond, with_fields
from tests.support.cases import cases
from tests.support.projects import write


def files(directory):
    return {path.name: path.read_text() for path in Path(directory).glob("*") if path.is_file()}


def names(ran):
    return [line.split()[-1] for line in ran.out.splitlines()]


def test_a_run_with_outputs_gives_its_other_files_only_on_request(member):
    write(Path.cwd(), {"notes": "old"})
    job = member.finish("printf r > result; printf n > fresh; printf e > notes", name="lr=1", outputs=["result"])
    for number, (words, expected) in enumerate(
        {
            "outputs": {"result": "r"},
            "outputs -new": {"fresh": "n"},
            "outputs -edits": {"notes": "e"},
        }.items()
    ):
        assert names(member(f"{words} -list")) == list(expected)
        taken = member(f"{words} -o ../{number} lr=1")
        assert files(f"../{number}") == expected
        assert all(name in taken.err for name in ("fresh", "notes")), "the other files are named"
    assert files(".") == {"notes": "old"}
    assert "has stored no checkpoint" in member(f"outputs -checkpoint {job.id}", code=1).err
    assert "Downloaded " in member(f"job outputs {job.id}").err
    assert files(".") == {"notes": "old", "result": "r"}


def test_a_run_without_outputs_gives_its_new_files_and_to_the_short_command_its_edits(member):
    write(Path.cwd(), {"notes": "old"})
    job = member.finish("printf n > fresh; printf e > notes")
    assert names(member("outputs -list")) == ["notes", "fresh"]
    member("outputs -checkpoint", code=1)
    assert files(".") == {"notes": "old"}
    member(f"job outputs {job.id}")
    assert files(".") == {"notes": "old", "fresh": "n"}
    member("outputs")
    assert files(".") == {"notes": "e", "fresh": "n"}


def test_a_run_from_a_subdirectory_writes_below_the_top_of_its_upload(member, monkeypatch):
    write(Path.cwd(), {"sub/keep": ""})
    monkeypatch.chdir("sub")
    ran = member(f"run {SMALL} -root .. -output result sh -c 'printf r > result'")
    assert files(".") == {"keep": "", "result": "r"} and "Downloaded result" in ran.err
    Path("result").unlink()
    member("outputs")
    assert files(".") == {"keep": "", "result": "r"}


def test_missing_files_are_an_error_that_says_why(member):
    waiting = member.queue("waiting")
    assert "has not started" in member("outputs", code=1).err
    assert "has stored no checkpoint and no outputs" in member(f"job generations {waiting.id}").out
    member.stop(waiting)
    assert "has not started" not in member("outputs", code=1).err
    member.finish("true")
    for flag, error in {
        "": "-output PATH",
        "-list": "-output PATH",
        "-new": "no new files",
        "-edits": "no edits",
    }.items():
        assert error in member(f"outputs {flag}", code=1).err


@pytest.mark.parametrize(
    "flags",
    ["-edits -checkpoint", "-edits -item-directories", "-new -edits", "-new -checkpoint", "-new -item-directories"],
)
def test_flags_that_exclude_each_other(run, flags):
    ran = run("job", "outputs", *flags.split(), "job")
    assert ran.code == 1 and ran.err.startswith("Pass either {} or {}".format(*flags.split()))


@cases(
    "status, allocs, is_queued",
    a_node_that_prepares_the_run=("running", ["pending"], True),
    a_second_attempt=("running", ["failed", "pending"], False),
    a_run_that_was_stopped_before_its_start=("dead", ["pending"], False),
    an_error=("pending", orch.Forbidden("Permission denied"), False),
)
def test_the_advice_for_missing_outputs_with(member, monkeypatch, status, allocs, is_queued):
    job = member.queue("a")
    respond(monkeypatch, f"/v1/job/{job.id}", with_fields(Status=status))
    stubs = allocs if isinstance(allocs, Exception) else [{"ClientStatus": one} for one in allocs]
    respond(monkeypatch, f"/v1/job/{job.id}/allocations", stubs)
    error = member(f"job outputs -checkpoint -list {job.id}", code=1).err
    assert "has stored no checkpoint" in error and ("has not started" in error) == is_queued


def test_files_that_are_only_on_the_node_count_as_new_files(member, monkeypatch):
    member.queue("a")
    stored = SimpleNamespace(new_files={}, left_files=["large"], edits={}, changes_note="", lost_changes_note="")
    stored.sizes = lambda **_: {}
    monkeypatch.setattr(downloads, "describe", lambda *_, **__: stored)
    monkeypatch.setattr("orch.sdk.array.item_outputs.describe", lambda *_, **__: stored)
    for flags in ("-new -list", "-list"):
        assert member(f"outputs {flags}").out.split() == ["on", "the", "node", "large"]
    member("outputs -list -item-directories", code=1)
    nothing = SimpleNamespace(names=[], has_changes=False, stored=stored)
    monkeypatch.setattr("orch.sdk.array.item_outputs.download", lambda *_, **__: nothing)
    taken = SimpleNamespace(names=["large"], stored=stored)
    monkeypatch.setattr("orch.sdk.launch.downloads.new_files.download_new_files", lambda *_, **__: taken)
    assert member(f"job outputs -o out {member.cluster.jobs()[0].id}").err == "Downloaded out/large\n"
