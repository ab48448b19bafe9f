"""Runs a Slurm script once, with Slurm's variables and commands, and copies its output to its log files."""


# ruff: noqa: PTH100, PTH101, PTH103, PTH109, PTH110, PTH113, PTH118, PTH119 - paths travel as strings

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import socket
import sys
import tempfile
from collections.abc import Sequence

from .. import environment
from ..layout import OWN
from ..left_out import CONVERTED
from ..processes.children import cannot_start
from . import peers, shared_files
from .commands import REJECT
from .job import BASELINE_FILE, FAILURE_FILE, JOB_FILE, STATE, Job, SlurmPlan, digest, job_variables, pattern_values
from .options import file_name
from .tasks import SIGKILL, Emit, Tasks, on_signals, open_log, write_all

PLAN_FILE = "plan.json"
RANK_VARIABLES = ("RANK", "WORLD_SIZE", "NODE_RANK", "LOCAL_RANK", "LOCAL_WORLD_SIZE", "ACCELERATE_USE_CPU")
"""A gang's variables that count nodes, where a Slurm program counts tasks. `PET_*` are such variables too."""


def batch_command(plan: SlurmPlan, command: Sequence[str], local: str) -> list[str]:
    """Put Slurm's commands on the `PATH`. Returns the command that runs the script, also for each item of an array."""
    from ..processes.member import choose_interface

    package = __package__.rpartition(".")[0]
    root = os.path.normpath(os.path.join(list(sys.modules[package].__path__)[-1], *[".."] * len(package.split("."))))
    code = f"import sys; sys.path.insert(0, {root!r}); from {__package__}.commands import main; sys.exit(main())"
    start = [sys.executable, "-I", "-S", "-c", code]
    os.makedirs(f"{local}/{OWN}/slurm/bin", exist_ok=True)
    shell = "/bin/sh" if os.path.exists("/bin/sh") else shutil.which("bash")  # an image may have only bash
    absent = [name for name in ("module", "ml", "conda") if not shutil.which(name)]
    for name in ("srun", "scontrol", "sbatch", REJECT, *absent):
        with open(f"{local}/{OWN}/slurm/bin/{name}", "w") as file:
            file.write(f'#!{shell}\nexec {shlex.join(start)} {name} "$@"\n')
        os.chmod(file.name, 0o755)
    with open(f"{local}/{OWN}/slurm/{PLAN_FILE}", "w") as file:
        json.dump(plan, file)
    os.environ["PATH"] = f"{local}/{OWN}/slurm/bin{os.pathsep}{os.environ['PATH']}"
    choose_interface()
    if plan["gpus"]:  # an isolated task sees only its own GPUs and needs no mask, but scripts count them in the mask
        os.environ.setdefault("CUDA_VISIBLE_DEVICES", ",".join(map(str, range(plan["gpus"]))))
    program, *arguments = _with_edited_script(plan, command, local)
    return [*start, "batch", os.path.abspath(program), *arguments]


def _with_edited_script(plan: SlurmPlan, command: Sequence[str], local: str) -> list[str]:
    """The copy is beside the script, where `$0` finds the same neighbours, and is none of the run's outputs."""
    words = list(command)
    if not plan["edits"]:
        return words
    names = (plan["script"], CONVERTED + plan["script"])
    at = next(at for at, word in enumerate(words) if os.path.basename(word) in names and os.path.isfile(word))
    with open(words[at], "rb") as source:
        lines = source.read().splitlines()
    for number, text in plan["edits"]:
        lines[number - 1] = text.encode()
    directory = os.path.realpath(os.path.split(words[at])[0])
    if not f"{directory}/".startswith(f"{shared_files.top()}/"):  # a file of the node
        directory = f"{local}/{OWN}/slurm"
    words[at] = f"{directory}/{names[1]}"
    with open(words[at], "wb") as target:
        target.write(b"\n".join([*lines, b""]))
    os.chmod(words[at], 0o755)
    return words


