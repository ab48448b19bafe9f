"""The worker of an array, which runs the array's program once for each item that the worker has claimed.

An item has a *position* in the call log, counted from 0, and an *index*, which the user has named. For
`-array 5,10-12`, the positions 0 to 3 have the indexes 5, 10, 11 and 12.

- An item that fails runs again on this worker, up to `retries` times, unless its exit code is final.
- An item that a stop of the worker interrupts has no outcome, so another worker runs the item again.
- A cancelled item has its outcome already. The worker drops what that item has done.
- A program that cannot start would fail every item, so the worker gives up its claims and fails instead.
"""

from __future__ import annotations

import bisect
import functools
import itertools
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

assert sys.platform != "win32"

from .. import exception_report  # noqa: E402
from ..calls.claims import Claims, exit_on_faulty_disk  # noqa: E402
from ..node_api import Rejected  # noqa: E402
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


class ItemWorker:
    """Runs the items of an array, one at a time, and records the outcome of each item."""

    def __init__(self, plan: Plan, command: Sequence[str], local: Path) -> None:
        self._array = plan["array"]
        self._retries = plan["retries"]
        self._program = command[0]
        self._local = local
        self._directory = plan.get("directory")
        self._ranges = [range(*bounds) for bounds in self._array["ranges"]]
        self._first_positions = [0, *itertools.accumulate(map(len, self._ranges))]
        """The position of each range's first item, and then the number of all items."""
        self._space = ItemSpace(
            str(local),
            outputs=self._array["outputs"],
            checkpoint=self._array["checkpoint"],
            reuse="reuse" in plan,
            scratch=plan.get("scratch", ()),
        )
        self._variables = {**os.environb, b"ORCH_ARRAY_SIZE": b"%d" % self._first_positions[-1]}
        self._variables.update(item_plan.slurm_variables(self._ranges))
        self._claims = Claims(lambda: ItemOutcomes(self._space.spool))
        self._process = ItemProcess(command, local, self._tick, plan["stop"])

    def run(self) -> int:
        """Run items until no item is left, or until the task is stopped. Returns the task's exit code."""
        stops = self._process.stops
        position = -1
        try:
            for position in self._claims.calls(stops, self._space.interrupted):
                self._run_item(position)
        except CannotStart as error:
            self._claims.release()
            print(f"cannot start {self._program}: {error}", file=sys.stderr)
            return item_plan.CANNOT_START
        except OSError as error:
            self._claims.release()
            print(f"the worker cannot prepare the next item: {error}", file=sys.stderr)
            return item_plan.WORKER_FAULT
        if stops:
            self._claims.release_at_stop(holding=[position])
            return SIGNALLED + stops[0]
        if not self._claims.has_errors:
            return 0
        listing = shell_command("orch job items -failed", os.environ.get("NOMAD_JOB_ID"))
        print(f"some items have failed, on this or other workers: see `{listing}`", file=sys.stderr)
        return item_plan.SOME_FAILED

    def _tick(self) -> bool:
        """Keep in touch with the leader during an item. Returns whether the item is cancelled."""
        self._claims.tick(is_stopping=bool(self._process.stops))
        return self._claims.is_cancelled

    def _index_at(self, position: int) -> int:
        range_number = bisect.bisect_right(self._first_positions, position) - 1
        return self._ranges[range_number][position - self._first_positions[range_number]]

    def _run_item(self, position: int) -> None:
        """Make all attempts of an item, and add the item's outcome unless the worker is stopped meanwhile."""
        process = self._process
        index = self._index_at(position)
        self._variables[b"ORCH_ARRAY_INDEX"] = self._variables[b"SLURM_ARRAY_TASK_ID"] = b"%d" % index
        if self._array["has_lines"]:
            line = item_plan.line_at(self._local, position)
            self._variables[b"ORCH_ARRAY_LINE"] = line
            if "columns" in self._array:
                self._variables.update(item_plan.field_variables(self._array["columns"], line))
        reason = self._space.reason_not_to_start(position, self._retries)
        for log in (process.stdout, process.stderr):
            log.begin(index, is_continued=bool(reason))  # the log of the killed attempt shows what went wrong
        if reason:
            print(f"item {index} has failed: {reason}", file=sys.stderr)
            self._add_outcome(position, index, SIGNALLED + SIGKILL, reason, {})
            return
        try:
            self._space.begin(position, index, has_checkpoint=position in self._claims.checkpointed)
        except Rejected as rejection:
            self._add_outcome(position, index, item_plan.CANNOT_START, str(rejection), {})
            return
        exit_code, error, exception = self._make_attempts(index)
        if not process.stops:
            add_outcome = functools.partial(self._add_outcome, position, index, exit_code, error, exception=exception)
            self._space.finish(add_outcome, has_failed=bool(error), was_killed=process.was_killed)

    def _make_attempts(self, index: int) -> tuple[int, str, str]:
        """Run the item until an attempt succeeds or is the last. Returns its exit code, error and exception."""
        process = self._process
        for retries_left in reversed(range(self._retries + 1)):
            stderr_start = process.stderr.size
            if self._directory:  # each reset returns the worker to the top of the upload
                os.chdir(self._local / "code" / self._directory)
            status = process.run(self._variables, self._array["timeout"])
            reported = exception_report.take(f"{self._local}/{exception_report.FILE}")
            if process.stops or self._claims.is_cancelled:
                return 1, "interrupted", ""
            if process.has_read_dropped_input:
                return 1, NO_INPUT, ""
            exit_code, reason = attempt_result(status, self._array["timeout"])
            if not reason:
                return exit_code, "", ""
            is_last = not retries_left or exit_code in self._array["final_exit_codes"]
            print(f"item {index} {'has failed' if is_last else 'runs again'}: {reason}", file=sys.stderr)
            if is_last:
                break
            self._space.prepare_retry(was_killed=process.was_killed)
        error = error_text(reason, process.stderr.tail(REASON_BYTES, stderr_start))
        return exit_code, error, reported if exit_code == exception_report.EXIT_CODE else ""

    def _add_outcome(
        self,
        position: int,
        index: int,
        exit_code: int,
        error: str,
        outputs: Mapping[str, os.stat_result],
        exception: str = "",
    ) -> None:
        if self._claims.is_cancelled:
            return
        if error:
            exit_on_faulty_disk()
        process = self._process
        head = Head(index, exit_code, process.stdout.size, process.stderr.size, error=error)
        logs = [Part(log.path, log.size) for log in (process.stdout, process.stderr) if log.size]
        self._claims.outcomes.add(position, head, logs, outputs)
        if exception:
            self._claims.outcomes.add_exception(position, exception)
