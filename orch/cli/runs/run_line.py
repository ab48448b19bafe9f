"""Reads the command line of `orch run`: which words are orch's flags, and whether the argument is a job file.

orch's flags end at the first argument. The flags that released versions take after a job file, after a `.py` script and
with `-command` keep that meaning.
"""

# ruff: noqa: PTH110, PTH112, PTH113, PTH117 - the tests of `Path` raise for a word that is too long to be a file name

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import dropwhile, pairwise, takewhile
from pathlib import Path
from typing import Final

from orch.cli.command import COMMON
from orch.cli.commands.job import run as job_run
from orch.cli.failure import Failure
from orch.cli.flags import Flag, HelpRequested, normalize
from orch.cli.runs.run_flags import ARRAY_FLAGS, PROGRAM_FLAGS, RUN_FLAGS

FLAGS: Final = (
    *RUN_FLAGS,
    *ARRAY_FLAGS,
    *PROGRAM_FLAGS,
    Flag("stdin", "Read the standard input to its end, and upload it before the run starts.", section="Files and data"),
    Flag("command", "The arguments are a command, even if the first looks like a job file."),
)
OUTPUT_PATH: Final = Flag(
    "output-path", "Also -output <path>. File or directory to download when the run ends. Repeatable.", (), "path"
)
BOTH: Final = ("detach", "wait", "logs")
"""Flags of `job run` that also fit a script, which is always followed unless it is detached."""
JOB_FLAGS: Final = tuple(flag for flag in job_run.run.flags if flag not in COMMON)
AFTER_SCRIPT: Final = (
    "cpus", "detach", "env", "gpus", "image", "logs", "memory", "node-pool", "pip", "priority", "retries", "time-limit",
    "wait",
)  # fmt: skip
"""With the general options, the flags that orch takes after a `.py` script. Frozen: a new name would take an argument
from scripts."""
JOB_FILES: Final = (".hcl", ".nomad", ".json")
SHELL_SCRIPTS: Final = (".sh", ".bash")
MAX_JOB_BYTES: Final = 4 << 20
"""A larger executable file is a program, and is not parsed."""

_AS_JOB: Final = {flag.name: flag for flag in (OUTPUT_PATH, *FLAGS, *job_run.run.flags)}
_AS_PROGRAM: Final = {
    flag.name: flag._replace(is_leading=flag.name not in AFTER_SCRIPT) for flag in (*JOB_FLAGS, OUTPUT_PATH, *FLAGS)
} | {flag.name: flag for flag in COMMON}
"""`-output` is a switch for a job file and takes a path for a program."""
_OF_PROGRAMS: Final = {*(flag.name for flag in (*FLAGS, OUTPUT_PATH, *COMMON)), *BOTH}
_LAUNCHER: Final = re.compile(r"python[\d.]*|bash|sh|torchrun|accelerate|deepspeed|uv")
_HABITS: Final = {"time": "time-limit", "mem": "memory", "d": "detach", "e": "env", "o": "output", "gres": "gpus"}
"""The flags of other tools for which spelling suggests the wrong flag, or none."""


def rewrite(words: Sequence[str], warn: Callable[[str], object], *, is_nomad: bool = False) -> list[str]:
    """The line as `--name=value ... -- arguments`, with `--command=true` for a command.

    Under the name `nomad`, a command needs `--`. Raises: Failure, HelpRequested.
    """
    cut = words.index("--") if "--" in words else len(words)
    own, after = words[:cut], words[cut + 1 :]
    leading, rest = _split(own, _AS_PROGRAM, forwards=True)
    _check_habits(leading)
    is_marked = "--command=true" in leading
    if rest and not (is_marked or is_nomad or is_script(rest[0]) or _names_job_file(own, rest, leading)):
        _warn_of_late_flags(rest[1:], "program", warn)
        flags = ["--command=true", *leading, *_inclusion(rest[0]), *_naming(rest, leading)]
        return _line(flags, _command([*rest, *words[cut:]]))
    is_command = is_marked or bool(after and not rest and _is_command(after))
    if not is_command and not is_script((*rest, *after, "")[0]):
        flags, arguments = _split(own, _AS_JOB)
        return [*flags, "--", *arguments, *after]
    late, arguments = _after_script(rest)
    if late:
        names = ", ".join(flag[1:].partition("=")[0] for flag in late)
        warn(f"Warning: orch takes {names} as its own; put -- before the script's arguments")
    _warn_of_late_flags(arguments[1:], "script", warn)
    program = [*arguments, *after]
    return _line([*["--command=true"] * is_command, *leading, *late], _command(program) if is_command else program)


