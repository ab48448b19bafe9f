"""Which jobs `cancel` and `stop` stop, and when they ask first."""

import pytest

from orch.cli import run_lookup
from tests.cli.commands.responses import record_requests, respond, with_fields
from tests.support.cases import cases
from tests.support.secured import job_of, shell_task

BOTH = pytest.mark.parametrize("stop", ["cancel", "stop -detach"])


@BOTH
def test_an_id_or_the_name_of_one_job_needs_no_confirmation(member, stop):
    first, second, _ = (member.queue(name) for name in ("first", "lr=0.1", "kept"))
    assert "Submitted" not in member(f"{stop} {first.id} lr=0.1").out
    assert member.stopped() == {first.id, second.id}


@BOTH
@cases(
    ("word", "count"),
    a_shared_name=("sweep", 2),
    a_pattern=("'swe*'", 2),
    a_pattern_of_one_job=("'sing*'", 1),
    a_prefix_of_an_id=("sing", 1),
)
def test_any_other_choice_is_shown_and_needs_a_confirmation(member, stop, word, count):
    jobs = [member.queue(name).id for name in ("sweep", "sweep", "single")]
    chosen = set(jobs[:2] if count == 2 else jobs[2:])
    asked = member(f"{stop} {word}", code=1)
    assert "repeat the command with -yes" in asked.err and not member.stopped()
    assert {job for job in jobs if job in asked.out + asked.err} == chosen
    member(f"{stop} -yes {word}")
    assert member.stopped() == chosen


@BOTH
@pytest.mark.parametrize(("reply", "is_stopped"), [("y", True), (" YES", True), ("n", False), ("", False)])
def test_only_yes_confirms(member, types, stop, reply, is_stopped):
    job = member.queue("sweep")
    types(reply)
    assert "[y/N]" in member(f"{stop} swe", code=0 if is_stopped else 1).out
    assert member.stopped() == ({job.id} if is_stopped else set())


def test_a_declined_prefix_is_not_tried_again_as_a_name(member, types):
    member.queue("sweep")
    types("n")
    assert member("stop sweep", code=1).err == "Cancelled\n"
    assert not member.stopped()


def test_a_wrong_word_stops_nothing(member):
    job = member.queue("a")
    assert '"absent"' in member(f"cancel {job.id} absent", code=1).err
    assert 'No job matches "x*"' in member(f"cancel -yes {job.id} 'x*'", code=1).err
    assert "pass -all" in member("cancel", code=1).err
    assert "Too few arguments" in member("stop", code=1).err
    assert not member.stopped()


def test_a_job_that_is_named_twice_stops_once(member):
    job = member.queue("a")
    assert member(f"cancel a {job.id}").out == f"Stopped {job.id}\n"
    member.await_end(job)
    assert member("cancel a").out == f"Nothing to stop: {job.id} has already finished (stopped)\n"


def test_a_name_means_the_unfinished_job(member):
    member.stop(member.queue("again"))
    job = member.queue("again")
    assert member("cancel again").out == f"Stopped {job.id}\n"
    member.await_end(job)
    assert member("cancel again").out == "Nothing to stop: these jobs have finished\n"


def test_an_own_job_that_finishes_during_the_lookup_is_not_called_another_users(member, monkeypatch):
    job, read_listing = member.queue("a"), run_lookup.read_listing

    def read_and_stop(*arguments, **params):
        listing = read_listing(*arguments, **params)
        member.stop(job)
        return listing

    monkeypatch.setattr(run_lookup, "read_listing", read_and_stop)
    assert member("cancel a").out == f"Nothing to stop: {job.id} has already finished (stopped)\n"


def test_a_dry_run_lists_the_jobs(member):
    job = member.queue("a")
    shown = member(f"cancel -dry-run {job.id}").out
    assert job.id in shown and shown.endswith("Without -dry-run, the command stops this job\n")
    assert not member.stopped()


@BOTH
def test_names_and_patterns_spare_the_jobs_of_other_users(member, stop):
    own, other = member.queue("lr=0.1"), member.colleague("other").queue("lr=0.1")
    member(f"{stop} -yes 'lr*'")
    member.await_end(own)
    assert f"stopped by ID: {other.id}" in member(f"{stop} -yes lr=0.1", code=1).err
    assert member.stopped() == {own.id}
    member(f"{stop} {other.id}")
    assert member.stopped() == {own.id, other.id}


