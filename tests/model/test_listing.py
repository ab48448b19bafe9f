"""The words that name a run."""

from __future__ import annotations

import pytest

from orch.model.runs.listing import is_named, may_be_named
from orch.sdk.launch.settings.run_names import new_job_id


@pytest.mark.parametrize(
    ("name", "word", "expected"),
    [
        (None, "train", True),
        (None, "train.py", True),
        (None, "./src/train.py", True),
        (None, "train-*", True),
        (None, "tra", False),
        ("train", "train.py", True),
        ("other", "train.py", False),
        ("lr=0.1", "lr=0.1", True),
        ("lr=0.1", "lr=*", True),
        ("lr=0.1", "lr=0", False),
        ("lr=0.1", "train", False),
        ("seed[1]", "seed[1]", True),
        ("seed1", "seed[12]", True),
        ("字", "字", True),
    ],
)
def test_a_word_names_a_run(name, word, expected):
    job_id = new_job_id(name, "train")
    assert is_named(job_id, name or job_id, word) == expected
    assert is_named(job_id, name or job_id, job_id)
    assert may_be_named(job_id, name or "train")


def test_a_pattern_may_name_a_run_whose_id_has_replaced_some_characters():
    assert may_be_named("exp-v1-0123456789ab", "exp.v*")
    assert not may_be_named("exp-w1-0123456789ab", "exp.v*")
