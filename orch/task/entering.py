"""Records the environment that the launcher has made, for the commands that enter the run later.

A node starts such a command with the task's own variables. So the record has only what the launcher has changed, and
names each part of a secret by its place in those variables: a node without root has the secrets directory on its disk.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress

from .late_variables import MARK
from .layout import SENT_SINCE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence
    from typing import TypedDict, Union

    Span = tuple[str, int, int]
    """A variable's name, and a range of its value."""
    Value = Sequence[Union[str, Span]]

    class Record(TypedDict):
        directory: str
        python: str
        changed: dict[str, Value]
        removed: list[str]


FILE = ".orch-environment"
"""In the task's secrets directory."""
_at_start: dict[str, str] = {}
_secret_names: list[str] = []


def _path() -> str:
    return f"{os.environ['NOMAD_SECRETS_DIR']}/{FILE}"


def begin(secret_names: Iterable[str]) -> None:
    """Call this before any variable changes. Commands wait until `publish`."""
    _at_start.update(os.environ)
    _secret_names[:] = secret_names
    with suppress(FileNotFoundError):
        os.unlink(_path())  # that of the attempt before


def publish(python: str, further: Mapping[str, str] | None = None) -> None:
    """Admit commands to this process's directory and variables, plus `further`. `python` has the run's packages."""
    if not _at_start:  # the task of a job file
        return
    variables = {**os.environ, **(further or {})}
    spans = sorted(_secret_spans(), key=lambda span: span[1] - span[2])
    record: Record = {
        "directory": os.getcwd(),
        "python": python,
        "changed": {name: _masked(value, spans) for name, value in variables.items() if value != _at_start.get(name)},
        "removed": [name for name in _at_start if name not in variables],
    }
    since = f"{os.environ['NOMAD_TASK_DIR']}/{SENT_SINCE}"
    with suppress(OSError):  # a full disk must not fail the run
        os.makedirs(os.path.dirname(since), exist_ok=True)
        os.close(os.open(since, os.O_WRONLY | os.O_CREAT, 0o644))
    with suppress(OSError):
        with open(os.open(f"{_path()}.draft", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
            file.write(json.dumps(record))
        os.replace(f"{_path()}.draft", _path())


def _secret_spans() -> Iterator[Span]:
    """The launcher resolves a secret's late references, and so copies only the parts between those."""
    for name in _secret_names:
        value = _at_start.get(name, "")
        if MARK in value:
            import re  # slow, and most runs do without

            for part in re.finditer(r"\$\{run:[^:}]+(?::-)?|\}|((?:(?!\$\{run:)[^}])+)", value):
                if part[1]:
                    yield name, part.start(), part.end()
        elif value:
            yield name, 0, len(value)


def _masked(text: str, spans: Sequence[Span]) -> Value:
    """`spans` are sorted, the longest first."""
    for position, span in enumerate(spans):
        name, start, end = span
        *before, last = text.split(_at_start[name][start:end])
        if before:
            shorter = spans[position + 1 :]
            return [*(part for piece in before for part in (*_masked(piece, shorter), span)), *_masked(last, shorter)]
    return [text]


def read() -> Record | None:
    """None until the launcher has published."""
    try:
        with open(_path(), "rb") as file:
            record: Record = json.load(file)
    except FileNotFoundError:
        return None
    return record


def variables_of(record: Record, own: Mapping[str, str]) -> dict[str, str]:
    """The run's variables, from the task's `own`."""
    variables = {name: value for name, value in own.items() if name not in record["removed"]}
    for name, parts in record["changed"].items():
        variables[name] = "".join(part if isinstance(part, str) else own[part[0]][part[1] : part[2]] for part in parts)
    return variables
