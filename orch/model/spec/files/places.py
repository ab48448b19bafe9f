"""Source positions of the parts of a job."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from orch.model.errors import Problem
from orch.model.lang.hcl.diagnostics import Range
from orch.model.lang.hcl.source import count_graphemes
from orch.model.spec.files.hints import word_hint

LONGEST_LINE: Final = 500
"""A problem does not quote a source line longer than this."""


class Placed(dict[str, Any]):
    """A block's JSON, with the source ranges of the block and its fields."""

    __slots__ = ("fields", "range")

    def __init__(self, values: Mapping[str, Any], range: Range, fields: Mapping[str, Range]) -> None:
        super().__init__(values)
        self.range = range
        self.fields = fields

    def changed(self, **values: Any) -> Placed:
        """A copy with some values replaced and the same source ranges."""
        return Placed({**self, **values}, self.range, self.fields)


_INSTEAD: Final = {"\t": " "}
"""A tab is shown as one space; other unprintable characters are shown as U+FFFD."""
_POLICY: Final = re.compile(r"TaskGroups\[\d+\]\.(Update|ReschedulePolicy|Migrate)\b")
_OF_JOBS: Final = {"ReschedulePolicy": "Reschedule"}
"""Policies whose JSON name in a job differs from their name in a group."""
_STEP = re.compile(r"([^.\[\]]+)|\[([^\]]*+)\]?")


def place_of(job: Any, path: str) -> Range | None:
    """The source range of a field such as `TaskGroups[0].Tasks[1].Driver`, or of its block if the field is unset."""
    here, found = _walk(job, path)
    if isinstance(here, Placed):
        return here.range
    return found[0] if found[0] is not None else found[1]


def written_path(job: Any, path: str) -> str:
    """The path at which the file sets a field: a policy value that a group leaves unset may come from the job."""
    policy = _POLICY.match(path)
    if policy is None or _walk(job, path)[0] is not None:
        return path
    above = _OF_JOBS.get(policy[1], policy[1]) + path[policy.end() :]
    return above if _walk(job, above)[0] is not None else path


def value_at(job: Any, path: str) -> Any:
    """The value of a field as written in the file; None if the field is unset."""
    return _walk(job, path)[0]


def is_written(job: Any, path: str) -> bool:
    """Whether the file sets this field explicitly; False for blocks."""
    here, found = _walk(job, path)
    has_blocks = isinstance(here, Placed) or (isinstance(here, list) and any(isinstance(one, Placed) for one in here))
    return here is not None and not has_blocks and found[0] is not None


def _walk(job: Any, path: str) -> tuple[Any, tuple[Range | None, Range | None]]:
    """The value at a path, and the source ranges of the last field visited and of that field's block."""
    here, field, block = job, None, None
    for name, key in _STEP.findall(path):
        if isinstance(here, Placed):
            field, block = here.fields.get(name), here.range
        if isinstance(here, list):
            here = here[int(key)] if key.isdigit() and int(key) < len(here) else None
        elif isinstance(here, Mapping):
            here = here.get(name or key)
        if here is None:
            break
    return here, (field, block)


def placed(problem: Problem, job: Mapping[str, Any], filename: str) -> Problem:
    """Add the source position and a hint to a problem. A job that came as API JSON gets only the file name."""
    path = written_path(job, problem.path)
    if not problem.hint:
        problem = replace(problem, hint=word_hint(path, value_at(job, path), problem.message))
    where = place_of(job, path) if path else None
    return replace(problem, file=filename) if where is None else located(problem, where)


def located(problem: Problem, where: Range) -> Problem:
    """Add the source position and the source line to a problem."""
    start, end = where.start, where.end
    line = where.source.line_text(start.line)
    if len(line) > LONGEST_LINE:
        return replace(problem, file=where.file, line=start.line, column=start.column)
    stop = end.column if end.line == start.line else count_graphemes(line.rstrip()) + 1
    return replace(
        problem,
        file=where.file,
        line=start.line,
        column=start.column,
        width=max(1, stop - start.column),
        source_line="".join([char if char.isprintable() else _INSTEAD.get(char, "\ufffd") for char in line]),
    )


def in_file(problem: Problem) -> tuple[str, int, int]:
    """A sort key that puts problems in file order."""
    return problem.file, problem.line, problem.column
