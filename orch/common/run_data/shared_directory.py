"""Chunks in a directory that the hosts share, through obstore.

obstore neither syncs its files nor sets their modes. So obstore writes a draft into a private directory, and the draft
gets its name only after it was restricted, synced and verified.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Final, final

from orch.common.platform import disk, users
from orch.common.run_data.disk import DRAFT, ChunkDirectory, make_private_directory, rename_unless_present, verify_draft
from orch.core.run_data import marker
from orch.core.run_data.protocol import Listed
from orch.model.errors import StorageError

if TYPE_CHECKING:
    from obstore.store import LocalStore

_ERROR_NUMBER: Final = re.compile(r"\(os error (\d+)\)")


@final
class SharedDirectory:
    """Implements `Objects`. Thread-safe."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._space = ChunkDirectory(root)

    def put(self, name: str, stored: bytes, *, overwrites: bool = True) -> None:
        draft = str(PurePosixPath(name).with_name(os.urandom(8).hex() + DRAFT))
        directory = (self._root / name).parent
        with self._space.storing(name, len(stored)):
            owner = self._servers_user()
            make_private_directory(directory, owner)
            try:
                with self._store() as store:
                    store.put(draft, stored, use_multipart=False)
                    _restrict_and_sync(self._root / draft, owner)
                    verify_draft(self._root / draft, stored)
                    if overwrites:
                        store.rename(draft, name)
                    else:
                        rename_unless_present(self._root / draft, self._root / name)
            except OSError:
                with suppress(OSError):
                    (self._root / draft).unlink()
                raise
            disk.sync_directory(directory)

    def get(self, name: str) -> bytes:
        try:
            with self._store() as store:
                return store.get(name).bytes().to_bytes()
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise StorageError(f"cannot read run data in {self._root}: {error.strerror}") from None

    def has(self, name: str) -> bool:
        try:
            with self._store() as store:
                return store.head(name)["size"] > 0
        except FileNotFoundError:
            return False
        except OSError as error:
            raise StorageError(f"cannot read run data in {self._root}: {error.strerror}") from None

    def delete(self, name: str) -> None:
        try:
            with suppress(FileNotFoundError), self._store() as store:
                store.delete(name)
        except OSError as error:
            raise StorageError(f"cannot delete run data in {self._root}: {error.strerror}") from None

    def page(self, after: str, count: int) -> list[Listed]:
        return self._space.page(after, count)

    def room(self) -> int:
        """The bytes that may still be written."""
        return self._space.room()

    def _servers_user(self) -> tuple[int, int] | None:
        """A server wrote the marker, and must be able to read the private files of a node that runs as root."""
        try:
            status = (self._root / marker.NAME).stat()
        except FileNotFoundError:
            return None
        return (status.st_uid, status.st_gid) if status.st_uid else None

    @contextmanager
    def _store(self) -> Iterator[LocalStore]:
        """Opened for each request, because a store resolves its root only once. Raises: OSError."""
        from obstore.exceptions import BaseError
        from obstore.store import LocalStore

        try:
            yield LocalStore(self._root.resolve(strict=True))
        except (BaseError, OSError) as error:
            raise _with_error_number(error) from None


def _restrict_and_sync(path: Path, owner: tuple[int, int] | None) -> None:
    path.chmod(0o600)
    with suppress(OSError):  # a file server may decide the owner itself
        users.give(path, owner)
    descriptor = disk.open_file(path, os.O_WRONLY)
    try:
        disk.sync(descriptor)
    finally:
        os.close(descriptor)


def _with_error_number(error: Exception) -> OSError:
    """obstore gives the system's error number only in its text."""
    if isinstance(error, OSError) and error.errno:
        return error
    if match := _ERROR_NUMBER.search(str(error)):
        number = int(match[1])
        return OSError(number, os.strerror(number))
    kind = type(error) if isinstance(error, OSError) else OSError
    return kind(0, str(error).partition("\n")[0])
