"""Applies what a run wrote and deleted to a local directory, by comparing the upload, the run and the local files.

The run is not trusted. No path is opened through a link, and no local file is written in place. Nothing changes until
all content that the store still has is fetched.
"""

from __future__ import annotations

import errno
import itertools
import os
import re
import shutil
import stat
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from orch.common.platform import WINDOWS
from orch.common.run_data.packing import Hash, Salvage
from orch.common.run_data.transfer import Source
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import PACKED_BYTES, Entry, Kind
from orch.model.errors import DataLost, OrchError
from orch.sdk.launch.downloads.staging import Staging, local_digest, make_ignored_directory
from orch.sdk.launch.transfers import KEPT, MAX_NAMED, PARTIAL, listed, parents, shown
from orch.sdk.launch.uploads.project_files import Stamp, stamp_of

_RESERVED: Final = re.compile(rf"/(\.git|git~\d|{re.escape(KEPT)}|{re.escape(PARTIAL)}[^/]*)[. ]*/", re.IGNORECASE)
_INVISIBLE: Final = re.compile("[\u200c-\u200f\u202a-\u202e\u206a-\u206f\ufeff]")
"""HFS+ ignores these characters in names."""
_NOT_ON_WINDOWS: Final = re.compile(
    r'[\x00-\x1f\\:*?"<>|]|[. ]/|/(con|conin\$|conout\$|prn|aux|nul|(com|lpt)[\d¹²³]) *[./]', re.IGNORECASE
)
_PLAIN_NAME: Final = re.compile(r"[\w.,=+ -]{0,200}\w", re.ASCII)
_JUNCTION: Final = 0xA0000003


def why_unwritable(name: str, *, is_windows: bool = WINDOWS) -> str:
    """Why a download leaves this path alone; empty for an ordinary path."""
    if _RESERVED.search(f"/{name if name.isascii() else _INVISIBLE.sub('', name)}/"):
        return "paths of git or orch"
    if is_windows and _NOT_ON_WINDOWS.search(f"/{name}/"):
        return "names that Windows does not allow"
    return ""


