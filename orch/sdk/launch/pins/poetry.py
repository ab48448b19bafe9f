"""Asks poetry-core about a Poetry project.

The library runs in a child process: its import puts its own `packaging` and `lark` in front of the user's. That
process would delay every run, so its responses are cached.
"""

from __future__ import annotations

import importlib.util
import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from orch.model.errors import BadRequest
from orch.sdk.launch import user_cache
from orch.sdk.launch.pins.documents import Table, items, load, table
from orch.task.packages.pins import PoetryProject
from orch.task.packages.versions import is_specifier

LOCK: Final = "poetry.lock"
UNREAD_KEYS: Final = ("requires-plugins", "build-constraints")
UNREAD_SETTINGS: Final = (
    "installer.no-binary", "installer.only-binary", "installer.build-config-settings", "solver.min-release-age",
    "virtualenvs.options.system-site-packages",
)  # fmt: skip
"""The settings of `poetry.toml` that change what a program imports."""
READ_SECONDS: Final = 120


def group_names(document: Table) -> list[str]:
    poetry = table(document, "tool", "poetry")
    return [*table(poetry, "group"), *(["dev"] if table(poetry, "dev-dependencies") else [])]


def read(directory: Path, extras: Sequence[str], groups: Sequence[str]) -> PoetryProject:
    """What `poetry install` selects, with absolute paths. Raises: BadRequest, also if a run would get anything else."""
    documents = {"document": load(directory / "pyproject.toml"), "lock": load(directory / LOCK)}
    request = {"directory": directory, "extras": extras, "groups": groups, **documents}
    response: tuple[PoetryProject, list[str]] = _ask("poetry_project", request, f"the Poetry project in {directory}")
    project, differences = response
    if not documents["lock"] and (directory / LOCK).is_file():
        differences.append(f"{LOCK} is empty: run `poetry lock`")
    if unread := ", ".join(_unread_settings(directory, documents["document"], project)):
        differences.append(
            f"only Poetry can honour {unread}: use `orch run -pip poetry sh -c 'poetry install && poetry run ...'`"
        )
    if differences:
        raise BadRequest(f"cannot install the Poetry project in {directory}: {'; '.join(differences)}")
    return project


def _unread_settings(directory: Path, document: Table, project: PoetryProject) -> Iterator[str]:
    yield from (f"tool.poetry.{key}" for key in UNREAD_KEYS if table(document, "tool", "poetry", key))
    configuration = load(directory / "poetry.toml")
    yield from (f"{key} in poetry.toml" for key in UNREAD_SETTINGS if any(items(configuration, *key.split("."))))
    for package in [] if project["is_complete"] else project["packages"]:
        if "path" in package and items(load(Path(package["path"], "pyproject.toml")), "tool", "poetry", "source"):
            yield f"the sources that {package['name']} declares"


def specifier(constraint: str) -> str:
    """Poetry's `^3.10` as `>=3.10,<4.0`; the constraint itself if no specifier is equal. Raises: BadRequest."""
    if is_specifier(constraint):
        return constraint
    return str(_ask("poetry_versions", constraint, "the Python version in pyproject.toml"))


def _ask(module: str, request: object, subject: str) -> Any:
    data = json.dumps(request, default=str).encode()
    key = data + _reader_code()
    response = user_cache.load("poetry", key)
    if not response:
        response = _run(module, data, subject)
        user_cache.save("poetry", key, response)
    return json.loads(response)


def _reader_code() -> bytes:
    """Changes with orch and with poetry-core, whose first module states its version."""
    paths = sorted(Path(__file__).parent.glob("*.py"))
    library = importlib.util.find_spec("poetry")
    if library and library.submodule_search_locations:
        paths += [Path(directory, "core/__init__.py") for directory in library.submodule_search_locations]
    return b"".join(path.read_bytes() for path in paths if path.is_file())


def _run(module: str, data: bytes, subject: str) -> bytes:
    command = [sys.executable, "-P", "-m", f"{__package__}.{module}"]
    paths = filter(None, [str(Path(__file__).parents[4]), os.environ.get("PYTHONPATH")])
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}
    try:
        done = subprocess.run(command, input=data, env=variables, capture_output=True, timeout=READ_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise BadRequest(f"cannot read {subject}: {error}") from None
    if done.returncode:
        reason = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise BadRequest(f"cannot read {subject}: {reason}; see `poetry check`")
    return done.stdout.splitlines()[-1]
