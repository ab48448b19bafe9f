"""Single steps of the coordinator of cuts."""

import pytest

from orch.core.run_data.cuts import EXPIRY, Coordinator
from orch.core.run_data.protocol import CutOrder, CutReport, Stage
from orch.model.run_data.stored import FINAL_NUMBER, DataRecord, Part
from tests.support.cases import cases

READY = {"is_ready": True, "is_due": True, "has_changes": True}


class Gang:
    """Two ranks in their attempt 5."""

    def __init__(self):
        self.coordinator, self.records, self.now = Coordinator(), [], 10 * EXPIRY

    def report(self, rank, number=0, stage=Stage.WAITING, **flags):
        part = Part(attempt=5, number=number, rank=rank, ranks=2)
        report = CutReport(job=("team", "run"), part=part, stage=stage, **flags)
        return self.coordinator.report(report, self.records, now=self.now)

    def begin(self):
        self.report(0, **READY)
        return self.report(1, **READY).number

    def commit(self, rank, number, attempt=5):
        part = Part(attempt=attempt, number=number, rank=rank, ranks=2, is_final=number == FINAL_NUMBER)
        self.records.append(DataRecord(name=part.name, part=part))


def test_a_round_needs_due_changes_and_all_ranks_ready():
    gang = Gang()
    assert gang.report(0, is_ready=True, has_changes=True) == CutOrder(awaited_rank=1)
    idle = gang.report(1, is_ready=True, is_due=True)
    assert idle.is_idle and not (idle.number or idle.is_wanted)
    assert gang.report(0, is_due=True, has_changes=True) == CutOrder(is_wanted=True, awaited_rank=0, is_idle=True)
    order = gang.report(0, **READY)
    assert order.number and order.is_wanted and gang.report(1) == order
    for stage in (Stage.JOINED, Stage.LISTED, Stage.CONFIRMED):
        assert gang.report(0, order.number, stage).stage < stage
        assert gang.report(1, order.number, stage) == CutOrder(number=order.number, stage=stage, is_wanted=True)
    assert [gang.report(0, order.number + other, Stage.JOINED).number for other in (-1, 1)] == [0, 0]


def test_a_declaration_waits_for_the_declarations_of_all_ranks():
    gang = Gang()
    assert gang.report(0, is_declared=True) == CutOrder(is_wanted=True, awaited_rank=1, is_declared=True)
    assert gang.report(1, **READY).awaited_rank == 1
    order = gang.report(1, is_declared=True)
    assert order.number and order.is_declared and gang.report(0) == order


@pytest.mark.parametrize("stage", [Stage.LISTED, Stage.CONFIRMED])
@pytest.mark.parametrize("event", ["leaves", "restarts", "exits", "stalls"])
def test_only_an_unconfirmed_round_ends_with_a_rank(event, stage):
    gang = Gang()
    number = gang.begin()
    gang.report(1, number, stage)
    gang.now += EXPIRY
    assert gang.report(0, number, stage).number == number
    if event == "exits":
        gang.commit(1, FINAL_NUMBER)
    elif event == "stalls":
        gang.now += 1
    else:
        gang.report(1, number if event == "leaves" else 0)
    assert gang.report(0, number, stage).number == (number if stage is Stage.CONFIRMED else 0)


def test_numbers_rise_past_the_stored_rounds_whatever_the_clock_says():
    gang = Gang()
    for rank in (0, 1):
        gang.commit(rank, 10**15)
        gang.commit(rank, 10**15 + 9, attempt=4)
        gang.commit(rank, 10**15 + 8, attempt=6)
    assert not gang.report(0, is_due=True).is_wanted
    gang.commit(1, 10**15 + 1)
    order = gang.report(0, is_due=True)
    assert (order.stored_number, order.is_wanted) == (10**15, True)
    assert 10**15 + 1 < gang.begin() < FINAL_NUMBER


def test_a_round_repeats_the_record_of_a_rank_that_has_exited():
    gang = Gang()
    gang.commit(0, 3)
    gang.commit(0, FINAL_NUMBER)
    number = gang.report(1, is_ready=True, is_due=True).number
    assert not gang.report(1, number, Stage.LISTED).repeated
    (repeated,) = gang.report(1, number, Stage.CONFIRMED).repeated
    assert (repeated.part.rank, repeated.part.number) == (0, number)
    gang.records.append(repeated)
    gang.commit(1, number)
    assert not gang.report(1, number, is_ready=True, is_due=True).is_wanted


def test_a_late_report_takes_no_rank_back_to_an_earlier_barrier():
    gang = Gang()
    number = gang.begin()
    for stage in (Stage.LISTED, Stage.JOINED):
        gang.report(0, number, stage)
    assert gang.report(1, number, Stage.LISTED).stage is Stage.LISTED


def test_a_rank_that_has_exited_since_its_last_barrier_has_its_own_part_in_the_round():
    gang = Gang()
    number = gang.begin()
    for rank in (0, 1):
        gang.report(rank, number, Stage.CONFIRMED)
    gang.commit(1, FINAL_NUMBER)
    assert gang.report(0, number, Stage.CONFIRMED).repeated == ()


def test_the_records_of_exits_are_no_stored_round():
    gang = Gang()
    for rank in (0, 1):
        gang.commit(rank, 3)
        gang.commit(rank, FINAL_NUMBER)
    gang.commit(0, 4)
    assert gang.report(0).stored_number == 3


def test_the_report_of_a_gang_that_is_not_heard_from_expires():
    gang = Gang()
    gang.report(0, **READY)
    gang.now += EXPIRY + 1
    assert gang.report(1, **READY).awaited_rank == 0


@cases(
    "job, slot, attempt",
    namespace=(("other", "run"), "", 5),
    job=(("team", "other"), "", 5),
    slot=(("team", "run"), "other", 5),
    attempt=(("team", "run"), "", 6),
)
def test_a_gang_does_not_count_the_rank_of_another(job, slot, attempt):
    gang = Gang()
    stranger = CutReport(job=job, part=Part(slot=slot, attempt=attempt, ranks=2), **READY)
    gang.coordinator.report(stranger, (), now=gang.now)
    assert gang.report(1, **READY).awaited_rank == 0


def test_an_exit_in_another_slot_is_no_exit_of_this_gang():
    gang = Gang()
    gang.records.append(DataRecord(name="", part=Part(slot="other", attempt=5, number=FINAL_NUMBER, ranks=2)))
    assert gang.report(1, **READY).awaited_rank == 0


def test_numbers_rise_past_the_reported_and_the_last_round():
    gang = Gang()
    gang.report(0, 10**15, **READY)
    assert gang.report(1, **READY).number == 10**15 + 1
    for rank in (0, 1):
        gang.report(rank, 10**15 + 1, Stage.CONFIRMED)
    assert gang.begin() == 10**15 + 2


def test_each_round_needs_new_reports_and_has_its_own_kind():
    gang = Gang()
    gang.report(0, is_declared=True)
    number = gang.report(1, is_declared=True).number
    for rank in (0, 1):
        gang.report(rank, number, Stage.CONFIRMED)
    assert gang.report(0, number, **READY) == CutOrder(is_wanted=True, awaited_rank=1)
    assert gang.report(1, number, **READY) == CutOrder(number=number + 1, is_wanted=True)


def test_reports_expire_also_after_the_clock_was_set_back():
    gang = Gang()
    gang.report(0)
    gang.now = 0
    gang.report(0, **READY)
    gang.now += EXPIRY + 1
    assert gang.report(1, **READY).awaited_rank == 0
