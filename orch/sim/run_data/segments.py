"""The checkers' own knowledge of segments, which needs neither the index objects nor a server's file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, final
from unittest.mock import patch

from msgspec.structs import replace

from orch.core.run_data import index_objects
from orch.core.run_data import manifest as manifests
from orch.core.run_data.manifest import FileRole
from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.run_data.segments import STRIDE
from orch.model.run_data.spans import places_of
from orch.model.run_data.stored import Chunk, ChunkKey, Content, DataRecord, split_digests
from orch.sim.checkers import Violation


def new_record(serial: int, contents: Mapping[bytes, bytes], **fields: Any) -> DataRecord:
    """A record whose manifest has a file for each chunk, and a serial number."""
    entries = (manifests.Entry(digest.hex().encode(), size=len(one), chunks=digest) for digest, one in contents.items())
    data = manifests.encode(
        manifests.Manifest(files={FileRole.WRITTEN: tuple(entries)}, omitted={FileRole.LEFT_NEW: serial})
    )
    return DataRecord(content=Content(size=len(data), inline=data), needs=b"".join(contents), **fields)


def serial_of(record: DataRecord) -> int:
    return manifests.decode(record.content.inline).omitted.get(FileRole.LEFT_NEW, 0)


def digests_of(record: DataRecord) -> list[bytes]:
    """As a reader finds them."""
    if record.kind == "blob":
        return list(split_digests(record.content.chunks))
    return manifests.chunks_of(manifests.decode(record.content.inline).entries) if record.spans else record.digests


@final
class Members:
    """Notes the members of each segment that a leader writes."""

    def __init__(self) -> None:
        self._written: dict[int, Chunk] = {}

    @contextmanager
    def installed(self) -> Iterator[None]:
        encode = index_objects.encode

        def noting(segment_id: int, members: Iterable[Chunk]) -> bytes:
            self._written.update(enumerate(members, segment_id * STRIDE))
            return encode(segment_id, members)

        with patch.object(index_objects, "encode", noting):
            yield

    def chunks(self, state: Snapshot) -> dict[ChunkKey, list[Chunk]]:
        """The rows, and the members of the segments that are not lost."""
        chunks = {key: [row] for key, row in stored.chunks(state).items()}
        for segment in stored.segments(state).values():
            for address, use in segment.uses(segment.mask).items() if segment.condition != "lost" else ():
                member = replace(self._written[address], references=use.references, address=address)
                chunks.setdefault(member.key, []).append(member)
        return chunks

    def lost(self, state: Snapshot) -> set[ChunkKey]:
        segments = (segment for segment in stored.segments(state).values() if segment.condition == "lost")
        return {self._written[address].key for segment in segments for address in segment.addresses(segment.mask)}

    def check(self, state: Snapshot, chunks: Mapping[ChunkKey, list[Chunk]]) -> None:
        """Raises: Violation."""
        for key, twins in chunks.items():
            if len(twins) > 1 and not state.restored_segments(key[0]):
                raise Violation("twins", f"{twins[0].name} has a twin, which no leader will merge")
        if any(segment.condition == "lost" and segment.used_mask for segment in stored.segments(state).values()):
            raise Violation("rebuild", "used members were given up, although their manifests are intact")
        for record in stored.records(state).values():
            named = [self._written[at].digest if isinstance(at, int) else at for at in places_of(record)]
            if named != digests_of(record):
                raise Violation("spans", f"{record.name} of {record.job_id} holds other chunks than its manifest names")
