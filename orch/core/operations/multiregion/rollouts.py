"""The coordinator's side of a multi-region rollout: accept a submission or a global stop, and drive each region."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from orch.core.operations.context import Context
from orch.core.operations.jobs import enforce_index
from orch.core.operations.multiregion import documents, parts, strategy
from orch.core.operations.multiregion.messages import (
    UNKNOWN_REGION,
    UNREACHABLE,
    Call,
    Conversation,
    Outcome,
    attempt,
    handles,
    next_stamp,
)
from orch.core.state.apply.multiregion import part_of, rollout_of
from orch.core.state.snapshot import Snapshot
from orch.model.errors import SystemFailure, UserError
from orch.model.regions import multiregion as states
from orch.model.regions.multiregion import Leg, Message, RegionRollout, RegionRolloutUpsert, Report, Stamp
from orch.task.pasting import shell_command

BEGIN: Final = "multiregion.begin"
OBSERVE: Final = "multiregion.observe"


def submit(message: Message) -> Conversation[Report]:
    """Check a submission or a global stop in each of `message.regions`, then store it. Warnings are in the report.

    A submission needs a response from every region. A stop does not: it is delivered when the region is reachable.
    Raises: UserError, Forbidden, SystemFailure.
    """
    seen: Stamp = (0, "")
    warnings: list[str] = []
    for region in message.regions:
        report = yield from attempt(Call(region, documents.CHECK, message))
        documents.raise_rejection(region, report)
        if report.state == UNREACHABLE and message.stop is not None:
            warnings.append(f'Region "{region}" is unreachable; the job will be stopped there when it is reachable.')
        elif report.state == UNREACHABLE:
            raise SystemFailure(f'region "{region}" must check the job, so no region was changed: {report.description}')
        elif report.state == UNKNOWN_REGION and message.stop is None:
            raise UserError(report.description)
        elif not report.state and report.description and report.description not in warnings:
            warnings.append(report.description)
        seen = max(seen, report.stamp)
    report = yield Call(message.origin, BEGIN, replace(message, stamp=seen))
    return replace(report, description="\n\n".join(filter(None, (*warnings, report.description))))


@handles(BEGIN)
def begin(snapshot: Snapshot, message: Message, context: Context) -> Outcome:
    """Store a new rollout in place of the job's previous rollout. Raises: Conflict."""
    key = message.namespace, message.job_id
    previous, part = rollout_of(snapshot, *key), part_of(snapshot, *key)
    if previous is not None and is_retry(previous.request, message.request):
        return Outcome(Report(stamp=previous.stamp))
    stamp = next_stamp(context, message.stamp, *(one.stamp for one in (previous, part) if one is not None))
    base = RegionRollout(
        namespace=message.namespace,
        job_id=message.job_id,
        stamp=stamp,
        modify_index=0 if previous is None else previous.modify_index,
        modify_time=context.now,
        stop=message.stop or (states.StopOptions() if previous is None else previous.stop),
    )
    owed = tuple(
        leg
        for leg in (() if previous is None else previous.legs)
        if leg.goal == states.STOP and leg.state not in strategy.FINAL and leg.region not in message.regions
    )
    if message.stop is not None:
        legs = tuple(Leg(region=region, goal=states.STOP) for region in message.regions)
        rollout = replace(base, status=states.STOPPING, legs=legs + owed)
        return Outcome(Report(stamp=stamp), (RegionRolloutUpsert(record=rollout),))
    request = documents.request_of(message.request)
    if request.enforce_index:
        enforce_index(snapshot.job(*key), request.job_modify_index)
    chosen = request.job["Multiregion"]["Strategy"] or {}
    rollout = replace(
        base,
        request=message.request,
        legs=tuple(Leg(region=region) for region in message.regions) + owed,
        max_parallel=chosen.get("MaxParallel") or 0,
        on_failure=chosen.get("OnFailure") or "",
    )
    was_listed = () if part is None or part.state == states.STOPPED else part.regions
    warning = "\n".join(
        f'Region "{region}" is no longer listed, and keeps its job: '
        f"`{shell_command('orch job stop', message.job_id, region=region)}`"
        for region in was_listed
        if region not in message.regions
    )
    return Outcome(Report(stamp=stamp, description=warning), (RegionRolloutUpsert(record=rollout),))


def is_retry(stored: bytes, request: bytes) -> bool:
    """Whether a request has the idempotency token of the stored request."""
    token = documents.request_of(request).idempotency_token if request and stored else ""
    return bool(token) and token == documents.request_of(stored).idempotency_token


def drive(rollout: RegionRollout, leg: Leg) -> Conversation[None]:
    """Send a region its goal, and store the response if it is new."""
    message = Message(
        namespace=rollout.namespace, job_id=rollout.job_id, origin=rollout.stamp[1], stamp=rollout.stamp, goal=leg.goal
    )
    step = replace(
        message,
        request=rollout.request if leg.goal == states.STAGE else b"",
        stop=rollout.stop if leg.goal == states.STOP else None,
        regions=tuple(one.region for one in rollout.legs if (one.goal == states.STOP) == (leg.goal == states.STOP)),
        version=rollout.version,
    )
    report = yield Call(leg.region, parts.STEP, step)
    if report.state == UNKNOWN_REGION:  # it was removed with `server force-leave`
        report = replace(report, state=states.FAILED)
    if _observed(leg, report) != leg:
        yield Call(message.origin, OBSERVE, replace(message, regions=(leg.region,), report=report))


def _observed(leg: Leg, report: Report) -> Leg:
    return replace(leg, reached=leg.goal, state=report.state, description=report.description, version=report.version)


@handles(OBSERVE)
def observe(snapshot: Snapshot, message: Message, context: Context) -> Outcome:
    """Store a region's report with the goals that follow from it. A report on an earlier goal is ignored."""
    rollout = rollout_of(snapshot, message.namespace, message.job_id)
    if rollout is None or rollout.stamp != message.stamp:
        return Outcome(Report())
    legs = tuple(
        _observed(leg, message.report)
        if leg.region in message.regions and leg.goal == message.goal and leg.state not in strategy.FINAL
        else leg
        for leg in rollout.legs
    )
    if legs == rollout.legs:
        return Outcome(Report())
    rollout = strategy.advance(replace(rollout, legs=legs, modify_time=context.now))
    return Outcome(Report(), (RegionRolloutUpsert(record=rollout),))