@final
class Checkout:
    """One download. Names are paths from `root`, with `/`. `digest_block` is the hash of the files' entries.

    `is_mirror`: the directory is a copy of named data. Removed files then leave no copy, and the user's edits are kept
    beside the directory, where no loader takes them for data.
    """

    def __init__(self, root: Path, job_id: str, *, digest_block: Hash = digest_of, is_mirror: bool = False) -> None:
        self._is_mirror = is_mirror
        self._digest_block = digest_block
        self.given_root = root
        self._root = Path(os.path.realpath(root))
        self._prefix = os.path.join(self._root, "")
        self._job_id = job_id
        self._directories: dict[str, bool] = {}
        """Whether a name, and each name above it, is a real directory."""
        self._replaceable: dict[str, tuple[Stamp, bytes | None]] = {}
        self._kept_root = self._root
        self._kept_directory = ""
        self._kept: list[str] = []
        self._deleted: list[str] = []
        self._outdated: list[str] = []
        self._spared: list[str] = []
        self._different: list[str] = []
        self._lost: list[str] = []
        self._skipped: dict[str, str] = {}
        self._skipped_links: dict[str, str] = {}

    def apply(
        self,
        source: Source,
        written: Mapping[str, Entry],
        removed: Mapping[str, Entry],
        unchanged: Mapping[str, Entry] | None = None,
    ) -> list[str]:
        """Returns the names of the run's files and links that the directory now has. Of the `unchanged` uploads, only
        those that the directory lacks are written and returned.

        Raises: DataLost after writing the intact files; OSError, OrchError.
        """
        written = self._writable({**self._lacking(unchanged or {}), **written})
        removed = self._writable(removed)
        directories = {name for name, entry in written.items() if entry.kind is Kind.DIRECTORY}
        for parent in {name.rpartition("/")[0] for name in written} - {""}:
            directories.update((parent, *parents(parent)))
        for name in sorted(directories):
            self._check_directory(name)
            if name in written and written[name].kind is not Kind.DIRECTORY:
                self._skipped[name] = "also written as a directory"
        leaves = {name: entry for name, entry in written.items() if name not in directories}
        equal = {name for name, entry in leaves.items() if not self._differs(name, entry)}
        files = {name: entry for name, entry in leaves.items() if entry.kind is Kind.FILE and name not in equal}
        links = {name: entry for name, entry in leaves.items() if entry.kind is Kind.SYMLINK and name not in equal}
        bundles = self._bundles(files)
        salvage = Salvage(source)
        with Staging(self._root, self._job_id, self._digest_block) as staging:
            bundled = [[files[name] for name in names] for names in bundles.values()]
            lost = staging.fetch(salvage, list(files.values()), bundled)
            self._lost = sorted(name for name, entry in files.items() if entry.path in lost)
            if self._lost:
                files = {name: entry for name, entry in files.items() if entry.path not in lost}
                bundles = {}
                removed = {}  # a lost file may have been the replacement of a deleted file
            self._directories.clear()
            for name in sorted(removed.keys() - leaves.keys(), reverse=True):
                self._remove(name, removed[name])
            for name in sorted(directories):
                if name in bundles and self._move_bundle(
                    os.path.dirname(staging.path_of(files[bundles[name][0]])), name
                ):
                    for moved in bundles[name]:
                        del files[moved]
                self._make_directory(name, written.get(name))
            for name, entry in files.items():
                self._make_way(name)
                _move(staging.path_of(entry), self._prefix + name)
            for name in equal:
                self._set_time(name, leaves[name])
            self._make_links(links)
        if self._lost:
            intact = len(leaves) - len(self._lost) - len(self._skipped_links)
            cause = next(iter(salvage.losses.values()))
            raise DataLost(f"downloaded {intact} intact file(s), but not {listed(self._lost)}: {cause}")
        return [name for name in leaves if name not in self._skipped_links]

    def notes(self) -> list[str]:
        """What the user must know besides the files, also after an error."""
        lines = [
            f"Not downloaded ({reason}): {listed([name for name, why in self._skipped.items() if why == reason])}"
            for reason in dict.fromkeys(self._skipped.values())
        ]
        links = list(self._skipped_links)
        lines += [f"Not downloaded: {shown(name)} {self._skipped_links[name]}" for name in links[:MAX_NAMED]]
        if len(self._lost) > MAX_NAMED:  # more than the error names
            lines += [f"Not downloaded (lost): {shown(name)}" for name in self._lost]
        kept = (self._kept_root if self._is_mirror else self.given_root) / self._kept_directory
        what = "Local files with other content" if self._is_mirror else "Local versions that the run never saw"
        for text, names in (
            ("Not downloaded (further links)", links[MAX_NAMED:]),
            ("Deleted, as the run did", self._deleted),
            ("Removed from the earlier download", self._outdated),
            ("Unchanged by the run, but different here and so not replaced", self._different),
            ("Deleted by the run, but changed here and so not deleted", self._spared),
            (f"{what} are in {kept}", self._kept),
        ):
            if names:
                lines.append(f"{text}: {listed(sorted(names))}")
        if self._deleted:
            lines.append(f"Copies of the deleted files are in {kept}")
        return lines

    # --- comparing -------------------------------------------------------------------------------------------------

    def _writable(self, entries: Mapping[str, Entry]) -> dict[str, Entry]:
        self._skipped.update((name, reason) for name in entries if (reason := why_unwritable(name)))
        return {name: entry for name, entry in entries.items() if name not in self._skipped}

    def _lacking(self, unchanged: Mapping[str, Entry]) -> dict[str, Entry]:
        """The entries that can be written without moving anything away. Also notes the local files that differ."""
        lacking = {}
        for name, entry in unchanged.items():
            status = self._status(name)
            if status is None:
                if all(self._is_directory(parent) or self._status(parent) is None for parent in parents(name)):
                    lacking[name] = entry
            elif entry.kind is Kind.FILE and stat.S_ISREG(status.st_mode):
                is_original = status.st_mtime_ns == entry.mtime_ns
                if status.st_size != entry.size or not (is_original or self._digest(name, status) == entry.digest):
                    self._different.append(name)
        return lacking

    def _status(self, name: str) -> os.stat_result | None:
        """None if the path does not exist, or only through a link."""
        if not self._is_directory(name.rpartition("/")[0]):
            return None
        try:
            return os.lstat(self._prefix + name)
        except FileNotFoundError:
            return None

    def _is_directory(self, name: str) -> bool:
        if not name:
            return True
        if name not in self._directories:
            unknown = [name, *itertools.takewhile(lambda parent: parent not in self._directories, parents(name))]
            for path in reversed(unknown):
                status = self._status(path)
                self._directories[path] = status is not None and stat.S_ISDIR(status.st_mode) and not _is_link(status)
        return self._directories[name]

    def _digest(self, name: str, status: os.stat_result) -> bytes | None:
        with suppress(OSError):
            if stat.S_ISREG(status.st_mode):
                return local_digest(self._prefix + name, self._digest_block)
            return digest_of(os.fsencode(os.readlink(self._prefix + name)))
        return None

    def _leads_outside(self, name: str) -> bool:
        try:
            path = Path(os.path.realpath(self._prefix + name))
        except RecursionError:  # a chain of more links than any system follows
            return True
        if not path.is_relative_to(self._root):
            return True
        return bool(why_unwritable(path.relative_to(self._root).as_posix(), is_windows=False))

    def _check_directory(self, name: str) -> None:
        status = self._status(name)
        if status is not None and _is_link(status) and self._leads_outside(name):
            raise OrchError(
                f"cannot write the output {shown(name)}: the local path is a link that leaves {self._root}; "
                "choose another directory"
            )

    def _differs(self, name: str, entry: Entry) -> bool:
        """Also notes whether the local file may be replaced without a copy."""
        status = self._status(name)
        if status is None:
            return True
        if self._is_directory(name):
            if any(".git" in (*inner, *files) for _, inner, files in os.walk(self._prefix + name)):
                raise OrchError(f"the output {shown(name)} would replace a git repository; choose another directory")
            return True
        is_file = entry.kind is Kind.FILE
        if is_file and not entry.uploaded_digest and status.st_size != entry.size:
            return True
        digest = self._digest(name, status)
        is_equal = stat.S_ISREG(status.st_mode) == is_file and digest == digest_of_entry(entry)
        if is_equal or digest == entry.uploaded_digest:
            self._replaceable[name] = stamp_of(status), digest
        if not is_equal or not is_file:
            return not is_equal
        return not WINDOWS and bool((status.st_mode ^ entry.mode) & stat.S_IXUSR)

    def _bundles(self, files: Mapping[str, Entry]) -> dict[str, list[str]]:
        """The small files of each new directory, which one rename puts in place.

        No file system can take two names of a bundle for the same file.
        """
        by_directory: defaultdict[str, list[str]] = defaultdict(list)
        for name, entry in files.items():
            directory, _, base = name.rpartition("/")
            if entry.size < PACKED_BYTES and _PLAIN_NAME.fullmatch(base):
                by_directory[directory].append(name)
        bundles = {}
        for directory, names in by_directory.items():
            distinct = list({name.lower(): name for name in names}.values())
            if len(distinct) > 1 and not self._is_directory(directory):
                bundles[directory] = distinct
        return bundles

    # --- changing --------------------------------------------------------------------------------------------------

    def _remove(self, name: str, entry: Entry) -> None:
        status = self._status(name)
        if status is None:
            return
        if self._is_directory(name):
            if entry.kind is Kind.DIRECTORY:
                with suppress(OSError):  # the directory has files that the run did not delete
                    os.rmdir(self._prefix + name)
                    self._directories[name] = False
        elif self._digest(name, status) in (entry.uploaded_digest, entry.digest, digest_of_entry(entry)):
            if self._is_mirror:
                os.unlink(self._prefix + name)
                self._outdated.append(name)
            else:
                self._keep(name, into=self._deleted)
        elif self._is_mirror:
            self._keep(name, into=self._kept)
        else:
            self._spared.append(name)

    def _move_bundle(self, staged: str, name: str) -> bool:
        """The parent is a real directory. False if the name is taken, or is on another mount."""
        if self._status(name) is None:
            with suppress(OSError):
                os.rename(staged, self._prefix + name)
                return True
        return False

    def _make_directory(self, name: str, entry: Entry | None) -> None:
        """The parent is a real directory."""
        self._directories.pop(name, None)
        if self._is_directory(name):
            return
        status = self._status(name)
        if status is not None and entry is not None and self._digest(name, status) == entry.uploaded_digest:
            self._keep(name, into=self._deleted)
        elif status is not None:
            self._keep(name, into=self._kept)
        os.makedirs(self._prefix + name, exist_ok=True)
        self._directories[name] = True

    def _make_way(self, name: str) -> None:
        """Afterwards the name is free, or has a file that may be replaced."""
        status = self._status(name)
        if status is None:
            return
        if name in self._replaceable:
            stamp, digest = self._replaceable[name]
            if stamp == stamp_of(status) or digest == self._digest(name, status):
                return
        if self._is_directory(name) and not os.listdir(self._prefix + name):
            os.rmdir(self._prefix + name)
        else:
            self._keep(name, into=self._kept)
        self._directories[name] = False

    def _set_time(self, name: str, entry: Entry) -> None:
        """For a file that has the run's content already."""
        status = self._status(name)
        is_unchanged = status is not None and status.st_nlink == 1 and self._replaceable[name][0] == stamp_of(status)
        if is_unchanged and entry.kind is Kind.FILE:
            with suppress(OSError, OverflowError):
                os.utime(self._prefix + name, ns=(entry.mtime_ns, entry.mtime_ns))

    def _choose_kept_directory(self) -> None:
        """A mirror whose parent cannot be written, such as a container's volume, has no other place than itself."""
        if self._is_mirror and os.access(self._root.parent, os.W_OK) and not os.path.ismount(self._root):
            self._kept_root = self._root.parent
        make_ignored_directory(self._kept_root / KEPT)
        stem = re.sub(r"[^A-Za-z0-9_-]", "_", self._job_id)[:100]
        candidates = (f"{KEPT}/{stem}-{number}" for number in itertools.count(1))
        self._kept_directory = next(path for path in candidates if not os.path.lexists(self._kept_root / path))

    def _keep(self, name: str, *, into: list[str]) -> None:
        if not self._kept_directory:
            self._choose_kept_directory()
        prefix = os.path.join(self._kept_root, "")
        copy = f"{self._kept_directory}/{name}"
        if os.path.lexists(prefix + copy):  # a directory, some of whose files were deleted before
            numbered = (f"{copy}.{number}" for number in itertools.count(2))
            copy = next(path for path in numbered if not os.path.lexists(prefix + path))
        if not _is_free_of_links(prefix, copy):
            raise OrchError(f"the output {shown(name)} collides with another output on this file system")
        for parent in reversed(list(parents(copy))):  # `os.makedirs` is recursive
            with suppress(FileExistsError):
                os.mkdir(prefix + parent)
        shutil.move(self._prefix + name, prefix + copy)
        into.append(name)

    def _make_links(self, links: Mapping[str, Entry]) -> None:
        made = {}
        for name, entry in links.items():
            target = decoded(entry.target)
            outside = f"links to {shown(target)}, outside the outputs"
            parent = name.rpartition("/")[0]
            self._directories.clear()  # where case does not count, an earlier link may have replaced a directory
            if not _stays_inside(name, target) or not self._is_directory(parent):
                self._skipped_links[name] = outside
                continue
            draft = f"{parent or '.'}/{PARTIAL}{os.urandom(8).hex()}"
            try:
                os.symlink(target.replace("/", os.sep), self._prefix + draft)
            except OSError as error:  # Windows needs a privilege
                self._skipped_links[name] = f"is a link, which cannot be created here: {error.strerror}"
                continue
            if self._leads_outside(draft):
                os.unlink(self._prefix + draft)
                self._skipped_links[name] = outside
                continue
            self._make_way(name)
            os.replace(self._prefix + draft, self._prefix + name)
            made[name] = outside
        self._directories.clear()
        for name in [name for name in made if self._leads_outside(name)]:  # through a link that was made later
            if self._status(name) is not None:
                os.unlink(self._prefix + name)
            self._skipped_links[name] = made[name]


