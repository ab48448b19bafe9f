"""The Python examples of `examples/` run as printed."""

import pytest

from tests.sdk.example_programs import output

pytestmark = pytest.mark.slow


def test_the_sweep_finds_the_best_rate(running):
    assert output(running, "examples/sweep.py") == ["best rate: 1.0"]
