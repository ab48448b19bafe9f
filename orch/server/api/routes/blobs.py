"""Blobs of a job: the code, arguments and results of Python runs. Servers store the bytes and never read them."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any, Final

import msgspec
from aiohttp import web
from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.core.run_data import protocol
from orch.core.run_data.blobs import Writer, check_name, writer_of
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import collected_job
from orch.formats.run_data.archive_names import ARCHIVE_PREFIXES
from orch.model.errors import BadRequest, NotFound, OrchError
from orch.model.levels import CANCELLED_RANGES_LEVEL, POOL_LEVEL
from orch.model.run_data.owners import JobOwner, UploadOwner, owner_in
from orch.model.run_data.stored import DIGEST_BYTES, JobKey, Owner
from orch.model.runs.arrays import holds_items
from orch.model.runs.calls import (
    INDEX_LIMIT,
    INLINE_ARGUMENT_BYTES,
    LOG_PREFIX,
    MAX_BATCH,
    MAX_ITEMS,
    MAX_RANGES,
    CancelledItems,
    Exchange,
    Grant,
    Submission,
)
from orch.model.values import SECOND
from orch.model.work import WorkClass
from orch.server.api.http.downloads import BINARY, download_turn, send_blocks, send_bytes
from orch.server.api.http.permissions import (
    DELETE_BLOBS,
    OWN_JOB,
    READ_BLOBS,
    READ_SOME_QUOTA,
    WRITE_BLOB,
    may_read_upload,
)
from orch.server.api.http.query import Query
from orch.server.api.http.request_body import MAX_BODY, TooLarge
from orch.server.api.http.routes import call, raw
from orch.server.api.routes.history import collected_calls
from orch.server.run_data.calls import MAX_WAIT_SECONDS
from orch.server.server import Server

JOB: Final = {"job": str}
VALUE_RANGE: Final = re.compile(r"(values-[0-9a-f]{32})\.([0-9]{1,9})\.([0-9]{1,9})")
MAX_SUBMISSION_BYTES: Final = 2 * INLINE_ARGUMENT_BYTES
"""Base64 adds a third."""
MAX_KEY_LENGTH: Final = 64
"""The leader keeps the key of each call in memory."""
MAX_EXCHANGE_VALUES: Final = 5 * MAX_BATCH
"""An outcome has four values."""


def job_of(query: Query) -> JobKey:
    if not query.text("job"):
        raise BadRequest("missing job: add ?job=ID")
    if not isinstance(owner_in(query.text("job")), JobOwner | UploadOwner):
        raise BadRequest("a job ID has no space and no null character")
    return query.namespace, query.text("job")


async def existing_job(server: Server, query: Query) -> Owner:
    """Raises: NotFound."""
    job = job_of(query)
    await server.run_data.catch_up()
    if server.state().job(*job) is None:
        raise NotFound("job not found")
    return stored.owner_of(server.state(), job)


async def blob_owner(server: Server, query: Query, name: str) -> Owner:
    """As `existing_job`, but history has the results of a garbage-collected run. Raises: NotFound."""
    row = collected_job(server.state(), *job_of(query)) if holds_items(name) else None
    return await existing_job(server, query) if row is None else row.key


async def _demand_submitter(server: Server, query: Query) -> None:
    """Another member's input or call would act with the submitter's uid and secrets. Raises: NotFound, Forbidden."""

    def is_submitter() -> bool:
        job = server.state().job(*job_of(query))
        return job is not None and job.nomad_token_id == query.principal.accessor

    if not is_submitter():  # with ACLs, the state was brought up to date before the token was checked
        await existing_job(server, query)
    query.demand(is_submitter())


@call("/v1/blob/{name}", needs=WRITE_BLOB, is_json=False, gives=None, params=JOB, work=WorkClass.WAITING)
async def put_blob(server: Server, query: Query) -> None:
    """Store the body durably. Its job may be registered afterwards.

    A blob is written once: other content gets status 409. A blob named `part-` and a SHA-256 digest must match it.
    """
    check_name(query.path["name"])
    writer = writer_of(query.path["name"])
    if writer is Writer.NOBODY:
        raise BadRequest(f"blob names that start with {LOG_PREFIX} are reserved for the servers")
    if query.path["name"].startswith(ARCHIVE_PREFIXES):
        raise BadRequest(f"blob names that start with {' or '.join(ARCHIVE_PREFIXES)} are reserved for the nodes")
    if writer is Writer.SUBMITTER:
        await _demand_submitter(server, query)
    await server.run_data.write(job_of(query), query.path["name"], query.body or b"")


@call("/v1/run-data/blobs", needs=DELETE_BLOBS, is_json=False, gives=None, params=JOB, work=WorkClass.WAITING)
async def commit_blobs(server: Server, query: Query) -> None:
    """Make blobs of chunks that are stored already. The body has the digest of one chunk for each blob's name.

    Only the token that has registered the job may do so, and only for the job's standard input and arguments.
    """
    if (query.body or b"").count(b",") >= protocol.MAX_BATCH:
        raise TooLarge(f"a commit has at most {protocol.MAX_BATCH} blobs")
    try:
        digests = msgspec.json.decode(query.body or b"", type=dict[str, bytes])
    except (msgspec.DecodeError, UnicodeError) as error:
        raise BadRequest(f"the body is not an object of digests in base64: {error}") from None
    for name, digest in digests.items():
        check_name(name)
        if writer_of(name) is not Writer.SUBMITTER or len(digest) != DIGEST_BYTES:
            raise BadRequest(f"blob {name} must be standard input or arguments, with a digest of {DIGEST_BYTES} bytes")
    await _demand_submitter(server, query)
    await server.run_data.commit_blobs(job_of(query), digests)


@raw("GET", "/v1/blob/{name}", needs=READ_BLOBS, gives=bytes, params=JOB)
async def get_blob(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The bytes of a blob. A part of an upload needs `read-fs`.

    `NAME.START.END` is a range of a blob that holds the results of several calls.
    """
    if span := VALUE_RANGE.fullmatch(query.path["name"]):
        return await _value(server, query, request, span)
    check_name(query.path["name"])
    store = server.run_data
    record = store.record(await blob_owner(server, query, query.path["name"]), query.path["name"])
    if record is None:
        raise NotFound("blob not found")
    query.demand(not record.is_upload or may_read_upload(query))
    async with download_turn(record.content.size):
        if record.content.size > MAX_BODY:
            blocks = store.contents.blocks(record.space, record.content.chunks, 0, record.content.size)
            return await send_blocks(request, BINARY, blocks, record.content.size)
        return await send_bytes(request, await store.contents.read(record))


