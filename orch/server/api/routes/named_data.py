"""Named data. A path has a reference as users write it, and the request's namespace is that of the reader."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from operator import attrgetter, itemgetter
from typing import Any, Final

import msgspec

from orch.core.operations.base import Operation, R
from orch.core.operations.named_data import CreateDataVersion, DeleteData, NoteData, ShareData, TagData
from orch.core.operations.sizes import check_size
from orch.core.run_data.manifest_pages import read_pages
from orch.core.state.rows.steps import in_steps
from orch.core.state.run_data import explanations, named_data, stored
from orch.core.state.run_data.input_pins import next_pin
from orch.core.state.snapshot import Snapshot
from orch.model.encoding.codec import unpack
from orch.model.errors import BadRequest, NotFound
from orch.model.jobs.job import Job
from orch.model.record import Record
from orch.model.responses.write_responses import WriteResponse
from orch.model.run_data.data_info import DataInfo, DataVersionInfo, InputInfo
from orch.model.run_data.data_refs import DataRef, parse_source
from orch.model.run_data.named_data import DataName, DataVersion
from orch.model.run_data.owners import UploadOwner, key_of
from orch.model.run_data.stored import INPUT_NAME
from orch.server.api.http import permissions
from orch.server.api.http.callers import on_thread
from orch.server.api.http.idempotency import name_of
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call
from orch.server.run_data.contents import stream_content
from orch.server.server import Server

LIST: Final = permissions.READ_JOB
"""A version shows parts of the job that published it."""
READ: Final = permissions.spaces("read-fs")
WRITE: Final = permissions.spaces("submit-job")
MAX_LINEAGE: Final = 100
MAX_CHECKED_BYTES: Final = 256 << 20
"""Of an upload's manifest, which then has about 2 million files. A longer check could outlast the client's timeout."""


class DataUpload(Record):
    """A request to publish uploaded files as named data.

    `upload` names the files that the client has committed for the job `upload UPLOAD`.
    """

    upload: str = ""
    job: str = ""
    """For the lineage: the job whose output the files are."""
    base: str = ""
    """For the lineage: the version that the files add to."""
    base_is_newest: bool = False
    """Respond with 409 and keep the upload, unless `base` is still the name's newest version."""


class DataNote(Record):
    """Without a `note`, the version keeps its note. A key of `meta` with an empty value is removed."""

    note: str | None = None
    meta: Mapping[str, str] | None = None


async def newest_state(server: Server) -> Snapshot:
    """The state with every write that was acknowledged before this request."""
    await server.replica.read_barrier()
    return server.state()


async def _execute(server: Server, request: Operation[R]) -> R:
    """Unlike `routes.ask`, a rejection keeps its status."""
    check_size(request)
    return await server.execute(request, request_id=name_of(request.NAME))


def _version_info(name: DataName, version: DataVersion, reader: str, users: Sequence[Job] = ()) -> DataVersionInfo:
    is_own = version.namespace == reader
    return DataVersionInfo(
        ref=str(named_data.reference_to(version, reader, version.number)),
        number=version.number,
        size=version.size,
        time=version.time,
        tags=tuple(tag for tag, number in name.tags if number == version.number),
        owner=version.owner if is_own else "",
        job_id=version.job_id if is_own else "",
        commit=version.commit if is_own else "",
        inputs=version.inputs if is_own else (),
        note=version.note,
        meta=dict(version.meta),
        warnings=version.warnings if is_own else (),
        users=tuple(named_data.user_names([job for job in users if is_own or job.namespace == reader], reader)),
    )


def _info(
    state: Snapshot, name: DataName, reader: str, shown: Sequence[DataVersion], users: Mapping[int, list[Job]]
) -> DataInfo:
    return DataInfo(
        ref=str(named_data.reference_to(name, reader)),
        namespace=name.namespace,
        reader=reader,
        version_count=len(name.numbers),
        total_size=sum(version.size for version in named_data.versions_of(state, name)),
        tags=tuple(tag for tag, _ in name.tags),
        shared_with=tuple(named_data.readers_of(state, name)) if name.namespace == reader else (),
        versions=tuple(_version_info(name, one, reader, users.get(one.number, ())) for one in reversed(shown)),
    )


