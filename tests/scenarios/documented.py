"""Runs the rows of the `documented_*` tables, and knows which pages of Nomad's manual each row covers.

`SCENARIO_NOMAD=/path/to/nomad pytest -m extended tests/scenarios/test_documented*.py` runs the same rows on Nomad.
Its podman rows also need `SCENARIO_NOMAD_PLUGINS`, a directory with `nomad-driver-podman`.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import pytest

from orch.cli import tree
from tests.support.configured_cluster import NOMAD
from tests.support.docker import IMAGE
from tests.support.scenarios import (
    FOREVER,
    MANAGEMENT,
    NO_RETRY,
    TIMEOUT,
    ApiError,
    Run,
    Scenario,
    Scenarios,
    block,
    task,
)

MARKS: Final = [
    pytest.mark.extended,
    pytest.mark.skipif(os.getuid() != 0 or not shutil.which("runc"), reason="exec needs root and runc"),
]
PROGRAM: Final = NOMAD or f"{sys.executable} -c 'from orch.cli.main import run; run()'"
PRELUDE: Final = f"""
n() {{ timeout --foreground {TIMEOUT * 1.5} {PROGRAM} "$@"; }}
code() {{ n "$@" >&2; echo $?; }}
quiet() {{ n "$@" >&2; }}
api() {{ curl -sS --noproxy '*' -H "X-Nomad-Token: {MANAGEMENT}" $NOMAD_ADDR/v1/$1 | jq -r "$2"; }}
is() {{ [ "$(api "$2" "$3")" = "$1" ]; }}
eventually() {{ for _ in $(seq 200); do "$@" >&2 && return; sleep 0.3; done; echo never; }}
logged() {{ n alloc logs -stderr $A main | grep error; }}
up() {{ quiet job run "$@" job.hcl; A=$(api job/$J/allocations .[0].ID); N=$(api job/$J/allocations .[0].NodeID); }}
canary() {{
  up; quiet job run -detach -var version=2 job.hcl
  eventually is 1/1 job/$J/deployment '"\\(.JobVersion)/\\(.TaskGroups.g.HealthyAllocs)"'
  D=$(api job/$J/deployment .ID)
}}
"""
MAIN: Final = "trap 'touch @DIR@/signalled' USR1; seq 3; echo error >&2; while :; do sleep 0.2; done"
SERVICE: Final = "".join((
    block('variable "count"', default=1),
    block('variable "dc"', default="*"),
    block('variable "version"', default=1),
    block('job "@JOB@"', "datacenters = [var.dc]", block(
        'group "g"',
        "count = var.count",
        block("update", "canary = var.version - 1", min_healthy_time="100ms"),
        block("scaling", min=0, max=3),
        block("service", name="@JOB@", provider="nomad"),
        task("main", MAIN, block('action "greet"', command="/bin/echo", args=["hello"])),
        task("side", FOREVER, block("env", "VERSION = var.version")),
    ), type="service"),
))  # fmt: skip
_GROUP: Final = (
    block("update", "canary = var.version - 1", min_healthy_time="100ms"),
    block("network", block('port "web"')),
    task(
        "main",
        f"echo out-$NOMAD_GROUP_NAME; echo error-$NOMAD_GROUP_NAME >&2; {FOREVER}",
        block("env", "VERSION = var.version")
        + block('action "read"', command="/bin/sh", args=["-c", "tty; head -1; echo end-$NOMAD_GROUP_NAME"])
        + block('action "slow"', command="/bin/sh", args=["-c", "sleep 3; echo late"]),
    ),
)
GROUPS: Final = block('variable "version"', default=1) + block(
    'job "@JOB@"', block('group "g"', *_GROUP), block('group "h"', *_GROUP)
)
BATCH: Final = block('job "@JOB@"', block("parameterized", meta_required=["a"]), task("main", "true"), type="batch")
_INVOKED: Final = re.compile(r"\b(?:n|code|quiet) ((?:[a-z][a-z-]* ?)+)")
_PODMAN_PREFIX: Final = re.compile(r"^\S+ stdout (?:P (.*)\n|F ?)", re.M)
"""Nomad's podman driver leaves podman's timestamp and stream name on each line; `P` marks a partial line."""
_SHORT: Final = {"run": "job run", "stop": "job stop", "exec": "alloc exec", "action": "job action"}

COVERED: Final[dict[str, tuple[str, ...]]] = {}
"""The pages of each row that was added."""
SCRIPTS: Final[list[str]] = []
"""The scripts of the command rows."""
DIFFERENCES: Final[list[str]] = []
"""The subjects that docs/reference/migration.md must list."""


class Case(NamedTuple):
    """`config`, `task` and `group` are more HCL for these blocks. Blanks in the output count as one.

    A task whose template reads a variable finds the items `a` and `b` at its job's path.
    """

    script: str
    expected: str
    config: str = ""
    task: str = ""
    group: str = ""


class Rule(NamedTuple):
    """HCL for the `job`, `group` or `task` block, which is valid with `good` and invalid with `bad` in place of `?`."""

    level: str
    hcl: str
    good: Any
    bad: Any
    type: str = "service"


def differs[T](subject: str, *, orch: T, nomad: T) -> T:
    """The expected value of a deliberate difference, which docs/reference/migration.md lists under `subject`."""
    DIFFERENCES.append(subject)
    return nomad if NOMAD else orch


def add(
    scenarios: Scenarios, name: str, pages: Iterable[str], row: Scenario, *, missing: str = "", alone: bool = False
) -> None:
    """Add a row, which is skipped if something is `missing`."""
    row.__name__ = name
    vars(row)["pytestmark"] = [pytest.mark.skipif(bool(missing), reason=f"needs {missing}")]
    COVERED[name] = tuple(pages)
    scenarios.add(row, alone=alone)


def add_commands(
    scenarios: Scenarios,
    rows: Mapping[str, tuple[str, str]],
    *,
    missing: str = "",
    alone: bool = False,
    is_own: bool = False,
) -> None:
    """A row covers the pages of the commands that its script runs, unless the row is for orch's own features."""
    missing = "orch" if is_own and NOMAD else missing
    for name, (script, expected) in rows.items():
        SCRIPTS.append(script)
        found = (tree.find(tuple(words.split()), "nomad")[0] for words in _INVOKED.findall(script))
        pages = (f"command {_SHORT.get(one, one)}" for one in found if one and not tree.is_group(one))
        row = partial(check_command, script, expected)
        add(scenarios, f"command-{name}", () if is_own else pages, row, missing=missing, alone=alone)


