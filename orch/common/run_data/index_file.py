"""A server's copy of the index objects, in SQLite, for lookups by digest. The file may be deleted at any time.

Each statement handles a whole batch. Python's driver gives up the interpreter lock for every row, and a busy event loop
would then make each row wait.
"""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, final

from orch.common.run_data.disk import make_private_directory
from orch.core.run_data import index_objects
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.index_objects import ENTRY_BYTES
from orch.model.errors import StorageError
from orch.model.run_data.segments import STRIDE
from orch.model.run_data.stored import DIGEST_BYTES

PREFIX: Final = 6
"""The bytes of a digest that are a key."""
SHARD: Final = 2
"""The keys that start with the same so many bytes are counted together, because SQLite has no checksums."""

_SCHEMA: Final = """
PRAGMA locking_mode = EXCLUSIVE;
PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
PRAGMA journal_size_limit = 67108864;
PRAGMA cache_size = -16384;
PRAGMA temp_store = MEMORY;
CREATE TABLE IF NOT EXISTS segments (id INTEGER PRIMARY KEY);
CREATE TABLE IF NOT EXISTS entries (address INTEGER PRIMARY KEY, entry BLOB);
CREATE TABLE IF NOT EXISTS keys (prefix BLOB, address INTEGER, PRIMARY KEY (prefix, address)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS shards (shard BLOB PRIMARY KEY, size INTEGER) WITHOUT ROWID;
CREATE TEMP TABLE batch (prefix BLOB, address INTEGER);
"""
_ITEMS: Final = """
WITH RECURSIVE numbers (n) AS (VALUES (0) UNION ALL SELECT n + 1 FROM numbers WHERE (n + 1) * :width < length(:data)),
items (n, item) AS (SELECT n, substr(:data, n * :width + 1, :width) FROM numbers)
"""
_OF_SEGMENT: Final = f"address BETWEEN :id * {STRIDE} AND :id * {STRIDE} + {STRIDE - 1}"
_FILL_BATCH: Final = f"INSERT INTO batch SELECT substr(entry, 1, {PREFIX}), address FROM entries WHERE {_OF_SEGMENT}"
_COUNT_BATCH: Final = f"""
INSERT INTO shards SELECT substr(prefix, 1, {SHARD}), ? * count(*) FROM batch GROUP BY 1
ON CONFLICT (shard) DO UPDATE SET size = size + excluded.size
"""
_FIND: Final = f"""{_ITEMS}
SELECT group_concat(keys.address || ':' || hex(entry))
FROM items CROSS JOIN keys ON prefix = item LEFT JOIN entries ON entries.address = keys.address
"""
_COUNT_BAD_SHARDS: Final = f"""{_ITEMS}
SELECT count(*) FROM items WHERE coalesce((SELECT size FROM shards WHERE shard = substr(item, 1, {SHARD})), 0) != (
    SELECT count(*) FROM keys CROSS JOIN entries USING (address)
    WHERE prefix BETWEEN substr(item, 1, {SHARD}) AND item AND substr(entry, 1, {PREFIX}) = prefix
)
"""


class Damaged(StorageError):
    """The file was damaged, and is now empty."""


