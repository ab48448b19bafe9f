"""A path that counts as hung, without a mount and without root."""

import threading
from contextlib import contextmanager

import pytest

from orch.common.limits import deadlines
from tests.support.wait import wait_until


@contextmanager
def hung_path(path):
    """A call for the path has missed its deadline, and returns only after the block. Paths below it respond."""
    released = threading.Event()
    try:
        with pytest.MonkeyPatch.context() as patch, pytest.raises(deadlines.PathHangs):
            patch.setattr(deadlines, "TICK", 0.001)
            deadlines.within_deadline(path, released.wait, seconds=0.001)
        yield path
    finally:
        released.set()
        wait_until(lambda: deadlines.responds(path))