async def _value(server: Server, query: Query, request: web.Request, span: re.Match[str]) -> web.StreamResponse:
    name = span[1]
    start = int(span[2])
    end = int(span[3])
    record = server.run_data.record(await blob_owner(server, query, name), name)
    if record is None:
        raise NotFound("blob not found")
    if not start < end <= record.content.size <= 2 * CHUNK_BYTES:
        raise BadRequest(f"bytes {start} to {end} of blob {name} are not the result of a call")
    async with download_turn(end - start):
        content = await server.run_data.contents.read(record)
        return await send_bytes(request, memoryview(content)[start:end])


@call("/v1/blobs", methods=("GET",), needs=READ_BLOBS, gives=list[str], params=JOB, work=WorkClass.WAITING)
async def list_blobs(server: Server, query: Query) -> list[str]:
    """The names of a job's blobs."""
    return await server.run_data.names(await existing_job(server, query))


@call(
    "/v1/blobs",
    methods=("DELETE",),
    needs=DELETE_BLOBS,
    gives=None,
    params={**JOB, "release": str, "call_key": str},
    work=WorkClass.WAITING,
)
async def discard_blobs(server: Server, query: Query) -> None:
    """Delete what was uploaded for a job that is not registered. Such blobs otherwise expire after an hour.

    With `release`, delete only the upload and the secrets of that release, which no version of the job may name. With
    `call_key`, delete only the arguments of a call that a kept worker's job has not accepted.
    """
    if query.text("call_key"):
        await _demand_submitter(server, query)
    request = protocol.Describe(job=job_of(query), release=query.text("release"), call_key=query.text("call_key"))
    await server.run_data.ask(protocol.DISCARD, request)


@call("/v1/calls", needs=OWN_JOB, is_json=False, work=WorkClass.WAITING)
async def exchange_calls(server: Server, query: Query) -> Any:
    """A worker of a function run reports outcomes and claims calls."""
    request = CallRequest(job=job_of(query), exchange=_exchange_of(query))
    return msgspec.to_builtins(await server.call_logs.ask(to_server.EXCHANGE_CALLS, request))


