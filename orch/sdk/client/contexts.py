"""A user's stored contexts. A context has a cluster's address, and the credentials and the namespace to use there."""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Final, final

from orch.model.errors import BadRequest, NotFound
from orch.task.pasting import shell_command

NAME: Final = re.compile(r"[A-Za-z0-9-]{1,128}")
NONE: Final = "none"
"""The name that selects no context."""
SETTINGS_FILE: Final = "context.json"
PEM_FILES: Final = {"ca": "ca.pem", "cert": "cert.pem", "key": "key.pem", "ca_key": "ca-key.pem"}
"""The fields that have files of their own, because TLS libraries read paths."""
INVITATION_BEGIN: Final = "-----BEGIN ORCH INVITATION-----"
LAST_SECOND: Final = 2**34


@dataclass(frozen=True, kw_only=True)
class Context:
    """A cluster's address, with the credentials and the namespace to use there.

    `ca`, `cert`, `key` and `ca_key` are PEM text. `expires` is the token's end in Unix seconds, or 0.
    """

    address: str = ""
    namespace: str = ""
    region: str = ""
    server_name: str = ""
    expires: int = 0
    token: str = field(default="", repr=False)
    ca: str = ""
    cert: str = ""
    key: str = field(default="", repr=False)
    ca_key: str = field(default="", repr=False)
    """Only the context of `orch up -secure` has the CA's key."""

    @property
    def expiry(self) -> str:
        return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(self.expires)) if self.expires else "never"

    def has_expired(self, now: float) -> bool:
        return 0 < self.expires <= now


def context_of(document: object) -> Context:
    """The context in decoded JSON. Raises: ValueError."""
    if not isinstance(document, dict) or not document.get("address"):
        raise ValueError("the address is missing")
    values = {}
    for name, default in asdict(Context()).items():
        value = document.get(name, default)
        text = re.sub(r"[\r\n]", "", str(value)) if name in PEM_FILES else str(value)
        if type(value) is not type(default) or not text.isascii() or not text.isprintable():
            raise ValueError(f'the field "{name}" is invalid')
        values[name] = value
    if not 0 <= values["expires"] <= LAST_SECOND:
        raise ValueError('the field "expires" is invalid')
    return Context(**values)


@final
class Contexts:
    """The contexts of one user: a directory for each, and a file with the current context's name."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        home = environment.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")  # noqa: PTH111  (never raises)
        self.directory: Final = Path(home, "orch", "contexts")
        self._pointer = self.directory / "current.txt"
        self._selected = environment.get("ORCH_CONTEXT", "")

    def names(self) -> list[str]:
        return sorted(path.parent.name for path in self.directory.glob(f"*/{SETTINGS_FILE}"))

    def current(self) -> str:
        """The name in ORCH_CONTEXT, or else the stored choice; empty if no context is selected."""
        name = self._selected or self._stored_choice()
        return "" if name == NONE else name

    def path(self, name: str, field_name: str) -> str:
        """The file of one of a context's `PEM_FILES`; empty if the context lacks the file."""
        path = self._directory_of(name) / PEM_FILES[field_name]
        return str(path) if path.exists() else ""

    def check_exists(self, name: str) -> None:
        """Raises: NotFound."""
        if name not in self.names():
            raise NotFound(f'there is no context "{name}": see `orch context list`')

    def load(self, name: str) -> Context:
        """Raises: NotFound, BadRequest if the context's files are damaged."""
        self.check_exists(name)
        directory = self._directory_of(name)
        try:
            texts = {key: Path(path).read_text("ascii") for key in PEM_FILES if (path := self.path(name, key))}
            return context_of({**json.loads((directory / SETTINGS_FILE).read_bytes()), **texts})
        except (OSError, ValueError, TypeError, RecursionError) as error:
            raise BadRequest(
                f'cannot read the context "{name}" in {directory}: {error}. Repair its files, or run '
                f"`{shell_command('orch context remove', name)}` and add its invitation again"
            ) from None

    def save(self, name: str, context: Context) -> None:
        """Create or replace a context. Raises: BadRequest."""
        from orch.common.platform.private_files import write_private

        directory = self._directory_of(name)
        values = asdict(context)
        with self._writing():
            self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            for key, file_name in PEM_FILES.items():
                if text := values.pop(key):
                    write_private(directory / file_name, text)
                else:
                    (directory / file_name).unlink(missing_ok=True)
            write_private(directory / SETTINGS_FILE, json.dumps(values, indent=2) + "\n")

    def use(self, name: str) -> None:
        """Store the choice of a context, or of `NONE`. Raises: BadRequest."""
        from orch.common.platform.private_files import write_private

        with self._writing():
            write_private(self._pointer, name + "\n")

    def remove(self, name: str) -> None:
        """Delete a context with its credentials. Raises: BadRequest."""
        import shutil

        if self._stored_choice() == name:
            self.use(NONE)
        with self._writing():
            shutil.rmtree(self._directory_of(name))

    def _stored_choice(self) -> str:
        try:
            return self._pointer.read_text("utf-8", "replace").strip()
        except OSError:  # a service's user may have no home directory, or that of another user
            return ""

    def _directory_of(self, name: str) -> Path:
        check_name(name)
        return self.directory / name

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            problem = f"cannot write to {self.directory}: {error.strerror}"
            raise BadRequest(f"{problem}. XDG_CONFIG_HOME selects another directory") from None


def check_name(name: str) -> None:
    """Raises: BadRequest."""
    if name == NONE or not NAME.fullmatch(name):
        raise BadRequest(
            f'a context cannot be named {name!r}: use 1 to 128 letters, digits and dashes, but not "{NONE}"'
        )
