"""Sends a local directory or file as the files of a new version of named data."""

from __future__ import annotations

import os
import posixpath
import stat
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from orch.common.run_data.packing import FileShrank, Packer
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender
from orch.core.run_data.data_trees import is_in_git
from orch.core.run_data.manifest import Entry, Kind, Manifest, chunks_of
from orch.core.run_data.reuse import PackedFiles
from orch.core.run_data.tree import ancestors
from orch.model.errors import BadRequest, ChunksMissing, DataLost
from orch.model.run_data.stored import INPUT_NAME, DataRecord, JobKey
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.transfers import KEPT, OUTAGE_SECONDS, PARTIAL, Meter, open_store, shown
from orch.sdk.launch.uploads.credentials import (
    CREDENTIALS,
    INVITATIONS,
    is_invitation,
    is_named_like_credentials,
    not_uploaded,
    untracked,
)
from orch.sdk.launch.uploads.project_files import LOOSE_LINKS, Stamp, matching_names, stamp_of
from orch.sdk.launch.uploads.upload import TRIES, pack_file

_DIRECTORY_MODE: Final = 0o755
_GIT: Final = ".git"


@final
class DataUpload:
    """All that is below a path, whatever git ignores, except `.git` and untracked credential files.

    A link that stays inside the directory remains a link. Any other link is replaced by its target, as the files of a
    Hugging Face snapshot need.
    """

    def __init__(self, path: Path | None, include: Sequence[str | Path] = ()) -> None:
        """Without a path, the version has only the files of `add_stored`. Raises: BadRequest.

        `include` names credential files to store.
        """
        self._root = Path(os.path.realpath(path or "."))
        self._files: dict[bytes, bytes] = {}
        """The local path of each file; empty for the usual path below the root, which saves memory."""
        self._top = os.fsencode(f"{self._root}{os.sep}")
        self._others: list[Entry] = []
        self._bytes = 0
        self._stored: list[Entry] = []
        self._base_start = 0
        """Where the entries of the base begin in `_stored`."""
        self._sent: Sequence[Entry] = ()
        self._skipped: dict[str, str] = {}
        """With the reasons."""
        if path is None:
            return
        if _is_of_repository(self._root):
            raise BadRequest(f"{shown(str(path))} is part of a git repository's own files, which no version holds")
        try:
            if path.is_dir():
                self._add_tree(_included(self._root, include))
            else:
                self._add_file(str(path), os.fsencode(path.name))
        except OSError as error:
            raise _unreadable(error, path) from None
        if not self._bytes:
            raise BadRequest(". ".join((f"{shown(str(path))} has no data", *self.notes())))

    def notes(self) -> list[str]:
        """A line for each reason why something is not stored."""
        return [
            not_uploaded(reason, sorted(name for name in self._skipped if self._skipped[name] == reason))
            for reason in sorted(set(self._skipped.values()))
        ]

    def _add_tree(self, included: set[str]) -> None:
        suspects: dict[str, Path] = {}
        for name, path, real in self._walk():
            if name in included:
                self._add_file(path, os.fsencode(name))
            elif is_named_like_credentials(f"{self._root.name}/{name}") or (real and is_named_like_credentials(real)):
                suspects[name] = Path(path)
            elif is_invitation(path, name.rpartition("/")[2]):
                self._skipped[name] = INVITATIONS
            else:
                self._add_file(path, os.fsencode(name))
        self._skipped.update(dict.fromkeys(untracked(suspects), CREDENTIALS))
        for name in suspects.keys() - self._skipped.keys():
            self._add_file(str(suspects[name]), os.fsencode(name))
        for link in [entry for entry in self._others if entry.kind is Kind.SYMLINK]:
            name = os.fsdecode(link.path)
            if posixpath.normpath(posixpath.join(name, "..", os.fsdecode(link.target))) in self._skipped:
                self._others.remove(link)
                self._skipped[name] = LOOSE_LINKS

    def _walk(self) -> Iterator[tuple[str, str, str]]:
        """Add the directories and links, and yield each file's name, its path, and its target if it is a link.

        Each waiting directory is a real path. `links` has the directory of each link that was followed to it.
        """
        waiting: list[tuple[Path, str, tuple[Path, ...]]] = [(self._root, "", ())]
        while waiting:
            directory, prefix, links = waiting.pop()
            for child in list(os.scandir(directory)):
                if child.name in (KEPT, _GIT) or child.name.startswith(PARTIAL):
                    continue
                name = prefix + child.name
                if child.is_file(follow_symlinks=False):
                    yield name, child.path, ""
                    continue
                is_link = child.is_symlink()
                real = Path(os.path.realpath(child, strict=True) if is_link else child)
                followed = (*links, directory) if is_link else links
                if is_link and _is_of_repository(real):
                    self._skipped[name] = LOOSE_LINKS
                elif is_link and real.is_relative_to(self._root) and _GIT not in real.parts:
                    target = os.path.relpath(real, self._root / prefix).replace(os.sep, "/")
                    self._others.append(Entry(os.fsencode(name), Kind.SYMLINK, 0o777, target=os.fsencode(target)))
                elif not real.is_dir():
                    _check_regular(child.path, real.stat())
                    yield name, child.path, real.as_posix()
                elif is_link and any(earlier.is_relative_to(real) for earlier in followed):
                    raise BadRequest(
                        f"the link {shown(child.path)} leads to a directory that contains it: remove the link"
                    )
                else:
                    modified = real.stat().st_mtime_ns
                    self._others.append(Entry(os.fsencode(name), Kind.DIRECTORY, _DIRECTORY_MODE, modified))
                    waiting.append((real, f"{name}/", followed))

    def _add_file(self, path: str, name: bytes) -> None:
        status = os.stat(path)
        _check_regular(path, status)
        source = os.fsencode(path)
        self._files[name] = b"" if source == self._top + name else source
        self._bytes += status.st_size

    def add_stored(self, entries: Iterable[Entry]) -> None:
        """Add files whose chunks the namespace has, except where an added file or link takes their place."""
        present = {**{entry.path: entry.kind for entry in (*self._others, *self._stored)}, **dict.fromkeys(self._files)}
        leaves = {path for path, kind in present.items() if kind is not Kind.DIRECTORY}
        wanted = (entry for entry in entries if not is_in_git(entry.path))
        self._stored += (
            entry for entry in wanted if entry.path not in present and leaves.isdisjoint(ancestors([entry.path]))
        )

    def set_base(self, entries: Iterable[Entry]) -> None:
        """Add the files of a version last. After `store`, they replace the earlier base, and no file is read again."""
        if self._sent:
            of_base = {entry.path for entry in self._stored[self._base_start :]}
            self._stored = [entry for entry in self._sent if entry.path not in of_base]
            self._files, self._others, self._bytes, self._sent = {}, [], 0, ()
        self._base_start = len(self._stored)
        self.add_stored(entries)

    def store(self, client: Client, job: JobKey, previous: Callable[[], PackedFiles] = PackedFiles) -> None:
        """Send what the store lacks, and commit the manifest as the upload of `job`. Raises: OrchError.

        `previous` looks up the small files that need not be stored again.
        """
        try:
            with open_store(client, job, OUTAGE_SECONDS) as remote:
                for _ in range(TRIES - 1):
                    with suppress(ChunksMissing):
                        return remote.commit(self._send(remote, previous))
                remote.commit(self._send(remote, previous))
        except OSError as error:
            raise _unreadable(error, self._root) from None

    def _send(self, remote: Remote, previous: Callable[[], PackedFiles]) -> DataRecord:
        with Meter("Uploading", self._bytes) as meter, Sender(remote, meter.advance) as sender:
            if sender.keep(chunks_of(self._stored)):
                raise DataLost("the servers no longer have all of the stored files that the new version needs")
            self._sent = entries = self._pack_all(remote, sender, previous() if self._files else PackedFiles())
            return sender.finish(Manifest.plain(entries), "input", INPUT_NAME)

    def _pack_all(self, remote: Remote, sender: Sender, previous: PackedFiles) -> tuple[Entry, ...]:
        """Which packs are worth keeping is known only at the end, so the files of the other packs are read twice."""
        previous.forget(remote.look_for(previous.packs))
        reusing = Packer(sender, previous)
        self._pack(reusing, self._files)
        entries = (*self._others, *self._stored, *reusing.entries())
        wasteful = previous.wasteful_packs(entries).difference(chunks_of(self._stored))
        packer = Packer(sender)
        self._pack(packer, (entry.path for entry in entries if entry.chunks in wasteful))
        for entry in entries:
            if entry.chunks not in wasteful:
                packer.add(entry)
        return packer.entries()

    def _pack(self, packer: Packer, names: Iterable[bytes]) -> None:
        for name in sorted(names, key=lambda name: name.replace(b"/", b"\0")):  # the order decides the packs
            _pack_unchanging(packer, name, self._files[name] or self._top + name)


