"""Waiting for a descriptor with a high number."""

import os
import sys

import pytest

from orch.task.readiness import is_ready


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_a_descriptor_above_1023_is_awaited():
    import fcntl
    import resource

    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 2048), limits[1]))
    reader, writer = os.pipe()
    high = fcntl.fcntl(reader, fcntl.F_DUPFD, 1024)
    try:
        assert not is_ready(high, 0)
        assert is_ready(writer, 0, to_write=True)
        os.write(writer, b"x")
        assert is_ready(high, None)
    finally:
        for descriptor in (reader, writer, high):
            os.close(descriptor)
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
