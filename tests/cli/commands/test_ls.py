"""The lists of `ls` and `status`, and the lookup of a run by its name."""

import json
import re

import orch
from orch.cli.commands import ls
from orch.cli.display import job_listing
from tests.cli.commands.members import fields, rows
from tests.cli.commands.responses import record_requests, respond, with_fields
from tests.support import run_blocks
from tests.support.cli import use_terminal
from tests.support.wait import wait_until


def listed(member, words=""):
    return [job["ID"] for job in json.loads(member(f"ls -json {words}").out)]


def test_unfinished_jobs_come_first_and_a_failed_job_has_its_cause(member):
    waiting = member.queue("waiting", gpus=2)
    bad = member.finish("exit 3", name="lr=0.1")
    first, second = rows(member("ls").out)
    assert (first["ID"], first["Name"], first["GPUs"], first["Duration"]) == (waiting.id, "-", "2", "-")
    assert (second["ID"], second["Name"], second["GPUs"], second["State"]) == (bad.id, "lr=0.1", "-", "failed")
    assert (second["Command"], second["Cause"]) == ("sh -c 'exit 3'", "exited with code 3")
    assert first.keys().isdisjoint({"Owner", "Namespace"})


def test_a_name_a_prefix_a_pattern_and_mine_filter_the_list(member):
    short, long = member.queue("train").id, member.queue("training").id
    other = member.colleague("other").queue("eval").id
    assert listed(member, "train") == [short]
    assert listed(member, "trai") == listed(member, "-mine") == [long, short]
    assert listed(member, "'*val'") == [other]
    assert listed(member, "'*va'") == []
    assert 'No job matches "absent"' in member("ls absent", code=1).err
    assert [row["Owner"].partition("/")[2] for row in rows(member("ls").out)] == ["other", "member", "member"]
    assert {row["Namespace"] for row in rows(member("ls -namespace '*'").out)} == {member.namespace}


def test_a_list_is_short_and_says_so_on_stderr(member, monkeypatch):
    monkeypatch.setattr(ls, "SHOWN_FINISHED", 1)
    monkeypatch.setattr(job_listing, "SHOWN_FINISHED", 1)
    live, old, new = (member.queue(name) for name in ("live", "old", "new"))
    for job in (old, new):
        member.stop(job)
    scope = f"-namespace {member.namespace}"
    for line, advice in (("ls -mine", "ls -all -mine"), (f"status {scope}", f"ls -all {scope}")):
        shown = member(line)
        assert re.findall(r"(?m)^\w+-[0-9a-f]{12}", shown.out) == [live.id, new.id]
        assert shown.err.endswith(f"Showing 2 of 3 jobs. `orch {advice}` lists all.\n")
    everything = member("ls -all")
    assert old.id in everything.out and not everything.err
    assert len(listed(member)) == len(json.loads(member("status -json").out)) == 3


def test_an_empty_list_prints_only_advice(member):
    assert member("ls") == (0, "", "No jobs. `orch run python train.py` starts a run.\n")


def test_a_list_shows_what_a_run_lacks(member, gpus, monkeypatch):
    member.start("true", gpus=64)
    wait_until(lambda: "cannot fit" in member("ls").out)
    assert rows(member("ls").out)[0]["Cause"] == "needs 64 GPUs; the largest node has 2"
    use_terminal(monkeypatch)
    assert "\n    needs 64 GPUs; the largest node has 2\n" in member("ls").out


def test_lists_count_the_items_of_an_array(member):
    job = member.queue("grid", array="0-4")
    job.cancel_items("0-1")
    assert "(0 of 5 items done, 2 failed)" in member("ls").out
    assert "(0 of 5 items done, 2 failed)" in member("job status").out
    assert "items done" not in member("job status", program="nomad").out


def test_a_token_that_may_only_list_jobs_gets_the_list_of_job_status(member):
    job, lister = member.queue("a"), member.lister()
    assert "try `orch job status`" in lister("ls", code=1).err
    assert "Name a job" in lister("logs", code=1).err
    shown = lister("status").out
    assert job.id in shown and "Priority" in shown


def test_a_shared_name_means_the_own_newest_run_or_else_the_newest(member):
    other = member.colleague("other")
    member.queue("lr=1")
    own, newest = member.queue("lr=1"), other.queue("lr=1")
    mine, theirs = member("status lr=1"), member.colleague("third")("status lr=1")
    assert fields(mine.out)["ID"] == own.id and mine.err.startswith(f"Your newest match: {own.id}")
    assert fields(theirs.out)["ID"] == newest.id and theirs.err.startswith(f"The newest match: {newest.id}")


def test_an_id_comes_before_a_name(member):
    member.submit("train", Type="batch", NodePool="empty")
    member.queue("train")
    assert fields(member("status train").out)["ID"] == "train"
    assert 'job "train"' in member("logs train", code=1).err
    member("cancel train")
    assert member.stopped() == {"train"}


