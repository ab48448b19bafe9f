"""Jobs that span regions: their submission, stop and status, and the route on which regions call each other."""

from __future__ import annotations

import asyncio
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from orch.core.operations.jobs import RegisterJob
from orch.core.operations.multiregion import documents, overflow, rollouts, status
from orch.core.operations.multiregion.messages import Call, Conversation, attempt
from orch.core.operations.replies import job_reply
from orch.core.state.apply.multiregion import overflow_of, part_of, rollout_of
from orch.core.state.snapshot import Snapshot
from orch.model import responses
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import BadRequest, Forbidden, NotFound, UserError
from orch.model.jobs.job import BATCH, DEAD, Job
from orch.model.record import Record
from orch.model.regions import multiregion as states
from orch.model.regions.multiregion import Message, Overflow, Report, StopOptions
from orch.model.responses.write_responses import JobDeregisterResponse, JobRegisterResponse
from orch.model.work import WorkClass
from orch.server.api.encoding.bodies import Blob
from orch.server.api.http.idempotency import name_of
from orch.server.api.http.permissions import MANAGEMENT, READ_JOB
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import call
from orch.server.regions.multiregion import FOR_PEERS, ROUTE
from orch.server.server import Server
from orch.task.pasting import shell_word

START_SECONDS: Final = 3.0
"""How long a response waits for the first steps, so that the client usually finds the job when it reads next."""
STATUS_SECONDS: Final = 3.0


class RegionCall(Record):
    """A call of another region. `message` is in MessagePack."""

    operation: str = ""
    message: Blob = b""


@call(ROUTE, needs=MANAGEMENT, takes=RegionCall, work=WorkClass.WAITING)
async def serve_region(server: Server, query: Query) -> Any:
    """Execute an operation for the servers of another region."""
    query.demand(bool(query.peer_region))
    request = query.read(RegionCall)
    message = unpack(request.message, Message)
    query.demand(request.operation in FOR_PEERS and message.origin == query.peer_region)
    return {"Report": b64encode(pack(await server.multiregion.serve(request.operation, message))).decode()}


@call(
    "/v1/multiregion/job/{job_id:.*}",
    methods=("GET",),
    needs=READ_JOB,
    gives=responses.JobRegions,
    work=WorkClass.WAITING,
)
async def job_regions(server: Server, query: Query) -> Any:
    """A multi-region job's rollout in every region, or the region of an overflow job."""
    await server.replica.read_barrier()
    key = query.namespace, query.path["job_id"]
    if (record := status.current_overflow(server.state(), *key)) is not None:
        return status.overflow_status(record)
    if (known := status.newest(server.state(), *key)) is None:
        raise NotFound(f'job "{key[1]}" is neither a multi-region job nor an overflow job of this region')
    stamp, regions = known
    reports = await _describe(server, query, stamp, regions)
    newer = max(report.stamp for report in reports.values())
    if newer > stamp and "Rollout" not in reports[stamp[1]].details:  # the coordinator has begun another rollout
        stamp, reports = newer, await _describe(server, query, newer, regions)
    return status.rollout_status(stamp, regions, reports)


async def _describe(server: Server, query: Query, stamp: states.Stamp, regions: tuple[str, ...]) -> dict[str, Report]:
    message = _message(server, query.namespace, query.path["job_id"], stamp=stamp, submitter=query.principal.accessor)
    names = tuple(dict.fromkeys((*regions, stamp[1])))
    calls = (attempt(Call(name, status.DESCRIBE, message, STATUS_SECONDS)) for name in names)
    return dict(zip(names, await asyncio.gather(*map(server.multiregion.converse, calls)), strict=True))


def _message(server: Server, namespace: str, job_id: str, **fields: Any) -> Message:
    return Message(namespace=namespace, job_id=job_id, origin=server.multiregion.region, **fields)


async def _converse(server: Server, conversation: Conversation[Report]) -> Report:
    """Raises: as `routes.ask`."""
    try:
        return await server.multiregion.converse(conversation, name_of)
    except BadRequest, Forbidden:
        raise
    except UserError as error:
        raise Rejected(str(error)) from error


async def _briefly(server: Server, is_done: Callable[[Snapshot], bool]) -> None:
    await server.replica.read_barrier()
    with suppress(TimeoutError):
        async with asyncio.timeout(START_SECONDS):
            while not is_done(server.state()):
                await asyncio.sleep(0.02)


def _reply(state: Snapshot, key: tuple[str, str], eval_id: str, warnings: str) -> JobRegisterResponse:
    """Nomad's response. It names an evaluation only if this region has the evaluation."""
    evaluation, job = state.eval(eval_id), state.job(*key)
    index = 0 if evaluation is None or job is None else job.job_modify_index
    created = None if evaluation is None else evaluation.create_index
    return job_reply(state.index, evaluation, job_index=index, eval_index=created, warnings=warnings)


