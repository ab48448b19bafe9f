"""The Python stacks of a job's processes, and their grouping across ranks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final, NamedTuple

from orch.model.record import Record
from orch.model.util.sizes import plural

MAIN_THREAD: Final = "MainThread"


class ThreadStack(Record):
    """One thread of a Python process. `frames` are outermost first. `is_stopped`: by a signal or a debugger."""

    task: str
    pid: int
    thread: str
    frames: tuple[str, ...]
    is_stopped: bool = False


class AllocStacks(Record):
    """The threads of an allocation's running tasks. Each of the `problems` says why some stacks are missing."""

    threads: tuple[ThreadStack, ...] = ()
    problems: tuple[str, ...] = ()


class _Stack(NamedTuple):
    """What equal threads share. Other threads' names often have numbers that differ between ranks."""

    task: str
    is_main: bool
    is_stopped: bool
    frames: tuple[str, ...]


def _stack(thread: ThreadStack) -> _Stack:
    return _Stack(thread.task, thread.thread == MAIN_THREAD, thread.is_stopped, thread.frames)


def odd_ones(stacks: Mapping[int, AllocStacks], noun: str) -> str:
    """Names the members that have a stopped process, or else those whose main threads differ from the majority's."""
    if stopped := [number for number, one in stacks.items() if any(thread.is_stopped for thread in one.threads)]:
        return f"a process of {named(stopped, noun)} is stopped"
    mains = {
        number: frozenset(thread.frames for thread in one.threads if thread.thread == MAIN_THREAD)
        for number, one in stacks.items()
        if one.threads
    }
    for usual, count in Counter(mains.values()).most_common(1):
        if len(mains) > count > len(mains) / 2:
            odd = [number for number, main in mains.items() if main != usual]
            return f"the stacks of {named(odd, noun)} differ from the others"
    return ""


def report(stacks: Mapping[int, AllocStacks], noun: str) -> Iterator[str]:
    """The lines that show each distinct stack once. Main threads come first, and among them the rarest stacks.

    `stacks` are by rank or index, which `noun` names.
    """
    groups: dict[_Stack, list[tuple[int, ThreadStack]]] = {}
    problems: dict[str, list[int]] = {}
    for number, one in sorted(stacks.items()):
        for thread in one.threads:
            groups.setdefault(_stack(thread), []).append((number, thread))
        for problem in one.problems:
            problems.setdefault(problem, []).append(number)
    has_several_tasks = len({stack.task for stack in groups}) > 1
    for stack in sorted(groups, key=lambda one: (not one.is_main, not one.is_stopped, len(dict(groups[one])))):
        members = groups[stack]
        first = members[0][1]
        facts = [f"task {stack.task}"] if has_several_tasks else []
        facts += ["main thread" if stack.is_main else f"thread {first.thread}"]
        facts += [f"host PID {first.pid}" if len(members) == 1 else f"{len(members)} threads"]
        facts += ["STOPPED"] if stack.is_stopped else []
        yield f"{named(dict(members), noun)}: {', '.join(facts)}"
        yield from (f"    {frame}" for frame in stack.frames)
        yield ""
    for problem, numbers in problems.items():
        yield f"{named(numbers, noun)}: {problem}"


def named(numbers: Iterable[int], noun: str) -> str:
    """Such as `rank 2` or `ranks 0-3, 7`."""
    ordered = sorted(set(numbers))
    runs = ([number for _, number in run] for _, run in groupby(enumerate(ordered), lambda pair: pair[1] - pair[0]))
    return f"{plural(len(ordered), noun)} {', '.join(map(_span, runs))}"


def _span(run: Sequence[int]) -> str:
    return str(run[0]) if len(run) == 1 else f"{run[0]}-{run[-1]}"
