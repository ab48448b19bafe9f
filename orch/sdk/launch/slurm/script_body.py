"""The commands of a Slurm script that need its site, and the variables that it expects of the shell. No I/O.

A script without `set -e` goes on after a failed `module load`, and computes with other software. So such a line is an
error before the run queues. Only plain forms are found here; the task rejects the others when the script reaches them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import PurePath
from typing import Final

from orch.sdk.launch.settings.shell_commands import simple_commands
from orch.sdk.launch.slurm.directives import BadLine
from orch.task.slurm.commands import NO_ACTIVATION, NO_MODULES, NO_SBATCH, loads_modules
from orch.task.slurm.options import BadOption, Unsupported
from orch.task.slurm.steps import read_call

_CREATES_ENVIRONMENT: Final = re.compile(r"-m\s+venv\b|\bvirtualenv\s|\buv\s+(venv|sync)\b")
_OF_THE_SITE: Final = re.compile(r"(~|\$HOME|\$\{HOME\})/.|/(?!(tmp|var/tmp|dev/shm)\b).")
NO_DIRECTORY: Final = (
    "a run has the directory from which you submit it, and none of the site's. Use a relative path, mount the data "
    "with -volume, or, if the nodes have that directory, pass -slurm-ignore cd"
)
NO_FILE: Final = (
    "a run has none of the site's files, so the script would go on without those settings. Move the file into the "
    "directory from which you submit, or, if the nodes have the file or the script does not need it, pass "
    "-slurm-ignore source"
)
_SETS_UP_THE_SHELL: Final = re.compile(r".*/(\.?(bash_?|z)?(profile|rc)|zshrc|(profile\.d|init)/[^/]*)")
"""Such a file defines commands like `conda` and `module`, whose calls are checked themselves."""
_OF_THE_MACHINE: Final = re.compile(
    r"(SLURM|ORCH|NOMAD|CONDA|CUDA|XDG|SSH|LC|LD|DYLD|BASH|OMP)_.*|PYTHON[A-Z]*|MASTER_(ADDR|PORT)"
    r"|(C|CD|CLASS|GO|INFO|MAN|MODULE|(.*_)?(LIBRARY|INCLUDE)_|PKG_CONFIG_|CMAKE_.*|NODE_)?PATH"
    r"|HOME|USER|LOGNAME|(OLD)?PWD|SHELL|SHLVL|HOST(NAME)?|TMPDIR|TERM|LANG|DISPLAY|VIRTUAL_ENV|UID|_"
)
"""The submitter's values of these variables are wrong in a run."""


def problems_of(text: str, ignored: Collection[str], *, has_own_software: bool) -> Iterator[BadLine]:
    """The first line of each kind. `has_own_software`: an image or a volume may have what the script names."""
    seen = {"module", "activate", "source", "cd"} if has_own_software else set()
    if _CREATES_ENVIRONMENT.search(text):
        seen.add("activate")
    for number, words in simple_commands(text):
        kind, reason = _problem(words, text, ignored)
        if reason and kind not in seen and kind not in ignored:
            seen.add(kind)
            yield BadLine(number, f"{' '.join(words):.60}: {reason}")


def _problem(words: list[str], text: str, ignored: Collection[str]) -> tuple[str, str]:
    """The name by which a user ignores the problem, and the problem."""
    program, arguments = words[0], words[1:]
    if program in ("module", "ml") and loads_modules(program, arguments):
        return "module", NO_MODULES
    first = "".join(arguments[:1])
    if program == "spack" and (first == "load" or arguments[:2] == ["env", "activate"]):
        return "module", NO_MODULES
    is_activation = first == "activate" or first.endswith("/activate")
    if program == "workon" or (program in ("conda", "mamba", "micromamba", "pyenv", "source", ".") and is_activation):
        return "activate", NO_ACTIVATION
    if program in ("source", ".") and _is_file_of_the_site(first, text):
        return "source", NO_FILE
    if program == "cd" and _OF_THE_SITE.match(first):
        return "cd", NO_DIRECTORY
    if program == "sbatch":
        return "sbatch", f"{NO_SBATCH}. To skip the command, pass -slurm-ignore sbatch"
    if program == "srun":
        try:
            read_call(arguments, list(ignored))
        except Unsupported as error:
            is_certain = "$" not in str(error) and not (isinstance(error, BadOption) and "needs a value" in str(error))
            return f"srun {error}", str(error) * is_certain
    return "", ""


def _is_file_of_the_site(path: str, text: str) -> bool:
    """Also below a variable such as `$WORK`, which neither the script, `text`, nor its run sets."""
    top = re.match(r"\$\{?([A-Za-z_]\w*)\}?/", path)
    is_foreign = top and not _OF_THE_MACHINE.fullmatch(top[1]) and not re.search(rf"\b{top[1]}=", text)
    return bool(is_foreign or _OF_THE_SITE.match(path)) and not _SETS_UP_THE_SHELL.fullmatch(path)


def shell_variables(text: str, shell: Mapping[str, str]) -> list[str]:
    """The variables of the shell that a script reads. sbatch exports all, but a shell also has unrelated secrets."""
    code = re.sub(r"(?m)^\s*#.*", "", text)
    arithmetic = " ".join(re.findall(r"\(\((.*)\)\)", code))  # names need no `$` there
    names = re.findall(r"\$(?:\{#?)?([A-Za-z_]\w*)", code, re.ASCII) + re.findall(r"\w+", arithmetic, re.ASCII)
    return [name for name in dict.fromkeys(names) if name in shell and not _is_of_the_machine(name, shell[name])]


def _is_of_the_machine(name: str, value: str) -> bool:
    is_temporary_directory = name in ("TEMP", "TMP") and PurePath(value).is_absolute()  # or else a temperature
    return is_temporary_directory or bool(_OF_THE_MACHINE.fullmatch(name))
