"""On a cluster, the calls of a function with `keep_warm` share a worker, and each keeps what a call of its own has."""

import importlib
import os
import sys
import time

import pytest

import orch
from orch.model.errors import BadRequest, Forbidden, Timeout
from orch.model.values import SECOND
from tests.support.projects import cli, write
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
TIMEOUT = 60


@pytest.fixture
def kept(running):
    jobs = []

    def decorate(function, **settings):
        settings = {"cluster": running.cluster, "cpu": 100, "memory": "200MiB", "keep_warm": "60s", **settings}
        remote = orch.function(function, **settings)

        def submit(*args):
            jobs.append(remote.submit(*args))
            return jobs[-1]

        return submit

    yield decorate
    for job_id in {job.id for job in jobs}:
        running.cluster.job(job_id).stop()


def test_calls_share_a_worker_and_their_results_outlive_the_caller(running, kept, capsys, tmp_path):
    def work(state, value):
        state.append(None)
        print("call", len(state))
        print("note", file=sys.stderr)
        return os.getpid(), len(state), 1 / value if isinstance(value, int) else value

    submit = kept(work, setup=list)
    large = os.urandom(5 << 20)
    calls = [submit(value) for value in (2, 0, large, 4)]
    assert [(call.id, call.position) for call in calls] == [(calls[0].id, position) for position in range(4)]
    pid = calls[0].result(TIMEOUT)[0]
    with pytest.raises(orch.RemoteError, match=r"(?s)call 1 of job.*ZeroDivisionError"):
        calls[1].result(TIMEOUT)
    assert calls[2].results(TIMEOUT) == [(pid, 3, large)]
    capsys.readouterr()
    assert calls[3].result(TIMEOUT, progress=True) == calls[3].result(progress=True) == (pid, 4, 0.25)
    assert capsys.readouterr().err.endswith("call 4\nnote\n")

    job = running.cluster.job(calls[0].id)
    rejoined = [running.cluster.job(job.id, call=position) for position in range(4)]
    assert rejoined[3].result() == job.results(return_errors=True)[3] == (pid, 4, 0.25)
    assert (list(rejoined[1].logs()), list(rejoined[0].logs(stderr=True, follow=True))) == (["call 2"], ["note"])
    assert (job.progress()[:3], calls[1].progress()[:3], calls[3].status()) == ((4, 3, 1), (1, 0, 1), "dead")
    wait_until(lambda: list(job.logs()) == [f"call {number}" for number in range(1, 5)])
    with pytest.raises(BadRequest, match="has no call 4"):
        running.cluster.job(job.id, call=4)
    row = next(line for line in cli(running, tmp_path, "ls").stdout.splitlines() if job.id in line)
    assert "idle" in row.split()


def test_a_call_is_retried_timed_out_and_cancelled_alone(kept, caplog):
    def work(action):
        tried = os.environ["NOMAD_ALLOC_DIR"] + "/tried"
        if action == "flaky" and not os.access(tried, os.F_OK):
            open(tried, "w").close()
            os._exit(3)
        if action == "sleep":
            print("sleeping")
            time.sleep(600)
        return action

    assert kept(work, retries=1)("flaky").result(TIMEOUT) == "flaky"
    submit = kept(work, timeout=0.5)
    with pytest.raises(orch.RemoteError, match="exceeded its timeout"):
        submit("sleep").result(TIMEOUT)
    call = submit("next")
    assert call.result(TIMEOUT) == "next"
    assert f"job {call.id} got a new process" in caplog.text

    submit = kept(work)
    sleeping, queued, last = submit("sleep"), submit("sleep"), submit("last")
    assert next(sleeping.logs(follow=True)) == "sleeping"
    assert (sleeping.status(), queued.status()) == ("running", "pending")
    with pytest.raises(Timeout):
        queued.result(0.1)
    queued.stop()
    sleeping.stop()
    assert last.result(TIMEOUT) == "last"
    for call in (sleeping, queued):
        with pytest.raises(orch.RemoteError, match="cancelled"):
            call.result()


@pytest.mark.usefixtures("cache")
def test_a_changed_global_or_file_gets_a_new_worker_and_an_edited_module_does_not(kept, tmp_path, monkeypatch):
    source = "RATE = 1\ndef work():\n    return RATE, open('data').read(), 'first'\n"
    write(tmp_path, {"kept_module.py": source, "data": "a"})
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "kept_module", raising=False)
    module = importlib.import_module("kept_module")
    submit = kept(module.work, working_dir=tmp_path)
    calls = [submit(), submit()]
    module.RATE = 2
    calls.append(submit())
    (tmp_path / "data").write_text("b")
    calls.append(submit())
    (tmp_path / "kept_module.py").write_text(source.replace("first", "edited"))
    calls.append(submit())
    values = [(1, "a", "first"), (1, "a", "first"), (2, "a", "first"), (2, "b", "first"), (2, "b", "first")]
    assert [call.result(TIMEOUT) for call in calls] == values
    assert [call.position for call in calls] == [0, 1, 0, 0, 1]
    importlib.reload(module)
    assert kept(module.work, working_dir=tmp_path)().result(TIMEOUT) == (1, "b", "edited")


def test_a_worker_whose_function_is_gone_makes_its_calls_and_leaves(running):
    function = orch.function(abs, cluster=running.cluster, cpu=100, memory="200MiB", keep_warm="1h")
    calls = [function.submit(-number) for number in range(3)]
    del function
    assert [call.result(TIMEOUT) for call in calls] == [0, 1, 2]
    running.cluster.job(calls[0].id).wait("complete", TIMEOUT)