@BOTH
def test_all_means_the_own_unfinished_runs(member, stop):
    runs = [member.queue(name) for name in "ab"]
    member.colleague("other").queue("c")
    member.submit("web", NodePool="empty")
    assert "Stop these 2 jobs?" in member(f"{stop} -all", code=1).err and not member.stopped()
    member(f"{stop} -all -yes")
    assert member.stopped() == {run.id for run in runs}
    member.await_end(*runs)
    assert member(f"{stop} -all").out == "Nothing to stop: you have no unfinished run\n"


@pytest.mark.parametrize(("line", "program"), [("job stop", "orch"), ("stop", "nomad")])
def test_nomads_commands_take_no_name(member, line, program):
    member.queue("lr=0.1")
    member(f"{line} -yes lr=0.1", code=1, program=program)
    assert not member.stopped()


def test_only_stop_gives_the_short_report_of_a_stopped_run(member):
    typed, detached, long = (member.queue(name).id for name in "abc")
    member.submit("web", NodePool="empty")
    assert member(f"stop {typed}").out == f"Stopped {typed}\n"
    for line in (f"stop -detach {detached}", f"job stop {long}", "stop web"):
        assert "Stopped " not in member(line).out


def test_a_token_that_cannot_read_jobs_stops_by_id_only(member):
    job = member.queue("sweep")
    rules = f'namespace "{member.namespace}" {{ capabilities = ["list-jobs", "submit-job"] }}'
    blind = member.colleague("blind", rules)
    assert "A pattern needs the read-job capability" in blind("cancel -yes 'swe*'", code=1).err
    assert "Name the jobs" in blind("cancel -all -yes", code=1).err
    assert blind(f"cancel {job.id}").out == f"Stopped {job.id}\n"


def test_items_after_an_array_are_cancelled_alone(member):
    job = member.queue("grid", array="0-5")
    assert member("cancel grid 1,3-4").out == f'Cancelled 3 items of job "{job.id}"\n'
    assert "have finished already" in member(f"job cancel {job.id} 3").out
    assert "stops the whole job" in member(f"job cancel {job.id}", code=1).err
    for line in ("cancel -dry-run grid 0", "cancel 'gri*' 0"):
        assert "name one array" in member(line, code=1).err
    member.queue("grid", array="0-5")
    assert 'Several jobs are named "grid"' in member("cancel grid 0", code=1).err
    assert (job.progress().failed, member.stopped()) == (3, set())


def test_cancel_stops_a_job_in_all_regions_and_shows_the_servers_warning(member, monkeypatch):
    job, sent = member.queue("a"), record_requests(monkeypatch)
    respond(monkeypatch, f"/v1/job/{job.id}", with_fields(Warnings="region eu is away"), "DELETE")
    assert member(f"cancel {job.id}").err == "region eu is away\n"
    assert [params["global"] for method, _, params in sent if method == "DELETE"] == [True]


@BOTH
def test_namesakes_in_two_namespaces_are_both_stopped(member, stop):
    stranger = member.stranger()
    for owner in (member, stranger):
        member.root.put(
            "/v1/jobs", {"Job": job_of("web", shell_task("true"), Namespace=owner.namespace, NodePool="empty")}
        )
    member(f"{stop} -token {member.root.token} -namespace '*' -yes 'we*'")
    assert member.stopped() == stranger.stopped() == {"web"}


def test_items_are_those_of_the_unfinished_array_and_all_takes_no_items(member):
    member.stop(member.queue("grid", array="0-5"))
    job = member.queue("grid", array="0-5")
    assert (
        member(f"cancel {job.id[:-2]} 0").out == member("cancel grid 1").out == f'Cancelled 1 item of job "{job.id}"\n'
    )
    member("cancel -all -yes grid 2", code=1)
    assert job.progress().failed == 2


def test_verbose_follows_the_evaluation_of_a_stopped_run(member):
    assert "Stopped " not in member(f"stop -verbose {member.queue('a').id}").out