@call("/v1/calls/submit", needs=DELETE_BLOBS, is_json=False, work=WorkClass.WAITING)
async def submit_call(server: Server, query: Query) -> Any:
    """Add calls to the job of an executor or a kept worker: that of `Arguments`, and those of `MoreArguments`.

    `Call` in the response is the position of the first call, or null if the job takes no more calls. `Count` is the
    number of calls that were added, which is 1 until an upgrade is finalized.
    Only the token that has registered the job may add calls.

    With `wait`, `Page` in the response has the outcomes after `cursor`, as from `GET /v1/calls`. `Page` is absent if
    they cannot be read.
    """
    if not query.text("job"):  # a client of release 0.6.0 probes the route before its upload
        return {"Call": None}
    request = CallRequest(job=job_of(query), submission=_submission_of(query.body or b""))
    read = _read_of(query)
    try:
        await _demand_submitter(server, query)
    except NotFound:  # the job was garbage-collected or purged
        return {"Call": None}
    grant = await server.call_logs.ask(to_server.EXCHANGE_CALLS, request)
    response: dict[str, object] = {"Call": grant.calls[0] if grant.calls else None, "Count": len(grant.calls)}
    if grant.calls and read.wait and READ_BLOBS.check(query.principal.acl, server.state(), query):
        with suppress(OrchError):  # the calls are stored, which the caller must learn
            response["Page"] = msgspec.to_builtins(await server.call_logs.ask(to_server.READ_OUTCOMES, read))
    return response


@call("/v1/calls/withdraw", needs=DELETE_BLOBS, is_json=False, work=WorkClass.WAITING)
async def withdraw_calls(server: Server, query: Query) -> Any:
    """Cancel those of the body's `Calls` of an executor that no worker has claimed. The response lists these calls."""
    if (query.body or b"").count(b",") >= MAX_BATCH:
        raise TooLarge(f"a withdrawal has at most {MAX_BATCH} calls")
    try:
        calls = msgspec.json.decode(query.body or b"", type=Grant).calls
    except msgspec.DecodeError as error:
        raise BadRequest(f"the body is not a list of calls: {error}") from None
    if not calls:
        raise BadRequest("a withdrawal needs Calls, a list of positions")
    await server.replica.read_barrier()
    if server.state().level < POOL_LEVEL:  # the leader may not know the request
        return {"Calls": []}
    grant = await server.call_logs.ask(to_server.EXCHANGE_CALLS, CallRequest(job=job_of(query), withdraws=calls))
    return {"Calls": list(grant.calls)}


@call("/v1/calls/close", needs=DELETE_BLOBS, is_json=False, gives=None, params=JOB, work=WorkClass.WAITING)
async def close_calls(server: Server, query: Query) -> None:
    """Let the job of an executor or a kept worker take no further call. It ends after the accepted calls.

    Only the token that has registered the job may do so.
    """
    await _demand_submitter(server, query)
    await server.call_logs.ask(to_server.EXCHANGE_CALLS, CallRequest(job=job_of(query), closes=True))


def _submission_of(body: bytes) -> Submission:
    if len(body) > MAX_SUBMISSION_BYTES:
        raise TooLarge(f"the call has more than {MAX_SUBMISSION_BYTES} bytes: store its arguments as blobs")
    try:
        submission = msgspec.json.decode(body, type=Submission)
    except msgspec.DecodeError as error:
        raise BadRequest(f"the body is not a call: {error}") from None
    if not (0 < len(submission.key) <= MAX_KEY_LENGTH and submission.arguments and all(submission.more_arguments)):
        raise BadRequest(f"a call needs Arguments, and a Key of 1 to {MAX_KEY_LENGTH} characters")
    if len(submission.more_arguments) >= MAX_BATCH:
        raise TooLarge(f"a submission has at most {MAX_BATCH} calls")
    return replace(submission, count=1 + len(submission.more_arguments))


@call("/v1/calls/cancel", needs=DELETE_BLOBS, is_json=False, work=WorkClass.WAITING)
async def cancel_calls(server: Server, query: Query) -> Any:
    """Fail calls with the body's `Outcomes`. `Finished` in the response are the calls that had an outcome already."""
    outcomes = tuple(replace(outcome, is_error=True, attempt=0) for outcome in _exchange_of(query).outcomes)
    exchange = Exchange(outcomes=outcomes, holding=tuple(outcome.call for outcome in outcomes))
    grant = await server.call_logs.ask(to_server.EXCHANGE_CALLS, CallRequest(job=job_of(query), exchange=exchange))
    return {"Finished": list(grant.finished)}


