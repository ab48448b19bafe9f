"""Arguments that calls share, and results that are too large for a report."""

import os
import pickle
import random
from types import SimpleNamespace

import numpy
import pytest

import orch
from orch.common.run_data.remote import Remote
from orch.model.errors import DiskFull, Unavailable
from orch.sdk.function.results import OutcomeReader
from orch.sdk.launch.functions import bundle
from orch.task import node_api
from orch.task.calls import heads

TIMEOUT = 90


@pytest.fixture
def remote(running):
    return orch.function(cluster=running.cluster, cpu=100, memory="300MiB", reuse=True)


@pytest.mark.parametrize(
    ("shared", "wrap"),
    [
        (numpy.arange(400_000), lambda shared, number: (shared, number)),
        (numpy.arange(400_000).reshape(2, -1).T, lambda shared, number: (SimpleNamespace(x=shared, n=number),)),
        (list(map(str, range(5000))), lambda shared, number: ({"number": number, "words": shared},)),
    ],
)
def test_a_shared_object_is_sent_once(shared, wrap):
    files = bundle.pickle_calls(print, [(wrap(shared, number), {}) for number in range(100)]).entries
    size = sum(len(content) for name, content in files.items() if name.startswith("lib/orch_calls/"))
    assert size < len(pickle.dumps(shared)) + 100 * 400


@pytest.mark.slow
def test_each_call_has_its_own_copy_with_the_references_between_its_arguments(remote):
    @remote
    def change(rows, row, array):
        row.append("changed")
        array += 1
        return [at for at, other in enumerate(rows) if len(other) > 1], int(array.sum())

    rows = [[number] for number in range(2000)]
    run = change.map([rows] * 3, rows[:3], [numpy.zeros(50_000)] * 3, max_parallel=1)
    assert run.results(TIMEOUT) == [([at], 50_000) for at in range(3)]


@pytest.mark.slow
def test_results_share_blobs_and_the_blob_route_serves_each_result(running, remote):
    sizes = [*range(5000, 5200), 17 << 20, 10]
    expected = [random.Random(size).randbytes(size) for size in sizes]
    run = remote(lambda size: random.Random(size).randbytes(size)).map(sizes, max_parallel=1)
    assert run.results(TIMEOUT) == expected
    client = running.cluster.client
    assert sum(name.startswith("values-") for name in client.get("/v1/blobs", job=run.id).data) < 50
    outcomes = OutcomeReader(client, "default", run.id, 0).read(0)
    assert len(outcomes) == len(sizes)
    for outcome in outcomes:  # as release 0.3.0 reads results
        assert len(outcome.head) < 200
        data = heads.join(outcome.head, lambda name: client.read(f"/v1/blob/{name}", job=run.id))
        assert pickle.loads(data) == expected[outcome.call]


@pytest.mark.slow
def test_a_full_or_busy_store_is_waited_for(remote, monkeypatch):
    failures = [DiskFull("full"), Unavailable("busy")]
    reserve = Remote.reserve

    def failing(self, *arguments):
        if self._is_node and failures:
            raise failures.pop()
        return reserve(self, *arguments)

    monkeypatch.setattr(Remote, "reserve", failing)
    run = remote(lambda: print("called") or bytes(20 << 20)).submit()
    assert run.result(TIMEOUT) == bytes(20 << 20)
    assert (failures, list(run.wait("complete", TIMEOUT).logs())) == ([], ["called"])


def test_a_report_is_repeated_while_the_servers_are_busy_or_full(monkeypatch):
    monkeypatch.setattr(node_api, "RETRY_SECONDS", 0)
    responses = iter([(429, b"busy"), (507, b"full"), (200, b"granted"), (400, b"limit")])
    assert node_api._until_accepted("a report", responses.__next__) == b"granted"
    with pytest.raises(node_api.Rejected, match="a report failed: limit"):
        node_api._until_accepted("a report", responses.__next__)


@pytest.mark.slow
def test_a_result_past_the_quota_waits_for_room_and_is_not_computed_again(running, remote):
    running.cluster.client.put("/v1/namespace", {"Name": "small", "Policy": {"MaxStoredBytes": 4 << 20}})
    make = remote(lambda size: print(size) or os.urandom(size)).options(namespace="small", retries=1)
    run = make.map([9000, 30 << 20], max_parallel=1)
    next(line for line in run.logs(follow=True, stderr=True) if "max_stored_bytes" in line)
    running.cluster.client.put("/v1/namespace", {"Name": "small", "Policy": {"MaxStoredBytes": 0}})
    assert list(map(len, run.results(TIMEOUT))) == [9000, 30 << 20]
    assert list(run.logs(follow=True)) == ["9000", str(30 << 20)]


@pytest.mark.extended
def test_an_argument_and_a_result_of_300_mib(remote):
    value = os.urandom(300 << 20)
    assert remote(lambda given: given).options(cpu=2000, memory="1GiB").submit(value).result(300) == value
