"""The start of a function run's worker."""

from __future__ import annotations

import importlib.util
import os
import sys

from . import late_imports
from .standin import IN_CALL

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..plan import Plan

STANDIN = "lib/standin"
"""The directory with the module `orch` for a task that has no orch."""


def run_calls(plan: Plan, local: str) -> int:
    """Make calls until the run has none left; returns the task's exit code."""
    # Before the user's modules can shadow those of the standard library. Windows has no worker.
    from .worker import Worker  # type: ignore[attr-defined, unused-ignore]

    here = "{}.{}".format(*sys.version_info)
    if plan["python"] != here:
        sys.exit(
            f"the function was submitted from Python {plan['python']}, but this task has Python {here}, and pickled "
            f"code needs the same version: submit from Python {here}, or pass image='python:{plan['python']}'"
        )
    space = kept_space = None
    if "keep_warm" in plan:
        from .kept_worker import KeptWorker  # type: ignore[attr-defined, unused-ignore]
    if plan["calls"] > 1 and not plan["reuse"]:
        from ..items.item_space import ItemSpace  # type: ignore[attr-defined, unused-ignore]

        space = ItemSpace(local, scratch=plan.get("scratch", ()))
    elif plan["calls"] != 1 and plan["retries"]:
        from ..items.kept_space import KeptSpace  # type: ignore[attr-defined, unused-ignore]

        kept_space = KeptSpace(local, scratch=plan.get("scratch", ()))
    missing = [] if importlib.util.find_spec("orch") else [STANDIN, "lib"]
    own = [f"{local}/{name}" for name in (*plan["paths"], *missing)]
    directories = dict.fromkeys([*own, f"{local}/code"])
    late_imports.prepare(directories, is_single=plan["calls"] == 1)
    sys.path[1:1] = directories
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [*own, os.environ.get("PYTHONPATH")]))
    os.environ[IN_CALL] = "1"
    worker = KeptWorker(plan, kept_space) if "keep_warm" in plan else Worker(plan, space, kept_space=kept_space)
    code: int = worker.run_member() if "nodes" in plan else worker.run()
    return code
