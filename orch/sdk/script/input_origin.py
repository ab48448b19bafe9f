"""Finds out where the standard input comes from, which decides how much of the input a run is sent."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

SCRIPT_BYTES: Final = 1 << 16
"""How much of a partly read file is searched for the command that runs now."""
_OWN_COMMAND: Final = re.compile(rb"\A#!|\borch\s+run\b")
_SHELLS: Final = (b"sh", b"bash", b"dash", b"ash", b"ksh", b"zsh")
_FORKED_ONLY: Final = 0x40
"""The kernel's flag of a process that has not called exec, such as a subshell."""
_TTOU_MASK: Final = 1 << 21


def is_input_of_parent(descriptor: int) -> bool:
    """False where the system does not tell."""
    return _is_open_as(descriptor, Path(f"/proc/{os.getppid()}/fd/0"))


def is_script(descriptor: int) -> bool:
    """Whether a partly read file holds the commands of a shell, as in `bash < deploy.sh`. The offset stays."""
    offset = os.lseek(descriptor, 0, os.SEEK_CUR)
    start = os.lseek(descriptor, max(offset - SCRIPT_BYTES, 0), os.SEEK_SET)
    consumed = os.read(descriptor, offset - start)
    os.lseek(descriptor, offset, os.SEEK_SET)
    return bool(_OWN_COMMAND.search(consumed)) or _feeds_a_shell(descriptor)


def _feeds_a_shell(descriptor: int) -> bool:
    """Whether an ancestor with this input is a shell that has no other source of commands."""
    process = Path(f"/proc/{os.getppid()}")
    with suppress(OSError):
        while _is_open_as(descriptor, process / "fd/0"):
            _, parent, _, _, _, _, flags, *_ = (process / "stat").read_bytes().rpartition(b")")[2].split()
            words = (process / "cmdline").read_bytes().split(b"\0")[:-1]
            if reads_commands(words) and not int(flags) & _FORKED_ONLY and not _is_interactive(process):
                return True
            process = Path(f"/proc/{int(parent)}")
    return False


def _is_interactive(shell: Path) -> bool:
    """A shell with job control ignores SIGTTOU, so that it can take the terminal back."""
    ignored = re.search(rb"^SigIgn:\s*(\w+)", (shell / "status").read_bytes(), re.MULTILINE)
    return ignored is not None and bool(int(ignored[1], 16) & _TTOU_MASK)


def reads_commands(words: list[bytes]) -> bool:
    """Whether this command line starts a shell that reads its commands from the standard input."""
    if not words or words[0].rpartition(b"/")[2] not in _SHELLS:
        return False
    rest = iter(words[1:])
    for word in rest:
        letters = b"" if word.startswith(b"--") else word[1:]
        if not word.startswith((b"-", b"+")) or b"c" in letters or b"i" in letters:
            return False
        if b"s" in letters:
            break
        if b"o" in letters.lower():
            next(rest, None)  # the option's name
    return True


def _is_open_as(descriptor: int, path: Path) -> bool:
    with suppress(OSError):
        return os.path.samestat(os.fstat(descriptor), path.stat())
    return False
