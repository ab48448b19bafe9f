"""The worker of a function run, which makes the calls that it has claimed.

The rules of `loop.py` hold, where a call fails if it raises, crashes or times out. Besides:

- For another attempt at a run's only call, the worker exits. The node then restarts the task as it would a script's:
  from the upload, or from the checkpoint.
- Each attempt gets a new process, unless the plan says `reuse`. Then only a retry whose files are undone gets one.
"""

from __future__ import annotations

import os
import sys

assert sys.platform != "win32"

from .. import exception_report  # noqa: E402
from ..pasting import shell_command  # noqa: E402
from .claims import Claims  # noqa: E402
from .loop import SIGNALLED, Attempt, GiveUp, WorkerLoop  # noqa: E402
from .outcomes import Outcomes, split_error  # noqa: E402
from .process import ERROR, RESULT, UNUSABLE, CallProcess  # noqa: E402

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from ..items.item_space import ItemSpace
    from ..items.kept_space import KeptSpace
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


class CallAttempt(Attempt):
    """`RESULT` and the pickled value, `ERROR` and the traceback, or `UNUSABLE` if the function cannot be loaded."""

    def __init__(self, kind: bytes, data: bytes | bytearray) -> None:
        super().__init__(has_failed=kind != RESULT, is_final=kind == UNUSABLE)
        self.kind = kind
        self.data = data


class Worker(WorkerLoop[CallAttempt, CallProcess, Outcomes]):
    """Makes the calls of a function."""

    def __init__(
        self,
        plan: Plan,
        space: ItemSpace | None,
        process: CallProcess | None = None,
        claims: Claims[Outcomes] | None = None,
        kept_space: KeptSpace | None = None,
    ) -> None:
        process = process or CallProcess(self._tick, preloads=space is not None, stop=plan.get("stop"))
        claims = claims or Claims(lambda: Outcomes(space.spool if space else None), skips_checkpoints=not space)
        super().__init__(claims, process, space, plan["retries"])
        self._kept_space = kept_space
        self._has_restart_left = False
        if plan["calls"] == 1 and self._retries:
            self._has_restart_left = count_start() <= self._retries
            self._retries = 0
        self._timeout = plan["timeout"]
        self._reuses_process = plan["reuse"]
        process.flushes_files = plan["reuse"]
        self._is_single_call = plan["calls"] == 1
        self._is_map = plan["calls"] > 1
        self._exit_seconds = self._timeout
        self._give_up: GiveUp | None = None

    def run(self) -> int:
        if self._is_single_call:
            self._process.start()  # prepares itself while the worker claims the call
        return super().run()

    def run_member(self) -> int:
        """Make this node's part of the one call of a gang. Returns the task's exit code.

        Rank 0 reports its value, and every rank reports its error. The report of an error precedes the exit of the
        call's process, which makes the other ranks fail too. So the first reported error is the cause.
        """
        kind, data = self._process.call(0, self._timeout)
        if self._process.stops:
            self._process.close(None)
            return SIGNALLED + self._process.stops[0]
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

    def _run_item(self, position: int) -> None:
        super()._run_item(position)
        if self._kept_space is not None:
            self._kept_space.end_call(self._process.pid)
        if self._give_up is not None:  # only now, because the call's files are reset first
            raise self._give_up

    def _attempt(self, position: int, *, has_retry: bool) -> CallAttempt | None:
        kind, data = self._process.call(position, self._timeout)
        if self._process.stops:  # what an interrupted call returns or raises is not its outcome
            return None
        if not self._reuses_process:
            self._process.close(self._timeout)
        return CallAttempt(kind, data)

    def _prepare_retry(self, position: int) -> None:
        super()._prepare_retry(position)
        if self._kept_space is not None:
            process = self._process
            self._kept_space.undo_attempt(position, process.pid, self._close, was_killed=process.was_killed)

    def _unstarted(self, reason: str, *, was_killed: bool) -> CallAttempt:
        return CallAttempt(ERROR, f"{reason}\n".encode())

    def _add_outcome(self, position: int, attempt: CallAttempt, written: Mapping[str, os.stat_result]) -> None:
        if attempt.kind == UNUSABLE:
            _report(attempt.data)
            self._give_up = GiveUp("the function could not be loaded and set up: see the error above", 1)
            return
        error = self._claims.outcomes.add_files(position, written) if written else ""
        if error and not attempt.has_failed:
            attempt = CallAttempt(ERROR, error.encode(errors="replace"))
        if attempt.has_failed and self._is_single_call:
            _report(attempt.data)
        if attempt.has_failed and self._has_restart_left:
            self._give_up = GiveUp("the call has failed, and runs again", 1)
            return
        if attempt.has_failed:
            print(f"call {position} has failed", file=sys.stderr, flush=True)
        self._claims.outcomes.add(position, attempt.data, is_error=attempt.has_failed, output=self._output())

    def _output(self) -> dict[str, object] | None:
        """What goes with the outcome of the last call, of what that call has printed."""
        return None

    def _held_at_stop(self, position: int) -> Sequence[int]:
        return [position] if self._is_map else []

    def _close(self) -> None:
        self._process.close(None if self._process.stops else self._exit_seconds)  # the node enforces `kill_timeout`

    def _fail_job(self) -> int:
        logs = shell_command("orch job logs -stderr", os.environ.get("NOMAD_JOB_ID"))
        print(f"some calls have failed, on this or other workers: see `{logs}`", file=sys.stderr)
        return 1
