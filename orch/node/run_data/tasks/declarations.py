"""The directory through which a program declares a save complete.

The program's side is `save-complete.sh`, which needs only a shell. A request is a file `ID.request` with a mode and the
number of processes that declare together. The node answers with `ID.answer`, and changes `beat` while it works.
`ID.stop` has the time of a stop signal that came while the request waited. The task is not trusted.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from importlib.resources import files
from typing import Final, Literal, NamedTuple, TypeAlias, final

from orch.core.run_data.pacing import Timing
from orch.core.run_data.protocol import CutOrder
from orch.model.errors import OrchError, SystemFailure
from orch.model.run_data.stored import Part
from orch.node.fs.alloc_dir import OPEN
from orch.node.fs.confined import Confined
from orch.node.run_data.tasks import transfers

DIRECTORY: Final = "secrets/saves"
SCRIPT: Final = "save-complete.sh"
VARIABLE: Final = "ORCH_SAVE_COMPLETE"
SCRIPT_PATH: Final = "${NOMAD_SECRETS_DIR}" + f"{DIRECTORY.removeprefix('secrets')}/{SCRIPT}"
"""The variable's value."""
MAX_REQUESTS: Final = 1024
MAX_REQUEST_BYTES: Final = 64
NOTICE_SECONDS: Final = 10.0

Result: TypeAlias = Literal["ok", "skipped"]


class Declaration(NamedTuple):
    """The requests of all processes of a task for one save. `waiting` are those that wait until the save is stored."""

    requests: tuple[str, ...] = ()
    waiting: tuple[str, ...] = ()
    expected: int = 1

    @property
    def is_complete(self) -> bool:
        return len(self.requests) >= self.expected


@cache
def _script() -> bytes:
    return files(__package__).joinpath(SCRIPT).read_bytes()


@final
class Declarations:
    """One task's directory. No method raises, because the task may have damaged the directory."""

    def __init__(self, task_files: Confined) -> None:
        self._files = task_files

    def prepare(self) -> None:
        """Offer the script, and forget the requests of an earlier start."""
        with suppress(OSError, OrchError):
            self._files.remove(DIRECTORY)
            self._files.write(f"{DIRECTORY}/{SCRIPT}", _script(), mode=0o755)
            self._files.chmod(DIRECTORY, OPEN)

    def pending(self) -> Declaration:
        """The requests without an answer."""
        names: set[str] = set()
        with suppress(OSError, OrchError), self._files.directory(DIRECTORY) as directory:
            names = set(directory.names())
        requests = []
        waiting = []
        expected = 1
        for name in sorted(name for name in names if name.endswith(".request"))[:MAX_REQUESTS]:
            request = name.removesuffix(".request")
            if f"{request}.answer" in names:
                continue
            with suppress(OSError, OrchError, ValueError):
                mode, count = self._files.read_bytes(f"{DIRECTORY}/{name}", MAX_REQUEST_BYTES).split()
                expected = max(expected, int(count))
                requests.append(request)
                waiting += [request] if mode == b"stored" else []
        return Declaration(tuple(requests), tuple(waiting), expected)

    def beat(self) -> bool:
        """Show waiting programs that the node is alive. Returns whether any program waits."""
        if has_requests := bool(self.pending().requests):
            with suppress(OSError, OrchError):
                self._files.write(f"{DIRECTORY}/beat", f"{time.time_ns()}\n")
        return has_requests

    def note_stop(self, time_ns: int) -> None:
        """The handler of the stop signal may save again, while an earlier request still waits."""
        for request in self.pending().requests:
            with suppress(OSError, OrchError):
                self._files.write(f"{DIRECTORY}/{request}.stop", str(time_ns))

    def stop_times(self, requests: tuple[str, ...]) -> dict[str, int]:
        """Those of the requests that were waiting at the stop signal, with its time."""
        times = {}
        for request in requests:
            with suppress(OSError, OrchError, ValueError):
                times[request] = int(self._files.read_bytes(f"{DIRECTORY}/{request}.stop", MAX_REQUEST_BYTES))
        return times

    def answer(self, requests: tuple[str, ...], result: Result, reason: str = "") -> None:
        """Answers only those of the requests that still wait."""
        for request in set(requests).intersection(self.pending().requests) if requests else ():
            with suppress(OSError, OrchError):
                self._files.write(f"{DIRECTORY}/{request}.answer", f"{result} {' '.join(reason.split())}\n")

    def reject(self, reason: str) -> None:
        """Answer all requests."""
        self.answer(self.pending().requests, "skipped", reason)


