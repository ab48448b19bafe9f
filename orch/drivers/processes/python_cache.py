"""The packages and models that the `python` tasks of one namespace and user share on a node.

Tasks write a cache as they like, and the node cannot know which files a running task needs. So a cache that exceeds its
budget is retired as a whole: later tasks get an empty cache, and the old cache is removed when its last task has ended.
If models alone exceed the budget, the cache stays, and loses its largest models once no task uses it.
The leader has a cache retired when its namespace is deleted or nears `max_stored_bytes`.
"""

from __future__ import annotations

import hashlib
import logging
import secrets
import stat
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from orch.common.platform import users
from orch.model.run_data.names import NodeCache
from orch.model.tenants.shares import NO_NAMESPACE, Pool, eviction_order, why
from orch.node.fs.confined import Confined
from orch.node.fs.disk_space import Access, Use, measure

log: Final = logging.getLogger("orch.runtime")

UNUSED_SECONDS: Final = 7 * 86400
TRIM_SECONDS: Final = 60.0
MODELS: Final = "models"
"""The directory of a cache that tasks see as `~/.cache`."""


def _hashed(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


@final
class PythonCaches:
    """Beside each cache `NAME.INDEX.RANDOM`, the directory `….tasks` has a file for each task that uses it.

    That directory also has the markers `retired` and `namespace/NAME`, which are directories.
    """

    def __init__(self, root: Path, budget_mb: int, *, is_isolated: bool) -> None:
        self.root = root
        self._budget = budget_mb << 20
        self._mode = 0o700 if is_isolated else 0o711
        self._lock = threading.Lock()
        self._trimmed_at = -TRIM_SECONDS
        self._trimming = threading.Lock()
        self._idle_sizes: dict[Path, tuple[int, int]] = {}
        """The size of each cache without tasks, and the time of its last use."""
        self._measured: dict[Path, Use] = {}
        self._at_start: dict[Path, Use] = {}
        """By task directory: the last known size of the cache when the task started."""
        self._exclusive: dict[Path, tuple[str, Use]] = {}
        """The only allocation that has had each cache since that cache had the given size."""

    def acquire(self, name: str, index: int, owner: tuple[int, int] | None, task_id: str, task_dir: str) -> Path:
        """The cache of a namespace and user, named `NAMESPACE/USER`; `index` tells a namespace from its namesakes.

        Raises: OSError.
        """
        with self._lock:
            self.root.mkdir(mode=self._mode, exist_ok=True)
            prefix, cache = f"{_hashed(name)}.{index}.", None
            for found in self._caches(f"{_hashed(name)}.*"):
                if not found.name.startswith(prefix):
                    self._retire(found)
                elif not _is_retired(found):
                    cache = found
            alloc_id = Path(task_dir).parent.name
            if cache is None:
                cache = self.root / f"{prefix}{secrets.token_hex(4)}"
                self._measured[cache] = Use()
                self._exclusive[cache] = (alloc_id, Use())
            elif cache in self._exclusive and self._exclusive[cache][0] != alloc_id:
                del self._exclusive[cache]
            if cache in self._measured:
                self._at_start[Path(task_dir)] = self._measured[cache]
            _tasks(cache).mkdir(mode=0o700, exist_ok=True)
            (_tasks(cache) / "namespace" / name.partition("/")[0]).mkdir(parents=True, exist_ok=True)
            cache.mkdir(mode=0o700, exist_ok=True)
            users.give(cache, owner)
            (_tasks(cache) / _hashed(task_id)).write_text(task_dir, "utf-8")
        return cache

    def release(self, task_id: str) -> None:
        """The task has ended."""
        for entry in self.root.glob(f"*.tasks/{_hashed(task_id)}"):
            with suppress(FileNotFoundError):
                self._at_start.pop(Path(entry.read_text("utf-8")), None)
            entry.unlink(missing_ok=True)

    def trim_soon(self) -> None:
        """Trim in the background, at most once a minute."""
        with self._lock:
            if time.monotonic() - self._trimmed_at < TRIM_SECONDS:
                return
            self._trimmed_at = time.monotonic()
        threading.Thread(target=self.trim, args=(time.time(),), name="python caches", daemon=True).start()

    def trim(self, now: float) -> tuple[NodeCache, ...]:
        """Retire the caches that exceed the budget or were not used for a week, and remove those without tasks.

        Returns the remaining caches, except those that do not name their namespace.
        """
        found = []
        with self._trimming:
            for cache in self._caches("*"):
                with suppress(OSError):
                    size = self._trim(cache, now)
                    for marker in _tasks(cache).glob("namespace/*"):
                        index, is_retired = int(cache.name.split(".")[1]), _is_retired(cache)
                        found.append(
                            NodeCache(
                                name=cache.name,
                                namespace=marker.name,
                                namespace_index=index,
                                size=size,
                                is_retired=is_retired,
                                is_used=_is_used(cache),
                            )
                        )
        return tuple(found)

    def _trim(self, cache: Path, now: float) -> int:
        """Returns the cache's size, which is measured again only after a task has used the cache."""
        _tasks(cache).mkdir(mode=0o700, exist_ok=True)  # a stored cache may lack it
        used_at, was_used = _tasks(cache).stat().st_mtime_ns, _is_used(cache)
        measured_at, size = self._idle_sizes.pop(cache, (0, 0))
        size = size if measured_at == used_at and not was_used else self._measure(cache).apparent_bytes
        if size > self._budget and not _is_retired(cache) and (smaller := self._drop_models(cache, size)) is not None:
            size = smaller
        elif size > self._budget and not _is_retired(cache):
            log.warning("the Python cache %s has %d MiB, over python.cache_mb: retired", cache.name, size >> 20)
            self._retire(cache)
        with self._lock:
            if _is_used(cache) or not (_is_retired(cache) or now - _tasks(cache).stat().st_mtime > UNUSED_SECONDS):
                if not was_used and now - used_at / 1e9 > 1:  # a use within the clock's resolution leaves no trace
                    self._idle_sizes[cache] = (used_at, size)
                return size
            self._retire(cache)
        self._remove(cache)
        return 0

    def _drop_models(self, cache: Path, size: int) -> int | None:
        """Delete the largest entries of an idle cache's `~/.cache`. Returns the size; None if the rest is too large."""
        models = cache / MODELS
        if models.is_symlink() or not models.is_dir():
            return None
        sizes = {entry.name: _size_of(entry) for entry in models.iterdir()}
        if size - sum(sizes.values()) > self._budget:
            return None
        with self._lock:  # no task starts meanwhile
            if _is_used(cache):
                return size
            for name in sorted(sizes, key=sizes.__getitem__, reverse=True):
                if size > self._budget:
                    log.warning("the Python cache %s is over python.cache_mb: %r is removed", cache.name, name)
                    Confined(cache, follow=False).remove(f"{MODELS}/{name}")
                    size -= sizes[name]
        return self._measure(cache).apparent_bytes

    def _measure(self, cache: Path) -> Use:
        self._measured[cache] = use = measure(str(cache), sys.maxsize)
        return use

    def _remove(self, cache: Path) -> None:
        self._measured.pop(cache, None)
        self._exclusive.pop(cache, None)
        for path in (cache, _tasks(cache)):
            Confined(self.root).remove(path.name)

    def written(self) -> dict[str, Use]:
        """By allocation ID: how much a cache has grown while no other allocation had that cache."""
        growth = {}
        for cache in filter(_is_used, self._caches("*")):
            used_at = _tasks(cache).stat().st_mtime_ns
            now = self._measure(cache)
            with self._lock:
                directories = [path for path in _task_directories(cache) if path.exists()]
                for directory in directories:
                    self._at_start.setdefault(directory, now)
                alloc_ids = {directory.parent.name for directory in directories}
                if len(alloc_ids) == 1 and _tasks(cache).stat().st_mtime_ns == used_at:
                    alloc_id, before = self._exclusive.setdefault(cache, (alloc_ids.pop(), now))
                    growth[alloc_id] = now.growth_since(before)
        return growth

    def shared(self) -> dict[Access, Use]:
        """Each cache's growth in an allocation's time, by any writer, less what the last `written` has counted."""
        growth = {}
        for cache in self._caches("*"):
            _, until = self._exclusive.get(cache, ("", self._measured.get(cache, Use())))
            for directory in _task_directories(cache):
                access = Access(cache.resolve(), directory.parent.name)
                growth[access] = until.growth_since(self._at_start.get(directory, until))
        return growth

    def abandon(self, directory: Path) -> None:
        """Retire a cache that an evicted allocation has filled. Overlapping tasks would keep that cache forever."""
        with self._lock, suppress(OSError):  # the disk may be full
            self._retire(self.root / directory.name)
            log.warning("the Python cache %s has filled the disk: retired", directory.name)

    def free_space(self, is_low: Callable[[], bool]) -> None:
        """Remove caches without tasks while the disk `is_low`, those of the largest namespace first."""
        with self._trimming:
            caches = self._caches("*") if is_low() else []
            for cache in eviction_order(caches, _namespace, lambda cache: self._measure(cache).bytes, _is_used):
                if not is_low():
                    return
                with self._lock:
                    if _is_used(cache):
                        continue
                    doomed = cache.rename(cache.with_name(f"evicted.{cache.name}"))  # unlike a marker, needs no space
                log.warning(
                    "the Python cache %s is removed: %s", cache.name, why(Pool.PYTHON_CACHES, _namespace(cache))
                )
                self._remove(doomed)
                self._remove(cache)

    def retire(self, names: Iterable[str]) -> None:
        """Retire these caches for the leader."""
        with self._trimming, self._lock:
            for cache in self._caches("*"):
                if cache.name in names and not _is_retired(cache):
                    log.warning("the namespace of the Python cache %s is gone or over its limit: retired", cache.name)
                    self._retire(cache)

    def task_directories(self, names: Iterable[str]) -> set[Path]:
        """The directories of the tasks that use these caches."""
        with self._lock:
            return {path for cache in self._caches("*") if cache.name in names for path in _task_directories(cache)}

    def _caches(self, pattern: str) -> list[Path]:
        return [path for path in self.root.glob(pattern) if path.suffix != ".tasks"]

    def _retire(self, cache: Path) -> None:
        (_tasks(cache) / "retired").mkdir(parents=True, exist_ok=True)


def _size_of(entry: Path) -> int:
    status = entry.lstat()
    return measure(str(entry), sys.maxsize).apparent_bytes if stat.S_ISDIR(status.st_mode) else status.st_size


def _tasks(cache: Path) -> Path:
    return cache.with_name(f"{cache.name}.tasks")


def _is_retired(cache: Path) -> bool:
    return (_tasks(cache) / "retired").exists()


def _is_used(cache: Path) -> bool:
    """The file of a task that was never released counts until the task's directory is collected."""
    return any(path.exists() for path in _task_directories(cache))


def _task_directories(cache: Path) -> Iterator[Path]:
    for entry in _tasks(cache).glob("*"):
        with suppress(FileNotFoundError):  # the task has just ended
            if entry.is_file():
                yield Path(entry.read_text("utf-8"))


def _namespace(cache: Path) -> str:
    return next((marker.name for marker in _tasks(cache).glob("namespace/*")), NO_NAMESPACE)
