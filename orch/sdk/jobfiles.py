"""Job files on this machine: their text, and what functions such as `file()` may see."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from orch.model.errors import UserError

if TYPE_CHECKING:
    from _typeshed import SupportsRead

    from orch.model.lang.hcl.scope import Host

MAX_SIZE: Final = 16 << 20
"""Far larger than any job file."""


class NoJobFile(UserError):
    """A path has no readable job file. `reason` is the short form, for callers that name the path themselves."""

    def __init__(self, path: str, reason: str) -> None:
        self.reason = reason
        super().__init__(f"{path}: {reason}")


def read_text(where: str | Path) -> bytes:
    """The text of a job file.

    Raises: NoJobFile when the file is missing, a directory, unreadable, too large or not text.
    """
    try:
        if Path(where).is_dir():
            raise NoJobFile(str(where), "it is a directory; name the job file in it")
        with Path(where).open("rb") as file:
            return take_text(file, str(where))
    except FileNotFoundError:
        raise NoJobFile(str(where), "no such file or directory") from None
    except OSError as error:
        raise NoJobFile(str(where), (error.strerror or str(error)).lower()) from None


def take_text(stream: SupportsRead[bytes], where: str) -> bytes:
    """The text of a job file as UTF-8, from any source, which `where` names in errors.

    Raises: NoJobFile when the data is too large, or not text.
    """
    from orch.task.user_text import NotText, decode_text

    source = stream.read(MAX_SIZE + 1)
    if len(source) > MAX_SIZE:
        raise NoJobFile(where, f"not a job file: it is larger than {MAX_SIZE >> 20} MiB")
    try:
        return decode_text(source, where).encode()
    except NotText as error:
        raise NoJobFile(where, error.reason) from None


def host_at(directory: Path) -> Host:
    """The I/O that the functions of a job file in this directory may use."""
    from orch.model.lang.hcl.scope import Host

    return Host(_Files(directory.absolute().as_posix()), os.urandom)


class _Files:
    """The files of this machine."""

    def __init__(self, base: str) -> None:
        self.base = base
        self.working = Path.cwd().as_posix()
        self.home = Path(os.environ.get("USERPROFILE" if os.name == "nt" else "HOME") or "/").as_posix()

    def read(self, path: str) -> bytes | None:
        try:
            return Path(path).read_bytes()
        except OSError:
            return None

    def mode(self, path: str) -> str | None:
        try:
            return stat.filemode(Path(path).stat().st_mode)
        except OSError:
            return None

    def walk(self, path: str) -> Iterable[str]:
        for directory, _, names in os.walk(path):
            for name in names:
                yield (Path(directory) / name).relative_to(path).as_posix()