@call("/v1/data", methods=("GET",), needs=LIST, gives=list[DataInfo], params={"job": str})
async def list_data(server: Server, query: Query) -> Any:
    """The names of a namespace and those shared with it, each with its newest version, which lists no users.

    With `job`, only the names that this job has published, each with the newest version of that job.
    """
    state, job_id = await newest_state(server), query.text("job")

    def listed(key: tuple[str, str]) -> Any:
        state = server.state()
        name = named_data.names(state).get(key)
        reader = query.namespaces or key[0]
        if name is None or not named_data.is_readable(state, name, reader):
            return None
        versions = named_data.versions_of(state, name)
        if job_id:
            versions = [version for version in versions if (version.namespace, version.job_id) == (reader, job_id)]
        is_shown = versions and query.principal.acl.allows(reader, *LIST.shows)
        return (key, msgspec.to_builtins(_info(state, name, reader, versions[-1:], {}))) if is_shown else None

    keys: Iterable[tuple[str, str]] = named_data.names(state)
    if job_id and query.namespaces:
        keys = {(one.namespace, one.name) for one in state.versions_published_by(query.namespaces, job_id)}
    found = await in_time_slices(in_steps(keys, listed))
    return [info for _, info in await on_thread(lambda: sorted(found, key=itemgetter(0)))]


@call("/v1/data/name/{ref:.*}", methods=("GET",), needs=LIST, gives=DataInfo)
async def show_data(server: Server, query: Query) -> Any:
    """A name with all of its versions, or with the version that the reference names."""
    state, reader, ref = await newest_state(server), query.namespace, DataRef.parse(query.path["ref"])
    name = named_data.find_name(state, reader, ref)
    shown = named_data.versions_of(state, name)
    if ref.number or ref.tag:
        shown = [named_data.find_version(state, reader, ref)]
    return msgspec.to_builtins(_info(state, name, reader, shown, named_data.users_of(state, name, next_pin)))


@call("/v1/data/inputs", methods=("GET",), needs=LIST, gives=list[InputInfo], params={"job": str})
async def list_inputs(server: Server, query: Query) -> Any:
    """The inputs of the `job`, each with its pin and that version's origin."""
    state = await newest_state(server)
    if (job := state.job(query.namespace, query.text("job"))) is None:
        raise NotFound("job not found")
    return msgspec.to_builtins(explanations.describe_inputs(state, job))


@call("/v1/data/deletion/{ref:.*}", methods=("GET",), needs=LIST, gives=list[str])
async def preview_deletion(server: Server, query: Query) -> Any:
    """What the deletion of a version, or of a whole name, would remove besides, and what would keep its bytes."""
    state, ref = await newest_state(server), DataRef.parse(query.path["ref"])
    name = named_data.find_name(state, query.namespace, ref)
    if name.namespace != query.namespace:
        return []
    is_one = ref.number or ref.tag
    versions = [named_data.find_version(state, name.namespace, ref)] if is_one else named_data.versions_of(state, name)
    notes = list(explanations.deletion_notes(state, name, versions))
    deleted = [record for version in versions for record in named_data.records_of(state, version)]
    records = stored.records(state)  # a table stays readable after a write, and `list` copies it in one step
    return notes + await on_thread(lambda: list(explanations.holder_notes(deleted, list(records.values()))))


@call("/v1/data/lineage/{ref:.*}", methods=("GET",), needs=LIST, gives=list[DataVersionInfo])
async def data_lineage(server: Server, query: Query) -> Any:
    """A version, followed by up to 100 of the nearest versions that it was made from, and that were made from it.

    The other inputs of these versions come last, without their own inputs.
    """
    state, reader = await newest_state(server), query.namespace
    start = named_data.find_version(state, reader, DataRef.parse(query.path["ref"]))

    def readable(source: str) -> DataVersion | None:
        with suppress(NotFound):
            if isinstance(ref := parse_source(source), DataRef) and ref.is_pinned:
                return named_data.find_version(state, reader, ref)
        return None

    def parents(source: str) -> Sequence[str]:
        version = readable(source)
        return version.inputs if version is not None and version.namespace == reader else ()

    def children(source: str) -> list[str]:
        made = state.versions_made_from(reader, source)
        return [one.label for one in heapq.nsmallest(MAX_LINEAGE, made, key=attrgetter("create_index", "name"))]

    first = str(named_data.reference_to(start, reader, start.number))
    related = dict.fromkeys([*_reachable(first, parents), *_reachable(first, children)])
    versions = list(filter(None, map(readable, related)))
    others = dict.fromkeys(source for ref in related for source in parents(ref) if source not in related)
    versions += [msgspec.structs.replace(one, inputs=()) for one in filter(None, map(readable, others))]
    names = named_data.names(state)
    return msgspec.to_builtins([_version_info(names[one.namespace, one.name], one, reader) for one in versions])


