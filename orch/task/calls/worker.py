"""The worker of a function run, which makes the calls that it has claimed.

- A call that raises, crashes or times out is made again on this worker, up to `retries` times.
- For another attempt at a run's only call, the worker exits. The node then restarts the task as it would a script's:
  from the upload, or from the checkpoint.
- Each attempt gets a new process, unless the plan says `reuse`.
- A call that a stop of the worker interrupts has no outcome, so another worker makes the call again.
- A cancelled call has its outcome already. The worker drops what that call returns.
- A function that cannot be loaded or set up would fail every call, so the worker gives up its claims and fails instead.
"""

from __future__ import annotations

import os
import sys

assert sys.platform != "win32"

from .. import exception_report  # noqa: E402
from ..node_api import Rejected  # noqa: E402
from ..pasting import shell_command  # noqa: E402
from .claims import Claims, exit_on_faulty_disk  # noqa: E402
from .outcomes import Outcomes, split_error  # noqa: E402
from .process import ERROR, RESULT, UNUSABLE, CallProcess  # noqa: E402

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from ..items.item_space import ItemSpace
    from ..plan import Plan

EXIT_SECONDS = 5.0
"""How long a failed member of a gang may take to exit. Its exit handlers may wait forever for the other members."""
STARTS = ".orch-starts"
"""A file in `local` that grows by a byte at each start of the task."""


def count_start() -> int:
    """How often the node has started this task, of which `retries` times are its restarts."""
    with open(f"{os.environ['NOMAD_TASK_DIR']}/{STARTS}", "ab") as file:
        file.write(b".")
        return file.tell()


def _report(error: bytes | bytearray) -> None:
    """Tell the node the exception for which the task fails."""
    exception_report.write(exception_report.task_file(), split_error(error)[1])


