"""Declaring a save complete. Python runs the same script as a shell does.

A script whose environment has no orch imports a copy of this module as `orch`, so the module imports nothing of its
package.
"""

from __future__ import annotations

import os
import subprocess
import sys

SAVE_COMPLETE = "ORCH_SAVE_COMPLETE"
"""The variable with the path of the node's script."""
_FIND_ORCH = "import importlib.util, sys; sys.exit(importlib.util.find_spec('orch') is None)"


def offer_as_orch(python: str, directory: str) -> None:
    """Let the run's programs import the copy in the directory, unless this interpreter has orch."""
    if subprocess.run([python, "-c", _FIND_ORCH], stdin=subprocess.DEVNULL, check=False).returncode:
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), directory]))


def save_complete(*, wait: bool = False) -> None:
    """Declare that the checkpoint is complete. From the first call on, attempts resume only from declared saves.

    Call this in every rank. Returns once the program may change its files again; with `wait`, once the save is stored.
    Outside a task with a checkpoint, does nothing.
    Raises: OSError if the save cannot be stored, with `wait`. Otherwise stderr gets a warning.
    """
    script = os.environ.get(SAVE_COMPLETE)
    if not script:
        return
    command = ["/bin/sh", script, *["-wait"] * wait]
    errors = subprocess.PIPE if wait else None
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stderr=errors, text=True, errors="replace", check=False)
    if done.returncode:
        reason = (done.stderr or "").strip().removeprefix("orch: ") or "the declaration of a save was interrupted"
        if wait:
            raise OSError(reason)
        sys.stderr.write(f"orch: {reason}\n")
