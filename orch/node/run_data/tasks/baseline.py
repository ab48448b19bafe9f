"""What a later agent must know of a task's files. A baseline says that the task directory is completely restored.

Nothing here is synced: after a reboot, the node restores the task again.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import Final

import msgspec

from orch.common.platform import disk
from orch.core.run_data.lineage import Lineage
from orch.core.run_data.saves import GoodFiles
from orch.core.run_data.tree import Baseline
from orch.formats.node import old_baseline
from orch.node.run_data.tasks.declared import state_file
from orch.node.state.context import TaskContext

NAME: Final = "baseline"
LINEAGE: Final = "lineage"
GOOD_FILES: Final = "good-files"


def has_baseline(context: TaskContext) -> bool:
    return state_file(context, NAME).exists() or old_baseline.exists(context)


def save_baseline(context: TaskContext, baseline: Baseline) -> None:
    """Raises: OSError."""
    state_file(context, GOOD_FILES).unlink(missing_ok=True)
    _write(context, NAME, baseline)


def save_good_files(context: TaskContext, good: GoodFiles) -> None:
    with suppress(OSError):
        _write(context, GOOD_FILES, good)


def load_good_files(context: TaskContext) -> GoodFiles | None:
    with suppress(OSError, msgspec.DecodeError):
        return msgspec.msgpack.decode(state_file(context, GOOD_FILES).read_bytes(), type=GoodFiles)
    return None


def save_lineage(context: TaskContext, lineage: Lineage) -> None:
    """On a full disk, only a later agent misses the change."""
    with suppress(OSError):
        _write(context, LINEAGE, lineage)


def load_lineage(context: TaskContext) -> Lineage:
    with suppress(OSError, msgspec.DecodeError):
        return msgspec.msgpack.decode(state_file(context, LINEAGE).read_bytes(), type=Lineage)
    return Lineage()


def _write(context: TaskContext, name: str, value: msgspec.Struct) -> None:
    draft = state_file(context, f"{name}.draft")
    with open(disk.open_file(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), "wb") as file:
        file.write(msgspec.msgpack.encode(value))
    draft.replace(state_file(context, name))


def load_baseline(context: TaskContext) -> Baseline:
    """If a power loss has damaged the baseline, all files count as written by the run. Raises: OSError."""
    try:
        if state_file(context, NAME).exists():
            return msgspec.msgpack.decode(state_file(context, NAME).read_bytes(), type=Baseline)
        return old_baseline.load(context)
    except msgspec.DecodeError:
        return Baseline()
