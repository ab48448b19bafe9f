"""`outputs` and `job outputs`: which files of a run come back, and where to."""

import json
from pathlib import Path

import pytest

import orch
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


def test_a_run_without_outputs_gives_its_new_files_and_its_edits(member):
    write(Path.cwd(), {"notes": "old"})
    job = member.finish("printf n > fresh; printf e > notes")
    assert names(member("outputs -list")) == ["fresh", "notes"]
    member("outputs -checkpoint", code=1)
    member("outputs -new")
    assert files(".") == {"notes": "old", "fresh": "n"}
    member(f"job outputs {job.id}")
    assert files(".") == {"notes": "e", "fresh": "n"}


def test_paths_fetch_single_files_and_a_list_may_be_json(member):
    job = member.finish("printf r > result; printf no > fresh; ln -s fresh link", outputs=["result", "link"])
    assert json.loads(member("outputs -list -json").out) == [
        {"Name": "link", "Size": 0, "IsLink": True},
        {"Name": "result", "Size": 1, "IsLink": False},
    ]
    assert member(f"job outputs -list -json -checkpoint {job.id}").out.strip() == "[]"
    assert names(member(f"outputs -list {job.id} .")) == ["fresh", "link", "result"]
    assert "the nearest name is result" in member(f"outputs {job.id} fresh resutl", code=1).err
    assert "-json needs -list" in member("outputs -json", code=1).err
    assert "A path is empty" in member(f"outputs {job.id} ''", code=1).err
    assert files(".") == {}
    member(f"outputs {job.id} link")
    assert files(".") == {"link": "no", "fresh": "no"}


def test_a_run_from_a_subdirectory_writes_below_the_top_of_its_upload(member, monkeypatch):
    write(Path.cwd(), {"sub/keep": ""})
    monkeypatch.chdir("sub")
    ran = member(f"run {SMALL} -root .. -output result sh -c 'printf r > result'")
    assert files(".") == {"keep": "", "result": "r"} and "Downloaded result" in ran.err
    Path("result").unlink()
    member("outputs")
    assert files(".") == {"keep": "", "result": "r"}
    for path in ("result", "sub/result"):
        assert names(member(f"outputs -list {member.cluster.jobs()[0].id} {path}")) == ["sub/result"]


def test_missing_files_are_an_error_that_says_why(member):
    waiting = member.queue("waiting")
    assert "has not started" in member("outputs", code=1).err
    assert "has stored no checkpoint and no outputs" in member(f"job generations {waiting.id}").out
    member.stop(waiting)
    assert "has not started" not in member("outputs", code=1).err
    member.finish("true")
    for flag, error in {
        "": "no outputs",
        "-list": "no outputs",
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
    "state, is_queued",
    a_node_that_prepares_the_run=(with_fields(State="starting"), True),
    a_second_attempt=(with_fields(State="starting", HasStarted=True), False),
    a_run_that_was_stopped_before_its_start=(with_fields(State="stopped"), False),
    an_error=(orch.Forbidden("Permission denied"), False),
)
def test_the_advice_for_missing_outputs_with(member, monkeypatch, state, is_queued):
    job = member.queue("a")
    respond(monkeypatch, f"/v1/state/job/{job.id}", state)
    error = member(f"job outputs -checkpoint -list {job.id}", code=1).err
    assert "has stored no checkpoint" in error and ("has not started" in error) == is_queued
