"""The worker of an array, which runs the array's program once for each item that the worker has claimed.

An item has a *position* in the call log, counted from 0, and an *index*, which the user has named. For
`-array 5,10-12`, the positions 0 to 3 have the indexes 5, 10, 11 and 12.

The rules of `calls/loop.py` hold, where a failure is final if its exit code is one of `final_exit_codes`.
"""

from __future__ import annotations

import bisect
import itertools
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

assert sys.platform != "win32"

from .. import exception_report  # noqa: E402
from ..calls.claims import Claims  # noqa: E402
from ..calls.loop import Attempt, GiveUp, WorkerLoop  # noqa: E402
from ..pasting import shell_command  # noqa: E402
from ..plan import Plan  # noqa: E402
from . import item_plan  # noqa: E402
from .item_outcomes import ItemOutcomes, Part  # noqa: E402
from .item_process import CannotStart, ItemProcess  # noqa: E402
from .item_record import Head  # noqa: E402
from .item_rules import SIGKILL, SIGNALLED, attempt_result, error_text  # noqa: E402
from .item_space import ItemSpace  # noqa: E402

NO_INPUT = "an item has no standard input: `-each -` makes an item of each line, and </dev/null gives an empty input"
REASON_BYTES = 2 << 10
"""A failed item's error has this much of the end of its stderr: enough for a traceback, and little for the call log."""


class ItemAttempt(Attempt):
    """`error` is empty after a success, and `exception` is what a Python program has reported."""

    def __init__(self, exit_code: int, error: str = "", exception: str = "", *, is_final: bool = False) -> None:
        super().__init__(has_failed=bool(error), is_final=is_final)
        self.exit_code = exit_code
        self.error = error
        self.exception = exception


class ItemWorker(WorkerLoop[ItemAttempt, ItemProcess, ItemOutcomes]):
    """Runs the items of an array."""

    def __init__(self, plan: Plan, command: Sequence[str], local: Path) -> None:
        self._array = plan["array"]
        self._program = command[0]
        self._local = local
        self._directory = plan.get("directory")
        self._ranges = [range(*bounds) for bounds in self._array["ranges"]]
        self._first_positions = [0, *itertools.accumulate(map(len, self._ranges))]
        """The position of each range's first item, and then the number of all items."""
        space = ItemSpace(
            str(local),
            outputs=self._array["outputs"],
            checkpoint=self._array["checkpoint"],
            reuse="reuse" in plan,
            scratch=plan.get("scratch", ()),
        )
        self._variables = {**os.environb, b"ORCH_ARRAY_SIZE": b"%d" % self._first_positions[-1]}
        self._variables.update(item_plan.slurm_variables(self._ranges))
        self._index = 0
        """Of the running item."""
        process = ItemProcess(command, local, self._tick, plan["stop"])
        super().__init__(Claims(lambda: ItemOutcomes(space.spool)), process, space, plan["retries"])

    def _index_at(self, position: int) -> int:
        range_number = bisect.bisect_right(self._first_positions, position) - 1
        return self._ranges[range_number][position - self._first_positions[range_number]]

    def _run_item(self, position: int) -> None:
        try:
            super()._run_item(position)
        except CannotStart as error:
            raise GiveUp(f"cannot start {self._program}: {error}", item_plan.CANNOT_START) from error
        except OSError as error:
            raise GiveUp(f"the worker cannot prepare the next item: {error}", item_plan.WORKER_FAULT) from error

    def _enter(self, position: int, *, is_continued: bool) -> int:
        index = self._index = self._index_at(position)
        self._variables[b"ORCH_ARRAY_INDEX"] = self._variables[b"SLURM_ARRAY_TASK_ID"] = b"%d" % index
        if self._array["has_lines"]:
            line = item_plan.line_at(self._local, position)
            self._variables[b"ORCH_ARRAY_LINE"] = line
            if "columns" in self._array:
                self._variables.update(item_plan.field_variables(self._array["columns"], line))
        for log in (self._process.stdout, self._process.stderr):
            log.begin(index, is_continued=is_continued)  # the log of the killed attempt shows what went wrong
        return index

    def _unstarted(self, reason: str, *, was_killed: bool) -> ItemAttempt:
        print(f"item {self._index} has failed: {reason}", file=sys.stderr)
        return ItemAttempt(SIGNALLED + SIGKILL if was_killed else item_plan.CANNOT_START, reason)

    def _attempt(self, position: int, *, has_retry: bool) -> ItemAttempt | None:
        process = self._process
        stderr_start = process.stderr.size
        if self._directory:  # each reset returns the worker to the top of the upload
            os.chdir(self._local / "code" / self._directory)
        status = process.run(self._variables, self._array["timeout"])
        reported = exception_report.take(f"{self._local}/{exception_report.FILE}")
        if process.stops:
            return None
        if self._claims.is_cancelled:
            return ItemAttempt(1, "cancelled")
        if process.has_read_dropped_input:
            return ItemAttempt(1, NO_INPUT, is_final=True)
        exit_code, reason = attempt_result(status, self._array["timeout"])
        if not reason:
            return ItemAttempt(exit_code)
        is_final = exit_code in self._array["final_exit_codes"]
        consequence = "runs again" if has_retry and not is_final else "has failed"
        print(f"item {self._index} {consequence}: {reason}", file=sys.stderr)
        error = error_text(reason, process.stderr.tail(REASON_BYTES, stderr_start))
        exception = reported if exit_code == exception_report.EXIT_CODE else ""
        return ItemAttempt(exit_code, error, exception, is_final=is_final)

    def _add_outcome(self, position: int, attempt: ItemAttempt, written: Mapping[str, os.stat_result]) -> None:
        process = self._process
        head = Head(self._index, attempt.exit_code, process.stdout.size, process.stderr.size, error=attempt.error)
        logs = [Part(log.path, log.size) for log in (process.stdout, process.stderr) if log.size]
        self._claims.outcomes.add(position, head, logs, written)
        if attempt.exception:
            self._claims.outcomes.add_exception(position, attempt.exception)

    def _fail_job(self) -> int:
        listing = shell_command("orch job items -failed", os.environ.get("NOMAD_JOB_ID"))
        print(f"some items have failed, on this or other workers: see `{listing}`", file=sys.stderr)
        return item_plan.SOME_FAILED
