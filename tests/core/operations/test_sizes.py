"""The limit of each text, map and list in a write."""

import pytest

from orch.core.operations.jobs import RegisterJob
from orch.core.operations.scaling import ScaleJob
from orch.core.operations.sizes import MAX_LIST, MAX_TEXT, check_size
from orch.model.errors import BadRequest
from tests.support.cases import cases


@cases(
    "meta",
    one_value=({"k": "x" * MAX_TEXT},),
    one_key=({"x" * (MAX_TEXT + 1): None},),
    many_values=({str(number): "x" * 1000 for number in range(300)},),
    nested=({"a": [{"b": "x" * 200_000}, "x" * 200_000]},),
)
def test_a_map_counts_with_all_that_it_contains(meta):
    with pytest.raises(BadRequest, match="Meta has more than 262,144 characters"):
        check_size(ScaleJob(group="g", meta=meta))


def test_a_value_at_its_limit_passes():
    assert check_size("x" * MAX_TEXT) == MAX_TEXT
    assert check_size(["x" * MAX_TEXT] * 4) == MAX_LIST
    with pytest.raises(BadRequest, match="1,048,576"):
        check_size(["x" * MAX_TEXT] * 4 + [""])


def test_a_job_has_its_own_limit():
    assert check_size(RegisterJob(job={"Meta": {"k": "x" * MAX_LIST}})) < MAX_TEXT
