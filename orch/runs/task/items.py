"""A worker of an array: runs the program once for each item that it has claimed."""

from __future__ import annotations

import bisect
import itertools
import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

assert sys.platform != "win32"

from . import item_plan  # noqa: E402
from .claims import Claims  # noqa: E402
from .item_files import ItemFiles  # noqa: E402
from .item_outcomes import ItemOutcomes, Part  # noqa: E402
from .item_process import CannotStart, ItemProcess  # noqa: E402
from .item_record import Head  # noqa: E402
from .plan import Plan  # noqa: E402

TIMED_OUT = 124
"""The exit code that `timeout` gives."""
REASON_BYTES = 2 << 10
"""A failed item's reason has this much of the end of its stderr."""


class ItemWorker:
    def __init__(self, plan: Plan, command: Sequence[str], local: Path) -> None:
        self._array = plan["array"]
        self._retries = plan["retries"]
        self._program = command[0]
        self._local = local
        self._ranges = [range(*bounds) for bounds in self._array["ranges"]]
        self._starts = [0, *itertools.accumulate(map(len, self._ranges))]
        self._variables = {**os.environb, b"ORCH_ARRAY_SIZE": b"%d" % self._starts[-1]}
        self._variables.pop(b"ORCH_CHECKPOINT_DIR", None)  # an item would resume from another item's checkpoint
        self._files = ItemFiles(self._array["outputs"], local)
        self._claims = Claims(ItemOutcomes)
        self._process = ItemProcess(command, local, self._tick)

    def run(self) -> int:
        """Run items until none is left. Returns the task's exit code."""
        stops = self._process.stops
        for position in self._claims.calls(stops):
            try:
                self._run_item(position)
            except CannotStart as error:
                self._claims.release()
                print(f"cannot start {self._program}: {error}", file=sys.stderr)
                return item_plan.CANNOT_START
        if stops:
            self._claims.release_at_stop()
            return 128 + stops[0]
        if not self._claims.has_errors:
            return 0
        listing = f"orch job items -failed {os.environ.get('NOMAD_JOB_ID')}"
        print(f"some items have failed, on this or other workers: see `{listing}`", file=sys.stderr)
        return item_plan.SOME_FAILED

    def _tick(self) -> None:
        self._claims.tick(is_stopping=bool(self._process.stops))

    def _run_item(self, position: int) -> None:
        """What an interrupted item has done is not its outcome."""
        process = self._process
        part = bisect.bisect_right(self._starts, position) - 1
        index = self._ranges[part][position - self._starts[part]]
        self._variables[b"ORCH_ARRAY_INDEX"] = b"%d" % index
        if self._array["has_lines"]:
            self._variables[b"ORCH_ARRAY_LINE"] = item_plan.line_at(self._local, position)
        process.stdout.begin(index)
        process.stderr.begin(index)
        for retries_left in reversed(range(self._retries + 1)):
            start = process.stderr.size
            status = process.run(self._variables, self._array["timeout"])
            if process.stops:
                return
            code, reason = self._ending(status)
            is_last = not reason or not retries_left or code in self._array["final_exit_codes"]
            if reason:
                print(f"item {index} {'has failed' if is_last else 'runs again'}: {reason}", file=sys.stderr)
            if is_last:
                break
            self._files.remove(self._files.written())
        error = _error(reason, process.stderr.tail(REASON_BYTES, start)) if reason else ""
        self._finish(position, Head(index, code, process.stdout.size, process.stderr.size, error=error))

    def _ending(self, status: int | None) -> tuple[int, str]:
        """The exit code as a shell reports it, and why the item has failed."""
        if status is None:
            return TIMED_OUT, f"timed out after {self._array['timeout']:g} s"
        if status >= 0:
            return status, f"exit code {status}" if status else ""
        hint = ", perhaps at the memory limit" if -status == signal.SIGKILL else ""
        return 128 - status, f"ended by signal {-status} ({signal.strsignal(-status)}){hint}"

    def _finish(self, position: int, head: Head) -> None:
        logs = [Part(log.path, log.size) for log in (self._process.stdout, self._process.stderr) if log.size]
        written = self._files.written()
        self._claims.outcomes.add(position, head, logs, written)
        self._files.remove(written)


def _error(reason: str, stderr: bytes) -> str:
    """The end of stderr. The servers group failures by the last line, so that line starts with the reason."""
    earlier, _, last = stderr.decode(errors="replace").rstrip().rpartition("\n")
    return f"{earlier}\n{reason}: {last}".lstrip("\n") if last else reason