def test_only_orch_status_has_the_plain_state(member):
    job = member.queue("a")
    member.stop(job)
    assert fields(member(f"status {job.id}").out)["Status"] == "stopped"
    assert fields(member(f"job status {job.id}").out)["Status"] == "dead (stopped)"
    assert fields(member(f"status {job.id}", program="nomad").out)["Status"] == "dead (stopped)"


def test_a_cause_is_one_short_line_and_collected_jobs_count(member, monkeypatch):
    member.queue("a")

    def with_cause(listing):
        queued = with_fields(State="queued", Cause="long\n  " * 99)
        return {**listing, "Jobs": queued(listing["Jobs"]), "CollectedCount": 4}

    respond(monkeypatch, "/v1/runs/list", with_cause)
    shown = member("ls -region global")
    assert rows(shown.out)[0]["Cause"] == ("long " * 99)[:197] + "..."
    assert shown.err.endswith("Showing 1 of 5 jobs. `orch ls -all -region global` lists all.\n")


def test_a_token_that_may_not_read_nodes_gets_the_schedulers_cause(member, monkeypatch):
    member.queue("a")
    unfit = with_fields(State="cannot fit", Cause="no node")
    respond(monkeypatch, "/v1/runs/list", lambda listing: {**listing, "Jobs": unfit(listing["Jobs"])})
    respond(monkeypatch, "/v1/nodes", orch.Forbidden("Permission denied"))
    use_terminal(monkeypatch)
    assert "\n    no node" in member("ls").out


def test_a_kept_worker_without_a_call_is_idle(member, monkeypatch):
    member.submit("worker", Type="batch", NodePool="empty")
    respond(monkeypatch, "/v1/job/worker", with_fields(Status="running", Orch=run_blocks.kept_worker()))
    respond(monkeypatch, "/v1/jobs", with_fields(Status="running"))
    respond(monkeypatch, "/v1/ui/activity", with_fields(IdleJobs=[[member.namespace, "worker"]]))
    respond(monkeypatch, "/v1/runs/list", lambda listing: {"Jobs": with_fields(State="idle")(listing["Jobs"])})
    sent = record_requests(monkeypatch)
    assert fields(member("job status -short worker").out)["Status"] == "running (idle)"
    assert [params["details"] for _, path, params in sent if path == "/v1/runs/list"] == [True]
    assert fields(member("job status -short worker", program="nomad").out)["Status"] == "running"
    assert "(1 idle)" in member("overview").out
    assert "running (idle)" in member("job status").out
    assert "Owner" not in member("job status", program="nomad").out


def test_the_only_prefix_of_an_id_comes_before_a_name_and_nomad_takes_no_name(member):
    member.submit("lr=1-baseline", Type="batch", NodePool="empty")
    member.queue("lr=1")
    member.queue("lr=2")
    assert fields(member("status lr=1").out)["ID"] == "lr=1-baseline"
    assert "Nothing has an ID" in member("status lr=2", code=1, program="nomad").err


def test_a_run_of_any_namespace_is_read_in_its_own_namespace(member):
    job = member.queue("lr=3")
    assert fields(member("status -namespace '*' lr=3").out)["ID"] == job.id


def test_a_rejected_token_gets_no_advice_on_capabilities(member):
    assert "try `orch job status`" not in member("ls -token 00000000-0000-0000-0000-000000000000", code=1).err


def test_status_names_results_that_will_expire_and_lost_named_data(member, monkeypatch):
    expiring = [{"Namespace": "team", "JobID": "old"}]
    respond(monkeypatch, "/v1/history/health", {"Expiring": expiring, "ExpiringCount": 3})
    loss = {"Namespace": "team", "JobID": "data corpus@1", "Kind": "input", "MissingBytes": 7}
    respond(monkeypatch, "/v1/run-data/health", {"Losses": [loss], "LossCount": 1})
    shown = " ".join(member("status").out.split())
    assert "orch job keep -namespace team old" in shown and "data corpus@1 has lost 7 B of its files" in shown
    assert "2 more" in shown


def test_only_the_newest_arrays_are_counted_and_a_count_may_be_missing(member, monkeypatch):
    member.queue("older", array="0-1").cancel_items("0")
    member.queue("newer", array="0-2").cancel_items("0")
    member.queue("script")
    monkeypatch.setattr("orch.cli.display.run_summary.COUNTED_JOBS", 1)
    assert re.findall(r"of (\d) items done", member("job status").out) == ["3"]
    respond(monkeypatch, "/v1/runs/counts", orch.Forbidden("Permission denied"))
    assert "items done" not in member("job status").out


def test_a_stop_changes_no_status_of_a_run_that_had_ended(member):
    job = member.finish("true")
    member.stop(job)
    assert fields(member(f"job status {job.id}").out)["Status"] == "dead (complete)"
