"""The caller's side of kept workers: the settings, the choice of a job, and a call's output."""

import threading
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

import orch
from orch.model.errors import BadRequest, Forbidden, Unavailable
from orch.model.runs.calls import PrintedOutput
from orch.sdk.function import function_runs
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.interrupts import continues
from orch.sdk.kept_worker import kept_workers, leases, submissions
from orch.sdk.kept_worker.kept_call import KeptCall, OutputCursor
from orch.sdk.launch import retries
from orch.sdk.launch.functions.bindings import FIRST_PREFIX
from orch.task.calls import heads
from tests.sdk.scripted_client import ScriptedClient

CLIENT = orch.Client("http://127.0.0.1:1")


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"keep_warm": True}, 'a duration such as "60s"'),
        ({"keep_warm": "soon"}, "keep_warm is a positive number of seconds"),
        ({"keep_warm": 0}, "keep_warm is a positive number of seconds"),
        ({"keep_warm": "25h"}, "at most 24h"),
        ({"keep_warm": "1d", "reuse": False}, "cannot be combined with reuse=False"),
    ],
)
def test_a_wrong_setting_gets_advice(settings, error):
    with pytest.raises(TypeError, match=error):
        orch.function(abs, **settings)


def test_a_map_with_keep_warm_keeps_its_processes():
    assert function_runs._plan({"keep_warm": 1}, [], calls=2, workers=1)["reuse"]


class Servers:
    """Each job takes two calls."""

    region = namespace = ""

    def __init__(self, calls_per_job=2):
        self.calls_per_job = calls_per_job
        self.jobs = {}
        self.blobs = {}
        self.taken_over = set()
        self.worker = kept_workers.KeptWorker()

    def put(self, path, body, job="", namespace=""):
        if job in self.taken_over:
            raise Forbidden("Permission denied")
        if path == "/v1/calls/close" or len(self.jobs[job]) == self.calls_per_job:
            return SimpleNamespace(data={"Call": None})
        self.jobs[job].append(heads.join(b64decode(body["Arguments"]), lambda name: [self.blobs[name]]))
        return SimpleNamespace(data={"Call": len(self.jobs[job]) - 1})

    def start(self):
        job_id = f"job{len(self.jobs)}"
        self.jobs[job_id] = []
        return JobHandle(self, job_id, "default")

    def submit(self, *fingerprints, arguments=b"a"):
        """The fingerprint before the start of a job, and afterwards."""
        identify = iter(fingerprints * 10).__next__
        call = self.worker.submit("f", arguments, [], identify(), identify, self.start)
        return call.id, call.position


@pytest.fixture
def servers(monkeypatch):
    monkeypatch.setattr(leases, "_open", {})
    return Servers()


def test_a_call_goes_to_the_job_of_its_fingerprint_while_that_job_takes_calls(servers):
    calls = [servers.submit(fingerprint) for fingerprint in "abaaa"]
    assert calls == [("job0", 0), ("job1", 0), ("job2", 0), ("job2", 1), ("job3", 0)]


def test_a_job_whose_files_changed_during_the_upload_gets_no_second_call(servers):
    assert [servers.submit("a", "b"), servers.submit("a"), servers.submit("b")] == [(f"job{n}", 0) for n in range(3)]


def test_a_job_that_another_token_has_changed_is_replaced_but_only_once(servers):
    servers.submit("a")
    servers.taken_over = {"job0"}
    assert servers.submit("a") == ("job1", 0)
    servers.taken_over = {"job1", "job2"}
    with pytest.raises(Forbidden):
        servers.submit("a")


def test_jobs_that_take_no_call_are_not_started_forever(servers):
    servers.calls_per_job = 0
    with pytest.raises(Unavailable, match="stopped before it got the call"):
        servers.submit("a")
    assert len(servers.jobs) == kept_workers.STARTS


def test_large_arguments_are_blobs(servers, monkeypatch):
    monkeypatch.setattr(submissions, "put_blobs", lambda _job, blobs, _deadline: servers.blobs.update(blobs))
    arguments = b"a" * (4 << 20) + b"b"
    servers.submit("a", arguments=arguments)
    assert (servers.jobs["job0"] == [FIRST_PREFIX + arguments], len(servers.blobs)) == (True, 3)


@pytest.mark.parametrize(
    ("reports", "shown"),
    [
        ([(b"ab", 2), (b"ab", 2), (b"bcd", 4)], [b"ab", b"", b"cd"]),
        ([(b"cd", 4)], [b"[2 bytes are only in `orch job logs -stderr job`]\ncd"]),
        ([(b"abc", 3), (b"a", 1)], [b"abc", b"a"]),
    ],
)
def test_each_byte_of_output_is_shown_once(reports, shown):
    cursor = OutputCursor(JobHandle(CLIENT, "job"), stderr=True)
    assert [cursor.advance(PrintedOutput(stderr=tail, stderr_size=size)) for tail, size in reports] == shown


def test_an_interrupt_says_how_to_rejoin_the_call_and_a_call_purges_no_job():
    call = KeptCall(CLIENT, "job", position=3)
    assert continues(call, "result()").endswith("orch.job('job', call=3).result()")
    with pytest.raises(BadRequest, match="results of other calls"):
        call.stop(purge=True)


def test_a_call_is_no_dependency_because_its_job_succeeds_without_it():
    call = KeptCall(CLIENT, "job", position=0)
    for after in (call, ["other", call]):
        with pytest.raises(TypeError, match=r"call 0 with keep_warm.*result\(\)"):
            orch.function(abs, after=after)
    orch.function(abs, after=JobHandle(CLIENT, "job"))


@pytest.mark.parametrize("earlier_calls", [0, 2], ids=["no job", "a full job"])
def test_a_call_joins_the_job_that_another_thread_has_just_started(servers, earlier_calls):
    calls = [servers.submit("a") for _ in range(earlier_calls)]
    together = threading.Barrier(2)

    def submit(_):
        together.wait(30)
        return servers.submit("a")

    with ThreadPoolExecutor(2) as threads:
        calls += sorted(threads.map(submit, range(2)))
    assert calls[earlier_calls:] == [(f"job{earlier_calls // 2}", position) for position in (0, 1)]


def test_a_call_that_is_sent_again_after_an_outage_keeps_its_key(servers, monkeypatch):
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0)
    outage = Unavailable("no leader")
    client = ScriptedClient(outage, {"Call": 4})
    assert servers.worker.submit("f", b"a", [], "a", lambda: "a", lambda: JobHandle(client, "job")).position == 4
    (first, _), (second, _) = client.sent
    assert first == second
