"""Formats problems in a job file: the source line, carets under the error, and a hint."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from orch.cli.failure import Failure
from orch.model.errors import OrchError, Problem
from orch.model.util.sizes import plural
from orch.sdk.client import api

if TYPE_CHECKING:
    from orch.cli.command import Call
    from orch.model.responses import JobProblem, JobValidateResponse
    from orch.sdk.client.request import Options

RED: Final = "1;31"
YELLOW: Final = "1;33"
CYAN: Final = "36"

_HEADING: Final = re.compile(r"(?:^|\s)\d+ errors? occurred:$")


class JobFile(NamedTuple):
    """A parsed job file: the API job, its submission record, the file's name, and problems found while parsing."""

    job: dict[str, Any]
    submission: dict[str, object]
    name: str
    warnings: tuple[Problem, ...] = ()

    @property
    def place(self) -> Options:
        """The namespace and region that the job sets, which take precedence over flags."""
        place: Options = {}
        if self.job.get("Namespace"):
            place["namespace"] = self.job["Namespace"]
        if self.job.get("Region"):
            place["region"] = self.job["Region"]
        return place


def format_problems(call: Call, problems: Iterable[Problem], where: str) -> str:
    """The problems in file order, followed by their count."""
    from orch.model.spec.files.parse_file import MOST_PROBLEMS  # imports HCL, which `orch run` of a script does without
    from orch.model.spec.files.places import in_file

    found = sorted(problems, key=in_file)
    wrong = sum(not one.is_warning for one in found)
    numbers = {"error": wrong, "warning": len(found) - wrong}
    counts = [f"{number} {plural(number, word)}" for word, number in numbers.items() if number]
    more = " or more" if len(found) == MOST_PROBLEMS else ""
    total = call.colour(f"{' and '.join(counts)}{more} in {where}", RED if wrong else YELLOW)
    return "\n\n".join((*(_shown(call, one) for one in found), total))


def _shown(call: Call, problem: Problem) -> str:
    colour = YELLOW if problem.is_warning else RED
    kind = call.colour("warning: ", colour) if problem.is_warning else ""
    lines = [call.bold(problem.place) + kind + problem.message]
    if problem.excerpt:
        line, carets = problem.excerpt
        lines += [line, call.colour(carets, colour)]
    if problem.hint:
        lines.append(call.colour(f"  {problem.hint}", CYAN))
    return "\n".join(lines)


def checked_here(found: JobFile, *, in_new_cluster: bool = False) -> tuple[Problem, ...]:
    """Validate a job locally, for any cluster or, with `in_new_cluster`, for a cluster with default settings."""
    from orch.model.spec.intake.settings import ANY_CLUSTER, ServerSettings
    from orch.model.spec.load import check  # slow to import

    return check(found.job, found.name, ServerSettings() if in_new_cluster else ANY_CLUSTER).problems


def validation(call: Call, found: JobFile) -> JobValidateResponse:
    """The server's validation of a job, with the field of each problem. Raises: OrchError."""
    return call.read(api.put_validate_job({"Job": found.job, "Explain": True}, **found.place))


def _checked_by_server(call: Call, found: JobFile) -> tuple[Problem, ...] | None:
    """None if the token may not validate, or the server is of the previous release."""
    try:
        listed = validation(call, found).get("Problems")
    except OrchError:
        return None
    return None if listed is None else explained(listed, found)


def located(
    text: str, found: JobFile, *, are_warnings: bool = False, checked: Iterable[Problem] | None = None
) -> tuple[Problem, ...]:
    """Attach file positions to a server's errors or warnings, which are plain text.

    The positions are those of the `checked` problems, or else of the same checks made here, whose imports take longer
    than a request. A message that those checks do not produce has no position.
    """
    if not text:
        return ()
    if checked is None:
        checked = checked_here(found, in_new_cluster=True)
    here = [one for one in checked if one.is_warning == are_warnings]
    problems: dict[Problem, None] = {}
    for point in _points(text):
        if _is_known(point, found):
            continue
        matching = [one for one in here if one.message.startswith(point)]
        problems |= dict.fromkeys(matching or [Problem(point, file=found.name, is_warning=are_warnings)])
    return tuple(problems)


def explained(listed: Iterable[JobProblem], found: JobFile) -> tuple[Problem, ...]:
    """Attach file positions to the problems that a server has listed with their fields."""
    from orch.model.spec.files.places import placed

    problems = (
        Problem(one["Message"], path=one["Path"], hint=one["Hint"], is_warning=one["IsWarning"])
        for one in listed
        if not _is_known(one["Message"], found)
    )
    return tuple(dict.fromkeys(placed(one, found.job, found.name) for one in problems))


def _is_known(message: str, found: JobFile) -> bool:
    """Whether the problem was found while parsing, with its position."""
    return any(message.endswith(f": {known.message}") for known in found.warnings)


def show_warnings(call: Call, text: str, found: JobFile) -> None:
    """Print the server's warnings with file positions; under the name `nomad`, as the server wrote them."""
    if call.program == "nomad":
        if text:
            call.say(call.colour(f"Job Warnings:\n{text}", YELLOW) + "\n")
        return
    checked = _checked_by_server(call, found) if text else ()
    if warnings := found.warnings + located(text, found, are_warnings=True, checked=checked):
        call.warn(format_problems(call, warnings, found.name) + "\n")


@contextmanager
def showing_places(call: Call, found: JobFile) -> Iterator[None]:
    """Add file positions to a rejection of the job, except under the name `nomad`."""
    try:
        yield
    except OrchError as error:
        result = str(error.__cause__ or error)  # without the command's own prefix
        problems = located(result, found) if call.program != "nomad" else ()
        if not problems:
            raise
        raise Failure(format_problems(call, problems, found.name)) from error


def _points(text: str) -> Iterator[str]:
    """The individual messages in a multi-error such as `2 errors occurred:`."""
    for line in text.splitlines():
        start, mark, point = line.partition("* ")
        if mark and not start.strip() and not _HEADING.search(point):
            yield point
