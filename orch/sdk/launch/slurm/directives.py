"""Reads the `#SBATCH` lines of a script as sbatch does. No I/O."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from orch.task.slurm.options import BadOption, Grammar, Unsupported, parse_options

MARK: Final = "#SBATCH"
TRANSLATED: Final = (
    "array", "chdir", "cpus-per-gpu", "cpus-per-task", "dependency", "error", "export", "gpus", "gpus-per-node",
    "gpus-per-task", "gres", "job-name", "mem", "mem-per-cpu", "mem-per-gpu", "mincpus", "nodes", "ntasks",
    "ntasks-per-gpu", "ntasks-per-node", "open-mode", "output", "requeue", "signal", "time", "tmp",
)  # fmt: skip
OF_THE_SITE: Final = (
    "account", "acctg-freq", "clusters", "comment", "contiguous", "core-spec", "cores-per-socket", "cpu-freq",
    "delay-boot", "exclude", "extra", "extra-node-info", "get-user-env", "gpu-freq", "gres-flags", "hint", "ignore-pbs",
    "kill-on-invalid-dep", "mail-type", "mail-user", "mcs-label", "mem-bind", "network", "nice", "no-kill",
    "ntasks-per-core", "ntasks-per-socket", "oversubscribe", "parsable", "partition", "power", "prefer", "priority",
    "profile", "propagate", "qos", "quiet", "reservation", "sockets-per-node", "spread-job", "switches", "thread-spec",
    "threads-per-core", "time-min", "use-min-nodes", "verbose", "wait", "wait-all-nodes", "wckey",
)  # fmt: skip
"""These say who pays, who is told, and where and how fast a job runs at one site, but not what it computes."""
WITHOUT_COUNTERPART: Final[Mapping[str, str]] = {
    "begin": "a run queues at once, or after another run with -after",
    "constraint": "choose nodes with -gpu-model or -node-pool",
    "container": "name an image with -image",
    "container-image": "name the image with -image",
    "container-mounts": "mount data with -volume or -input",
    "deadline": "limit the run with -time-limit",
    "distribution": "tasks are numbered node by node",
    "exclusive": "a run gets what it asks for, so state its share with -cpus, -memory and -gpus",
    "export-file": "pass variables with -env-file",
    "gpu-bind": "--gpus-per-task gives each task its own GPUs",
    "gpus-per-socket": "state the GPUs of each node with -gpus",
    "hold": "a run queues at once",
    "input": "redirect the input of `orch run`",
    "no-requeue": "a run starts again after a preemption or the loss of its node",
    "nodefile": "choose nodes with -node-pool",
    "nodelist": "choose nodes with -node-pool",
    "overcommit": "state the CPUs of each node with -cpus",
    **dict.fromkeys(("batch", "bb", "bbf", "cluster-constraint", "container-workdir", "gid", "licenses"), ""),
    **dict.fromkeys(("reboot", "test-only", "tres-bind", "tres-per-task", "uid", "wrap"), ""),
}
"""Each with advice."""
GRAMMAR: Final = Grammar(
    frozenset((*TRANSLATED, *OF_THE_SITE, *WITHOUT_COUNTERPART)),
    frozenset((
        "contiguous", "exclusive", "get-user-env", "hold", "ignore-pbs", "nice", "no-kill", "no-requeue", "overcommit",
        "oversubscribe", "parsable", "propagate", "quiet", "reboot", "requeue", "spread-job", "test-only",
        "use-min-nodes", "verbose", "wait",
    )),
    {
        "A": "account", "a": "array", "B": "extra-node-info", "b": "begin", "C": "constraint", "c": "cpus-per-task",
        "D": "chdir", "d": "dependency", "e": "error", "F": "nodefile", "G": "gpus", "H": "hold", "i": "input",
        "J": "job-name", "k": "no-kill", "L": "licenses", "M": "clusters", "m": "distribution", "N": "nodes",
        "n": "ntasks", "O": "overcommit", "o": "output", "p": "partition", "Q": "quiet", "q": "qos", "S": "core-spec",
        "s": "oversubscribe", "t": "time", "v": "verbose", "W": "wait", "w": "nodelist", "x": "exclude",
    },
)  # fmt: skip
_PIECE: Final = re.compile(r"""\\(.?)|"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|([^\s"'\\#]+)|(\s+)|(#.*)|(["'])""")


class Directive(NamedTuple):
    name: str
    value: str
    line: int

    def __str__(self) -> str:
        return f"--{self.name}={self.value}" if self.value else f"--{self.name}"


class Header(NamedTuple):
    """The last directive of each name, and the numbers of the `#SBATCH` lines that follow the first command."""

    directives: dict[str, Directive]
    late_lines: list[int]


class BadLine(Unsupported):
    """A line of a script that cannot be honoured."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(f"line {line}: {reason}")


def lines_of(text: str) -> list[str]:
    return re.split(r"\r\n|\r|\n", text)


def first_command(lines: list[str]) -> int:
    """The number of lines before the first that is neither blank nor a comment."""
    return next((at for at, line in enumerate(lines) if line.strip()[:1] not in ("", "#")), len(lines))


def read_header(text: str, ignored: frozenset[str] = frozenset()) -> Header:
    """`ignored` may also name options that only some site's sbatch knows. Raises: BadLine."""
    lines = lines_of(text)
    end = first_command(lines)
    numbered = [(number, line) for number, line in enumerate(lines, 1) if line.startswith(MARK)]
    directives: dict[str, Directive] = {}
    for number, line in numbered:
        if number <= end:
            directives |= {found.name: found for found in _directives_of(line, number, ignored)}
    if "requeue" in directives and "no-requeue" in directives:
        del directives[min("requeue", "no-requeue", key=lambda name: directives[name].line)]
    return Header(directives, [number for number, _ in numbered if number > end])


def _directives_of(line: str, number: int, ignored: frozenset[str]) -> list[Directive]:
    words = _words(line.removeprefix(MARK), number)
    if words[:1] in (["hetjob"], ["packjob"]):
        raise BadLine(number, "orch has no heterogeneous jobs: submit each component as a run of its own")
    if words and words[0].lstrip("-").partition("=")[0] in ignored - GRAMMAR.names:
        return []
    try:
        options, end = parse_options(words, GRAMMAR)
    except BadOption as error:
        name = words[0].lstrip("-").partition("=")[0]
        is_unknown = not error.position and name not in GRAMMAR.names and name
        advice = f". To run without it, pass -slurm-ignore {name}" if is_unknown else ""
        raise BadLine(number, f"{error}{advice}") from None
    if end < len(words):
        raise BadLine(number, f"{words[end]!r:.60} is neither an option nor its value; a comment starts with #")
    return [Directive(option.name, option.value, number) for option in options if option.name not in ignored]


def _words(text: str, number: int) -> list[str]:
    """Quotes and backslashes protect spaces and `#`. Nothing is expanded."""
    words: list[str] = []
    is_open = False
    for piece in _PIECE.finditer(text):
        escaped, double, single, plain, space, comment, stray = piece.groups()
        if stray:
            raise BadLine(number, f"the quote {stray} is not closed")
        if comment:
            break
        if not space:
            quoted = re.sub(r"\\(.)", r"\1", double or single or "")
            words.append((words.pop() if is_open else "") + (escaped or plain or quoted))
        is_open = not space
    return words
