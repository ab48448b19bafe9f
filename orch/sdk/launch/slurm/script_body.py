"""The commands of a Slurm script that need its site, and the variables that it expects of the shell. No I/O.

A script without `set -e` goes on after a failed `module load`, and computes with other software. So such a line is an
error before the run queues. Only plain forms are found here; the task rejects the others when the script reaches them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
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
_OF_THE_MACHINE: Final = re.compile(
    r"(SLURM|ORCH|NOMAD|CONDA|CUDA|XDG|SSH|LC|LD|BASH|PYTHON|MASTER|OMP).*|.*PATH|HOME|USER|LOGNAME|(OLD)?PWD|SHELL"
    r"|SHLVL|HOST(NAME)?|TE?MP(DIR)?|TERM|LANG|DISPLAY|VIRTUAL_ENV|UID|_"
)
"""The submitter's values of these variables are wrong in a run."""


def problems_of(text: str, ignored: Collection[str], *, has_own_software: bool) -> Iterator[BadLine]:
    """The first line of each kind. `has_own_software`: an image or a volume may have what the script names."""
    seen = {"module", "activate", "cd"} if has_own_software else set()
    if _CREATES_ENVIRONMENT.search(text):
        seen.add("activate")
    for number, words in simple_commands(text):
        kind, reason = _problem(words, ignored)
        if reason and kind not in seen and kind not in ignored:
            seen.add(kind)
            yield BadLine(number, f"{' '.join(words):.60}: {reason}")


def _problem(words: list[str], ignored: Collection[str]) -> tuple[str, str]:
    """The name by which a user ignores the problem, and the problem."""
    program, arguments = words[0], words[1:]
    if program in ("module", "ml") and loads_modules(program, arguments):
        return "module", NO_MODULES
    is_activation = arguments[:1] == ["activate"] or "".join(arguments[:1]).endswith("/activate")
    if program in ("conda", "mamba", "micromamba", "source", ".") and is_activation:
        return "activate", NO_ACTIVATION
    if program == "cd" and _OF_THE_SITE.match("".join(arguments[:1])):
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


def shell_variables(text: str, shell: Mapping[str, str]) -> list[str]:
    """The variables of the shell that a script reads. sbatch exports all, but a shell also has unrelated secrets."""
    code = re.sub(r"(?m)^\s*#.*", "", text)
    names = []
    for name in dict.fromkeys(re.findall(r"\$\{?([A-Za-z_]\w*)", code, re.ASCII)):
        first_line = re.search(rf"(?m)^.*\b{name}\b.*", code)
        is_assigned = first_line and re.search(rf"\b{name}=(?!.*\$\{{?{name}\b)", first_line[0])
        if name in shell and not is_assigned and not _OF_THE_MACHINE.fullmatch(name):
            names.append(name)
    return names
