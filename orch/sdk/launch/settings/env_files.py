"""Reads the dotenv files of a run with python-dotenv. Only a caller that uses such files imports this module."""

from __future__ import annotations

import io
import json
import logging
import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from dotenv import dotenv_values
from dotenv.parser import Binding, parse_stream
from dotenv.variables import Atom, Variable, parse_variables

from orch.model.errors import BadRequest
from orch.sdk.launch.settings.run_inputs import VARIABLE_NAME
from orch.sdk.launch.transfers import listed
from orch.sdk.launch.uploads.credentials import is_named_like_credentials
from orch.task.late_variables import OWN_NAMES, late_reference
from orch.task.user_text import NotText, decode_text

log: Final = logging.getLogger("orch.sdk")

RECORD: Final = "ORCH_ENV_FILES"
"""A run gets the variables of an env file, but not the file. This variable lets the run name the file for a child.

The value is a JSON object with the names in each file, followed by the directory at which the files' paths start.
"""


def read_env_files(paths: Sequence[Path], given: Mapping[str, str], shell: Mapping[str, str]) -> dict[str, str]:
    """The files' variables. As with `load_dotenv()`, the `shell` overrides the files, also in a reference.

    A reference is first looked up in `given`.

    Raises: BadRequest, which shows no value.
    """
    inherited = {name: value for name, value in shell.items() if name not in OWN_NAMES}
    written: dict[str, str | None] = {}
    for path in paths:
        for name, value in _assignments(path):
            if value is not None:
                known = {**written, **inherited, **given}
                written[name] = "".join(_resolved(atom, known) for atom in parse_variables(value))
            elif name not in OWN_NAMES:
                written[name] = None
    replaced = [name for name, value in written.items() if value not in (None, inherited.get(name, value))]
    if replaced := [name for name in replaced if name not in given]:
        log.warning("Your shell overrides these variables of the env file: %s", listed(replaced))
    values = {name: inherited.get(name, value) for name, value in written.items()}
    return {name: value for name, value in values.items() if value is not None}


def shell_names(path: Path, shell: Mapping[str, str]) -> list[str]:
    """The variables of the shell that the file sets or refers to, whose values a run would get. Raises: BadRequest."""
    names = set()
    for name, value in _assignments(path):
        names.add(name)
        names.update(atom.name for atom in parse_variables(value or "") if isinstance(atom, Variable))
    return sorted(name for name in names if name in shell and name not in OWN_NAMES)


def record_of(paths: Sequence[Path], root: Path) -> dict[str, str]:
    """The public variable `RECORD` of a run that starts in `root`. Raises: BadRequest."""
    names = {Path(os.path.relpath(path, root)).as_posix(): [name for name, _ in _assignments(path)] for path in paths}
    return {RECORD: json.dumps(names) + late_reference("PWD")}


def _inherited(path: Path) -> list[str] | None:
    """The names in a file from which this run has got its variables; None for any other file."""
    if RECORD not in os.environ:
        return None
    names, end = json.JSONDecoder().raw_decode(os.environ[RECORD])
    start = Path(os.environ[RECORD][end:])
    return next((names[file] for file in names if (start / file).resolve() == path.resolve()), None)


def nearby_variables(directories: Collection[Path]) -> list[dict[str, str]]:
    """The variables of each dotenv file in these directories, and of each `.env` above, where python-dotenv looks."""
    paths = {path for directory in directories for pattern in (".env*", "*.env") for path in directory.glob(pattern)}
    paths |= {parent / ".env" for directory in directories for parent in directory.parents}
    found = []
    for path in sorted(paths):
        with suppress(PermissionError):  # then the program has not read the file either
            if is_named_like_credentials(path.name) and path.name != ".envrc" and path.is_file():
                values = dotenv_values(stream=io.StringIO(path.read_text("utf-8", "replace")))
                found.append({name: value for name, value in values.items() if value})
    return found


def _resolved(atom: Atom, known: Mapping[str, str | None]) -> str:
    if not isinstance(atom, Variable) or atom.name in known:
        return atom.resolve(known)
    if atom.name in OWN_NAMES or atom.name.startswith(("NOMAD_", "ORCH_")):
        return late_reference(atom.name, atom.default or "")
    return atom.resolve(known)


def _assignments(path: Path) -> Iterator[tuple[str, str | None]]:
    """python-dotenv's own functions skip a bad line, and take references only from this process's environment."""
    if not path.exists() and (names := _inherited(path)) is not None:
        yield from dict.fromkeys(names).items()  # a name alone takes this process's value
        return
    try:
        text = decode_text(path.read_bytes(), f"the env file {path}")
    except OSError as error:
        advice = "; give this run the same env file" if "NOMAD_TASK_DIR" in os.environ else ""
        raise BadRequest(f"cannot read the env file {path}: {(error.strerror or '').lower()}{advice}") from None
    except NotText as error:
        raise BadRequest(str(error)) from None
    for binding in parse_stream(io.StringIO(text, newline=None)):
        if binding.error:
            raise _invalid(path, binding, "expected NAME=value, with both quotes around the whole of a quoted value")
        if binding.key is None:
            continue
        if not VARIABLE_NAME.fullmatch(binding.key):
            raise _invalid(path, binding, "expected NAME=value, with a name of letters, digits, _, . and -")
        if "\0" in (binding.value or ""):
            raise _invalid(path, binding, "a variable cannot hold a NUL character")
        yield binding.key, binding.value


def _invalid(path: Path, binding: Binding, problem: str) -> BadRequest:
    """A binding starts with the blank lines above it."""
    written, first_line = binding.original
    blank = written.removesuffix(written.lstrip())
    line = first_line + blank.count("\n")
    return BadRequest(f"the env file {path}, line {line}: {problem}")