async def submit(server: Server, request: RegisterJob) -> JobRegisterResponse:
    """Register a job whose document `documents.spanning` returned."""
    key, job = (request.namespace, request.job_id), request.job
    if regions := documents.rollout_regions(job):
        check_not_away(server.state(), *key)
        request = replace(request, job=documents.delocalize(job, server.state(), server.multiregion.region))
        return await _roll_out(server, _message(server, *key, request=pack(request), regions=regions))
    message = _message(server, *key, request=pack(request), regions=documents.overflow_regions(job))
    report = await _converse(server, overflow.submit(message))

    def has_tried(state: Snapshot) -> bool:
        record = overflow_of(state, *key)
        return record is None or record.state not in (states.WAITING, states.OFFERED) or bool(record.description)

    await _briefly(server, has_tried)
    record = overflow_of(server.state(), *key)
    return _reply(server.state(), key, "" if record is None else record.eval_id, report.description)


async def _roll_out(server: Server, message: Message) -> JobRegisterResponse:
    key = message.namespace, message.job_id
    report = await _converse(server, rollouts.submit(message))

    def has_started(state: Snapshot) -> bool:
        rollout = rollout_of(state, *key)
        if rollout is None or not rollout.is_active:
            return True
        return rollout.status != states.PENDING and all(leg.reached == leg.goal for leg in rollout.legs)

    await _briefly(server, has_started)
    part = part_of(server.state(), *key)
    eval_id = part.eval_id if part is not None and part.stamp == report.stamp else ""
    return _reply(server.state(), key, eval_id, report.description)


def check_not_away(state: Snapshot, namespace: str, job_id: str) -> None:
    """Raises: Rejected if a job without overflow regions would take the ID of an unfinished overflow job."""
    record = overflow.away(state, namespace, job_id)
    if record is not None and record.job_status != DEAD:
        raise Rejected(f'an overflow job has the ID "{job_id}"; stop it first. {status.overflow_description(record)}')


async def stop(
    server: Server, key: tuple[str, str], options: StopOptions, *, is_global: bool, is_checked: bool = False
) -> JobDeregisterResponse | None:
    """Stop an overflow job wherever it is, or a multi-region job everywhere. None: the stop is for this region.

    Raises: BadRequest for a check-and-set request (`is_checked`) that would stop a job in another region.
    """
    known = status.newest(server.state(), *key) if is_global else None
    if known is None and overflow.away(server.state(), *key) is None:
        return None
    if is_checked:
        raise BadRequest(f'if_match checks only this region, and this request stops job "{key[1]}" in other regions')
    if known is not None:
        reply = await _roll_out(server, _message(server, *key, regions=known[1], stop=options))
    else:
        reply = await _stop_overflow(server, _message(server, *key, stop=options))
    return {**reply, "VolumeEvalID": "", "VolumeEvalIndex": 0}


def local_stop_warning(server: Server, key: tuple[str, str]) -> str:
    """The warning about a stop without `global`; empty unless the job is a multi-region job."""
    if status.newest(server.state(), *key) is None:
        return ""
    done = "Nothing was stopped" if server.state().job(*key) is None else "The job is stopped only"
    return f'{done} in region "{server.multiregion.region}". Use -global to stop the job in all regions.'


async def _stop_overflow(server: Server, message: Message) -> JobRegisterResponse:
    key = message.namespace, message.job_id
    await server.multiregion.serve(overflow.STOP, message, name_of(overflow.STOP))
    await _briefly(server, lambda state: (found := overflow_of(state, *key)) is None or found.state != states.STOPPING)
    record = overflow_of(server.state(), *key)
    if record is not None and record.state == states.PLACED and record.description:
        raise Forbidden(f'region "{record.holder}": {record.description}')
    is_owed = record is not None and record.state == states.STOPPING
    warning = f'Region "{record.holder}" has not responded; the job stops when it does.' if record and is_owed else ""
    return _reply(server.state(), key, "", warning)


def local_copy(server: Server, document: dict[str, Any], *, is_plan: bool) -> dict[str, Any]:
    """The job as this region would run it, to plan or validate. Raises: BadRequest for a plan in another region."""
    job, own = documents.spanning(document), server.multiregion.region
    if job is None:
        return document
    regions = documents.rollout_regions(job) or documents.overflow_regions(job)
    if is_plan and own not in regions:
        raise BadRequest(f'the job does not run in region "{own}": plan it with -region {shell_word(regions[0])}')
    return documents.localize(documents.delocalize(job, server.state(), own), own if own in regions else regions[0])


def with_overflows(state: Snapshot, namespace: str | None) -> Iterator[Job]:
    """The jobs of a list. An overflow job that is waiting or in another region appears as a job without groups."""
    absent = {(job.namespace, job.id): job for job in away_jobs(state, namespace)}
    yield from (job for job in state.jobs(namespace) if not absent or (job.namespace, job.id) not in absent)
    yield from absent.values()


def away_jobs(state: Snapshot, namespace: str | None) -> list[Job]:
    """The overflow jobs that are waiting or in another region, as jobs without groups."""
    rows = state.rows(states.OVERFLOWS).items()
    return [_placeholder(one) for key, one in rows if namespace in (None, key[0]) and overflow.is_away(state, one)]


def _placeholder(record: Overflow) -> Job:
    return Job.model_construct(
        namespace=record.namespace,
        id=record.job_id,
        name=record.name,
        region=status.location(record),
        type=BATCH,
        priority=record.priority,
        stop=record.state in (states.STOPPING, states.STOPPED),
        status=record.job_status,
        status_description=status.overflow_description(record),
        submit_time=record.submit_time,
        create_index=record.submit_index,
        modify_index=record.modify_index,
        job_modify_index=record.submit_index,
    )
