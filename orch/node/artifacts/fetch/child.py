"""Runs the download process from the node agent: sends the request, reads its messages, enforces the timeout."""

from __future__ import annotations

import contextlib
import json
import os
import select
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import IO, Final, TypedDict, cast, final

import orch
from orch.common.platform import processes
from orch.model.spec.tasks.artifact_source import ArtifactPlan
from orch.node.artifacts.fetch.source import FetchFailed, Limits

POLL: Final = 0.25
"""Seconds between checks for cancellation."""
MAX_LINE: Final = 1 << 16
FIRST_REPORT: Final = 5.0
MAX_REPORT_INTERVAL: Final = 300.0
"""Progress reports become rarer, because a task keeps only its last few events."""


def run_child(
    plan: ArtifactPlan,
    directory: Path,
    limits: Limits,
    environment: Mapping[str, str],
    cancelled: threading.Event,
    progress: Callable[[str], None],
) -> str:
    """Download into `directory`, and return the result's path relative to it. Raises: FetchFailed."""
    package = Path(orch.__file__).parents[1]
    with subprocess.Popen(
        [sys.executable, "-s", "-P", "-m", "orch.node.artifacts.fetch"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        cwd="/",
        env={**environment, **processes.clean_environment(), "PYTHONPATH": str(package)},
        start_new_session=True,
    ) as process:
        assert process.stdin is not None and process.stdout is not None
        try:
            with contextlib.suppress(BrokenPipeError), process.stdin:
                request = {"plan": plan._asdict(), "directory": str(directory), "limits": limits}
                process.stdin.write(json.dumps(request).encode())
            return _result(process.stdout, limits.seconds, cancelled, _Progress(progress))
        finally:  # nothing may change the download once it is being checked
            processes.kill_group(process.pid)


class Message(TypedDict, total=False):
    """A line of the child's output: its result, its error or its progress. `other` is a line that is not JSON."""

    result: str
    error: str
    received: int
    total: int | None
    retry: str
    other: str


def _result(output: IO[bytes], timeout: float, cancelled: threading.Event, progress: _Progress) -> str:
    deadline, crash = time.monotonic() + timeout, "no output"
    for message in _messages(output):
        if "result" in message:
            return str(message["result"])
        if "error" in message:
            raise FetchFailed(str(message["error"]))
        if cancelled.is_set():
            raise FetchFailed("cancelled")
        if time.monotonic() > deadline:
            raise FetchFailed(f"timed out after {timeout:g} s (node option artifact.timeout)")
        crash = message.get("other", crash)
        progress.update(message)
    raise FetchFailed(f"the download process exited unexpectedly: {crash}")


def _messages(output: IO[bytes]) -> Iterator[Message]:
    """Each message until the process closes its output, and an empty message after each `POLL` without one."""
    rest = b""
    while True:
        if not _is_readable(output):
            yield {}
            continue
        data = os.read(output.fileno(), MAX_LINE)
        if not data:
            return
        *lines, rest = (rest[-MAX_LINE:] + data).split(b"\n")
        for line in lines:
            try:
                yield cast(Message, dict(json.loads(line)))
            except ValueError, TypeError:  # a traceback: keep the exception's type, since its text may quote the URL
                yield {"other": line.decode(errors="replace").partition(":")[0][:100]}


def _is_readable(pipe: IO[bytes]) -> bool:
    """Whether the pipe has data or is closed, after waiting up to `POLL` seconds."""
    if sys.platform == "win32":
        return processes.wait_for_pipe(pipe.fileno(), POLL)
    poller = select.poll()
    poller.register(pipe, select.POLLIN)
    return bool(poller.poll(POLL * 1000))


@final
class _Progress:
    """Turns the child's messages into occasional sentences."""

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report = report
        self._began = time.monotonic()
        self._due = FIRST_REPORT
        self._amount = "still downloading"
        self._retries = 0

    def update(self, message: Message) -> None:
        if "received" in message:
            received, total = message["received"], message["total"]
            share = f" of {total / 1e6:.1f} MB ({100 * received // total}%)" if total else " MB"
            self._amount = f"{received / 1e6:.1f}{share}"
        if "retry" in message:
            self._retries += 1
            if self._retries == 1:
                self._report(f"{message['retry']}; retrying")
        elapsed = time.monotonic() - self._began
        if elapsed > self._due:
            self._due = elapsed + min(2 * elapsed, MAX_REPORT_INTERVAL)
            self._report(f"{self._amount} after {elapsed:.0f} s{f', {self._retries} retries' if self._retries else ''}")
