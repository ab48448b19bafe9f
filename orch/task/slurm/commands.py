"""The programs on a Slurm script's `PATH`. One that cannot do what Slurm's would do ends the run as a failure."""


# ruff: noqa: PTH112 - paths travel as strings

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Sequence

from .job import FAILURE_FILE, JOB_FILE, STATE, Job
from .options import Unsupported

NO_SBATCH = "a run cannot submit jobs with sbatch. Submit each job with `orch run`, and order them with -after"
NO_MODULES = (
    "orch has no environment modules. Give the run that software with -requirements, -project or -image, and pass "
    "-slurm-ignore module"
)
NO_ACTIVATION = (
    "that environment is not in the run. Give the run its packages with -requirements, which also takes an "
    "environment.yml, or with -project or -image, and pass -slurm-ignore activate"
)
NO_DIRECTORY = (
    "a run has the directory from which you submit it, and none of the site's. Use a relative path, mount the data "
    "with -volume, or, if the nodes have that directory or the script does not need it, pass -slurm-ignore cd"
)
NO_FILE = (
    "a run has none of the site's files, so the script would go on without those settings. Move the file into the "
    "directory from which you submit, or, if the nodes have the file or the script does not need it, pass "
    "-slurm-ignore source"
)
NEEDS = {"module": NO_MODULES, "activate": NO_ACTIVATION, "source": NO_FILE, "cd": NO_DIRECTORY}
"""What a script may expect of its site, by the name for `-slurm-ignore`."""
REJECT = "orch-reject"
"""Takes a key of `NEEDS` and a line's number. The submitter puts this command into the script."""
LOADING = ("load", "add", "swap", "switch", "restore")
"""The subcommands of `module` that provide software."""
KILL_SECONDS = 2.0


def main() -> int:
    name, *words = sys.argv[1:]
    if name == "batch":
        from .batch import run_batch

        return run_batch(words)
    state = os.environ.get(STATE, "")
    if not os.path.isdir(state):
        print(f"{name}: only the script's own node can run this command, with {STATE} set", file=sys.stderr)
        return 1
    with open(f"{state}/{JOB_FILE}", "rb") as file:
        job: Job = json.load(file)
    try:
        return _run(name, words, job)
    except (Unsupported, OSError) as error:
        with open(f"{state}/{FAILURE_FILE}", "a") as failure:
            failure.write(f"{error}\n" if name == REJECT else f"{name}: {error}\n")
        time.sleep(KILL_SECONDS)  # the script is killed before it can start its next command
        return 1


def _run(name: str, words: Sequence[str], job: Job) -> int:
    ignored = job["plan"]["ignored"]
    if name == "srun":
        from .srun import srun

        return srun(words, job)
    if name == REJECT:
        raise Unsupported(f"line {words[1]} of {job['plan']['script']}: {NEEDS[words[0]]}")
    if name == "scontrol":
        return _scontrol(words, job)
    if name == "sbatch" and name not in ignored:
        raise Unsupported(NO_SBATCH)
    if name == "conda":
        is_set_up = words[:1] and words[0].partition(".")[0] in ("deactivate", "init", "shell", "info", "list")
        if not is_set_up and (words[:1] != ["activate"] or "activate" not in ignored):
            raise Unsupported(NO_ACTIVATION if words[:1] == ["activate"] else "the run has no conda. " + NO_ACTIVATION)
    elif name != "sbatch" and "module" not in ignored and loads_modules(name, words):
        raise Unsupported(NO_MODULES)
    return 0


def loads_modules(name: str, words: Sequence[str]) -> bool:
    """Whether a call of `module` or `ml` provides software. `ml NAME` is short for `module load NAME`."""
    action = next((word for word in words if not word.startswith("-")), "list")
    return action in LOADING or (name == "ml" and action not in ("list", "purge", "reset", "unload", "avail", "use"))


def _scontrol(words: Sequence[str], job: Job) -> int:
    """Raises: Unsupported."""
    action, subject, *rest = [word for word in (*words, "", "", "") if not word.startswith("-")]
    nodes = os.environ.get("SLURM_JOB_NODELIST", "")
    if action == "show" and subject in ("hostname", "hostnames") and "[" not in rest[0]:
        print("\n".join((rest[0] or nodes).replace(",", " ").split()))
    elif action == "show" and subject.partition("=")[0] in ("job", "jobid"):
        print(f"JobId={os.environ.get('SLURM_JOB_ID')} JobName={job['plan']['name']}")
        print(f"   JobState=RUNNING\n   NodeList={nodes}\n   NumNodes={len(job['nodes'])}")
        print(f"   Command={job['command']}\n   WorkDir={os.environ.get('SLURM_SUBMIT_DIR')}")
    elif "scontrol" not in job["plan"]["ignored"]:
        advice = "To go on without the command, pass -slurm-ignore scontrol"
        if action == "requeue":
            advice = "To continue a run after its time limit, pass -requeue-at-time-limit and -checkpoint DIRECTORY"
        raise Unsupported(f"orch has `show hostnames` and `show job`, but not `{' '.join(words)}`. {advice}")
    return 0
