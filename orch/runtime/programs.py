"""Runs external programs, such as CNI and host volume plugins, with a timeout."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence

from orch.platform import processes


def run_program(
    command: Sequence[str], environment: Mapping[str, str], *, timeout: float, given: bytes = b""
) -> subprocess.CompletedProcess[bytes]:
    """Run a program with `given` as its input; returns its exit status and output.

    Raises: OSError if it cannot run, TimeoutExpired after `timeout` seconds. Its children are then killed too,
    so that none continues an operation that counts as failed.
    """
    with subprocess.Popen(
        command,
        env=environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        start_new_session=True,
    ) as process:
        try:
            output, complaint = process.communicate(given, timeout=timeout)
        except subprocess.TimeoutExpired:
            processes.kill_group(process.pid)
            raise
    return subprocess.CompletedProcess(command, process.returncode, output, complaint)