def _reachable(start: str, edges: Callable[[str], Sequence[str]]) -> list[str]:
    """Nearest first."""
    found = [start]
    for ref in found:
        for other in edges(ref) if len(found) <= MAX_LINEAGE // 2 else ():
            if len(found) <= MAX_LINEAGE // 2 and other not in found:
                found.append(other)
    return found


@call("/v1/data/name/{ref:.*}", needs=WRITE, takes=DataUpload, gives=DataVersionInfo)
async def create_data_version(server: Server, query: Query) -> Any:
    """Make an upload the next version of a name. `orch data put` and the SDK send the upload."""
    given = query.read(DataUpload)
    request = CreateDataVersion(
        query.namespace,
        query.path["ref"],
        given.upload,
        query.principal.accessor,
        job_id=given.job,
        base=given.base,
        base_is_newest=given.base_is_newest,
    )
    await _check_size(server, query.namespace, given.upload)
    version = unpack((await _execute(server, request))["Result"], DataVersion)
    name = DataName(namespace=version.namespace, name=version.name)
    return msgspec.to_builtins(_version_info(name, version, query.namespace))


async def _check_size(server: Server, namespace: str, upload: str) -> None:
    """Other teams see the size that an upload states, so its files must have that size. Raises: OrchError."""
    await server.replica.read_barrier()
    owner = key_of(UploadOwner(upload_id=upload))
    record = stored.records(server.state()).get((namespace, owner, 0, INPUT_NAME))
    if record is None or record.content.size > MAX_CHECKED_BYTES:  # the operation reports a missing upload
        return
    pages = read_pages(stream_content(server.run_data.contents.blocking(record.space), record.content))
    size = await on_thread(lambda: sum(entry.size for page in pages for entry in page.stored_entries))
    if size != record.file_bytes:
        raise BadRequest(f"the upload states {record.file_bytes} bytes, but its files have {size}: put the files again")


@call("/v1/data/name/{ref:.*}", methods=("DELETE",), needs=WRITE, params={"all": bool})
async def delete_data(server: Server, query: Query) -> WriteResponse:
    """Delete one version, or `all` versions of a name. The response is 409 while a job uses one of these versions."""
    return await _execute(server, DeleteData(query.namespace, query.path["ref"], all_versions=query.flag("all")))


@call("/v1/data/note/{ref:.*}", needs=WRITE, takes=DataNote)
async def note_data(server: Server, query: Query) -> WriteResponse:
    """Set the note and the metadata of a version."""
    given = query.read(DataNote)
    return await _execute(
        server, NoteData(query.namespace, query.path["ref"], given.note, tuple((given.meta or {}).items()))
    )


@call("/v1/data/tag/{ref:.*}", needs=WRITE, params={"tag": str})
async def tag_data(server: Server, query: Query) -> WriteResponse:
    """Point the `tag` at a version."""
    return await _execute(server, TagData(query.namespace, query.path["ref"], query.text("tag")))


@call("/v1/data/tag/{ref:.*}", methods=("DELETE",), needs=WRITE, params={"tag": str})
async def untag_data(server: Server, query: Query) -> WriteResponse:
    """Remove the `tag` from a name."""
    return await _execute(server, TagData(query.namespace, query.path["ref"], query.text("tag"), removes=True))


@call("/v1/data/share/{ref:.*}", needs=WRITE, params={"reader": str})
async def share_data(server: Server, query: Query) -> WriteResponse:
    """Let the namespace `reader` read all versions of a name. The caller must be allowed to read them."""
    query.demand(query.principal.acl.allows(query.namespace, *READ.shows))
    return await _execute(server, ShareData(query.namespace, query.path["ref"], query.text("reader")))


@call("/v1/data/share/{ref:.*}", methods=("DELETE",), needs=WRITE, params={"reader": str})
async def unshare_data(server: Server, query: Query) -> WriteResponse:
    """Stop sharing a name with the namespace `reader`. Its running tasks keep their files."""
    return await _execute(server, ShareData(query.namespace, query.path["ref"], query.text("reader"), removes=True))
