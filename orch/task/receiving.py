"""Takes the changed files of `orch run -in` into the working directory, and keeps what was edited in the run.

Each message is a line of JSON. This side begins with `{"sent": {NAME: VERSION}}`, for all that was sent before. The
client then sends each `Change`, after its file's content in parts (`{"bytes": N}`, and N bytes), and lastly
`{"keep_in": DIRECTORY}`. Nothing changes before that line. The reply is a `Report`.

A version is `KIND:DETAIL`, with a file's digest or a link's target as the detail. Only the client and the node compute
digests, because the standard library lacks their hash.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import stat
import sys
from contextlib import suppress
from itertools import chain, count

from .layout import SENT, SENT_FILES, SENT_SINCE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from typing import IO, TypedDict

    class Known(TypedDict, total=False):
        """What was put at a name. An uploaded file has `mtime`, and a sent file `sha256`; both have `size`."""

        version: str
        size: int
        mtime: int
        sha256: str
        is_own: bool
        """The run had written the same itself, so the file is still a result."""

    class Change(TypedDict):
        name: str
        version: str
        mode: int
        uploaded: Known

    class Report(TypedDict):
        kept: dict[str, str]
        """Where each edited file is now."""
        error: str


FILE = "file"
PROGRAM = "program"
"""An executable file."""
LINK = "link"
DIRECTORY = "directory"
ABSENT = "absent"
BLOCK_BYTES = 1 << 20


def kind_of(version: str) -> str:
    return version.partition(":")[0]


def receive(local: str, source: IO[bytes], target: IO[bytes]) -> int:
    """Serve one client. Returns the exit code."""
    report: Report = {"kept": {}, "error": ""}
    incoming = f"{local}/{SENT}/incoming"
    try:
        _write(target, {"sent": {name: known["version"] for name, known in _load(local).items()}})
        first = source.readline()  # before the lock, or two clients could each hold one rank of a gang
        os.makedirs(f"{local}/{SENT}", exist_ok=True)
        with open(f"{local}/{SENT}/lock", "wb") as lock:
            _wait_for(lock)
            shutil.rmtree(incoming, ignore_errors=True)
            os.mkdir(incoming)
            try:
                changes, keep_in = _stage(first, source, incoming)
                _Directory(local, _load(local), keep_in, report["kept"]).apply(changes)
            finally:
                shutil.rmtree(incoming, ignore_errors=True)
    except OSError as error:
        name = os.fsdecode(error.filename2 or error.filename or "").removeprefix(f"{local}/code/")
        report["error"] = f"{name}: {error.strerror}" if name else str(error.strerror)
    except ValueError as error:
        report["error"] = f"the transfer is incomplete or invalid: {error}"
    _write(target, report)
    return 1 if report["error"] else 0


def _wait_for(lock: IO[bytes]) -> None:
    if sys.platform != "win32":
        import fcntl

        fcntl.flock(lock, fcntl.LOCK_EX)


def _write(target: IO[bytes], message: Mapping[str, object]) -> None:
    target.write(json.dumps(message).encode() + b"\n")
    target.flush()


def _load(local: str) -> dict[str, Known]:
    """Without a usable record, the sent files count as edited, which loses nothing."""
    with suppress(FileNotFoundError, ValueError), open(f"{local}/{SENT_FILES}", "rb") as file:
        sent: dict[str, Known] = json.load(file)
        return sent
    return {}


def _stage(first: bytes, source: IO[bytes], incoming: str) -> tuple[list[tuple[Change, str]], str]:
    """The changes, each with the path of its content, and the directory for edited files. Raises: ValueError."""
    changes: list[tuple[Change, str]] = []
    for line in chain([first], iter(source.readline, b"")):
        message = json.loads(line)
        staged = f"{incoming}/{len(changes)}"
        if "keep_in" in message:
            return changes, _checked(message["keep_in"])
        if "bytes" in message:
            with open(staged, "ab") as file:
                file.write(source.read(message["bytes"]))
            continue
        _checked(message["name"])
        kind, _, detail = message["version"].partition(":")
        if kind == LINK:
            os.symlink(detail, staged)
        elif kind in (FILE, PROGRAM):
            open(staged, "ab").close()
            os.chmod(staged, message["mode"])
        changes.append((message, staged))
    raise ValueError("its last line is missing")


def _checked(name: str) -> str:
    if not {"", ".", ".."}.isdisjoint(name.split("/")):
        raise ValueError(f"{name!r} is no path inside a directory")
    return name


def _status(path: str) -> os.stat_result | None:
    try:
        return os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return None


def _is_directory(path: str) -> bool:
    status = _status(path)
    return status is not None and stat.S_ISDIR(status.st_mode)


def _content(path: str) -> str:
    """A file's SHA-256 or a link's target; empty for anything else, and for a file that cannot be read."""
    with suppress(OSError):
        if os.path.islink(path):
            return f"{LINK}:{os.readlink(path)}"
        if os.path.isfile(path):
            digest = hashlib.sha256()
            with open(path, "rb") as file:
                while block := file.read(BLOCK_BYTES):
                    digest.update(block)
            return digest.hexdigest()
    return ""


def _parents(name: str) -> list[str]:
    """Outermost first."""
    parts = name.split("/")
    return ["/".join(parts[:length]) for length in range(1, len(parts))]


class _Directory:
    """The working directory. Each step renames a whole file, so an interruption loses nothing."""

    def __init__(self, local: str, sent: dict[str, Known], keep_in: str, kept: dict[str, str]) -> None:
        self._local = local
        self._top = f"{local}/code"
        self._sent = sent
        self._kept = kept
        places = (f"{local}/{keep_in}/{number}" for number in count(1))
        self._place = next(place for place in places if not os.path.lexists(place))
        since = _status(f"{local}/{SENT_SINCE}")
        self._since = since.st_mtime_ns if since else 0

    def apply(self, changes: Sequence[tuple[Change, str]]) -> None:
        """Raises: OSError."""
        if not changes:
            return
        ordered = sorted(changes, key=lambda pair: pair[0]["name"])
        try:
            self._remove_bytecode(change["name"] for change, _ in ordered)
            for change, _ in reversed(ordered):
                if change["version"] == ABSENT:
                    self._delete(change)
            for change, staged in ordered:
                if change["version"] != ABSENT:
                    self._put(change, staged)
        finally:
            with open(f"{self._local}/{SENT_FILES}.draft", "w") as file:
                json.dump(self._sent, file)
            os.replace(file.name, f"{self._local}/{SENT_FILES}")

    def _remove_bytecode(self, names: Iterable[str]) -> None:
        """Python takes a source of the same size and the same second for unchanged."""
        stems: dict[str, set[str]] = {}
        for name in names:
            if name.endswith(".py"):
                directory, file = os.path.split(name)
                stems.setdefault(f"{self._top}/{directory}/__pycache__", set()).add(file.partition(".")[0])
        for cache, changed in stems.items():
            with suppress(OSError):
                for file in os.listdir(cache):
                    if file.endswith(".pyc") and file.partition(".")[0] in changed:
                        os.unlink(f"{cache}/{file}")

    def _delete(self, change: Change) -> None:
        name = change["name"]
        path = f"{self._top}/{name}"
        is_reachable = all(_is_directory(f"{self._top}/{parent}") for parent in _parents(name))
        if is_reachable and _is_directory(path):
            self._remove_if_empty(path)  # otherwise it has files of the run
        elif is_reachable and self._is_edited(change):
            self._keep(name)
        elif is_reachable and _status(path):
            os.unlink(path)
        self._sent[name] = {"version": ABSENT}

    def _put(self, change: Change, staged: str) -> None:
        name, version = change["name"], change["version"]
        path = f"{self._top}/{name}"
        for parent in _parents(name):
            if not _is_directory(f"{self._top}/{parent}"):
                if _status(f"{self._top}/{parent}"):  # a link might lead into a volume
                    self._keep(parent)
                os.mkdir(f"{self._top}/{parent}")
        if version == DIRECTORY:
            self._make_directory(change)
            return
        known: Known = {"version": version, "size": os.lstat(staged).st_size, "sha256": _content(staged)}
        if _is_directory(path):
            self._remove_if_empty(path)
        if self._is_edited(change):
            if _content(path) == known["sha256"]:
                known["is_own"] = True
            else:
                self._keep(name)
        os.replace(staged, path)
        self._sent[name] = known

    def _make_directory(self, change: Change) -> None:
        path = f"{self._top}/{change['name']}"
        if not _is_directory(path):
            if self._is_edited(change):
                self._keep(change["name"])
            elif _status(path):
                os.unlink(path)
            os.mkdir(path)
        self._sent[change["name"]] = {"version": DIRECTORY}

    def _remove_if_empty(self, path: str) -> None:
        if os.listdir(path) in ([], ["__pycache__"]):
            shutil.rmtree(path)

    def _is_edited(self, change: Change) -> bool:
        """Whether the name has something else than what was uploaded or sent."""
        path = f"{self._top}/{change['name']}"
        status = _status(path)
        known = self._sent.get(change["name"], change["uploaded"])
        if status is None:
            return False
        if known.get("is_own"):
            return True
        if kind_of(known["version"]) == LINK:
            return not stat.S_ISLNK(status.st_mode) or _content(path) != known["version"]
        if not stat.S_ISREG(status.st_mode) or status.st_size != known.get("size"):
            return True
        if "sha256" in known:
            return _content(path) != known["sha256"]
        return status.st_mtime_ns != known.get("mtime") or status.st_ctime_ns > self._since

    def _keep(self, name: str) -> None:
        kept = f"{self._place}/{name}"
        os.makedirs(os.path.dirname(kept), exist_ok=True)
        if os.path.lexists(kept):  # a directory, of which a file has been kept already
            kept = next(f"{kept}.{number}" for number in count(1) if not os.path.lexists(f"{kept}.{number}"))
        os.rename(f"{self._top}/{name}", kept)
        self._kept[name] = kept
