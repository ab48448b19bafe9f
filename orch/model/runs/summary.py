"""What `orch job status` and the web UI show first of a run. The servers compute the summary."""

from __future__ import annotations

from typing import Final

from orch.model.record import Record
from orch.model.runs.usage import Usage

MAX_COMMAND_LENGTH: Final = 2000


class RunLabel(Record):
    """What tells a run from other runs of its script. `command` is empty for a token that may not read the upload."""

    id: str
    namespace: str
    command: str = ""
    commit: str = ""
    item_count: int = 0
    """Of an array or a map."""


class LogEnd(Record):
    """The last lines of one allocation's streams, without colours. `exception` has ended a failed run."""

    alloc_id: str
    alloc_name: str
    task: str
    stdout: tuple[str, ...] = ()
    stderr: tuple[str, ...] = ()
    exception: str = ""


class Checkpoint(Record):
    """The checkpoint from which a new attempt would start. `time` is when its newest file was written, in ns."""

    time: int
    size: int
    file_count: int


class OutputFile(Record):
    """One stored file. `item` is the index of the array's item that wrote the file."""

    name: str
    size: int
    is_link: bool = False
    item: int | None = None


class TreePage(Record):
    """The files on a `page`, from 1, of a stored tree with `total` files."""

    items: tuple[OutputFile, ...]
    total: int
    page: int
    pages: int


class Outputs(Record):
    """The first of `file_count` files, which have `size` bytes in all, and were stored at `time`.

    With `is_reading`, another request counts the files of more items.
    """

    files: tuple[OutputFile, ...]
    file_count: int
    size: int
    time: int
    is_final: bool
    is_reading: bool = False


class Resources(Record):
    """What each of `alloc_count` allocations reserves, and the most that any of them uses.

    With `is_gpu_shared`, the GPU's figures include the other tasks on the card.
    """

    alloc_count: int
    memory_mb: int
    gpus: float
    now: Usage
    peak: Usage
    is_gpu_shared: bool = False
    is_out_of_memory: bool = False


class FailureGroup(Record):
    """Calls that raised the same type of exception, with messages that differ at most in their numbers.

    `exception` and `traceback` are those of `example_call`. `calls` and `other_exceptions` are samples.
    """

    count: int
    calls: tuple[int, ...]
    example_call: int
    exception: str
    traceback: str
    other_exceptions: tuple[str, ...] = ()


class Calls(Record):
    """The largest groups of a function's failed calls. With `is_reading`, another request groups more calls."""

    total: int
    succeeded: int
    failed: int
    groups: tuple[FailureGroup, ...] = ()
    is_reading: bool = False
    are_items: bool = False


class Times(Record):
    """The time since a run's submission, in ns. `lost` is work that a later attempt had to repeat."""

    queued: int
    restoring: int
    running: int
    lost: int
    attempts: int


class RunSummary(Record):
    """What status pages show first of a run. A part is absent if the run has none, or else `notes` says why."""

    command: str = ""
    commit: str = ""
    log: LogEnd | None = None
    checkpoint: Checkpoint | None = None
    outputs: Outputs | None = None
    resources: Resources | None = None
    calls: Calls | None = None
    notes: tuple[str, ...] = ()
    times: Times | None = None


def shortened_command(command: str) -> str:
    return command if len(command) <= MAX_COMMAND_LENGTH else f"{command[: MAX_COMMAND_LENGTH - 3]}..."
