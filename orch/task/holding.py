"""The program of a held task. It only waits, in the run's environment, so that a user can enter the task."""

from __future__ import annotations

import os
from contextlib import suppress

from . import entering
from .environment import TERMINAL
from .exception_report import SIGNALLED

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from .plan import Plan

HOLD_VARIABLE = "ORCH_HOLD"
"""Set by the node when it starts a failed run's task for its hold."""
PLAN: Plan = {"command": ["python", "-I", "-S", "-c", "import signal\nwhile True: signal.pause()"]}
_PLACE = ("directory", "saving", "secrets", "ray")
_PACKAGES = ("python", "pip", "requirements", "project", "pins")


def hold(plan: Plan, local: str) -> int:
    """Prepare the environment of the failed run's plan again, and wait. The run's log ends with its failure."""
    from .launch import start_upload

    os.environ.pop(TERMINAL, None)  # the terminal has ended with the program
    with open(os.devnull, "wb") as nowhere:
        for stream in (1, 2):
            os.dup2(nowhere.fileno(), stream)
    if plan.get("nodes"):
        from .processes.member import choose_interface

        choose_interface()
    with suppress(SystemExit):  # a run whose installation has failed is held without its packages
        return start_upload(_waiting(plan, (*_PLACE, *_PACKAGES)), local)
    return start_upload(_waiting(plan, _PLACE), local)


def wait_with_ray(python: str, command: Sequence[str]) -> None:
    """Wait beside a Ray of rank 0 alone, since the other members end with the Ray of the failed program.

    Returns if no Ray runs here, so that the hold continues without one.
    """
    from .processes.private_ray import run_with_ray

    if os.environ["RANK"] == "0":
        os.environ["WORLD_SIZE"] = "1"
        try:
            code: object = run_with_ray(python, command)
        except SystemExit as error:
            code = error.code
        if isinstance(code, int) and code > SIGNALLED:  # the hold was stopped
            os._exit(code)
    entering.publish(python)


def _waiting(plan: Plan, names: tuple[str, ...]) -> Plan:
    kept: Plan = {name: value for name, value in plan.items() if name in names}  # type: ignore[assignment]
    return {**kept, **PLAN}
