"""When a task's files become suspect, and what ends the suspicion."""

import pytest
from msgspec.structs import replace

from orch.core.run_data import lineage
from orch.core.run_data.lineage import Lineage, Moment, Stop
from orch.core.run_data.tree import Status
from orch.model.run_data.stored import Part


def files(**times):
    return {name.encode(): Status(size=1 if name == "lock" else 100, ctime_ns=time) for name, time in times.items()}


GOOD = files(model=1, optimizer=1, lock=1)
TORN = GOOD | files(model=2, optimizer=3)


def ended(saves, before=None, ending="failed", was_stopped=False, good=GOOD):
    return lineage.after_exit(
        before or Lineage(), ending, "", saves, good, was_stopped=was_stopped, has_answered_stop=False
    )


@pytest.mark.parametrize(
    ("saves", "settings", "suspicion"),
    [
        (GOOD, {}, ""),
        (TORN, {"ending": "deliberate"}, ""),
        (TORN, {}, "the task failed after it had changed optimizer"),
        (TORN, {"was_stopped": True}, "the task was stopped after it had changed optimizer"),
        (files(model=1, optimizer=1), {}, ""),
        (files(optimizer=1, lock=1), {}, "the task failed after it had deleted model"),
    ],
)
def test_a_change_before_a_failure_is_suspect(saves, settings, suspicion):
    assert ended(saves, **settings).suspicion == suspicion


@pytest.mark.parametrize(
    ("left", "writes", "is_cleared"),
    [
        (TORN, [files(model=10, optimizer=10)], False),
        (TORN, [files(model=11)], False),
        (TORN, [files(model=11, optimizer=12)], True),
        (TORN, [files(model=11), files(model=60)], False),
        (TORN, [files(model=11), files(model=61)], True),
        (GOOD | files(draft=2), [files(lock=11)], False),
        (GOOD | files(draft=2), [files(model=11)], True),
        (files(optimizer=1), [files(lock=11)], False),
        (files(optimizer=1), [files(model=11)], True),
    ],
)
def test_a_new_save_or_lasting_progress_ends_the_suspicion(left, writes, is_cleared):
    state = lineage.started(ended(left), 10)
    for written in writes:
        state = lineage.after_changes(state, left | written, 50)
    assert (not state.suspicion, state.restarts) == (is_cleared, 1)


def test_a_second_failure_goes_back_only_to_an_earlier_save_and_after_its_files_are_stored():
    def goes_back(state):
        return lineage.after_commit(state, Part(is_final=True), "2", b"").should_go_back

    first = ended(TORN)
    assert not goes_back(first)
    assert goes_back(ended(TORN, first)) and not ended(TORN, first).should_go_back
    assert not goes_back(ended(TORN, first, was_stopped=True))
    assert not goes_back(ended(TORN, ended(TORN, good={}), good={}))


def test_a_program_that_declares_goes_back_after_any_failure():
    declared = lineage.after_declaration(ended(TORN))
    assert not declared.suspicion and not lineage.started(declared, 10).should_go_back
    assert ended(GOOD, declared).should_go_back
    assert not ended(GOOD, declared, "deliberate").should_go_back


@pytest.mark.parametrize(
    ("written", "answers"), [({}, True), (files(model=4), False), (files(model=5), True), (files(optimizer=6), False)]
)
def test_a_save_answers_a_stop_if_it_began_after_the_signal(written, answers):
    assert lineage.answers_stop(Stop(5, [b"optimizer"]), GOOD | written, GOOD) == answers


@pytest.mark.parametrize(
    ("base", "moment", "repeats"),
    [
        ({}, Moment(origin="exit"), True),
        ({"digest": b"other"}, Moment(), False),
        ({}, Moment(uncaptured="table"), False),
        ({}, Moment(origin="declared"), False),
        ({"base_origin": "declared"}, Moment(origin="declared"), True),
        ({"is_base_torn": True}, Moment(), True),
        ({"is_base_torn": True}, Moment(origin="exit"), False),
        ({"is_base_torn": True}, Moment(origin="exit", reason_not_to_restore="cut off"), True),
    ],
)
def test_unchanged_files_make_a_generation_only_if_they_gain_trust(base, moment, repeats):
    before = replace(Lineage(base="1", digest=b"same"), **base)
    after = lineage.after_commit(before, lineage.described(Part(), before, moment, b"same"), "2", b"same")
    assert (after.base, after.is_base_torn) == (("1", before.is_base_torn) if repeats else ("2", False))


def test_the_removal_of_an_old_numbered_save_is_not_suspect():
    assert ended(files(model2=2), good=files(model1=1, model2=2)).suspicion == ""


def test_the_largest_files_stand_for_a_save(monkeypatch):
    monkeypatch.setattr(lineage, "MAX_AWAITED", 2)
    assert ended(files(lock=2, model=2, optimizer=2)).awaited == ((b"model",), (b"optimizer",))
