"""`logs` and `job logs`: whose output is printed, and in which form."""

from orch.cli.display.terminal import Output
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
        "-stdout -c 3": "wo\n",
        "-f -stdout": "one\ntwo\n",
    }.items():
        assert member(f"logs {flags} talk").out == text, flags
    assert member("job logs -stdout talk").out == "g[0] t | one\ng[0] t | two\n"
    for flag in ("-n", "-c"):
        assert "positive number" in member(f"logs {flag} -1 talk", code=1).err
    assert "whole log" in member("logs -item 0 -tail talk", code=1).err


def test_an_allocation_keeps_the_meaning_of_alloc_logs(member):
    (alloc,) = finished(member, shell_task(TALK)).allocations()
    for words in (alloc["ID"][:8], "talk.g[0]", "-job talk"):
        assert member(f"logs {words}") == (0, "one\ntwo\n", "")
    assert member(f"logs {alloc['ID']}", program="nomad").out == "one\ntwo\n"
    member("logs talk", code=1, program="nomad")
    assert "-n has no effect without -tail" in member("logs -n 1 -job talk").err
    assert "not of an allocation" in member("logs -item 0 -job talk", code=1).err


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


def test_no_argument_means_the_own_latest_run(member):
    assert "You have no recent run" in member("logs", code=1).err
    member.queue("older")
    latest = member.finish("echo latest")
    member.colleague("other").queue("theirs")
    member.submit("no-run", Type="batch", NodePool="empty")
    assert member("logs") == (0, "latest\n", f"Your latest run: {latest.id} (succeeded)\n")