def check_task(driver: str, case: Case, run: Run, job: str = "") -> None:
    program = {"image": IMAGE} if driver in ("docker", "podman") else {"command": shutil.which("busybox")}
    program = {key: value for key, value in program.items() if not case.config.startswith(f"{key} =")}
    config = block(
        "config", case.config, args=["sh", "-c", f"{case.script}; echo; sleep {4 if NOMAD else 0}"], **program
    )
    # the pause is for Nomad, which can lose the output of a container that exits at once
    main = block('task "main"', config, block("resources", cpu=20, memory=64), case.task, driver=driver)
    if "nomadVar" in case.task:
        run.variable({"a": "1", "b": "2"})
    if case.expected == "REJECTED":
        with pytest.raises(ApiError, match='Task "main" of group'):
            run.group("batch", NO_RETRY, case.group, main, job=job)
        return
    run.group("batch", NO_RETRY, case.group, main, job=job)
    is_complete = run.finished()["ClientStatus"] == "complete"
    output = run.until(run.logs, "output") if is_complete else "FAILED"
    assert " ".join((_PODMAN_PREFIX.sub(r"\1", output) if NOMAD else output).split()) == case.expected


def check_command(script: str, expected: str, run: Run) -> None:
    for name, text in {"job": SERVICE, "batch": BATCH, "groups": GROUPS}.items():
        (run.directory / f"{name}.hcl").write_text(run.expand(text))
    env = {name: os.getenv(name, "") for name in os.environ if not name.startswith(("ORCH_", "NOMAD_"))}
    env |= {"NOMAD_ADDR": run.address, "NOMAD_TOKEN": MANAGEMENT, "J": run.job, "HOME": str(run.directory)}
    env |= {"PYTHON": sys.executable, "ROOT": str(Path(__file__).parents[2]), "CHECKPOINT_DISABLE": "1"}
    done = subprocess.run(
        ["bash", "-c", PRELUDE + script], cwd=run.directory, env=env, stdin=subprocess.DEVNULL, capture_output=True,
        text=True, timeout=4 * TIMEOUT, check=False,
    )  # fmt: skip
    assert " ".join(done.stdout.split()) == expected, done.stdout + done.stderr[-2000:]


def check_rule(rule: Rule, run: Run) -> None:
    def error_with(value: Any) -> str:
        hcl = {"job": "", "group": "", "task": "", rule.level: rule.hcl.replace("?", str(value))}
        main = block('task "main"', block("config", command="/bin/true"), hcl["task"], driver="raw_exec")
        job = block('job "@JOB@"', hcl["job"], block('group "g"', hcl["group"], main), type=rule.type)
        try:
            run.put("job/@JOB@/plan", {"Job": run.put("jobs/parse", {"JobHCL": run.expand(job)})})
        except ApiError as error:
            return str(error)
        return ""

    assert error_with(rule.good) == ""
    assert error_with(rule.bad), f"{rule.bad} is accepted"
