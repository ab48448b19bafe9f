"""Asks poetry-core about a Poetry project.

The library runs in a child process: its import puts its own `packaging` and `lark` in front of the user's.
"""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from orch.model.errors import BadRequest
from orch.runs.pins.documents import Table, load, table
from orch.runs.task.pins import PoetryProject
from orch.runs.task.versions import is_specifier

LOCK: Final = "poetry.lock"
READ_SECONDS: Final = 120


def group_names(document: Table) -> list[str]:
    poetry = table(document, "tool", "poetry")
    return [*table(poetry, "group"), *(["dev"] if table(poetry, "dev-dependencies") else [])]


def read(directory: Path, extras: Sequence[str], groups: Sequence[str]) -> tuple[PoetryProject, list[str]]:
    """What `poetry install` selects, with absolute paths, and a warning for each difference. Raises: BadRequest."""
    documents = {"document": load(directory / "pyproject.toml"), "lock": load(directory / LOCK)}
    request = {"directory": directory, "extras": extras, "groups": groups, **documents}
    project, warnings = _ask("poetry_project", request, f"the Poetry project in {directory}")
    return project, warnings


@functools.cache
def specifier(constraint: str) -> str:
    """Poetry's `^3.10` as `>=3.10,<4.0`; the constraint itself if no specifier is equal. Raises: BadRequest."""
    if is_specifier(constraint):
        return constraint
    return str(_ask("poetry_versions", constraint, "the Python version in pyproject.toml"))


def _ask(module: str, request: object, subject: str) -> Any:
    command = [sys.executable, "-P", "-m", f"{__package__}.{module}"]
    paths = filter(None, [str(Path(__file__).parents[3]), os.environ.get("PYTHONPATH")])
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}
    data = json.dumps(request, default=str).encode()
    try:
        done = subprocess.run(command, input=data, env=variables, capture_output=True, timeout=READ_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise BadRequest(f"cannot read {subject}: {error}") from None
    if done.returncode:
        reason = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise BadRequest(f"cannot read {subject}: {reason}; see `poetry check`")
    return json.loads(done.stdout.splitlines()[-1])
