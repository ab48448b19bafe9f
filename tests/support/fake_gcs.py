"""The GCS emulator fake-gcs-server, on loopback."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.ports import free_port
from tests.support.programs import program
from tests.support.wait import wait_until


@contextmanager
def fake_gcs(buckets: Path) -> Iterator[str]:
    """Serves each subdirectory as a bucket, and checks no credentials. Yields the endpoint."""
    port = free_port()
    command = [
        program("fake-gcs-server"), "-backend=memory", "-scheme=http", "-host=127.0.0.1", f"-port={port}",
        f"-public-host=127.0.0.1:{port}", f"-data={buckets}", "-log-level=error",
    ]  # fmt: skip

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(command, env={"HOME": str(buckets)}) as process:
        try:
            wait_until(is_listening, "fake-gcs-server to start")
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()
