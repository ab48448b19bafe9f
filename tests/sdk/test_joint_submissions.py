"""Threads that call one kept function share requests."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from orch.model.errors import Forbidden
from orch.sdk.kept_worker import joint_submissions
from orch.sdk.kept_worker.submissions import Added
from tests.support.cases import cases
from tests.support.wait import wait_until


def submit_during_a_request(monkeypatch, responses):
    """The futures of four calls, of which three arrive while the first is being sent, and the size of each request."""
    sizes, may_respond = [], threading.Event()

    def add_calls(_job, calls):
        sizes.append(len(calls))
        may_respond.wait()
        response = responses.pop(0)
        if isinstance(response, Exception):
            raise response
        return Added(response)

    monkeypatch.setattr(joint_submissions, "add_calls", add_calls)
    joint = joint_submissions.JointSubmissions(None)
    with ThreadPoolExecutor(4) as threads:
        futures = []
        for count in range(4):
            futures.append(threads.submit(joint.add, b"call"))
            wait_until(lambda count=count: sizes and len(joint._waiting) == count)
        may_respond.set()
    return futures, sizes


@cases(
    "responses, positions, sizes",
    all_accepted=([range(1), range(1, 4)], [0, 1, 2, 3], [1, 3]),
    a_part_accepted=([range(1), range(1, 2), range(2, 4)], [0, 1, 2, 3], [1, 3, 2]),
    a_closed_job=([range(1), range(0)], [0, None, None, None], [1, 3]),
)
def test_waiting_calls_travel_together(monkeypatch, responses, positions, sizes):
    futures, sent = submit_during_a_request(monkeypatch, list(responses))
    assert ([future.result() for future in futures], sent) == (positions, sizes)


def test_a_rejection_reaches_only_the_calls_of_its_request(monkeypatch):
    (first, *others), _ = submit_during_a_request(monkeypatch, [Forbidden("denied"), range(3)])
    with pytest.raises(Forbidden):
        first.result()
    assert [future.result() for future in others] == [0, 1, 2]
