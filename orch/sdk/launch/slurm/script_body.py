"""The commands of a Slurm script that need its site, and the variables that it expects of the shell. No I/O.

A script without `set -e` goes on after a failed `module load`, and computes with other software. So such a line is an
error before the run queues. Only plain forms are found here; the task rejects the others when the script reaches them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import PurePath
from typing import Final, NamedTuple

from orch.sdk.launch.settings.shell_commands import simple_commands
from orch.sdk.launch.slurm.directives import BadLine, lines_of
from orch.task.slurm.commands import NEEDS, NO_SBATCH, loads_modules
from orch.task.slurm.options import BadOption, Unsupported
from orch.task.slurm.steps import read_call

_CREATES_ENVIRONMENT: Final = re.compile(r"-m\s+venv\b|\bvirtualenv\s|\buv\s+(venv|sync)\b")
_OF_THE_SITE: Final = re.compile(r"(~|\$HOME|\$\{HOME\})/.|/(?!(tmp|var/tmp|dev/shm)\b).")
SOURCING: Final = ("source", ".")
_WORD: Final = re.compile(
    r"""(?:"(?:\$\([^()]*\)|\\.|[^"\\])*+"|'[^']*'|\$\([^()]*\)|`[^`]*`|\\.|[^\s;&|()<>"'`\\])++"""
)
_COMMAND: Final = re.compile(
    rf"#.*|(?:(?:then|else|do|\{{)\s+)*+({_WORD.pattern}(?:\s+(?!#|\d+[<>]){_WORD.pattern})*+)"
)
_SETS_UP_THE_SHELL: Final = re.compile(r".*/(\.?(bash_?|z)?(profile|rc)|zshrc|(profile\.d|init)/[^/]*)")
"""Such a file defines commands like `conda` and `module`, whose calls are checked themselves."""
_OF_THE_MACHINE: Final = re.compile(
    r"(SLURM|ORCH|NOMAD|CONDA|CUDA|XDG|SSH|LC|LD|DYLD|BASH|OMP)_.*|PYTHON[A-Z]*|MASTER_(ADDR|PORT)"
    r"|(C|CD|CLASS|GO|INFO|MAN|MODULE|(.*_)?(LIBRARY|INCLUDE)_|PKG_CONFIG_|CMAKE_.*|NODE_)?PATH"
    r"|HOME|USER|LOGNAME|(OLD)?PWD|SHELL|SHLVL|HOST(NAME)?|TMPDIR|TERM|LANG|DISPLAY|VIRTUAL_ENV|UID|_"
)
"""The submitter's values of these variables are wrong in a run."""


class WrittenCommand(NamedTuple):
    """A command in a line, with its words as they are written there."""

    start: int
    end: int
    written: list[str]

    @property
    def words(self) -> list[str]:
        return [re.sub("[\"']", "", word) for word in self.written]


def written_commands(line: str) -> Iterator[WrittenCommand]:
    """Unlike in `simple_commands`, a `$(...)` is a part of its word."""
    for found in _COMMAND.finditer(line):
        if found[1]:
            yield WrittenCommand(*found.span(1), _WORD.findall(found[1]))


def problems_of(text: str, ignored: Collection[str], *, has_own_software: bool) -> Iterator[BadLine]:
    """The first line of each kind. `has_own_software`: an image or a volume may have what the script names."""
    seen = set(NEEDS) if has_own_software else set()
    if _CREATES_ENVIRONMENT.search(text):
        seen.add("activate")
    lines = lines_of(text)
    for number, words in simple_commands(text):
        commands = [words]
        if words[0] in SOURCING:  # as in `source $(conda info --base)/bin/activate`
            commands += [found.words for found in written_commands(lines[number - 1]) if found.words[0] in SOURCING]
        for command in commands:
            kind, reason = _problem(command, text, ignored)
            if reason and kind not in seen and kind not in ignored:
                seen.add(kind)
                yield BadLine(number, f"{' '.join(command):.60}: {reason}")


def need_of(words: list[str], text: str) -> str:
    """The key in `NEEDS` of what a command of the script `text` expects of its site; empty for nothing."""
    program, arguments = words[0], words[1:]
    first = "".join(arguments[:1])
    if program in ("module", "ml") and loads_modules(program, arguments):
        return "module"
    if program == "spack" and (first == "load" or arguments[:2] == ["env", "activate"]):
        return "module"
    is_activation = first == "activate" or first.endswith("/activate")
    if program == "workon" or (program in ("conda", "mamba", "micromamba", "pyenv", *SOURCING) and is_activation):
        return "activate"
    is_of_the_site = _OF_THE_SITE.match(first)
    if program in SOURCING and (is_of_the_site or is_below_foreign_variable(first, text)) and not is_profile(first):
        return "source"
    return "cd" if program == "cd" and is_of_the_site else ""


def _problem(words: list[str], text: str, ignored: Collection[str]) -> tuple[str, str]:
    """The name by which a user ignores the problem, and the problem."""
    program, arguments = words[0], words[1:]
    if need := need_of(words, text):
        return need, NEEDS[need]
    if program == "sbatch":
        return "sbatch", f"{NO_SBATCH}. To skip the command, pass -slurm-ignore sbatch"
    if program == "srun":
        try:
            read_call(arguments, list(ignored))
        except Unsupported as error:
            is_certain = "$" not in str(error) and not (isinstance(error, BadOption) and "needs a value" in str(error))
            return f"srun {error}", str(error) if is_certain else ""
    return "", ""


def is_below_foreign_variable(path: str, text: str) -> bool:
    """Whether a path starts with a variable such as `$WORK`, which neither the script, `text`, nor its run sets."""
    top = re.match(r"\$\{?([A-Za-z_]\w*)\}?/", path)
    return bool(top and not _OF_THE_MACHINE.fullmatch(top[1]) and not re.search(rf"\b{top[1]}=", text))


def is_profile(path: str) -> bool:
    return bool(_SETS_UP_THE_SHELL.fullmatch(path))


def shell_variables(text: str, shell: Mapping[str, str]) -> list[str]:
    """The variables of the shell that a script reads. sbatch exports all, but a shell also has unrelated secrets."""
    code = re.sub(r"(?m)^\s*#.*", "", text)
    arithmetic = " ".join(re.findall(r"\(\((.*)\)\)", code))  # names need no `$` there
    names = re.findall(r"\$(?:\{#?)?([A-Za-z_]\w*)", code, re.ASCII) + re.findall(r"\w+", arithmetic, re.ASCII)
    return [name for name in dict.fromkeys(names) if name in shell and not _is_of_the_machine(name, shell[name])]


def _is_of_the_machine(name: str, value: str) -> bool:
    is_temporary_directory = name in ("TEMP", "TMP") and PurePath(value).is_absolute()  # or else a temperature
    return is_temporary_directory or bool(_OF_THE_MACHINE.fullmatch(name))
