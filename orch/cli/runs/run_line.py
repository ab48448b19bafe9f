"""Reads the command line of `orch run`: whether it names a job file or a program, and how that program starts."""

# ruff: noqa: PTH110, PTH112, PTH113, PTH117 - the tests of `Path` raise for a word that is too long to be a file name

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Sequence
from contextlib import suppress
from itertools import dropwhile, pairwise, takewhile
from pathlib import Path
from typing import Final

from orch.cli.command import COMMON
from orch.cli.commands.job import run as job_run
from orch.cli.failure import Failure
from orch.cli.flags import Flag, divide
from orch.cli.runs.entering import RANK
from orch.cli.runs.run_flags import ARRAY_FLAGS, PROGRAM_FLAGS, RUN_FLAGS
from orch.task.pasting import shell_command

FLAGS: Final = (
    *RUN_FLAGS,
    *ARRAY_FLAGS,
    *PROGRAM_FLAGS,
    Flag("stdin", "Read the standard input to its end, and upload it before the run starts.", section="Files and data"),
)
"""The flags that only a program takes."""
IN_FLAGS: Final = (
    Flag("in", "Send the changed files to this run, and start the program there instead of in a new run.", "", "run"),
    RANK,
)
"""After the program these two are the program's, since programs such as openssl have flags of these names."""
_OF_JOB_RUN: Final = tuple(flag for flag in job_run.run.flags if flag not in COMMON and flag.name != "output")
SHARED_FLAGS: Final = (
    *(flag for flag in _OF_JOB_RUN if flag.name in ("detach", "wait", "logs")),
    Flag("json", "Print the run's record as JSON, and the program's stdout on stderr. For a job file: read API JSON."),
)
"""Flags of `job run` that also fit a program, which is always followed unless it is detached."""
JOB_FLAGS: Final = tuple(flag for flag in _OF_JOB_RUN if flag not in SHARED_FLAGS and flag.name != "json")
"""The flags that only a job file takes."""
JOB_FILES: Final = (".hcl", ".nomad", ".json")
SHELL_SCRIPTS: Final = (".sh", ".bash")
OTHER_JOB_FILES: Final = "A job file whose name does not end in .hcl, .nomad or .json needs `orch job run`"

_KNOWN: Final = {flag.name: flag for flag in (*FLAGS, *IN_FLAGS, *SHARED_FLAGS, *JOB_FLAGS, *COMMON)}
_LAUNCHER: Final = re.compile(r"python[\d.]*|bash|sh|torchrun|accelerate|deepspeed|uv")
_HABITS: Final = {"time": "time-limit", "mem": "memory", "d": "detach", "e": "env", "o": "output", "gres": "gpus"}
"""The flags of other tools for which spelling suggests the wrong flag, or none."""


def starts_with_program(arguments: Sequence[str]) -> bool:
    """Whether the first argument is a program. Only its name decides, never a file's content."""
    word = arguments[0]
    is_url = "://" in word.partition(" ")[0].partition("=")[0]
    is_job_file = word.endswith(JOB_FILES) and not _is_shell_line(word) and not _sets_variable(word)
    return not (word == "-" or is_url or is_job_file)


def without_habits(words: Sequence[str]) -> list[str]:
    """The same words. Raises: Failure with advice for a flag that belongs to another tool or to `job run`."""
    line = divide(_KNOWN, words, starts_with_program)
    for flag in line.flags:
        name, equals, value = flag.removeprefix("--").partition("=")
        if name == "m":
            raise Failure("unknown flag -m (to run a module, write `python -m MODULE` as the program)")
        if name in _HABITS:
            raise Failure(f"unknown flag -{name} (did you mean -{_HABITS[name]}?)")
        if name == "output" and (not equals or not line.rest or value.startswith("-")):
            raise Failure(
                "-output takes the path of a program's result, before the program. "
                "To print a job file as JSON, use `orch job run -output FILE`"
            )
    return list(words)


def check_program(words: Sequence[str]) -> None:
    """Raises: Failure if the first word names a file that cannot run, or alone looks like a misspelled file."""
    word = words[0]
    if is_script(word):
        return
    as_job = f"If it is a job file, use `{shell_command('orch job run', word)}`"
    if os.path.isfile(word) and _submits_itself(Path(word)):
        raise Failure(f"Error: the #! line of {word} would submit the file again from inside its run. {as_job}")
    if shutil.which(word) or (os.path.isfile(word) and _is_runnable(Path(word))):
        return
    if os.path.exists(word) and ("/" in word or not os.path.isdir(word)):
        raise Failure(
            f"Error: {word} is not executable. Name its interpreter first, as in `orch run Rscript train.R`, or give "
            f"the file a #! line. {as_job}"
        )
    is_file_name = re.search(r"\.[A-Za-z]+$", word) or ("/" in word and not os.path.isabs(word))
    if len(words) == 1 and is_file_name and not _is_shell_line(word):
        raise Failure(f"Error: there is no file {word}; put -- before a program that only the run has")


def is_script(word: str) -> bool:
    return word.lower().endswith(".py") and not _is_shell_line(word)


def _is_shell_line(word: str) -> bool:
    """Whether a whole command is quoted as one word. A path with spaces may exist only in the run."""
    first, *others = word.split() or [""]
    is_path = os.path.lexists(word) or ("/" in first and not os.path.isfile(first))
    return bool(others) and not is_path and not word.endswith((".hcl", ".nomad"))


def _sets_variable(word: str) -> bool:
    return bool(re.match(r"[A-Za-z_]\w*=", word)) and not os.path.lexists(word)


def as_command(words: Sequence[str]) -> tuple[str, ...]:
    """The words as a shell would run them."""
    if len(words) == 1 and _is_shell_line(words[0]):
        return ("sh", "-c", words[0])
    return ("env", *words) if _sets_variable(words[0]) else tuple(words)


def needs_upload(program: str) -> bool:
    """A program of the working directory is uploaded even if git ignores it, as a compiled program usually is."""
    path = Path(program)
    is_own = os.path.isfile(path) and path.resolve() == Path.cwd() / path and ".git" not in path.parts
    is_installed = is_own and (path.parent.parent / "pyvenv.cfg").exists()
    return is_own and not is_installed and _is_runnable(path)


def launched_name(words: Sequence[str]) -> str:
    """The script or module that a launcher runs, or nothing. Without this name most runs would be called `python`."""
    program, *arguments = list(dropwhile(_sets_variable, words)) or [""]
    if not _LAUNCHER.fullmatch(Path(program).name):
        return ""
    for previous, word in pairwise([program, *takewhile(lambda word: word != "-c", arguments)]):
        if previous == "-m" or word.endswith((".py", *SHELL_SCRIPTS)):
            name = word if previous == "-m" else Path(word).stem
            return name if re.fullmatch(r"\w[\w.-]{0,63}", name, re.ASCII) else ""
    return ""


def _is_runnable(file: Path) -> bool:
    """A program from Windows has no execute bit."""
    with suppress(OSError), file.open("rb") as opened:
        has_header = opened.read(8).removeprefix(b"\xef\xbb\xbf").startswith((b"#!", b"\x7fELF"))
        return has_header or file.suffix in SHELL_SCRIPTS or (os.name == "posix" and os.access(file, os.X_OK))
    return False


def _submits_itself(file: Path) -> bool:
    with suppress(OSError), file.open("rb") as opened:
        return bool(re.match(rb"#!.*\b(orch|nomad) (job )?run\b", opened.readline(256)))
    return False