def test_a_worker_leaves_after_its_time_and_the_next_call_starts_another(running, kept):
    submit = kept(lambda value: 1 / value, keep_warm=0.2)
    failed = submit(0)
    running.cluster.job(failed.id).wait("complete", TIMEOUT)
    second = submit(2)
    assert second.id != failed.id and second.result(TIMEOUT) == 0.5
    assert isinstance(failed.results(return_errors=True)[0], orch.RemoteError)


def test_an_idle_worker_gives_way_to_a_job_of_lower_priority(running, kept):
    call = kept(abs, cpu=15000, keep_warm="1h", priority=60)(-1)
    assert call.result(TIMEOUT) == 1
    other = orch.function(abs, cluster=running.cluster, cpu=15000, memory="200MiB", priority=10)
    assert other.submit(-2).result(TIMEOUT) == 2
    assert call.outcome()["Status"] == "complete"


def test_only_the_idle_workers_leave_whose_capacity_lets_a_job_start(running, kept):
    def count(calls):
        calls.append(None)
        return len(calls)

    small = kept(count, setup=list)
    assert small().result(TIMEOUT) == 1
    hog, starved = (
        running.cluster.submit(
            orch.Job(name, orch.Task("main", orch.raw_exec("sleep", "600"), cpu=11000), type="batch")
        )
        for name in ("hog", "starved")
    )
    wait_until(lambda: running.cluster.client.get("/v1/queue").data, "a waiting job", timeout=TIMEOUT)
    large = [kept(abs, cpu=cpu, priority=60)(-1) for cpu in (4000, 4001)]
    assert [call.result(TIMEOUT) for call in large] == [1, 1]
    other = orch.function(abs, cluster=running.cluster, cpu=8500, memory="200MiB", priority=60)
    assert other.submit(-2).result(TIMEOUT) == 2
    assert [call.outcome()["Status"] for call in large] == ["complete", "complete"]
    assert small().result(TIMEOUT) == 2
    for job in (starved, hog):
        job.stop()


def test_a_set_up_that_fails_is_the_calls_error_and_a_stopped_worker_is_replaced(running, kept):
    with pytest.raises(orch.RemoteError, match=r"(?s)did not finish.*ZeroDivisionError"):
        kept(abs, setup=lambda: 1 / 0)().result(TIMEOUT)
    submit = kept(abs)
    first = submit(-1)
    first.wait("complete", TIMEOUT)
    running.cluster.job(first.id).stop()
    assert submit(-2).result(TIMEOUT) == 2


def test_only_the_submitter_adds_calls(running, kept):
    call = kept(abs)(-1)
    client = running.cluster.client
    token = client.put("/v1/acl/token", {"Name": "other", "Type": "management"}).data["SecretID"]
    other = orch.Client(running.address, token=token)
    with pytest.raises(Forbidden):
        other.put("/v1/calls/submit", {"Key": "k", "Arguments": "YQ=="}, job=call.id)
    with pytest.raises(Forbidden):
        other.put("/v1/blob/private-arguments-1", b"a", job=call.id)


def values_of(calls):
    """An error is its last line."""
    results = [call.results(TIMEOUT, return_errors=True)[0] for call in calls]
    return [str(value).splitlines()[-1] if isinstance(value, orch.RemoteError) else value for value in results]


def test_only_the_call_during_which_its_workers_are_killed_fails(running, kept):
    def work(value):
        print("start of", value, "in", os.environ["NOMAD_ALLOC_ID"])
        time.sleep(600 if value is None else 0)
        return value

    submit = kept(work)
    calls = [submit(value) for value in (1, None, 2)]
    killed = set()
    for _ in range(3):  # the call fails only once two workers were killed with it as their first call
        (worker,) = wait_until(lambda: {line.split()[-1] for line in calls[1].logs()} - killed)
        running.cluster.client.put(f"/v1/client/allocation/{worker}/signal", {"Signal": "SIGKILL"})
        killed.add(worker)
    first, error, last = values_of(calls)
    assert (first, last) == (1, 2) and f"allocation {worker[:8]}, has ended" in error


def test_each_call_has_the_whole_time_limit_and_no_worker_has_more(running, kept):
    submit = kept(lambda seconds: time.sleep(seconds) or seconds, time_limit="12s")
    beyond_one_limit = [1] * 13  # short calls, since a worker's start on a busy host also counts
    calls = [submit(seconds) for seconds in (1, 600, *beyond_one_limit)]
    assert values_of(calls) == [1, "the call was stopped at its time limit of 12s", *beyond_one_limit]
    job = running.cluster.client.get(f"/v1/job/{calls[0].id}").data
    assert job["TaskGroups"][0]["MaxRunDuration"] == 12 * SECOND


@pytest.mark.parametrize("seconds", [3, 600], ids=["after half of the limit", "at the limit"])
def test_a_replacement_waits_behind_a_job_that_has_waited_for_the_capacity(running, kept, seconds):
    def work(seconds):
        time.sleep(seconds)
        return time.time()

    blocker = orch.function(work, cluster=running.cluster, cpu=15000, memory="200MiB").submit(600)
    blocker.wait("running", TIMEOUT)
    submit = kept(work, cpu=15000, time_limit="6s")
    calls = [submit(seconds), submit(0)]
    blocker.stop()
    calls[0].wait("running", TIMEOUT)
    other = orch.function(work, cluster=running.cluster, cpu=15000, memory="200MiB").submit(0)
    assert other.result(TIMEOUT) < calls[1].result(TIMEOUT)


def test_workers_that_finish_no_call_are_replaced_only_twice(kept):
    call = kept(abs, setup=lambda: os._exit(3))()
    with pytest.raises(orch.RemoteError, match="did not finish"):
        call.result(TIMEOUT)
    assert len(call.allocations()) == 3
