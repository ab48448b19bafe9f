"""`logs` and `job logs`: whose output is printed, and in which form."""

import pytest

import orch
from orch.cli.commands.job import logs
from orch.cli.display.terminal import Output
from orch.model.errors import Unavailable
from orch.sdk.client.log_position import ARCHIVE_UNREADABLE
from orch.sdk.client.logs import IN_ARCHIVE
from orch.sdk.client.sync_client import Client
from orch.sdk.script import attached_output
from orch.sdk.script.attached_output import AttachedOutput
from tests.cli.commands.responses import respond, with_fields
from tests.support.cases import cases
from tests.support.cli import use_terminal
from tests.support.secured import shell_task
from tests.support.wait import wait_until

TALK = "echo one; echo warning >&2; echo two"


def finished(member, *tasks, **fields):
    job = member.submit("talk", *tasks, Type="batch", **fields)
    wait_until(lambda: job.status() == "dead")
    return job


def test_the_flags_choose_the_streams_and_their_ends(member):
    finished(member, shell_task(TALK))
    for flags, text in {
        "": "one\ntwo\nwarning\n",
        "-stdout": "one\ntwo\n",
        "-stderr": "warning\n",
        "-n 1": "two\nwarning\n",
        "-n 0": "",
        "-stdout -c 3": "wo\n",
        "-f -stdout": "one\ntwo\n",
    }.items():
        assert member(f"logs {flags} talk").out == text, flags
    assert member("job logs -stdout talk").out == "g[0] t | one\ng[0] t | two\n"
    for flag in ("-n", "-c"):
        assert "positive number" in member(f"logs {flag} -1 talk", code=1).err
    assert "whole log" in member("logs -item 0 -tail talk", code=1).err


def test_only_nomad_takes_an_allocation(member):
    (alloc,) = finished(member, shell_task(TALK)).allocations()
    for word, quoted in ((alloc["ID"][:8], alloc["ID"][:8]), ("talk.g[0]", "'talk.g[0]'")):
        assert f"use `orch alloc logs {quoted}`" in member(f"logs {word}", code=1).err
    assert "No job(s) with prefix" in member("logs decaffed", code=1).err
    assert member(f"logs {alloc['ID']}", program="nomad").out == "one\ntwo\n"
    member("logs talk", code=1, program="nomad")


def test_a_job_whose_id_looks_like_an_allocations_is_found(member):
    member.submit("decaffed", Type="batch", NodePool="empty")
    assert "`orch logs -f decaffed` waits for the job" in member("logs decaffed", code=1).err


def test_several_tasks_get_prefixes_unless_one_is_chosen(member):
    finished(member, shell_task("echo of a", "a"), shell_task("echo of b", "b"))
    assert sorted(member("logs talk").out.splitlines()) == ["g[0] a | of a", "g[0] b | of b"]
    assert member("logs talk b").out == member("logs -task b talk").out == "of b\n"
    assert "no matching task" in member("logs -group other talk", code=1).err


def test_several_allocations_get_prefixes(member):
    finished(member, shell_task("echo $NOMAD_ALLOC_INDEX"), group={"Count": 2})
    assert sorted(member("logs talk").out.splitlines()) == ["g[0] t | 0", "g[1] t | 1"]


def test_attempts_follow_each_other(member):
    for word in ("old", "new"):
        finished(member, shell_task(f"echo {word}; echo {word} warning >&2"))
    shown = member("logs talk")
    assert shown.out == "old\nold warning\nnew\nnew warning\n"
    assert shown.err == "--- version 0, attempt 1 ---\n--- version 1, attempt 1 ---\n"


def test_following_starts_at_the_tail_and_ends_with_the_job(member, tmp_path, monkeypatch):
    script = f"echo old; echo last; until [ -e {tmp_path}/seen ]; do sleep 0.02; done; echo new"
    job = member.submit("talk", shell_task(script), Type="batch").wait("running")
    wait_until(lambda: "last" in job.logs())
    write = Output.write_raw
    monkeypatch.setattr(Output, "write_raw", lambda out, data: (write(out, data), (tmp_path / "seen").touch()))
    assert member("logs -f -stdout -n 1 talk").out == "last\nnew\n"


def test_following_continues_after_an_outage_and_ends_without_a_poll(member, tmp_path, monkeypatch):
    script = f"echo old; until [ -e {tmp_path}/seen ]; do sleep 0.02; done; echo new"
    member.submit("talk", shell_task(script), Type="batch")
    frames = attached_output.log_frames

    def interrupted(*source, **params):
        monkeypatch.setattr(attached_output, "log_frames", frames)
        yield next(frame for frame in frames(*source, **params) if frame.get("Data"))
        (tmp_path / "seen").touch()
        raise Unavailable("the node's agent restarts")

    monkeypatch.setattr(attached_output, "log_frames", interrupted)
    monkeypatch.setattr(attached_output, "PAUSE_SECONDS", 0)
    monkeypatch.setattr(logs, "DISCOVERY_SECONDS", 3600)
    assert member("logs -f -stdout talk").out == "old\nnew\n"


def test_one_stream_without_a_prefix_is_printed_unchanged(member):
    finished(member, shell_task("printf 'one\\ntw'"))
    assert member("logs -stdout talk").out == "one\ntw"


@pytest.fixture
def break_reads(monkeypatch):
    """Makes each connection break after the next of these numbers of bytes, as after a pause of its reader."""

    def break_after(*sizes):
        read, left = Client.read, list(sizes)

        def breaking(client, path, **params):
            body = b"".join(read(client, path, **params))
            size = left.pop(0) if left else len(body)
            yield from filter(None, [body[:size]])
            if size < len(body):
                raise client.broken(ConnectionResetError())

        monkeypatch.setattr(Client, "read", breaking)

    return break_after


