"""Keeps a module that calls import from starting runs, each of which would import the module and start another."""

from __future__ import annotations

import os
import sys
import traceback

from orch.model.errors import BadRequest
from orch.task.calls.standin import IN_CALL


def check_not_importing() -> None:
    """Raises: BadRequest while a function call imports a module."""
    if IN_CALL not in os.environ:
        return
    for frame, line in traceback.walk_stack(sys._getframe()):
        if frame.f_code.co_name == "<module>" and frame.f_globals.get("__name__", "__main__") != "__main__":
            raise BadRequest(
                f"{frame.f_code.co_filename}:{line} starts a run while a call imports this module, so each call would "
                'start another run: put that code under `if __name__ == "__main__":`'
            )