def decoded(path: bytes) -> str:
    """A manifest's path as a local name. `os.fsdecode` would fail on Windows for bytes that are not UTF-8."""
    return path.decode("utf-8", "surrogateescape") if WINDOWS else os.fsdecode(path)


def digest_of_entry(entry: Entry) -> bytes:
    """Of a file's content or a link's target; empty for a directory."""
    return digest_of(entry.target) if entry.kind is Kind.SYMLINK else entry.digest


def _is_link(status: os.stat_result) -> bool:
    return stat.S_ISLNK(status.st_mode) or getattr(status, "st_reparse_tag", 0) == _JUNCTION


def _is_free_of_links(prefix: str, name: str) -> bool:
    return not any(os.path.islink(prefix + parent) for parent in parents(name))


def _stays_inside(name: str, target: str) -> bool:
    """A `..` may only lead the target: after a name, which may become a link, `..` could lead anywhere."""
    steps = [step for step in target.split("/") if step not in ("", ".")]
    ups = steps.count("..")
    is_relative = bool(target) and not target.startswith("/")
    rest = steps[ups:]
    return is_relative and ups <= name.count("/") and ".." not in rest and not why_unwritable("/".join(rest))


def _move(staged: str, target: str) -> None:
    try:
        os.replace(staged, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        draft = f"{os.path.dirname(target)}/{PARTIAL}{os.path.basename(staged)}"  # the target is on another mount
        shutil.move(staged, draft)
        os.replace(draft, target)