def _line(flags: Sequence[str], arguments: Sequence[str]) -> list[str]:
    return [
        *(re.sub("^--output=", f"--{OUTPUT_PATH.name}=", flag) for flag in flags),
        *["--"] * bool(arguments),
        *arguments,
    ]


def _split(words: Sequence[str], known: dict[str, Flag], *, forwards: bool = False) -> tuple[list[str], list[str]]:
    """The flags as `--name=value`, and the arguments."""
    normal = normalize(known, words, forwards=forwards)
    return (normal[: normal.index("--")], normal[normal.index("--") + 1 :]) if "--" in normal else (normal, [])


def _after_script(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """As `_split`, from the script's name on. An `-env` without `=` is the script's, as in `--env CartPole`."""
    flags: list[str] = []
    arguments = list(words[:1])
    rest = list(words[1:])
    while rest:
        found, others = _split([words[0], rest[0]], _AS_PROGRAM)
        count = 2 if found and not others else 1  # the flag awaits its value
        taken, rest = rest[:count], rest[count:]
        found = _split([words[0], *taken], _AS_PROGRAM)[0]
        if not found or re.fullmatch("--env(=[^=]*)?", found[0]):
            arguments += taken
        elif "=" not in found[0]:
            raise Failure(f"the flag {found[0][1:]} needs a value")
        else:
            flags += found
    return flags, arguments


def _check_habits(flags: Sequence[str]) -> None:
    for name in (flag[2:].partition("=")[0] for flag in flags):
        if name == "m":
            raise Failure("unknown flag -m (to run a module, write `python -m MODULE` as the program)")
        if name in _HABITS:
            raise Failure(f"unknown flag -{name} (did you mean -{_HABITS[name]}?)")


def _warn_of_late_flags(arguments: Sequence[str], noun: str, warn: Callable[[str], object]) -> None:
    """Most programs spell their flags with two dashes, so a single dash suggests that the flag was meant for orch."""
    names = (word.partition("=")[0] for word in arguments if word.startswith("-"))
    if late := list(dict.fromkeys(name for name in names if name[1:] in _OF_PROGRAMS)):
        warn(
            f"Warning: the {noun} gets {', '.join(late)}, because orch's flags end at the first argument. Put orch's "
            f"flags before the {noun}, or -- before the {noun} to silence this warning"
        )


def is_script(word: str) -> bool:
    return word.lower().endswith(".py") and not _is_shell_line(word)


def _is_shell_line(word: str) -> bool:
    """Whether a whole command is quoted as one word. A path with spaces may exist only in the run."""
    first, *others = word.split() or [""]
    is_path = os.path.lexists(word) or ("/" in first and not os.path.isfile(first))
    return bool(others) and not is_path and not word.endswith((".hcl", ".nomad"))


def _command(words: Sequence[str]) -> list[str]:
    """The words as a shell would run them."""
    if len(words) == 1 and _is_shell_line(words[0]):
        return ["sh", "-c", words[0]]
    sets_variable = words and re.match(r"[A-Za-z_]\w*=", words[0]) and not os.path.lexists(words[0])
    return ["env", *words] if sets_variable else list(words)


def _inclusion(program: str) -> list[str]:
    """A program of the working directory is uploaded even if git ignores it, as a compiled program usually is."""
    path = Path(program)
    is_own = os.path.isfile(path) and path.resolve() == Path.cwd() / path and ".git" not in path.parts
    is_installed = is_own and (path.parent.parent / "pyvenv.cfg").exists()
    return [f"--include={program}"] if is_own and not is_installed and _is_runnable(path) else []


def _naming(command: Sequence[str], leading: Sequence[str]) -> list[str]:
    """A run of `python train.py` is named after its script or module, or else most runs would be called `python`."""
    program, *arguments = list(dropwhile(re.compile(r"\w+=").match, command)) or [""]
    if not _LAUNCHER.fullmatch(Path(program).name) or any(flag.startswith("--name=") for flag in leading):
        return []
    for previous, word in pairwise([program, *takewhile(lambda word: word != "-c", arguments)]):
        if previous == "-m" or word.endswith((".py", *SHELL_SCRIPTS)):
            name = word if previous == "-m" else Path(word).stem
            return [f"--name={name}"] if re.fullmatch(r"\w[\w.-]{0,63}", name, re.ASCII) else []
    return []


def _names_job_file(own: Sequence[str], rest: Sequence[str], leading: Sequence[str]) -> bool:
    """Whether a line is for a job file. `rest` starts with the first argument, if `-output` takes a path."""
    names = {flag[2:].partition("=")[0] for flag in leading}
    if (
        rest[0] == "-"
        or "://" in rest[0].partition(" ")[0].partition("=")[0]
        or names & (_AS_JOB.keys() - _OF_PROGRAMS)
    ):
        return True
    if rest[0].endswith(JOB_FILES) and not _is_shell_line(rest[0]) and not re.match(r"\w+=", rest[0]):
        return True
    try:
        arguments = _split(own, _AS_JOB)[1]
    except HelpRequested:
        return len(rest) == 2 and _is_job_file(rest[0])
    return len(arguments) == 1 and _is_job_file(arguments[0])


def _is_job_file(word: str) -> bool:
    """Whether a single argument is read as a job file, which may have any name."""
    if word.endswith(JOB_FILES) and not _is_shell_line(word):
        return True
    if os.path.isfile(word):
        return not _is_runnable(Path(word)) or _has_job(Path(word))
    if os.path.exists(word):
        return "/" in word or not os.path.isdir(word)  # such as /dev/stdin
    is_file_name = re.search(r"\.[A-Za-z]+$", word) or ("/" in word and not os.path.isabs(word))
    return bool(is_file_name) and not _is_shell_line(word) and not shutil.which(word)  # a typo starts no run


def _is_runnable(file: Path) -> bool:
    """A program from Windows has no execute bit."""
    with suppress(OSError), file.open("rb") as opened:
        has_header = opened.read(8).removeprefix(b"\xef\xbb\xbf").startswith((b"#!", b"\x7fELF"))
        return has_header or file.suffix in SHELL_SCRIPTS or (os.name == "posix" and os.access(file, os.X_OK))
    return False


def _has_job(file: Path) -> bool:
    """Whether a file that could run is a job instead. A shell script may have a job in a here-document."""
    with suppress(OSError), file.open("rb") as opened:
        content = opened.read(MAX_JOB_BYTES).replace(b"\0", b"")  # also in UTF-16
        text = content.decode(errors="ignore").removeprefix("\ufeff")
        if re.match(r'\s*\{\s*"', text) or re.match(r"#!.*\b(orch|nomad) ", text):
            return True
        code = re.sub(r"(?ms)^\s*(?:(?:#|//)[^\n]*|/\*.*?\*/)", "", text)
        starts_with_block = re.match(r'\s*(job|variables?|locals)\b[ \t]*("[^"\n]*"|[\w-]+)?\s*\{', code)
        return bool(starts_with_block)
    return False


def _names_interpreter(file: Path) -> bool:
    """A job file may have a `#!` line that submits the job."""
    with suppress(OSError), file.open("rb") as opened:
        line = opened.readline(256)
        return line.startswith(b"#!") and not re.search(rb"\b(orch|nomad) ", line)
    return False


def _is_command(words: Sequence[str]) -> bool:
    """Whether the arguments after `--` are neither a script nor one job file."""
    first = words[0]
    if len(words) == 1 and _is_shell_line(first):
        return True
    is_file = os.path.isfile(first) and not os.access(first, os.X_OK) and not _names_interpreter(Path(first))
    is_file = is_file and (not first.endswith(SHELL_SCRIPTS) or _has_job(Path(first)))
    is_job = first == "-" or first.endswith(JOB_FILES) or "://" in first or is_file
    return not is_script(first) and (len(words) > 1 or not is_job)