def _included(root: Path, patterns: Sequence[str | Path]) -> set[str]:
    """A pattern starts at the directory that is put, as the names of "Not uploaded" do, or at the current directory."""
    included = set()
    for pattern in patterns:
        from_here = Path(pattern).parent.resolve() / Path(pattern).name
        names = matching_names(root, from_here, "the included path") if from_here.is_relative_to(root) else []
        names = names or matching_names(root, pattern, "the included path")
        if not names:
            raise BadRequest(f"nothing in {shown(str(root))} matches the included path {pattern}")
        included.update(names)
    return included


def _is_of_repository(real: Path) -> bool:
    """The objects of git-annex are the data that a checkout's links lead to."""
    return _GIT in real.parts and "/annex/objects/" not in real.as_posix()


def _check_regular(path: str, status: os.stat_result) -> None:
    if not stat.S_ISREG(status.st_mode):
        raise BadRequest(f"{shown(path)} is a socket, a pipe or a device, which named data cannot hold")


def _pack_unchanging(packer: Packer, name: bytes, path: bytes) -> None:
    """Raises: BadRequest if the file has changed meanwhile, since its blocks may then be of different saves."""
    with suppress(FileShrank):
        if pack_file(packer, name, path) == _stamp(path):
            return
    raise BadRequest(
        f"{shown(os.fsdecode(path))} changed while it was read, so no version was made: "
        "wait until nothing writes the file, or put a copy"
    )


def _stamp(path: bytes) -> Stamp:
    """From a descriptor, as in `pack_file`: on Windows, the status of a path can differ from that."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return stamp_of(os.fstat(descriptor))
    finally:
        os.close(descriptor)


def _unreadable(error: OSError, path: Path) -> BadRequest:
    return BadRequest(f"cannot read {shown(os.fsdecode(error.filename or path))}: {error.strerror or error.args[0]}")
