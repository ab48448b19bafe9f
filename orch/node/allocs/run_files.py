"""What a run's files on the node say: its progress, by the status of checkpoint and outputs, and what has ended it."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from stat import S_ISREG

from msgspec.structs import replace

from orch.core.lifecycle.restart import ExitResult
from orch.model.errors import OrchError
from orch.model.run_data.data_refs import stored_paths
from orch.node.fs.files import AllocFiles
from orch.node.state.context import TaskContext
from orch.task import exception_report


def files_mark(context: TaskContext) -> int:
    """A number that changes with every write to the task's checkpoint, outputs or published paths."""
    found = _statuses(context, stored_paths(context.task))
    return sum(hash((one.st_ino, one.st_size, one.st_mtime_ns, one.st_ctime_ns)) for one in found)


def checkpoint_time(context: TaskContext) -> int:
    """When the newest file of the checkpoint was written, which a restore preserves; 0 if there is no file."""
    options = context.task.orch
    found = _statuses(context, (options.checkpoint,) if options is not None else ())
    return max((min(max(one.st_mtime_ns, 0), 2**62) for one in found if S_ISREG(one.st_mode)), default=0)


def with_report(result: ExitResult, context: TaskContext, *, was_stopped: bool) -> ExitResult:
    """The result, with what the run's Python or its launcher has reported as the cause of that exit code."""
    code = result.exit_code
    if result.signal or (code != exception_report.EXIT_CODE and code < exception_report.NOT_FOUND):
        return result
    report, prefix = _report(context), exception_report.launcher_prefix(code)
    if code > exception_report.SIGNALLED:
        is_cause = report == prefix and not was_stopped
        return replace(result, signal=code - exception_report.SIGNALLED) if is_cause else result
    is_of_python = code == exception_report.EXIT_CODE and not report.startswith(exception_report.OF_LAUNCHER)
    if not (is_of_python or report.startswith(prefix)):
        return result
    text = context.alloc.redactor.text(report.removeprefix(prefix))
    return replace(result, exception=exception_report.bounded(text))


def _report(context: TaskContext) -> str:
    """Empty if there is no readable report."""
    try:
        files = AllocFiles(context.directory)
        data = b"".join(files.read(f"local/{exception_report.FILE}", limit=4 * exception_report.MAX_LENGTH))
    except OrchError, OSError:
        return ""
    return data.decode(errors="replace")


def _statuses(context: TaskContext, paths: Iterable[str]) -> Iterator[os.stat_result]:
    directory = Path(os.path.realpath(context.directory))
    for path in filter(None, paths):
        if (root := Path(os.path.realpath(directory / path))).is_relative_to(directory):
            yield from _walk(str(root))


def _walk(root: str) -> Iterator[os.stat_result]:
    """The status of the root and of all that is below. Links are not followed."""
    directories = []
    with suppress(OSError):
        yield os.lstat(root)
        directories.append(root)
    while directories:
        with suppress(OSError), os.scandir(directories.pop()) as entries:
            for entry in entries:
                yield entry.stat(follow_symlinks=False)
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
