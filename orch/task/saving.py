"""Declaring a save complete. Python runs the same script as a shell does.

A run has a copy of this module as the package `orch` on its path, for an environment without orch. The module
therefore imports nothing of its package.
"""

from __future__ import annotations

import os
import subprocess
import sys

SAVE_COMPLETE = "ORCH_SAVE_COMPLETE"
"""The variable with the path of the node's script."""


def _give_way() -> None:
    """Import any other `orch` in place of this copy, since `PYTHONPATH` comes before installed packages."""
    import importlib.util
    from pathlib import Path

    directory = Path(__file__).parents[1]
    whole_path = sys.path[:]
    sys.path[:] = [entry for entry in whole_path if Path(entry).absolute() != directory]
    copy = sys.modules.pop("orch")
    if importlib.util.find_spec("orch") is not None:
        importlib.import_module("orch")
    else:
        sys.path[:] = whole_path
        sys.modules["orch"] = copy


def save_complete(*, wait: bool = False) -> None:
    """Declare that the checkpoint is complete. From the first call on, attempts resume only from declared saves.

    Call this in every rank. Returns once the program may change its files again; with `wait`, once the save is stored.
    Outside a task with a checkpoint, does nothing.
    Raises: OSError if the save cannot be stored, with `wait`. Otherwise stderr gets a warning.
    """
    script = os.environ.get(SAVE_COMPLETE)
    if not script:
        return
    command = ["/bin/sh", script, "-wait"] if wait else ["/bin/sh", script]
    errors = subprocess.PIPE if wait else None
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stderr=errors, text=True, errors="replace", check=False)
    if done.returncode:
        reason = (done.stderr or "").strip().removeprefix("orch: ") or "the declaration of a save was interrupted"
        if wait:
            raise OSError(reason)
        sys.stderr.write(f"orch: {reason}\n")


def _lacks(name: str) -> object:
    raise AttributeError(
        f"orch is not installed in this task, so there is no orch.{name}: to start runs from this run, add orch to its "
        "project or its image"
    )


if __name__ == "orch":
    __getattr__ = _lacks
    _give_way()