class Worker:
    """Makes the calls of a function, one at a time, and records the outcome of each call.

    With a `space`, each call starts as if it were alone. The result of a call is a kind and its data: `RESULT` and the
    pickled value, `ERROR` and the traceback, or `UNUSABLE` if the call has no outcome.
    """

    def __init__(
        self,
        plan: Plan,
        space: ItemSpace | None,
        process: CallProcess | None = None,
        claims: Claims[Outcomes] | None = None,
    ) -> None:
        self._space = space
        self._retries = plan["retries"]
        self._has_restart_left = False
        if plan["calls"] == 1 and self._retries:
            self._has_restart_left = count_start() <= self._retries
            self._retries = 0
        self._timeout = plan["timeout"]
        self._reuses_process = plan["reuse"]
        self._is_single_call = plan["calls"] == 1
        self._is_map = plan["calls"] > 1
        self._exit_seconds = self._timeout
        self._process = process or CallProcess(self._tick, preloads=space is not None, stop=plan.get("stop"))
        self._claims = claims or Claims(lambda: Outcomes(space.spool if space else None), skips_checkpoints=not space)

    def run(self) -> int:
        """Make calls until no call is left, or until the task is stopped. Returns the task's exit code."""
        stops = self._process.stops
        space = self._space
        if self._is_single_call:
            self._process.start()  # prepares itself while the worker claims the call
        number = -1
        for number in self._claims.calls(stops, space.interrupted if space else ()):
            kind, data = self._make_attempts(number) if space is None else self._call_alone(number, space)
            if self._claims.is_cancelled:
                continue
            if kind == RESULT:
                self._add_outcome(number, data, is_error=False)
            elif kind == ERROR:
                exit_on_faulty_disk()
                if self._is_single_call:
                    _report(data)
                if self._has_restart_left:
                    return self._exit_for_retry()
                print(f"call {number} has failed", file=sys.stderr, flush=True)
                self._add_outcome(number, data, is_error=True)
            elif not stops:
                self._claims.release()
                _report(data)
                sys.exit("the function could not be loaded and set up: see the error above")
            del data  # a large value must not take memory during the next call
        return self._shut_down(last_call=number)

    def run_member(self) -> int:
        """Make this node's part of the one call of a gang. Returns the task's exit code.

        Rank 0 reports its value, and every rank reports its error. The report of an error precedes the exit of the
        call's process, which makes the other ranks fail too. So the first reported error is the cause.
        """
        kind, data = self._process.call(0, self._timeout)
        if self._process.stops:
            self._process.close(None)
            return 128 + self._process.stops[0]
        rank = os.environ.get("RANK", "0")
        has_failed = kind != RESULT
        if has_failed:
            _report(data)
            data = f"on rank {rank}:\n".encode() + data
        else:
            self._process.close(self._timeout)
        if has_failed or rank == "0":
            attempt = int(os.environ.get("ORCH_GANG_ATTEMPT", "1"))
            self._claims.outcomes.add(0, data, is_error=has_failed, attempt=attempt)
            self._claims.release()
        self._process.close(EXIT_SECONDS)
        return int(has_failed)

    def _add_outcome(self, number: int, data: bytes | bytearray, *, is_error: bool) -> None:
        self._claims.outcomes.add(number, data, is_error=is_error)

    def _exit_for_retry(self) -> int:
        self._claims.release()
        self._process.close(self._exit_seconds)
        print("the call has failed, and runs again", file=sys.stderr)
        return 1

    def _shut_down(self, last_call: int) -> int:
        """End the calls' process, and return the task's exit code: 1 if the job must fail because calls have failed."""
        stops = self._process.stops
        if stops:
            # The node must store the call's checkpoint first, and the leader must know which call met a time limit.
            self._claims.release_at_stop(holding=[last_call] if self._is_map else [])
            self._process.close(None)  # the node enforces `kill_timeout`
            return 128 + stops[0]
        self._process.close(self._exit_seconds)
        if not self._claims.has_errors:
            return 0
        logs = shell_command("orch job logs -stderr", os.environ.get("NOMAD_JOB_ID"))
        print(f"some calls have failed, on this or other workers: see `{logs}`", file=sys.stderr)
        return 1

    def _call_alone(self, number: int, space: ItemSpace) -> tuple[bytes, bytes | bytearray]:
        """As `_make_attempts`, with clean directories and the call's own checkpoint."""
        reason = space.reason_not_to_start(number, self._retries)
        if reason:
            return ERROR, f"{reason}\n".encode()
        try:
            space.begin(number, number, has_checkpoint=number in self._claims.checkpointed)
        except Rejected as rejection:
            return ERROR, f"{rejection}\n".encode()
        kind, data = self._make_attempts(number)
        if kind == UNUSABLE and self._process.stops:  # the files of an interrupted call stay, for the node to store
            return kind, data

        def take_files(written: Mapping[str, os.stat_result]) -> None:
            nonlocal kind, data
            has_outcome = kind != UNUSABLE and not self._claims.is_cancelled
            if has_outcome and (error := self._claims.outcomes.add_files(number, written)) and kind == RESULT:
                kind, data = ERROR, error.encode(errors="replace")

        space.finish(take_files, has_failed=kind != RESULT, was_killed=self._process.was_killed)
        return kind, data

    def _make_attempts(self, number: int) -> tuple[bytes, bytes | bytearray]:
        """Make the call until an attempt succeeds or is the last. Returns that attempt's kind and data."""
        for attempt in range(self._retries + 1):
            if attempt and self._space is not None:
                self._space.prepare_retry(was_killed=self._process.was_killed)
            kind, data = self._process.call(number, self._timeout)
            if self._process.stops:  # what an interrupted call returns or raises is not its outcome
                return UNUSABLE, b""
            if not self._reuses_process:
                self._process.close(self._timeout)
            if kind != ERROR or self._claims.is_cancelled:
                break
            if self._process.stops:  # the signal came while the failed attempt's process exited
                return UNUSABLE, b""
        return kind, data

    def _tick(self) -> bool:
        """Keep in touch with the leader during a call. Returns whether the call is cancelled."""
        self._claims.tick(is_stopping=bool(self._process.stops))
        return self._claims.is_cancelled
