"""The checkpoint and the outputs that the servers have of a run. Nothing is recalled from the archive."""

from __future__ import annotations

from collections.abc import Sequence
from heapq import nsmallest
from typing import Final, cast

from orch.core.run_data import manifest as manifests
from orch.core.run_data.current_files import JobFiles, chosen_files, current_files
from orch.core.run_data.manifest import Kind, Manifest, Role
from orch.core.run_data.stored_trees import Tree, tree_of, without_edits
from orch.core.state.run_data import stored
from orch.model import responses
from orch.model.errors import BadRequest
from orch.model.jobs.job import Job
from orch.model.run_data.generations import by_preference, by_slot
from orch.model.run_data.stored import Generation, Owner, is_restorable
from orch.model.runs.summary import Checkpoint, Outputs
from orch.server.api.http.callers import on_thread
from orch.server.api.runs.recent import Recent
from orch.server.api.runs.served_trees import TreeFile, json_name
from orch.server.run_data.contents import stream_content
from orch.server.server import Server

MAX_LISTED: Final = 100
MAX_MANIFEST_BYTES: Final = 32 << 20


class _Summaries(Recent[object, tuple[Checkpoint | None, Outputs | None]]):
    """A cache of the contents of generations, by their records, which never change."""


def check_size(manifest_bytes: int) -> None:
    """For what a server reads into memory. Raises: BadRequest."""
    if manifest_bytes > MAX_MANIFEST_BYTES:
        raise BadRequest("the run has too many files for a server to list: use `orch job outputs`")


def read_manifests(server: Server, generation: Generation) -> list[Manifest]:
    """Those of each rank. This blocks. Raises: OrchError."""
    check_size(sum(record.content.size for record in generation))
    source = server.run_data.contents.blocking(generation[0].space)
    return [manifests.decode(b"".join(stream_content(source, record.content))) for record in generation]


def read_job_files(
    server: Server,
    generations: Sequence[Generation],
    versions: Sequence[Job],
    chosen: Generation | None,
    *,
    sees_upload: bool,
) -> JobFiles:
    """The job's present files, or those of the `chosen` generation. This blocks. Raises: OrchError."""
    sizes: list[int] = []

    def read_ranks(generation: Generation) -> list[Manifest]:
        sizes.extend(record.content.size for record in generation)
        check_size(sum(sizes))
        ranks = read_manifests(server, generation)
        return ranks if sees_upload else list(map(without_edits, ranks))

    if chosen is not None:
        return chosen_files(chosen, read_ranks)
    by_number = {job.version: cast(responses.Job, job.to_json()) for job in versions}
    return current_files(generations, by_number, read_ranks)


async def stored_files(server: Server, owner: Owner, *, sees_upload: bool) -> tuple[Checkpoint | None, Outputs | None]:
    """For a run's summary. Raises: OrchError."""
    state = server.state()
    generations = [*stored.remains(state, owner), *stored.generations(state, owner)]
    if not generations:
        return None, None
    versions = state.job_versions(*owner[:2])
    preferred = by_preference(by_slot(generations)[0])[0]

    def summarize() -> tuple[Checkpoint | None, Outputs | None]:
        current = read_job_files(server, generations, versions, None, sees_upload=sees_upload)
        is_read = list(current.generations) == [preferred]
        restored = current if is_read else read_job_files(server, (), (), preferred, sees_upload=False)
        return _checkpoint(restored), _outputs(current)

    summaries = server.api_state.of(_Summaries)
    records = tuple(record.key for generation in generations for record in generation)
    key = records, tuple(job.version for job in versions), sees_upload
    return summaries.get(key) or summaries.setdefault(key, await on_thread(summarize))


def _stored_at(files: JobFiles) -> int:
    return max(record.time for generation in files.generations for record in generation)


def _checkpoint(files: JobFiles) -> Checkpoint | None:
    entries = Tree(tree_of(files.manifests, Role.CHECKPOINT, json_name).written).files().values()
    if not entries:
        return None
    written_at = min(max(entry.mtime_ns for entry in entries), _stored_at(files))
    return Checkpoint(time=written_at, size=sum(entry.size for entry in entries), file_count=len(entries))


def _outputs(files: JobFiles) -> Outputs | None:
    entries = tree_of(files.manifests, Role.OUTPUTS, json_name).files()
    if not entries:
        return None
    first = nsmallest(MAX_LISTED, entries, key=lambda name: (name.count("/"), name))
    records = [record for generation in files.generations for record in generation]
    return Outputs(
        files=tuple(TreeFile(name, entries[name].kind is Kind.SYMLINK, entries[name]).row for name in first),
        file_count=len(entries),
        size=sum(entry.size for entry in entries.values()),
        time=_stored_at(files),
        is_final=all(map(is_restorable, files.generations))
        and all(record.part and record.part.is_final for record in records),
    )
