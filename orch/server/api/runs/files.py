"""The checkpoint and the outputs that the servers have of a run. Nothing is recalled from the archive."""

from __future__ import annotations

from functools import partial
from heapq import nsmallest
from typing import Final, NamedTuple

from orch.core.run_data import manifest as manifests
from orch.core.run_data.manifest import Entry, Kind, Manifest, local_path
from orch.core.state.run_data import stored
from orch.model.errors import BadRequest, NotFound
from orch.model.run_data.generations import by_preference, by_slot
from orch.model.run_data.stored import Generation, Owner, RecordKey, is_restorable
from orch.model.runs.summary import Checkpoint, OutputFile, Outputs
from orch.server.api.http.callers import on_thread
from orch.server.api.runs.recent import Recent
from orch.server.server import Server

MAX_LISTED: Final = 100
MAX_MANIFEST_BYTES: Final = 32 << 20


class _Contents(NamedTuple):
    checkpoint: Checkpoint | None
    outputs: Outputs | None


class _Summaries(Recent[tuple[RecordKey, ...], _Contents]):
    """A cache of the contents of generations, by their records, which never change."""


def _generations(server: Server, owner: Owner) -> list[Generation]:
    """Newest first, as a download takes them."""
    state = server.state()
    return [*stored.remains(state, owner), *stored.generations(state, owner)]


async def _manifest(server: Server, generation: Generation) -> Manifest:
    if sum(record.content.size for record in generation) > MAX_MANIFEST_BYTES:
        raise BadRequest("the run has too many files for a summary: use `orch job outputs`")
    parts = [await server.run_data.contents.read(record) for record in generation]
    return await on_thread(lambda: manifests.merge([manifests.decode(part) for part in parts]))


def _name_of(entry: Entry) -> str:
    return local_path(entry.path).decode(errors="backslashreplace")


def _files(entries: list[Entry]) -> list[Entry]:
    return [entry for entry in entries if entry.kind is not Kind.DIRECTORY]


def _summarize(generation: Generation, manifest: Manifest) -> _Contents:
    stored_at = max(record.time for record in generation)
    checkpoint = None
    if files := _files(manifest.below([manifest.checkpoint])):
        written_at = min(max(entry.mtime_ns for entry in files), stored_at)
        checkpoint = Checkpoint(time=written_at, size=sum(entry.size for entry in files), file_count=len(files))
    outputs = None
    if files := _files(manifest.tree_below(manifest.outputs)):
        first = nsmallest(MAX_LISTED, files, key=lambda entry: (entry.path.count(b"/"), entry.path))
        outputs = Outputs(
            files=tuple(
                OutputFile(name=_name_of(entry), size=entry.size, is_link=entry.kind is Kind.SYMLINK) for entry in first
            ),
            file_count=len(files),
            size=sum(entry.size for entry in files),
            time=stored_at,
            is_final=is_restorable(generation) and all(record.part and record.part.is_final for record in generation),
        )
    return _Contents(checkpoint, outputs)


async def _contents(server: Server, generation: Generation | None) -> _Contents:
    if generation is None:
        return _Contents(None, None)
    summaries = server.api_state.of(_Summaries)
    key = tuple(record.key for record in generation)
    if (known := summaries.get(key)) is not None:
        return known
    manifest = await _manifest(server, generation)
    return summaries.setdefault(key, await on_thread(lambda: _summarize(generation, manifest)))


async def stored_files(server: Server, owner: Owner) -> tuple[Checkpoint | None, Outputs | None]:
    """Raises: OrchError."""
    generations = _generations(server, owner)
    newest = await _contents(server, next(iter(generations), None))
    preferred = [by_preference(in_slot)[0] for in_slot in by_slot(generations)[:1]]
    return (await _contents(server, next(iter(preferred), None))).checkpoint, newest.outputs


async def find_output(server: Server, owner: Owner, name: str) -> tuple[str, Entry]:
    """The space of an output's chunks, and its entry. Raises: NotFound, OrchError."""
    for generation in _generations(server, owner)[:1]:
        manifest = await _manifest(server, generation)
        for entry in await on_thread(partial(_named, manifest, name)):
            return generation[0].space, entry
    raise NotFound(f"the servers have no output file {name!r:.200} of job {owner[1]!r}: see `orch job outputs -list`")


def _named(manifest: Manifest, name: str) -> list[Entry]:
    outputs = manifest.tree_below(manifest.outputs)
    return [entry for entry in outputs if entry.kind is Kind.FILE and _name_of(entry) == name]
