"""The trees of a job, for the routes that list and read them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain

from msgspec.structs import replace

from orch.core.run_data import protocol
from orch.core.run_data.manifest import Kind, Role, local_path
from orch.core.run_data.manifest_pages import read_pages
from orch.core.run_data.stored_trees import tree_of
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import collected_job
from orch.model.errors import NotFound
from orch.model.run_data.generations import find_generation
from orch.model.run_data.stored import DataRecord, Generation, JobKey
from orch.model.runs.kinds import has_item_files
from orch.server.api.runs import item_files
from orch.server.api.runs.files import read_job_files
from orch.server.api.runs.served_trees import ServedTree, TreeFile, files_among, json_name
from orch.server.api.runs.summary import find_job
from orch.server.run_data.contents import stream_content
from orch.server.server import Server


async def job_tree(
    server: Server, key: JobKey, role: Role, generation: str, item: int | None, *, sees_upload: bool
) -> ServedTree:
    """Also from history and from the archive. Raises: NotFound, OrchError."""
    data = await server.run_data.ask(protocol.DESCRIBE, protocol.Describe(job=key))
    if server.state().job(*key) is None and collected_job(server.state(), *key) is None:
        raise NotFound("job not found")
    space = stored.space_of(server.state(), key[0])
    if role is Role.UPLOAD:
        return ServedTree(space, ()) if data.input is None else _upload(server, data.input)
    if role is not Role.CHECKPOINT and not generation:
        job = (await find_job(server, key)).job
        # With `reuse`, only declared outputs are files of items. The generations of the workers have the others.
        if has_item_files(job):
            of_items = await item_files.tree_of_items(server, job, data.generations, item, role)
            if of_items.files:
                return of_items
    if role is Role.ITEM or item is not None:
        return ServedTree(space, ())
    chosen = find_generation([*data.generations, data.resume], generation, key[1]) if generation else None
    files = _generation_files(server, key, data.generations, chosen, role, sees_upload=sees_upload)
    return ServedTree(space, files)


def _upload(server: Server, record: DataRecord) -> ServedTree:
    pages = read_pages(stream_content(server.run_data.contents.blocking(record.space), record.content))
    entries = chain.from_iterable(page.entries for page in pages)
    named = (replace(entry, path=local_path(entry.path)) for entry in entries)
    return ServedTree(record.space, files_among(named), key=(record.key, record.index))


def _generation_files(
    server: Server,
    key: JobKey,
    generations: Sequence[Generation],
    chosen: Generation | None,
    role: Role,
    *,
    sees_upload: bool,
) -> Iterator[TreeFile]:
    """Nothing is read before the first file is taken."""
    versions = server.state().job_versions(*key)

    def files() -> Iterator[TreeFile]:
        manifests = read_job_files(server, generations, versions, chosen, sees_upload=sees_upload).manifests
        for name, entry in sorted(tree_of(manifests, role, json_name).files().items()):
            yield TreeFile(name, entry.kind is Kind.SYMLINK, entry)

    return files()
