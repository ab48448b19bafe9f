"""Reads the dotenv files of a run with python-dotenv. Only a run with such a file imports this module."""

from __future__ import annotations

import io
from collections import ChainMap
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from dotenv.parser import Binding, parse_stream
from dotenv.variables import Atom, Variable, parse_variables

from orch.model.errors import BadRequest
from orch.sdk.launch.settings.run_inputs import VARIABLE_NAME
from orch.task.late_variables import OWN_NAMES, late_reference
from orch.task.user_text import NotText, decode_text


def read_env_files(paths: Sequence[Path], given: Mapping[str, str], shell: Mapping[str, str]) -> dict[str, str]:
    """The files' variables. A reference is looked up in `given`, in the earlier lines, and then in `shell`.

    Raises: BadRequest, which shows no value.
    """
    variables: dict[str, str] = {}
    for path in paths:
        for name, value in _assignments(path):
            if value is not None:
                known = ChainMap(dict(given), variables)
                variables[name] = "".join(_resolved(atom, known, shell) for atom in parse_variables(value))
            elif name in shell and name not in OWN_NAMES:
                variables[name] = shell[name]
    return variables


def _resolved(atom: Atom, known: Mapping[str, str], shell: Mapping[str, str]) -> str:
    if not isinstance(atom, Variable) or atom.name in known:
        return atom.resolve(known)
    is_from_node = atom.name.startswith(("NOMAD_", "ORCH_")) and atom.name not in shell
    if atom.name in OWN_NAMES or is_from_node:
        return late_reference(atom.name, atom.default or "")
    return atom.resolve(shell)


def _assignments(path: Path) -> Iterator[tuple[str, str | None]]:
    """python-dotenv's own functions skip a bad line, and take references only from this process's environment."""
    try:
        text = decode_text(path.read_bytes(), f"the env file {path}")
    except OSError as error:
        raise BadRequest(f"cannot read the env file {path}: {(error.strerror or '').lower()}") from None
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
