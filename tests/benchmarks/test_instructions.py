"""The work of the instruction benchmark reaches into internals, so a refactoring can break it."""

import pytest

from benchmarks.instructions import THIS, per_unit, run_load


@pytest.mark.extended
def test_the_work_runs_in_two_sizes_of_each_kind(tmp_path):
    sizes = run_load(THIS, tmp_path, [], "--scale=1")
    assert sizes == [("job", 2), ("job", 10), ("allocation", 20), ("allocation", 100), ("call", 100), ("call", 300)]


def test_a_count_leaves_out_what_both_sizes_share():
    sizes = [("job", 2), ("job", 10), ("call", 100), ("call", 300)]
    assert per_unit(sizes, [1200, 2000, 5700, 7100]) == {"job": 100, "call": 7}
