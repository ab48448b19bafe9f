"""Which rows become a segment."""

import pytest

from orch.core.run_data import folds
from orch.model.run_data.segments import INDEX_SPACE, STRIDE
from tests.core.run_data.builders import chunk, member, record

ROWS = [chunk(number, references=1) for number in range(20)]


@pytest.fixture(autouse=True)
def _small_limits(monkeypatch):
    limits = {"MIN_ROWS": 4, "MIN_RECORD_ROWS": 2, "MAX_UNUSED_ROWS": 3, "PLAN_ROWS": 8, "MAX_MEMBERS": 6}
    for name, value in {**limits, "MAX_RECORDS": 3}.items():
        monkeypatch.setattr(folds, name, value)


def planned(rows, **needs):
    """The rows of each fold, and the names of its records."""
    records = [record(name, *map(chunk, numbers)) for name, numbers in needs.items()]
    return [
        ([int.from_bytes(row.digest) for row in fold.rows], "".join(sorted(key[3] for key in fold.records)))
        for fold in folds.plan(rows, records)
    ]


def test_members_follow_the_order_of_the_larger_records_and_all_users_are_named():
    assert planned(ROWS, a=[9], b=[3, 1], c=[2, 0], d=[1]) == [([3, 1, 2, 0], "bcd")]


def test_few_rows_are_not_folded():
    assert planned(ROWS, a=range(3)) == []
    assert planned(ROWS[:4], a=range(4)) == [([0, 1, 2, 3], "a")]


def test_a_plan_a_segment_and_a_log_entry_are_bounded():
    assert planned(ROWS, a=range(10), b=[11, 12]) == [([0, 1, 2, 3, 4, 5], "a"), ([6, 7], "a")]
    assert planned(ROWS, a=range(4), b=[0], c=[0], d=[1]) == [([0, 1], "abcd"), ([2, 3], "a")]


def test_a_row_that_very_many_records_need_stays():
    rows = [chunk(0, references=4), chunk(1, references=3), *ROWS[2:]]
    assert planned(rows, a=range(5)) == [([1, 2, 3, 4], "a")]


def test_many_unused_rows_are_folded_by_store_except_those_of_index_objects():
    rows = [chunk(number, is_in_bucket=number % 2 == 1) for number in range(4)]
    assert planned(rows) == [([0, 2], ""), ([1, 3], "")]
    assert planned(rows[:3]) == planned([chunk(number, space=INDEX_SPACE) for number in range(4)]) == []


def test_the_users_of_rows_and_members_are_of_one_space():
    records = [record("row", ROWS[9]), record("member", member(1)), record("other", ROWS[8], member(0))]
    records += [record("foreign", ROWS[9], space=space) for space in ("0-a", "2-z")]
    assert [key[3] for key in folds.users_of(records, [ROWS[9], member(1)])] == ["row", "member"]
    assert [key[3] for key in folds.users_of(records, [ROWS[9]])] == ["row"]


def test_a_record_with_members_of_several_segments_uses_each_of_them():
    elsewhere = chunk(5, address=member(5).address + STRIDE)
    assert [key[3] for key in folds.users_of([record("both", member(1), elsewhere)], [elsewhere])] == ["both"]


def test_equal_chunks_of_two_spaces_get_a_segment_each():
    foreign = [chunk(number, space="2-other", references=1) for number in range(4)]
    records = [record("own", *foreign), record("foreign", *foreign, space="2-other")]
    found = folds.plan([*ROWS[:4], *foreign], records)
    assert found == [(ROWS[:4], {records[0].key}), (foreign, {records[1].key})]
    assert folds.plan([*ROWS[:2], *foreign[:2]], [record("own", *ROWS[:2])]) == []


def test_unused_rows_count_for_each_space_and_a_plan_takes_a_bounded_number():
    assert planned([chunk(number, space=f"{number % 2}-a") for number in range(6)]) == []
    assert planned(list(map(chunk, range(9)))) == [([0, 1, 2, 3, 4, 5], ""), ([6, 7], "")]