def _login_variables(command: Sequence[str], state: str) -> dict[str, str]:
    """Under `#!/bin/bash -l`, a system's profile may replace the `PATH` that has srun and the run's packages."""
    with open(command[0], "rb") as file:
        first_line = os.fsdecode(file.readline(256))
    words = first_line.split() if first_line.startswith("#!") else command[:2]
    if not (words[0].endswith("bash") and any(re.fullmatch(r"--login|-[a-z]*l[a-z]*", word) for word in words[1:])):
        return {}
    with open(f"{state}/after-profile", "w") as target:
        target.write(f'unset BASH_ENV\nPATH={shlex.quote(os.environ["PATH"])}:"$PATH"\n')
    return {"BASH_ENV": target.name}


def run_batch(command: Sequence[str]) -> int:
    """Returns the exit code of this node's task."""
    local = os.environ["NOMAD_TASK_DIR"]
    with open(f"{local}/{OWN}/slurm/{PLAN_FILE}", "rb") as file:
        plan: SlurmPlan = json.load(file)
    count = len(plan["tasks"])
    rank = int(os.environ["NODE_RANK"]) if count > 1 else 0
    own = {name: value for name, value in os.environ.items() if name not in RANK_VARIABLES and name[:4] != "PET_"}
    if rank:
        return peers.Member(own, plan["gpus"]).serve(rank)
    certificate = peers.own_certificate(0) if count > 1 else None
    nodes = peers.find_nodes(count)
    try:
        holds = [peers.connect(node, certificate, None) for node in nodes[1:]] if certificate else []
    except OSError as error:
        sys.exit(str(error))
    status = os.fstat(0)
    job: Job = {
        "plan": plan,
        "command": os.path.abspath(next((word for word in command[:3][::-1] if os.path.isfile(word)), command[0])),
        "nodes": nodes,
        "certificate": certificate,
        "digests": {name: digest(value) for name, value in own.items()},
        "paths": {**{name: own.get(name, "") for name in peers.OWN_VARIABLES}, "real": os.path.realpath(local)},
        "input": [status.st_dev, status.st_ino],
    }
    with tempfile.TemporaryDirectory(dir=f"{local}/{OWN}/slurm") as state:
        for name, content in (
            (JOB_FILE, job),
            (BASELINE_FILE, shared_files.listing(shared_files.top()) if holds else {}),
        ):
            with open(f"{state}/{name}", "w") as target:
                json.dump(content, target)
        code = _run_script(command, job, {**own, STATE: state})
    for hold in holds:
        hold.close()
    return code


def _run_script(command: Sequence[str], job: Job, own: dict[str, str]) -> int:
    plan = job["plan"]
    index = int(own["ORCH_ARRAY_INDEX"]) if "ORCH_ARRAY_INDEX" in own else None
    variables = {
        **job_variables(plan, [node["address"] for node in job["nodes"]], environment.cpus(), index),
        "SLURM_SUBMIT_DIR": os.getcwd(),
        "SLURM_SUBMIT_HOST": socket.gethostname(),
    }
    failure = f"{own[STATE]}/{FAILURE_FILE}"

    def check(_: int) -> None:
        if os.path.exists(failure) and not tasks.is_stopping:
            tasks.signal(SIGKILL)

    try:
        tasks = Tasks(_log_writer(plan, index))
        on_signals(tasks.signal)
        tasks.start(0, command, {**variables, **own, **_login_variables(command, own[STATE])}, os.getcwd(), None)
    except OSError as error:
        return cannot_start([error.filename or command[0]], error)
    code = tasks.wait(check)
    if not os.path.exists(failure):
        return code
    with open(failure) as file:  # the script may have redirected the command's stderr
        print(file.read(), end="", file=sys.stderr)
    return 1


def _log_writer(plan: SlurmPlan, index: int | None) -> Emit | None:
    """Raises: OSError."""
    names = [file_name(pattern, pattern_values(plan, index)) for pattern in plan["logs"]]
    files = {name: open_log(name, appends=plan["appends"]) for name in set(names) if name}

    def emit(_: int, stream: int, data: bytes) -> None:
        write_all(stream, data)
        if name := names[stream - 1]:
            write_all(files[name], data)

    return emit if files else None
