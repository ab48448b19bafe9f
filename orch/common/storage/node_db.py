"""What a node keeps across a restart: its allocations, task handles and small settings.

One SQLite file with a write-ahead log. Writers pass their rows to one thread, which commits all waiting rows in one
transaction, so a thousand starting tasks cost a few syncs a second. A row that is corrupt or from a newer release is
moved to a quarantine table. A corrupt file is renamed and replaced by an empty database; a locked file or a full disk
is an error, and changes nothing.
"""

from __future__ import annotations

import logging
import queue
import sqlite3
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path
from typing import Final, final

import msgspec

from orch.common.interfaces import Write
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import StorageError

log: Final = logging.getLogger("orch.storage")


FORMAT_VERSION: Final = 1
LOCK_SECONDS: Final = 5.0
"""How long to wait for another program's lock on the file."""
BUSY: Final = 4
"""After a transaction with this many writes, the writer pauses to collect a larger batch."""
BUSY_DELAY: Final = 0.005
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS records (kind TEXT, key TEXT, value BLOB, PRIMARY KEY (kind, key)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS quarantine (kind TEXT, key TEXT, value BLOB, reason TEXT);
"""


class _CorruptError(sqlite3.DatabaseError):
    """SQLite's integrity check failed, or the schema is not the one that was written."""


def _is_corruption(error: sqlite3.DatabaseError) -> bool:
    primary_code = getattr(error, "sqlite_errorcode", 0) & 0xFF
    return isinstance(error, _CorruptError) or primary_code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


@final
class NodeDatabase:
    """Records by kind and key. `put` returns once the rows are durable."""

    def __init__(self, path: Path, on_failed_write: Callable[[], None] = lambda: None) -> None:
        """`on_failed_write` is called for each transaction that fails: most writers do not wait for their result."""
        self.notices: tuple[str, ...] = ()
        self._on_failed_write = on_failed_write
        self._logged = ""
        """The error of the last transaction. A full disk fails every write, and is logged once."""
        self._path = path
        self._connection = self._open()
        self._lock = threading.Lock()
        self._waiting: queue.SimpleQueue[tuple[tuple[Write, ...], Future[None]] | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._write_all, name="node database", daemon=True)
        self._thread.start()

    def put(self, *writes: Write) -> None:
        """Store these rows atomically.

        Raises: StorageError when the write fails.
        """
        self.put_later(*writes).result()

    def put_later(self, *writes: Write) -> Future[None]:
        """Queue these rows behind earlier writes; the result completes when they are on disk."""
        done: Future[None] = Future()
        self._waiting.put((writes, done))
        return done

    def read[T](self, kind: str, record: type[T]) -> dict[str, T]:
        """All readable rows of a kind; the others are quarantined."""
        with self._lock:
            rows = self._connection.execute("SELECT key, value FROM records WHERE kind = ?", (kind,)).fetchall()
        found: dict[str, T] = {}
        for key, value in rows:
            try:
                if value[0] != FORMAT_VERSION:
                    raise StorageError(f"format {value[0]} belongs to another version of orch")
                found[key] = unpack(value[1:], record)
            except (msgspec.MsgspecError, StorageError, ValueError, IndexError, TypeError) as error:
                self._quarantine(kind, key, value, str(error))
        return found

    def close(self) -> None:
        """Flush pending writes and close the file."""
        self._waiting.put(None)
        self._thread.join()
        self._connection.close()

    def _open(self) -> sqlite3.Connection:
        try:
            try:
                return self._connect()
            except sqlite3.DatabaseError as error:
                if not _is_corruption(error):
                    raise
                self._archive(error)
                return self._connect()
        except (sqlite3.Error, OSError) as error:
            raise StorageError(
                f"cannot open {self._path}: {error}. The file was kept. Free disk space, or stop the program that "
                "has locked the file, and start the agent again"
            ) from error

    def _archive(self, error: sqlite3.DatabaseError) -> None:
        """The write-ahead log stays with the file: it may hold the newest rows."""
        archived = self._path.with_suffix(f".unreadable-{time.time_ns()}")
        for suffix in ("-wal", "-shm", ""):
            with suppress(FileNotFoundError):
                self._path.with_name(self._path.name + suffix).rename(archived.with_name(archived.name + suffix))
        self._notice(
            f"{self._path} could not be read ({error}): kept as {archived.name}, starting with an empty database"
        )

    def _notice(self, text: str) -> None:
        log.error("%s", text)
        self.notices = (*self.notices, text)

    def _connect(self) -> sqlite3.Connection:
        self._make_private()
        connection = sqlite3.connect(self._path, timeout=LOCK_SECONDS, check_same_thread=False, isolation_level=None)
        connection.text_factory = lambda text: text.decode(errors="replace")  # or one damaged key would hide all rows
        try:
            connection.execute("PRAGMA journal_mode = WAL")
            connection.execute("PRAGMA synchronous = FULL")
            problem = connection.execute("PRAGMA quick_check(1)").fetchone()[0]
            if problem != "ok":
                raise _CorruptError(problem)
            connection.executescript(_SCHEMA)
            columns = {name for _, name, *_ in connection.execute("PRAGMA table_info(records)")}
            if not columns >= {"kind", "key", "value"}:
                raise _CorruptError("the table of records lacks a column")
        except UnicodeDecodeError:  # SQLite's error quotes the damaged schema
            connection.close()
            raise _CorruptError("the schema is malformed") from None
        except BaseException:
            connection.close()
            raise
        return connection

    def _make_private(self) -> None:
        """SQLite gives its `-wal` and `-shm` files the mode of the database, so that mode is set before they exist.

        Existing files get that mode too.
        """
        self._path.touch(mode=0o600)
        for path in self._path.parent.glob(f"{self._path.stem}.*"):
            path.chmod(0o600)

    def _quarantine(self, kind: str, key: str, value: bytes, reason: str) -> None:
        with self._lock, suppress(sqlite3.OperationalError):  # on a full disk the row stays, and is skipped again
            self._connection.execute("INSERT INTO quarantine VALUES (?, ?, ?, ?)", (kind, key, value, reason))
            self._connection.execute("DELETE FROM records WHERE kind = ? AND key = ?", (kind, key))
        self._notice(f"{self._path}: the {kind} {key} could not be read ({reason}): quarantined")

    def _write_all(self) -> None:
        while True:
            batch = [self._waiting.get()]
            while not self._waiting.empty():
                batch.append(self._waiting.get())
            jobs = [job for job in batch if job is not None]
            if jobs:
                self._commit(jobs)
            if len(jobs) < len(batch):
                return
            if len(jobs) >= BUSY:
                time.sleep(BUSY_DELAY)

    def _commit(self, jobs: list[tuple[tuple[Write, ...], Future[None]]]) -> None:
        error: StorageError | None = None
        try:
            with self._lock:
                self._connection.execute("BEGIN")
                newest = {(write.kind, write.key): write for writes, _ in jobs for write in writes}
                for write in newest.values():
                    self._write(write)
                self._connection.execute("COMMIT")
        except Exception as problem:
            error = StorageError(f"cannot write {self._path}: {problem}")
            with self._lock, suppress(sqlite3.Error):
                self._connection.rollback()
            is_bug = not isinstance(problem, sqlite3.Error)
            if is_bug and len(jobs) > 1:  # a record that cannot be encoded fails only its own writer
                for job in jobs:
                    self._commit([job])
                return
            if str(error) != self._logged:
                log.error("%s", error, exc_info=is_bug)
            self._on_failed_write()
        self._logged = str(error or "")
        for _, done in jobs:
            if error is None:
                done.set_result(None)
            else:
                done.set_exception(error)

    def _write(self, write: Write) -> None:
        if write.value is None:
            self._connection.execute("DELETE FROM records WHERE kind = ? AND key = ?", (write.kind, write.key))
        else:
            value = bytes((FORMAT_VERSION,)) + pack(write.value)
            self._connection.execute("INSERT OR REPLACE INTO records VALUES (?, ?, ?)", (write.kind, write.key, value))
