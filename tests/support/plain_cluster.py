"""Starts `tests.support.agent` in a process of its own."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.ports import free_port


@contextmanager
def plain_cluster(*profile: str) -> Iterator[str]:
    """The address of a cluster as the recorded scenarios ask for it. `profile`: as `tests.support.agent` knows them."""
    with tempfile.TemporaryDirectory(prefix="orch-api-") as directory:
        port = free_port()
        log = Path(directory, "log")
        with log.open("wb") as output:
            process = subprocess.Popen(
                [sys.executable, "-m", "tests.support.agent", f"{directory}/data", str(port), *profile],
                stdout=output,
                stderr=output,
                cwd=Path(__file__).parents[2],
            )
        try:
            address = f"{'https' if 'tls' in profile else 'http'}://127.0.0.1:{port}"
            _wait_for(port, process, log)
            yield address
        finally:
            process.terminate()
            try:
                process.wait(30)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def _wait_for(port: int, process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        assert process.poll() is None, f"the cluster ended at once:\n{log.read_text()[-3000:]}"
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=5):
            return
        time.sleep(0.1)
    raise AssertionError(f"the cluster did not answer within a minute:\n{log.read_text()[-3000:]}")
