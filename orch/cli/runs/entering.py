"""What the commands that enter a run share: the choice of the task, and the start of a command there."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from orch.cli.command import COMMON, Call, option
from orch.cli.failure import Failure
from orch.model.errors import OrchError
from orch.task.layout import START_COMMAND

if TYPE_CHECKING:
    from orch.model.runs.listing import ListedJob
    from orch.sdk.jobs.run_tasks import RunTask
    from orch.task.enter import Start

RANK: Final = option("rank", "The rank of the run's task to enter, or the index of its worker.", 0, "n")
KILLED: Final = 137


@contextmanager
def _as_failure() -> Iterator[None]:
    try:
        yield
    except OrchError as error:
        raise Failure(f"Error: {error}") from error


def chosen_run(call: Call, word: str) -> ListedJob:
    """The run that a word names. Later requests of the command go to that run's namespace. Raises: Failure."""
    from orch.sdk.jobs.run_tasks import find_run

    with _as_failure():
        job = find_run(call.client, word)
    call.client.namespace = job.namespace
    if job.id != word:
        call.warn(call.colour(f"Run: {job.id} ({job.state})", "2"))
    return job


def tasks_of(call: Call, job: ListedJob, *, with_others: bool = False) -> list[RunTask]:
    """The task of the rank that `RANK` names, and `with_others` all further tasks. Raises: Failure."""
    from orch.sdk.jobs.run_tasks import running_tasks

    with _as_failure():
        return running_tasks(call.client, job, call.number("rank"), with_others=with_others, tell=call.warn)


def chosen_task(call: Call, word: str) -> RunTask:
    """The task that a word and `RANK` name. Raises: Failure."""
    return tasks_of(call, chosen_run(call, word))[0]


def reject_other_flags(call: Call, allowed: Collection[str], usage: str) -> None:
    """Raises: Failure for a flag that describes a new run."""
    others = sorted(set(call.parsed.given) - {*allowed, *(flag.name for flag in COMMON)})
    if not others:
        return
    advice = f"It takes only {', '.join(f'-{name}' for name in allowed)}"
    if "env" in others:
        advice += ". To set a variable, write NAME=VALUE before the command"
    named = ", ".join(f"-{name}" for name in others)
    raise Failure(f"Error: {usage} enters a run that has its settings already, so {named} cannot apply. {advice}")


def start_in(call: Call, task: RunTask, start: Start, *, with_terminal: bool, escape: str = "") -> int:
    """Start a command as a run's program starts, connected to this terminal. Returns the exit code."""
    from orch.cli.exec_session import run_in

    if with_terminal and (term := call.environment.get("TERM")):
        start = {**start, "term": term}
    session = {"task": task.task, "command": [START_COMMAND, json.dumps(start)]}
    return noting_kill(call, task, run_in(call, task.alloc_id, session, True, with_terminal, escape))


def noting_kill(call: Call, task: RunTask, code: int) -> int:
    """Returns the exit code. The end of a task kills its commands, which then print nothing."""
    if code == KILLED:
        status = call.command_for("status", task.job_id)
        call.warn(f"The command was killed, as at the run's memory limit or its end: see `{status}`")
    return code


def enter_shell(call: Call, run: str) -> int:
    """`orch shell RUN`."""
    from orch.cli.exec_session import has_terminal

    reject_other_flags(call, [RANK.name], f"`{call.program} shell RUN`")
    return start_in(call, chosen_task(call, run), {}, with_terminal=has_terminal(), escape="~")