@pytest.mark.parametrize(
    "command", ["logs -stdout talk", "alloc logs -job talk", "alloc fs -job talk alloc/logs/t.stdout.0"]
)
def test_a_read_continues_for_as_long_as_each_connection_brings_more(member, break_reads, command):
    finished(member, shell_task("seq 150000"))
    break_reads(300_000, 600_000)
    assert member(command).out.split() == [str(number) for number in range(1, 150_001)]
    break_reads(300_000, 0)
    assert member(command, code=1).err


def test_no_argument_means_the_own_latest_run(member):
    assert "You have no recent run" in member("logs", code=1).err
    member.queue("older")
    latest = member.finish("echo latest")
    member.colleague("other").queue("theirs")
    member.submit("no-run", Type="batch", NodePool="empty")
    assert member("logs") == (0, "latest\n", f"Your latest run: {latest.id} (succeeded)\n")


def alloc(alloc_id, status="complete", index=1, name="talk.g[0]"):
    states = {"t": {"StartedAt": "2027-01-01T00:00:00Z"}}
    return {"ID": alloc_id, "Name": name, "TaskGroup": "g", "ClientStatus": status, "CreateIndex": index} | {
        "JobType": "batch",
        "JobVersion": 0,
        "TaskStates": states,
    }


@pytest.fixture
def given(member, monkeypatch):
    """Gives the job `talk` these allocations, each of which has logged its ID, or else the `chunks`."""

    def give(*allocs, chunks=None, **fields):
        member.submit("talk", **{"Type": "batch", "NodePool": "empty", **fields})
        respond(monkeypatch, "/v1/job/talk/allocations", list(allocs))
        monkeypatch.setattr(logs, "log_chunks", lambda _, alloc_id, *__, **___: chunks or [f"{alloc_id}\n".encode()])
        monkeypatch.setattr(AttachedOutput, "read", lambda _, source, kind: logs.log_chunks(None, source[0]))

    return give


@cases(
    "fields, name",
    a_system_job=({"Type": "sysbatch", "group": {"ReschedulePolicy": None}}, "g[0]"),
    a_job_that_had_more_allocations=({}, "g[1]"),
)
def test_one_task_keeps_its_prefix_in(member, given, fields, name):
    given(alloc("a", name=f"talk.{name}"), **fields)
    assert member("logs -stdout talk").out == f"{name} t | a\n"


@pytest.mark.parametrize(("is_terminal", "again"), [(True, "g[0] t | "), (False, "")])
def test_a_redrawn_line_repeats_its_prefix_only_on_a_terminal(member, given, monkeypatch, is_terminal, again):
    given(alloc("a", "running"), chunks=[b"1%\r2%", b"\r3%\r\n", b"done\n"])
    respond(monkeypatch, "/v1/state/job/talk", with_fields(IsFinished=True))
    if is_terminal:
        use_terminal(monkeypatch)
    assert member("job logs -f -stdout talk").out == f"g[0] t | 1%\r{again}2%\r{again}3%\r\ng[0] t | done\n"


def test_each_line_of_a_block_has_the_coloured_prefix(member, given):
    given(alloc("a"), chunks=[b"one\n\ntw", b"o\nthree"])
    prefix = "\x1b[36mg[0] t |\x1b[0m "
    assert member("job logs -force-color -stdout talk").out == f"{prefix}one\n{prefix}\n{prefix}two\n{prefix}three\n"


def test_a_log_whose_start_is_in_an_unreadable_archive_is_an_error(member, given):
    given(alloc("a"), chunks=[ARCHIVE_UNREADABLE, b"end\n"])
    shown = member("logs -stdout talk", code=1)
    assert shown.out.endswith("end\n") and IN_ARCHIVE in shown.err


@cases("fields", a_service={"Type": "service"}, a_batch_job={})
def test_following_outlasts_the_allocations_until_the_state_has_finished_for(member, given, monkeypatch, fields):
    given(alloc("a"), **fields)
    asked, has_ended = [], logs._has_ended

    def finishes_at_the_second_poll(state):
        asked.append(None)
        return len(asked) >= 2 or has_ended(state)

    monkeypatch.setattr(logs, "DISCOVERY_SECONDS", 0)
    monkeypatch.setattr(logs._Streams, "_notice_end", lambda _: None)
    monkeypatch.setattr(logs, "_has_ended", finishes_at_the_second_poll)
    assert member("job logs -f -stdout talk").out.endswith(" | a\n") and len(asked) == 2


def test_the_ended_replicas_of_an_endpoint_come_first_and_only_once(member, given, monkeypatch):
    live, ended, collected = alloc("live", "running", 1), alloc("ended", index=3), alloc("collected", index=2)
    given(live, ended, Type="service", Orch={"Endpoint": {}})
    request = orch.Client.request

    def with_history(client, method, path, body, params):
        reply = request(client, method, path, body, params)
        return reply._replace(data=[ended, collected]) if params.get("ended_replicas") else reply

    monkeypatch.setattr(orch.Client, "request", with_history)
    assert member("logs -stdout talk").out.splitlines() == [
        f"g[0] t ({name[:8]}) | {name}" for name in ("collected", "ended", "live")
    ]


def test_one_hexadecimal_digit_and_a_name_with_brackets_are_names_of_jobs(member):
    member.submit("a", Type="batch", NodePool="empty")
    job = member.queue("seed[1]")
    for word, job_id in (("a", "a"), ("'seed[1]'", job.id)):
        assert f'No logs found for job "{job_id}"' in member(f"logs {word}", code=1).err