@final
class Declarer:
    """Takes a task's declarations through the rounds (stateful). A program is never held up without a bound."""

    def __init__(self, declarations: Declarations, timing: Timing, say: Callable[[str], None]) -> None:
        self._declarations = declarations
        self._timing = timing
        self._say = say
        self._pending = Declaration()
        self._since: float | None = None
        self._has_told = False
        self._number = 0
        """The round that this rank has committed, and whose other ranks the program waits for."""

    @property
    def is_waiting(self) -> bool:
        return bool(self._pending.requests)

    @property
    def is_declared(self) -> bool:
        """Whether all of the task's processes wait for a round."""
        return self.is_waiting and self._pending.is_complete and not self._number

    def look(self) -> bool:
        """Read the requests. Returns whether there are any."""
        pending = self._declarations.pending()
        if set(pending.requests).isdisjoint(self._pending.requests):
            self._since = time.monotonic()
            self._has_told = False
            self._number = 0
        self._pending = pending
        return self.is_waiting

    def still_waits(self) -> bool:
        """A process that has given up may have changed the files."""
        return set(self._pending.requests) <= set(self._declarations.pending().requests)

    def is_overtaken(self, changed_since: Callable[[int], str]) -> bool:
        """Reject the requests from before the stop signal if a save has changed since. `changed_since` names a file."""
        times = self._declarations.stop_times(self._pending.requests)
        if path := changed_since(min(times.values())) if times else "":
            self._answer(tuple(times), "skipped", f"{path} has changed since the stop signal")
        return bool(path)

    def has_request(self) -> bool:
        return bool(self._declarations.pending().requests)

    def has_impatient_request(self) -> bool:
        pending = self._declarations.pending()
        return len(pending.requests) > len(pending.waiting)

    def follow(self, order: CutOrder) -> None:
        """Answer what the coordinator's order settles, and what has waited for too long."""
        if not self.is_waiting:
            return
        if self._number and order.stored_number >= self._number:
            self._answer(self._pending.requests, "ok")
        elif self._number and order.is_declared:
            self._number = 0  # another rank could not store its part, and tries again
        elif self._number and order.is_idle:
            self._answer(self._pending.requests, "skipped", "another rank could not store its part")
        elif not order.number:
            self._wait_for(self._obstacle(order))

    def _obstacle(self, order: CutOrder) -> str:
        pending = self._pending
        if self._number:
            return "another rank has not stored its part"
        if not pending.is_complete:
            return f"only {len(pending.requests)} of this node's {pending.expected} processes have declared it"
        if not order.is_declared:
            return "the servers have not confirmed the declaration"
        return f"rank {order.awaited_rank} has not declared it, or is still storing an earlier save"

    def _wait_for(self, reason: str) -> None:
        seconds = self._seconds
        if seconds >= self._timing.declared_wait:
            self._answer(self._impatient, "skipped", reason)
        if seconds >= self._timing.overdue and not self._number:
            self._answer(self._pending.requests, "skipped", reason)
        if seconds >= NOTICE_SECONDS and self.is_waiting and not self._has_told:
            self._has_told = True
            self._say(f"A declared save waits: {reason}")

    def captured(self) -> None:
        """The program may change its files again."""
        self._answer(self._impatient, "ok")

    def committed(self, part: Part) -> None:
        if part.ranks == 1:
            self._answer(self._pending.requests, "ok")
        elif self.is_waiting:
            self._number = part.number

    def fail(self, error: Exception) -> None:
        """Whoever waits until the save is stored also waits through an outage."""
        if not isinstance(error, SystemFailure):
            self._answer(self._pending.requests, "skipped", str(error))
        elif self._seconds >= transfers.TOLERATED_SECONDS:
            self._answer(self._impatient, "skipped", str(error))

    @property
    def _seconds(self) -> float:
        return 0.0 if self._since is None else time.monotonic() - self._since

    @property
    def _impatient(self) -> tuple[str, ...]:
        return tuple(request for request in self._pending.requests if request not in self._pending.waiting)

    def _answer(self, requests: tuple[str, ...], result: Result, reason: str = "") -> None:
        self._declarations.answer(requests, result, reason)
        left = tuple(request for request in self._pending.requests if request not in requests)
        self._pending = self._pending._replace(requests=left)
