"""Starts this package in a new interpreter.

`entry.py run` starts the run whose input the node has written, `entry.py calls` makes that run's calls,
`entry.py enter COMMAND...` starts a further command in that run, and `entry.py PLAN` starts a plan.
"""

from __future__ import annotations

import importlib
import importlib.util
import json
import os
import sys

PACKAGE = "orch_task"
"""The name of this package in a task."""
ARCHIVE = ".zip"
"""Appended to the directory of this package in an upload, it names the archive of the other modules."""
PLAN = "plan.json"
SECRET_ARGUMENTS = "ORCH_ARGUMENTS"
"""A secret with the position and the text of each argument that the plan, which is stored in clear, must not show.

That JSON is the first line. Each further line is a value to redact, because redaction also works line by line.
"""
SECRET_REQUIREMENTS = "ORCH_REQUIREMENTS"
"""The same for the plan's `pip`."""


def restore_arguments(secret: str = SECRET_ARGUMENTS, *, into: list[str]) -> None:
    """Complete the words of a command, a script or the requirements. The program does not inherit the secret."""
    for position, word in json.loads(os.environ.pop(secret, "[]").partition("\n")[0]):
        into[position] = word


def main() -> int:
    here = os.path.dirname(__file__)
    local = os.environ["NOMAD_TASK_DIR"]
    sys.path[0] = f"{local}/lib"
    spec = importlib.util.spec_from_file_location(PACKAGE, f"{here}/__init__.py")  # the directory may have any name
    assert spec is not None
    package = importlib.util.module_from_spec(spec)
    sys.modules[PACKAGE] = package
    if sys.argv[1] not in ("run", "calls", "enter"):
        return int(importlib.import_module(f"{PACKAGE}.launch").start(json.loads(sys.argv[1]), local))
    package.__path__ = [here + ARCHIVE, here]
    if sys.argv[1] == "enter":
        return int(importlib.import_module(f"{PACKAGE}.enter").run(sys.argv[2:], local))
    report = importlib.import_module(f"{PACKAGE}.exception_report")
    if sys.argv[1] == "run":
        report.take(report.task_file())  # that of the attempt before
    try:
        return _start_run(local)
    except BaseException as error:
        report.write(report.task_file(), report.summary(error))
        raise


def _start_run(local: str) -> int:
    with open(f"{local}/{PLAN}", "rb") as file:
        plan = json.load(file)
    if names := plan.get("secrets"):
        secrets = importlib.import_module(f"{PACKAGE}.redaction").OF_RUN
        secrets.add(os.environ.get(name, "") for name in names)
        secrets.add(importlib.import_module(f"{PACKAGE}.calls.withheld").texts())
    if sys.argv[1] == "calls":
        return int(importlib.import_module(f"{PACKAGE}.calls.start").run_calls(plan, local))
    importlib.import_module(f"{PACKAGE}.entering").begin(names or ())
    restore_arguments(into=plan.get("command") or plan.get("script"))
    restore_arguments(SECRET_REQUIREMENTS, into=plan.get("pip"))
    if "ORCH_HOLD" in os.environ:  # `holding.HOLD_VARIABLE`, which other runs need not import
        return int(importlib.import_module(f"{PACKAGE}.holding").hold(plan, local))
    return int(importlib.import_module(f"{PACKAGE}.launch").start_upload(plan, local))


if __name__ == "__main__":
    sys.exit(main())
