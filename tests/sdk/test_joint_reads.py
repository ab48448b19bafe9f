"""The waits for the calls of one kept worker share requests."""

import threading
from concurrent.futures import ThreadPoolExecutor

from orch.model.runs.calls import Outcome, OutcomePage, PrintedOutput
from orch.sdk.kept_worker import joint_reads
from orch.sdk.kept_worker.joint_reads import JointReads
from tests.support.wait import wait_until

PRINTED = PrintedOutput(stdout=b"hi", stdout_size=2)


def page_of(*calls):
    return OutcomePage(is_logged=True, outcomes=tuple(Outcome(call=call, output=PRINTED) for call in calls))


def test_a_later_result_of_the_same_report_needs_no_request():
    reads = JointReads()
    assert reads.page(0, 1, lambda: page_of(0, 1)) == page_of(0)
    page = reads.page(1, 1, None)
    assert (page.outcomes, page.output) == (page_of(1).outcomes, PRINTED)


def test_a_wait_shares_the_read_of_an_earlier_call_and_not_that_of_a_later_call(monkeypatch):
    monkeypatch.setattr(joint_reads, "QUICK_SECONDS", 600)
    reads, may_respond = JointReads(), threading.Event()
    with ThreadPoolExecutor(2) as threads:
        threads.submit(reads.page, 1, 600, lambda: may_respond.wait() and page_of(1, 2))
        wait_until(lambda: reads._reading)
        later = threads.submit(reads.page, 2, 600, None)
        assert reads.page(0, 600, lambda: page_of(0)) == page_of(0)
        wait_until(lambda: reads._changed._waiters or later.done())
        may_respond.set()
    assert later.result().outcomes == page_of(2).outcomes
