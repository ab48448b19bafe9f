"""`alloc logs`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from orch.cli.command import VERBOSE, Call, command, option, switch
from orch.cli.display.terminal import Output
from orch.cli.failure import Failure, said
from orch.cli.tails import after_first_line, last_lines, lines_wanted
from orch.cli.task_choice import GROUP, JOB, TASK, chosen_alloc, only_task
from orch.model.errors import OrchError
from orch.sdk.client.logs import follow_all, log_chunks


@command(
    "[options] <allocation> <task>",
    switch("f", "Keep printing new log output until interrupted."),
    switch("tail", "Print only the end of the log."),
    option("n", "With -tail, the number of lines to print. Default: 10.", 0, "lines", needs="tail"),
    option("c", "With -tail, the number of bytes to print.", 0, "bytes", needs="tail"),
    switch("stderr", "Print the task's standard error."),
    switch("stdout", "Print the task's standard output. This is the default; -f alone follows both streams."),
    JOB,
    GROUP,
    TASK,
    VERBOSE,
    takes=(0, 2),
)
def logs(call: Call) -> int:
    """Print a task's stdout or stderr.

    The task may be omitted if the allocation has only one. Logs are printed unchanged.
    """
    alloc, rest = chosen_alloc(call)
    task = call.text("task") or (rest[0] if rest else "") or only_task(alloc, "")
    kinds = [kind for kind in ("stdout", "stderr") if call.on(kind)]
    if not kinds:
        kinds = ["stdout", "stderr"] if call.on("f") else ["stdout"]
    if call.on("f"):
        return _follow(call, alloc["ID"], task, kinds)
    for kind in kinds:
        out = call.stdout if kind == "stdout" or len(kinds) == 1 else call.stderr
        source = alloc["ID"], task, kind
        try:
            for part in (tail_of if call.on("tail") else _whole)(call, *source, follow=False):
                out.write_raw(part)
        except OrchError as error:
            raise Failure(f"Error: cannot read the task's {kind}: {said(error)}") from error
    return 0


def warn_of_gap(call: Call, alloc_id: str, task: str, kind: str, gap: str) -> None:
    call.warn(f'Warning: the {kind} of task "{task}" in allocation {alloc_id[:8]} is incomplete: {gap}')


def _whole(call: Call, alloc_id: str, task: str, kind: str, *, follow: bool) -> Iterator[bytes]:
    on_gap = partial(warn_of_gap, call, alloc_id, task, kind)
    return log_chunks(call.client, alloc_id, task, kind, on_gap=on_gap, follow=follow)


def tail_of(call: Call, alloc_id: str, task: str, kind: str, *, follow: bool) -> Iterator[bytes]:
    """The end of a log as -n and -c choose it, and with `follow` all that is written later."""
    read = partial(log_chunks, call.client, alloc_id, task, kind)
    if call.number("c") > 0:
        return read(origin="end", offset=call.number("c"), follow=follow)
    tail = last_lines(lambda size: read(origin="end", offset=size), lines_wanted(call))
    if not follow:
        return iter([tail.text] if tail.text else [])
    if tail.is_whole:
        return read(follow=True)
    # The log may have grown meanwhile, so the read includes the newline before the tail, and starts after a newline.
    return after_first_line(read(origin="end", offset=len(tail.text) + 1, follow=True))


def _follow(call: Call, alloc_id: str, task: str, kinds: list[str]) -> int:
    """Follow the log streams until they end or the user interrupts."""

    def read(kind: str) -> Iterator[tuple[Output, bytes]]:
        out = call.stdout if kind == "stdout" or len(kinds) == 1 else call.stderr
        parts = (tail_of if call.on("tail") else _whole)(call, alloc_id, task, kind, follow=True)
        return ((out, part) for part in parts)

    with call.trying("Error: cannot read the logs"):
        for out, part in follow_all(lambda: (kinds, False), read):
            out.write_raw(part)
    return 0
