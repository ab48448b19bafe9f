"""Only bulk bytes widen a pipe."""

import fcntl
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from orch.task.pipes import USUAL_BYTES, WIDE_BYTES, read_widening, write_all


@pytest.mark.parametrize(("size", "capacity"), [(100, USUAL_BYTES), (USUAL_BYTES, WIDE_BYTES)])
def test_a_read_widens_a_full_pipe(size, capacity):
    reader, writer = os.pipe()
    with open(reader, "rb"), open(writer, "wb"):
        write_all(writer, bytes(size))
        assert fcntl.fcntl(reader, fcntl.F_GETPIPE_SZ) == USUAL_BYTES
        assert read_widening(reader, WIDE_BYTES) == bytes(size)
        assert fcntl.fcntl(reader, fcntl.F_GETPIPE_SZ) == capacity


def test_a_large_write_widens_the_pipe_and_arrives_whole():
    reader, writer = os.pipe()
    data = os.urandom(3 * WIDE_BYTES)
    with open(reader, "rb") as file, open(writer, "wb"), ThreadPoolExecutor(1) as thread:
        thread.submit(write_all, writer, data)
        assert (file.read(len(data)), fcntl.fcntl(reader, fcntl.F_GETPIPE_SZ)) == (data, WIDE_BYTES)


def test_a_large_write_to_a_closed_pipe_fails_as_a_small_write_does():
    with pytest.raises(OSError, match="Bad file descriptor"):
        write_all(-1, bytes(WIDE_BYTES))