@final
class IndexFile:
    """Thread-safe. Methods block, and raise StorageError."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / "index.sqlite"
        self._lock = threading.Lock()
        self._database: sqlite3.Connection | None = None
        self._is_closed = False
        self.ids: frozenset[int] = frozenset()
        """The segments in the file, once the file is open."""

    def open(self) -> None:
        with self._transaction():
            pass

    def close(self) -> None:
        self._is_closed = True
        if self._lock.locked() and (database := self._database) is not None:
            with suppress(sqlite3.Error):
                database.interrupt()
        with self._lock:
            self._disconnect()

    def add(self, contents: Mapping[int, bytes]) -> None:
        """Add verified index objects, by their segments' IDs."""
        insert = f"{_ITEMS} INSERT INTO entries SELECT :id * {STRIDE} + n, item FROM items"
        with self._transaction() as database:
            database.execute("DELETE FROM batch")
            for segment_id in contents.keys() - self.ids:
                database.execute("INSERT INTO segments VALUES (?)", (segment_id,))
                database.execute(insert, {"id": segment_id, "data": contents[segment_id], "width": ENTRY_BYTES})
                database.execute(_FILL_BATCH, {"id": segment_id})
            # For a statement that can fail, SQLite would keep the old content of every changed page in memory.
            database.execute("INSERT OR IGNORE INTO keys SELECT * FROM batch ORDER BY prefix")
            database.execute(_COUNT_BATCH, (1,))
            database.commit()
            self.ids = self.ids.union(contents)

    def remove(self, ids: Collection[int]) -> None:
        with self._transaction() as database:
            self.ids = self.ids.difference(ids)
            database.execute("DELETE FROM batch")
            for segment_id in ids:
                database.execute("DELETE FROM segments WHERE id = ?", (segment_id,))
                database.execute(_FILL_BATCH, {"id": segment_id})
                database.execute(f"DELETE FROM entries WHERE {_OF_SEGMENT}", {"id": segment_id})
            database.execute("DELETE FROM keys WHERE (prefix, address) IN (SELECT * FROM batch)")
            database.execute(_COUNT_BATCH, (-1,))

    def content(self, segment_id: int, digest: bytes) -> bytes:
        """A verified index object; empty if the file lacks the segment."""
        with self._transaction() as database:
            if segment_id not in self.ids:
                return b""
            query = f"SELECT group_concat(address || ':' || hex(entry)) FROM entries WHERE {_OF_SEGMENT}"
            entries = _parsed(database.execute(query, {"id": segment_id}).fetchone()[0])
            content = b"".join(entries[address] for address in sorted(entries))
            _require(digest_of(content) == digest)
            return content

    def find(self, digests: Collection[bytes], is_careful: bool) -> tuple[dict[int, bytes], frozenset[int]]:
        """The entries with these digests by address, and the segments that were searched.

        Damage can hide an entry, unless the search `is_careful`, which takes longer.
        """
        wanted = set(digests)
        with self._transaction() as database:
            entries = _parsed(database.execute(_FIND, _prefixes(wanted, PREFIX)).fetchone()[0])
            _require(all(map(index_objects.is_intact, entries.keys(), entries.values(), strict=True)))
            if is_careful:
                _require(not database.execute(_COUNT_BAD_SHARDS, _prefixes(wanted, SHARD)).fetchone()[0])
            return {address: entry for address, entry in entries.items() if entry[:DIGEST_BYTES] in wanted}, self.ids

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            if self._is_closed:
                raise StorageError("the server is stopping")
            try:
                with self._discarding_damage(), self._database or self._connect() as database:
                    yield database
            except (sqlite3.Error, OSError) as error:
                self._disconnect()
                raise StorageError(f"cannot use the index of run data in {self._path}: {error}") from None

    @contextmanager
    def _discarding_damage(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.DatabaseError, ValueError) as error:
            if isinstance(error, sqlite3.OperationalError) and getattr(error, "sqlite_errorname", "") != "SQLITE_ERROR":
                raise  # such as a full disk
            self._disconnect()
            for path in self._path.parent.iterdir():
                path.unlink()
            raise Damaged(
                f"the index of run data in {self._path} was damaged ({error}), and is being rebuilt"
            ) from None

    def _connect(self) -> sqlite3.Connection:
        make_private_directory(self._path.parent)
        self._database = database = sqlite3.connect(self._path, check_same_thread=False)
        database.executescript(_SCHEMA)
        ids = database.execute("SELECT group_concat(id, ' ') FROM segments").fetchone()[0] or ""
        self.ids = frozenset(map(int, ids.split()))
        return database

    def _disconnect(self) -> None:
        self.ids = frozenset()
        database, self._database = self._database, None
        if database is not None:
            database.close()


def _prefixes(digests: Iterable[bytes], length: int) -> dict[str, object]:
    """For each digest, the greatest key that has its first `length` bytes."""
    prefixes = sorted({digest[:length].ljust(PREFIX, b"\xff") for digest in digests})
    return {"data": b"".join(prefixes), "width": PREFIX}


def _parsed(text: str | None) -> dict[int, bytes]:
    pairs = (item.split(":") for item in text.split(",")) if text else ()
    return {int(address): bytes.fromhex(entry) for address, entry in pairs}


def _require(is_intact: bool) -> None:
    if not is_intact:
        raise ValueError("a checksum does not match")
