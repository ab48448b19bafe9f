"""Prepares the environment of a run, and starts its script, command or calls."""

from __future__ import annotations

import os
import sys

from . import entering, environment, exception_report, repository
from .late_variables import LateVariables
from .layout import OWN

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .plan import Plan

PREPARING = ".orch-preparing"


def start_upload(plan: Plan, local: str) -> int:
    """As `start`, in the uploaded working directory."""
    os.chdir(f"{local}/code")
    os.environ.setdefault(environment.KILL_SIGNAL, environment.AUTO_SIGNAL)
    if sys.platform != "win32" and environment.TERMINAL in os.environ and os.environ.get("NODE_RANK", "0") == "0":
        from .terminal.start import start_relay

        start_relay()
    repository.attach(local, has_items="array" in plan or plan.get("calls", 1) > 1)
    if os.path.exists(environment.MLFLOW_DATABASE) or os.path.exists(environment.MLFLOW_FILE_STORE):
        from .mlflow_stores import check_upload

        check_upload()
    return start(plan, local, is_run=True)


def start(plan: Plan, local: str, *, is_run: bool = False) -> int:
    """Prepare the environment, and start what the plan names."""
    os.makedirs(f"{local}/{OWN}", exist_ok=True)  # a job file's task has no upload to bring it
    environment.make_home(local, is_private=bool(plan.get("ray")))
    for path in plan.get("writable", ()):
        if not os.access(path, os.W_OK):
            print(
                f"warning: user {os.environ.get('USER', '')} cannot write to the volume at {path}. Create the volume "
                'with parameters { mode = "0777" }, ask an operator for a run_as block in the namespace, or add :ro if '
                "the run only reads it",
                file=sys.stderr,
            )
    late = LateVariables(os.path.normpath(os.path.join(os.getcwd(), plan.get("directory", ""))))
    has_late_variables = bool(late.templates)  # such as PYTHONPATH, which only a new interpreter reads
    python = _prepared_interpreter(plan, local, is_run=is_run)
    late.follow_interpreter()
    if "saving" in plan:
        paths = [os.environ.get("PYTHONPATH"), f"{local}/{plan['saving']}"]
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
        os.environ[exception_report.VARIABLE] = f"{local}/{exception_report.FILE}"
    is_gang = bool(plan.get("nodes") or plan.get("ray"))
    environment.limit_threads(_processes(plan, is_gang=is_gang))
    if "directory" in plan:
        os.chdir(f"{local}/code/{plan['directory']}")
    if "command" in plan:
        from .processes.commands import find_program, find_shell, interpreter_for

        program = (find_shell if plan.get("shell") else find_program)(plan["command"][0])
        command = [*interpreter_for(program), program, *plan["command"][1:]]
    elif "directory" in plan:
        command = [python, "--", os.path.relpath(f"{local}/code/{plan['script'][1]}"), *plan["script"][2:]]
    elif "script" in plan:
        command = [python, *plan["script"]]
    elif is_gang or has_late_variables or python != sys.executable:
        command = [python, f"{local}/lib/{__package__}/entry.py", "calls"]
    else:
        from .calls.start import run_calls

        entering.publish(python)
        return run_calls(plan, local)
    if "slurm" in plan:
        from .slurm.batch import batch_command

        command = batch_command(plan["slurm"], command, local)
    if is_gang and not plan.get("ray"):
        from .processes.member import choose_interface

        choose_interface()
    if not plan.get("ray"):  # which publishes once its Ray runs
        entering.publish(python)
    return _run(plan, python, command, local)


def _run(plan: Plan, python: str, command: list[str], local: str) -> int:
    """Run the command as the plan says: once for each item, in a gang, or in place of this process."""
    if sys.platform != "win32" and environment.TERMINAL in os.environ:
        from .terminal.start import take_terminal

        take_terminal()
    if "array" in plan:
        from pathlib import Path

        from .items.item_worker import ItemWorker  # type: ignore[attr-defined, unused-ignore]

        code: int = ItemWorker(plan, command, Path(local)).run()
        return code
    if plan.get("ray"):
        from .holding import HOLD_VARIABLE, wait_with_ray
        from .processes.private_ray import run_with_ray

        if HOLD_VARIABLE not in os.environ:
            return run_with_ray(python, command)
        wait_with_ray(python, command)
    if plan.get("nodes") and "slurm" not in plan:
        from .processes.member import run_member

        return run_member(python, command, is_launcher="command" in plan, is_shell=plan.get("shell", False))
    from .processes.init import leave_process_one

    leave_process_one()
    try:
        os.execv(command[0], command)
    except OSError as error:
        from .processes.children import cannot_start

        return cannot_start(command, error)


def _processes(plan: Plan, *, is_gang: bool) -> int:
    """How many processes share the task's CPUs."""
    if "slurm" in plan:
        return max(plan["slurm"]["tasks"][0], plan["slurm"]["gpus"])  # a task may start a process for each GPU
    if "command" in plan and not is_gang:
        from .processes.local_workers import count_workers

        return count_workers(plan["command"])
    return max(environment.gpus(), 1) if is_gang and not plan.get("ray") else 1


def _prepared_interpreter(plan: Plan, local: str, *, is_run: bool) -> str:
    """As `_interpreter`. An installation may print nothing for long, so a file tells the node that it is no stall."""
    if not environment.has_packages(plan) and "python" not in plan.get("pins", {}):
        return _interpreter(plan, local, is_run=is_run)
    marker = f"{local}/{PREPARING}"
    os.close(os.open(marker, os.O_WRONLY | os.O_CREAT, 0o600))
    try:
        return _interpreter(plan, local, is_run=is_run)
    finally:
        os.unlink(marker)


def _interpreter(plan: Plan, local: str, *, is_run: bool) -> str:
    """The interpreter that has the run's packages."""
    python, pins = sys.executable, plan.get("pins", {})
    if "python" in pins:
        from .packages.interpreters import choose

        python = choose(pins["python"], local)
    if python == sys.executable or plan.get("project"):  # or the node's launchers would start another version
        environment.prefer(sys.executable)
    if environment.has_packages(plan) or python != sys.executable:
        from pathlib import Path

        from .packages.installation import prepare

        python = str(prepare(plan, python, Path(local)) / "bin/python")
        environment.prefer(python)
    elif is_run and os.environ.get("ORCH_PYTHON_CACHE"):  # an image's Python is the run's own
        from .packages.empty_environment import enter

        try:
            enter(local, has_items=environment.resets_between_items(plan))
        except OSError as error:
            sys.exit(f"could not prepare the run's environment: {error}")
        python = sys.executable
        environment.prefer(python)
    if not os.path.exists(f"{os.path.dirname(python)}/python"):  # a system has only `python3`
        os.makedirs(f"{local}/{OWN}/bin", exist_ok=True)
        if not os.path.islink(f"{local}/{OWN}/bin/python"):
            os.symlink(python, f"{local}/{OWN}/bin/python")
        os.environ["PATH"] += f"{os.pathsep}{local}/{OWN}/bin"
    return python
