"""Names from Ray, Modal and `concurrent.futures` say what to write instead, and an interrupt names its job."""

from __future__ import annotations

import copy
import traceback

import pytest

import orch
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.interrupts import Interruptible


@orch.function
def train(rate):
    return rate


JOB = JobHandle(orch.Client("http://127.0.0.1:9"), "train-1", "vision")


@pytest.mark.parametrize(
    ("owner", "name", "advice"),
    [
        (train, "remote", r"train\.submit\(\.\.\.\)\.result\(\)"),
        (train.options(gpus=1), "spawn", r"train\.submit"),
        (train, "colour", "has no attribute 'colour'$"),
        (JOB, "get", r"write result\(\)"),
        (JOB, "cancel", r"write stop\(\)"),
        (JOB, "colour", "^'JobHandle' object has no attribute 'colour'$"),
        (orch, "remote", "@orch.function"),
        (orch, "get", r"job\.result\(\)"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_missing_name_stays_an_attribute_error(owner, name, advice):
    with pytest.raises(AttributeError, match=advice):
        getattr(owner, name)


def test_attributes_of_the_function_and_copies_of_a_handle_still_work():
    def plain():
        pass

    plain.remote = "own"
    assert orch.function(plain).remote == "own"
    assert copy.copy(JOB).id == JOB.id


def test_an_interrupt_keeps_its_identity_and_loses_the_inner_frames():
    interrupt = KeyboardInterrupt()

    def inner():
        raise interrupt

    with pytest.raises(KeyboardInterrupt) as caught, Interruptible(JOB, "results()"), Interruptible(JOB, "result()"):
        inner()
    assert caught.value is interrupt and len(traceback.extract_tb(interrupt.__traceback__)) == 1
    assert "orch cancel -namespace vision train-1" in str(interrupt)
    assert "orch.job('train-1', 'vision').result()" in str(interrupt)