@call("/v1/calls/cancel-ranges", needs=DELETE_BLOBS, is_json=False, work=WorkClass.WAITING)
async def cancel_ranges(server: Server, query: Query) -> Any:
    """Fail the body's ranges of an array's items, and respond with the first ranges of those that were open.

    Below the level, the route is absent as on an older server.
    """
    await server.replica.read_barrier()
    if server.state().level < CANCELLED_RANGES_LEVEL:
        raise NotFound("items are cancelled as ranges only once the upgrade is finalized")
    request = CallRequest(job=job_of(query), cancels=_ranges_of(query))
    return msgspec.to_builtins((await server.call_logs.ask(to_server.EXCHANGE_CALLS, request)).cancelled)


def _ranges_of(query: Query) -> tuple[CancelledItems, ...]:
    if (query.body or b"").count(b"{") > MAX_RANGES:
        raise TooLarge(f"a cancellation has at most {MAX_RANGES} ranges")
    try:
        ranges = msgspec.json.decode(query.body or b"", type=tuple[CancelledItems, ...])
    except msgspec.DecodeError as error:
        raise BadRequest(f"the body is not a list of ranges: {error}") from None
    if not (ranges and all(map(_is_range, ranges))) or sum(items.count for items in ranges) > MAX_ITEMS:
        raise BadRequest(f"a cancellation needs rising ranges of calls and indexes, with at most {MAX_ITEMS} items")
    return ranges


def _is_range(items: CancelledItems) -> bool:
    if min(items.call, items.index) < 0 or min(items.count, items.step, items.index_step) < 1:
        return False
    return items.calls.stop < INDEX_LIMIT and items.indexes.stop < INDEX_LIMIT


def _exchange_of(query: Query) -> Exchange:
    if (query.body or b"").count(b",") > MAX_EXCHANGE_VALUES:  # the leader processes an exchange on its loop
        raise TooLarge(
            f"the exchange has more than {MAX_EXCHANGE_VALUES} values, which is the limit: report at most {MAX_BATCH} "
            "calls at a time"
        )
    try:
        return msgspec.json.decode(query.body or b"", type=Exchange)
    except msgspec.DecodeError as error:
        raise BadRequest(f"the body is not an exchange of calls: {error}") from None


def _call_of(query: Query) -> int | None:
    text = query.text("call")
    if text and not (text.isascii() and text.isdecimal() and len(text) < 10):
        raise BadRequest(f"call is the position of a call, from 0, not {text!r:.40}")
    return int(text) if text else None


def _read_of(query: Query) -> CallRequest:
    return CallRequest(
        job=job_of(query),
        cursor=query.text("cursor"),
        wait=min(query.wait / SECOND, MAX_WAIT_SECONDS) if query.text("wait") else 0.0,
        counts_only=query.flag("counts_only"),
        call=_call_of(query),
        takes_later=query.flag("later"),
    )


@call("/v1/calls", methods=("GET",), needs=READ_BLOBS, work=WorkClass.WAITING)
async def read_outcomes(server: Server, query: Query) -> Any:
    """The outcomes of a function run after `cursor`; `wait` blocks until there are some.

    With `call`, the outcome and the output of that one call of a kept worker. With `later` too, results of later
    calls may follow that outcome. With `collected`, history responds for a garbage-collected run: with its counts, and
    only its failed calls.
    """
    if query.flag("collected") and (page := await collected_calls(server, query)) is not None:
        return msgspec.to_builtins(replace(page, outcomes=()) if query.flag("counts_only") else page)
    return msgspec.to_builtins(await server.call_logs.ask(to_server.READ_OUTCOMES, _read_of(query)))


@call(
    "/v1/usage/storage",
    methods=("GET",),
    needs=READ_SOME_QUOTA,
    gives=dict[str, int],
    params={"caches": bool, "unfinished": bool},
)
async def stored_bytes(server: Server, query: Query) -> dict[str, int]:
    """The bytes of run data of each namespace whose usage the token may read.

    With `caches`, the bytes of packages and models that the nodes cache instead, and with `unfinished`, the bytes
    of uploads that have not been committed.
    """
    acl = query.principal.acl
    count = stored.unfinished_usage if query.flag("unfinished") else stored.usage
    used = await server.cached_bytes() if query.flag("caches") else count(server.state())
    return {
        name: size
        for name, size in sorted(used.items())
        if acl.allows_level("quota", "read") or acl.allows(name, "read-job", "list-jobs")
    }
