"""Converts the tar archives of release 0.3.0 to manifests. Blocks."""

from __future__ import annotations

import io
import os
import tarfile
from collections.abc import Callable, Iterator, Sequence
from typing import IO, Any, cast

import msgspec
from msgspec.structs import replace

from orch.common.run_data.packing import Packer
from orch.common.run_data.transfer import Sender
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.formats.run_data.archive_names import Archive, Head, read_archive
from orch.model.errors import DataLost


def convert(layers: Sequence[Archive], get: Callable[[str], bytes], sender: Sender) -> tuple[Manifest, str]:
    """The current archives of one slot as a manifest, with the `work` of the checkpoint or else of the outputs.

    Raises: DataLost if an archive is damaged; the errors of `get`.
    """
    try:
        heads = {archive: msgspec.json.decode(get(archive.name), type=Head) for archive in layers}
        works = {archive.kind: head.work for archive, head in heads.items()}
        trees: dict[str, dict[bytes, Entry]] = {"output": {}, "checkpoint": {}}
        for archive, head in heads.items():
            if head.work == works[archive.kind]:
                trees[archive.kind].update(_entries(read_archive(archive, head, get), sender))
    except (msgspec.DecodeError, tarfile.TarError, KeyError) as error:
        raise DataLost(f"a checkpoint or output that an earlier release stored is damaged: {error}") from None
    tops = {kind: [path for path in tree if path.rpartition(b"/")[0] not in tree] for kind, tree in trees.items()}
    manifest = Manifest(
        files={FileRole.WRITTEN: tuple((trees["checkpoint"] | trees["output"]).values())},
        checkpoint=min(tops["checkpoint"], default=b""),
        outputs=tuple(tops["output"]),
    )
    return manifest, works.get("checkpoint") or works.get("output", "")


def _entries(parts: Iterator[bytes], sender: Sender) -> dict[bytes, Entry]:
    packer = Packer(sender)
    hard_links = {}
    stream = io.BufferedReader(_Stream(parts))
    with tarfile.open(fileobj=stream, mode="r|", bufsize=64 << 10) as archive:
        for member in archive:
            path = os.fsencode(member.name)
            entry = Entry(path, mode=member.mode, mtime_ns=round(member.mtime * 1e9), uid=member.uid, gid=member.gid)
            if member.isdir():
                packer.add(replace(entry, kind=Kind.DIRECTORY))
            elif member.issym():
                packer.add(replace(entry, kind=Kind.SYMLINK, target=os.fsencode(member.linkname)))
            elif member.islnk():
                hard_links[path] = os.fsencode(member.linkname)
            elif member.isreg():
                packer.add_file(replace(entry, size=member.size), cast(IO[bytes], archive.extractfile(member)).read)
    stream.read()  # the checksum is compared after the last part
    entries = {entry.path: entry for entry in packer.entries()}
    for path, first in hard_links.items():
        entries[first] = replace(entries[first], target=first)
        entries[path] = replace(entries[first], path=path)
    return entries


class _Stream(io.RawIOBase):
    def __init__(self, parts: Iterator[bytes]) -> None:
        self._parts = parts
        self._part = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if count := self._part.readinto(buffer):
            return count
        self._part = io.BytesIO(next(self._parts, b""))
        return self._part.readinto(buffer)
