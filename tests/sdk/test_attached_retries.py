"""When the output of an attached run asks again for a log, and when that output ends."""

from threading import Event

import pytest

from orch.model.errors import Forbidden, NotFound, OrchError, Unavailable
from orch.model.run_data.names import LOST_OUTPUT_KEY
from orch.sdk.launch import retries
from orch.sdk.script import attached_output
from orch.sdk.script.attached_output import AttachedOutput
from tests.sdk.scripted_logs import LoggingJob
from tests.support.cases import cases

OUTAGE = Unavailable("outage")


def allocs(status, *events):
    return [{"ID": "a", "ClientStatus": status, "TaskStates": {"main": {"Events": events}}}]


@pytest.fixture
def read(monkeypatch):
    """Returns the output with the text of its error, the number of pauses, and the gaps."""
    monkeypatch.setattr(attached_output, "PAUSE_SECONDS", 0)
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0)

    def read(job, is_over=False):
        monkeypatch.setattr(attached_output, "log_frames", job.log_frames)
        over, output, pauses, gaps = Event(), [], [], []
        if is_over:
            over.set()
        try:
            output.extend(AttachedOutput(job, over, pauses.append, gaps.append).chunks("stdout"))
        except OrchError as error:
            output.append(str(error))
        return output, len(pauses), gaps

    return read


@cases(
    "streams, status, is_over, output, pauses",
    an_outage=([[b"a", OUTAGE], [OUTAGE], [b"ab"]], "running", False, [b"a", b"b"], 2),
    a_restarting_agent=([[NotFound("no node")], [b"a"]], "running", False, [b"a"], 1),
    a_denial=([[Forbidden("denied")]], "running", False, ["denied"], 0),
    a_lost_allocation=([[OUTAGE]], "lost", False, [], 1),
    a_complete_allocation_gets_one_more_try=([[OUTAGE], [OUTAGE]], "complete", False, ["outage"], 1),
    a_failed_allocation_gets_one_more_try=([[OUTAGE], [OUTAGE]], "failed", False, ["outage"], 1),
    a_run_that_is_over=([[OUTAGE]], "running", True, ["outage"], 0),
    a_slow_reader_of_a_run_that_is_over=([[b"a", OUTAGE], [b"ab"]], "complete", True, [b"a", b"b"], 1),
    a_disconnected_node=([[OUTAGE], [b"a"]], "unknown", False, [b"a"], 1),
    a_disconnected_node_of_a_run_that_is_over=([[b"a", OUTAGE]], "unknown", True, [b"a"], 1),
)
def test_a_log_is_read_again_while_more_can_come(read, streams, status, is_over, output, pauses):
    assert read(LoggingJob(a=list(streams), allocs=[allocs(status)]), is_over) == (output, pauses, [])


@cases(
    "is_over, output, pauses",
    a_running_job=(False, [b"a"], 1),
    a_run_that_is_over=(True, ["outage"], 0),
)
def test_the_list_of_tasks_is_read_through_an_outage_without_a_deadline(read, monkeypatch, is_over, output, pauses):
    monkeypatch.setattr(retries, "RETRY_SECONDS", 0)
    assert read(LoggingJob(a=[[b"a"]], started=[OUTAGE, ["a"]]), is_over) == (output, pauses, [])


def test_output_that_the_node_could_not_write_is_a_gap(read):
    job = LoggingJob(a=[[]], allocs=[allocs("complete", {"Details": None}, {"Details": {LOST_OUTPUT_KEY: "7"}})])
    assert read(job)[2] == ["the node could not write 7 bytes of the task's output to its disk"]
    assert read(LoggingJob(a=[[b"a"]], allocs=[OUTAGE])) == ([b"a"], 0, [])
