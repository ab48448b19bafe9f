"""Asks git which paths it ignores, in a checkout and outside one."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, final

from orch.model.errors import BadRequest
from orch.sdk.launch.uploads.git_state import checkout_of, run_git

IGNORE_FILE: Final = ".gitignore"
_HEAD_BYTES: Final = 4
"""Enough to hold a zero byte of UTF-16 or UTF-32."""


@final
class Ignored:
    """The ignored paths below `directory`, as names that start with `prefix`. Raises: BadRequest, OSError.

    Outside a checkout, the `.gitignore` files from `top` down apply, and git is needed only once such a file appears.
    A directory that is itself ignored was chosen on purpose, so only the files inside that directory apply.
    """

    def __init__(self, directory: Path, prefix: str, top: Path) -> None:
        self.names: set[str] = set()
        self._directory = directory
        self._prefix = prefix
        self._is_known = False
        above = [parent for parent in directory.parents if parent.is_relative_to(top)]
        if checkout_of(directory):
            self._ask(partial(run_git, directory))
        elif files := [path for parent in above if (path := parent / IGNORE_FILE).is_file()]:
            for path in files:
                _check_encoding(path)
            self._ask_without_repository(top)
        self._is_checkout = self._is_known and checkout_of(directory) is not None

    def notice(self, ignore_file: Path) -> None:
        """Call this for each `.gitignore`, before reading `names` for that file's directory."""
        if not self._is_checkout and ignore_file.is_file():
            _check_encoding(ignore_file)
            if not self._is_known:
                self._ask_without_repository(self._directory)

    def _ask_without_repository(self, top: Path) -> None:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        git = partial(run_git, self._directory, environment=environment)
        with tempfile.TemporaryDirectory(prefix="orch-") as empty:
            git("init", "--quiet", "--bare", "--template=", empty)
            self._ask(partial(git, f"--git-dir={empty}", f"--work-tree={top}", "-c", "core.excludesFile="))

    def _ask(self, git: Callable[..., bytes]) -> None:
        try:
            listing = git("ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
        except BadRequest:
            if _matching(git, [b"."]):  # some versions of git fail deep inside an ignored directory
                return
            raise
        names = listing.split(b"\0")[:-1]
        # The list also has each directory whose content is all ignored; such a directory is uploaded empty.
        whole = _matching(git, [name[:-1] for name in names if name.endswith(b"/")])
        if b"." not in whole:
            self.names = {self._prefix + os.fsdecode(name) for name in (*names, *whole) if not name.endswith(b"/")}
            self._is_known = True


def _matching(git: Callable[..., bytes], directories: list[bytes]) -> list[bytes]:
    """The directories that a rule ignores. With `./`, git takes no colon for the start of a pathspec's magic."""
    if not directories:
        return []
    found = git("check-ignore", "-z", "--stdin", given=b"".join(b"./%s\0" % name for name in directories))
    return [name.removeprefix(b"./") for name in found.split(b"\0")[:-1]]


def _check_encoding(path: Path) -> None:
    """Git would find no rule in such a file, which `>` writes in Windows PowerShell."""
    with path.open("rb") as file:
        if b"\0" in file.read(_HEAD_BYTES):
            raise BadRequest(f"git cannot read {path}, which is in UTF-16 or UTF-32: save the file as UTF-8")
